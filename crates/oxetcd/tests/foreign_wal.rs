//! A start refuses a WAL that is elsewhere or of another history, and changes no file.

use std::{collections::BTreeMap, fs, os::unix::fs::FileExt, path::PathBuf};

use crate::process::{Process, lone_member};

const ENTRIES: &str = "the backend has applied other entries";

fn dirs(data: &str, wal: &str) -> [String; 2] {
    [format!("--data-dir={data}"), format!("--wal-dir={wal}-wal")]
}

fn backend_of(member: &Process, data: &str) -> PathBuf {
    member.path(&format!("{data}/member/snap/db"))
}

/// Runs the member on the files of `name`, writes that key `count` times, and stops it.
fn write(member: &mut Process, name: &str, count: usize, extra: &[&str]) {
    let [data, wal] = dirs(name, name);
    member.restart_with(&[&[data.as_str(), &wal], extra].concat());
    member.wait_for("published local member to cluster through raft");
    (0..count).for_each(|_| member.check(&format!("ctl put {name} 1"), 0, "OK"));
    member.terminate();
}

/// Returns the backend, and the written part of each file of the WAL.
fn contents(member: &Process, data: &str, wal: &str) -> BTreeMap<PathBuf, Vec<u8>> {
    let head = |path: PathBuf| {
        let mut bytes = vec![0; 1 << 20];
        let length = fs::File::open(&path).unwrap().read_at(&mut bytes, 0).unwrap();
        (path, bytes[..length].to_vec())
    };
    let files = fs::read_dir(member.path(&format!("{wal}-wal"))).unwrap();
    files.map(|file| file.unwrap().path()).chain([backend_of(member, data)]).map(head).collect()
}

#[track_caller]
fn refuses(member: &mut Process, data: &str, wal: &str, flag: &str, evidence: &str) {
    let before = contents(member, data, wal);
    let [data_flag, wal_flag] = dirs(data, wal);
    member.respawn(&[&data_flag, &wal_flag, flag]);
    member.wait_for("come from different histories");
    assert_eq!(member.wait().code(), Some(1));

    let log = member.log();
    assert!(log.contains(evidence) && log.contains("Set --wal-dir"), "{data}, {wal}: {log}");
    assert!(contents(member, data, wal) == before, "{data}, {wal}: the files have changed");
}

#[test]
fn a_wal_of_another_history_is_refused_and_both_still_start_with_their_own_partner() {
    // A restore needs the flags of the founding to arrive at the same IDs.
    let founding = lone_member(&[]);
    let founding: Vec<&str> = founding[2..].iter().map(String::as_str).collect();
    let mut member = Process::member(&founding);
    member.check("ctl put base 1", 0, "OK");
    member.check("ctl snapshot save snapshot", 0, "");
    member.terminate();
    for name in ["long", "short"] {
        let flags = [&dirs(name, name).join(" "), founding[1], founding[2]].join(" ");
        member.check(&format!("utl snapshot restore snapshot {flags}"), 0, "");
    }

    write(&mut member, "short", 1, &[]);
    write(&mut member, "old", 5, &[]);
    write(&mut member, "long", 9, &[]);
    write(&mut member, "twin", 9, &[]);
    write(&mut member, "other", 9, &["--initial-cluster-token=other"]);
    write(&mut member, "later", 0, &[]);
    write(&mut member, "later", 9, &[]);

    for (data, wal, evidence) in [
        ("old", "long", ENTRIES),
        ("short", "old", ENTRIES),
        ("old", "twin", ENTRIES),
        ("old", "later", "has term 3 in the WAL, but term 2 in the backend"),
        ("old", "other", "the WAL belongs to cluster"),
    ] {
        refuses(&mut member, data, wal, "--self-heal=false", evidence);
    }
    refuses(&mut member, "old", "twin", "--force-new-cluster", ENTRIES);
    member.check("utl check --data-dir old --wal-dir twin-wal", 1, ENTRIES);

    // This WAL ends before the backend's index, which self-healing would take for corruption.
    refuses(&mut member, "other", "old", "--self-heal", "the WAL belongs to cluster");

    // The other meta page is not restored on the strength of a foreign WAL.
    let intact = fs::read(backend_of(&member, "old")).unwrap();
    crate::wal_damage::lose_meta_page_of(&backend_of(&member, "old"), false);
    refuses(&mut member, "old", "twin", "--self-heal", ENTRIES);
    fs::write(backend_of(&member, "old"), intact).unwrap();

    for name in ["old", "long", "short", "twin", "later", "other"] {
        let [data, wal] = dirs(name, name);
        member.restart_with(&[&data, &wal]);
        let output = member.tool("ctl get c z --keys-only").output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), name);
    }
}

#[test]
fn a_restore_without_the_wal_directory_is_told_where_its_wal_is() {
    let mut member = Process::member(&[]);
    member.check("ctl put key value", 0, "OK");
    member.check("ctl snapshot save snapshot", 0, "");
    member.terminate();
    member.check("utl snapshot restore snapshot --data-dir restored", 0, "");

    let [data, wal] = dirs("restored", "restored");
    member.respawn(&[&data, &wal]);
    member.wait_for("restored without --wal-dir, move the files of");
    assert_eq!(member.wait().code(), Some(1));

    fs::rename(member.path("restored/member/wal"), member.path("restored-wal")).unwrap();
    member.restart_with(&[&data, &wal]);
    member.check("ctl get key", 0, "value");
}
