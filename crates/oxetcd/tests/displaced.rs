//! Tests members whose directories are moved, replaced or emptied while they run.

use std::{collections::BTreeMap, fs, path::PathBuf, process::Command};

use crate::process::{Process, poll};

/// These flags make a load of [`SEGMENT_PUTS`] lead to Raft snapshots and purges.
const BUSY: [&str; 4] =
    ["--snapshot-count=10", "--max-wals=1", "--max-snapshots=1", "--unsafe-no-fsync"];
/// This many puts of a megabyte fill a WAL segment.
const SEGMENT_PUTS: usize = 70;
const LOST: &str = "it has lost";

/// The contents of the files below some paths, with `None` for a directory.
type Tree = BTreeMap<PathBuf, Option<Vec<u8>>>;

fn tree(member: &Process) -> Tree {
    let mut tree = Tree::new();
    let mut pending = vec![member.path("data"), member.path("wal")];
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            tree.insert(path, None);
        } else if path.exists() {
            tree.insert(path.clone(), Some(fs::read(path).unwrap()));
        }
    }
    tree
}

fn shell(member: &Process, script: &str) {
    let mut shell = Command::new("sh");
    cluster::process::stdout_of(shell.args(["-ec", script]).current_dir(&member.dir)).unwrap();
}

/// Writes a megabyte to each of `count` keys that begin with `prefix`.
fn fill(member: &Process, prefix: &str, count: usize) {
    let keys = format!("--key-prefix={prefix} --key-size=16 --sequential --total={count}");
    let line = format!("bench put --endpoints={} {keys} --val-size=1000000", member.address());
    member.check(&line, 0, "");
}

/// Starts a member, and restores a snapshot of it that has only the key `old` into `restored`.
fn member_with_restore(flags: &[&str]) -> Process {
    let member = Process::member(&[&BUSY, flags].concat());
    member.wait_for("cluster version is updated");
    member.check("ctl put old kept", 0, "OK");
    member.check("ctl snapshot save old.db", 0, "");
    member.check("utl snapshot restore old.db --data-dir restored", 0, "");
    member.check("ctl del old", 0, "1");

    // The member is still renaming the files of its start, and `rm` fails if one of them vanishes.
    let exists = |name: &str| member.path("data/member").join(name).exists();
    poll(|| {
        let has_notes = exists("oxetcd.members") && exists("snap/oxetcd.scrub");
        if has_notes && !exists("snap/tmp-export-db") { Ok(()) } else { Err(member.log()) }
    });
    member
}

/// Loads and stops a member that has lost its directories. It must serve all of its data, and leave
/// its former paths alone.
#[track_caller]
fn check_displaced(member: &mut Process) {
    let before = tree(member);
    fill(member, "new/", SEGMENT_PUTS);
    poll(|| {
        let report = cluster::process::all_output(&member.tool("ctl doctor").output().unwrap());
        if report.contains(LOST) { Ok(()) } else { Err(report) }
    });
    member.check("ctl get new/ --prefix --count-only -w fields", 0, &format!(": {SEGMENT_PUTS}"));
    member.check("ctl defrag", 1, "moved, replaced or emptied");
    member.check("ctl snapshot save new.db", 0, "");
    member.check("utl snapshot status new.db -w json", 0, &format!(r#""totalKey":{SEGMENT_PUTS}"#));

    member.terminate();
    let log = member.log();
    assert!(log.contains("left the data dir as it is"), "{log}");
    assert!(log.matches("moved, replaced or emptied").count() < 10, "{log}");
    let after = tree(member);
    assert!(before == after, "{:?} became {:?}", before.keys(), after.keys());
}

#[test]
fn a_restore_that_replaces_the_files_of_a_running_member_is_served_after_its_restart() {
    let reversible = &["--reversible-to=3.5"][..];
    for (flags, swap) in [
        (reversible, "mv data/member old && mv restored/member data/"),
        (&[], "rm -r data && mv restored data"),
        (reversible, "rm -r data/member/snap/* data/member/wal/* && cp -r restored/member data/"),
    ] {
        let mut member = member_with_restore(flags);
        shell(&member, swap);
        check_displaced(&mut member);
        member.restart();
        member.check("ctl get old", 0, "kept");
    }
}

#[test]
fn a_member_creates_nothing_in_directories_that_were_emptied() {
    let mut member = member_with_restore(&["--reversible-to=3.5", "--wal-dir=wal"]);
    shell(&member, "rm -r data/member/snap/* wal/*");
    check_displaced(&mut member);
}

#[test]
fn a_member_that_stops_during_a_downgrade_exports_nothing_into_a_restore() {
    let mut member = member_with_restore(&[]);
    member.check("ctl downgrade enable 3.6", 0, "success");
    member.wait_for("The server is ready to downgrade");
    shell(&member, "mv data old && mv restored data");
    let before = tree(&member);
    member.terminate();
    assert!(before == tree(&member), "{}", member.log());
}

#[test]
fn a_directory_that_is_moved_back_has_every_write() {
    let mut member = Process::member(&BUSY);
    shell(&member, "mv data away");
    fill(&member, "away/", SEGMENT_PUTS);
    assert!(!member.path("data").exists());

    shell(&member, "mv away data");
    fill(&member, "back/", 30);
    let first = member.path("data/member/wal/0000000000000000-0000000000000000.wal");
    poll(|| if first.exists() { Err(member.log()) } else { Ok(()) });
    member.restart();
    member.check("ctl get away/ --prefix --count-only -w fields", 0, &format!(": {SEGMENT_PUTS}"));
    member.check("ctl get back/ --prefix --count-only -w fields", 0, ": 30");
}
