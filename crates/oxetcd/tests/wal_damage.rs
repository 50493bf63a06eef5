//! A start reports a hole in the WAL and keeps the bytes behind it, or refuses and changes nothing.

use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use crate::process::{Process, poll};

const SEGMENT: &str = "data/member/wal/0000000000000000-0000000000000000.wal";
const BACKEND: &str = "data/member/snap/db";
const LOSS: &str = "acknowledged writes may be lost";

/// Returns a member that has the key `old` in its backend, and `k0` to `k5` only in its WAL. Each
/// of those fills one block.
fn member_with_writes() -> Process {
    let mut member = Process::member(&[]);
    member.wait_for("cluster version is updated");
    member.check("ctl put old 1", 0, "OK");
    member.terminate();
    member.restart_with(&["--backend-batch-interval=1h"]);
    for number in 0..6 {
        member.check(&format!("ctl put k{number} <{number}>{}", "x".repeat(2800)), 0, "OK");
    }
    member
}

/// Returns the part of a segment that these tests write to.
fn head(path: &Path) -> Vec<u8> {
    let mut bytes = vec![0; 64 << 10];
    fs::File::open(path).unwrap().read_exact_at(&mut bytes, 0).unwrap();
    bytes
}

/// Zeroes the block with the value of `k3`, and returns the head of the damaged segment.
fn lose_block(member: &Process) -> Vec<u8> {
    let path = member.path(SEGMENT);
    let at = head(&path).windows(6).position(|bytes| bytes == b"<3>xxx").unwrap() as u64;
    let file = fs::File::options().write(true).open(&path).unwrap();
    file.write_all_at(&[0; 4096], at - at % 4096).unwrap();
    head(&path)
}

fn files(member: &Process, dir: &str, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(member.path(dir)).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|it| it == extension)).collect()
}

#[test]
fn a_start_reports_a_lost_block_and_keeps_the_records_behind_it() {
    let mut member = member_with_writes();
    member.kill();
    let damaged = lose_block(&member);
    member.check("utl check --data-dir data", 1, LOSS);
    let restore = "utl snapshot restore data/member/snap/db --skip-hash-check --data-dir new";
    member.check(restore, 0, LOSS);

    member.restart();
    let copy = format!("{SEGMENT}.lost.broken");
    let log = member.log();
    assert!([LOSS, "repaired WAL", &copy].iter().all(|text| log.contains(text)), "{log}");
    assert!(head(&member.path(&copy)) == damaged);
    member.check("ctl get a z --keys-only", 0, "k0\n\nk1\n\nk2\n\nold\n");
    member.check("ctl doctor", 10, LOSS);

    member.terminate();
    member.restart();
    let log = member.log();
    assert!(log.contains("wal-loss") && !log.contains("repaired WAL"), "{log}");
    assert_eq!(files(&member, "data/member/wal", "broken"), [member.path(&copy)]);

    // A restart by a supervisor does not hide the loss. Removing the copy acknowledges it.
    member.check("ctl doctor", 10, LOSS);
    member.terminate();
    member.check("utl check --data-dir data", 0, LOSS);
    fs::remove_file(member.path(&copy)).unwrap();
    member.restart();
    member.check("ctl doctor", 0, "healthy");
}

#[test]
fn a_user_without_the_root_role_learns_of_a_lost_block_but_sees_no_details() {
    let mut member = member_with_writes();
    member.kill();
    lose_block(&member);
    member.restart();
    member.check("ctl user add root:secret", 0, "created");
    member.check("ctl user add guest:guest", 0, "created");
    member.check("ctl auth enable", 0, "Enabled");

    member.check("ctl doctor --user=guest:guest", 10, LOSS);
    member.check("ctl doctor --user=guest:guest -w json", 10, r#""events":null"#);
    member.check("ctl doctor --user=root:secret -w json", 10, r#""events":[{"#);
}

#[test]
fn a_refusal_leaves_the_wal_and_a_received_snapshot_as_they_were() {
    let mut member = member_with_writes();
    member.terminate();
    let damaged = lose_block(&member);
    let received = member.path("data/member/snap/0000000000000002.snap.db");
    fs::write(&received, "a snapshot that the backend covers").unwrap();

    for flags in [&[][..], &["--force-new-cluster"]] {
        member.respawn(flags);
        assert!(!member.wait().success());
        let log = member.log();
        assert!(log.contains("but the WAL ends at entry") && log.contains(LOSS), "{log}");
    }
    for command in ["export", "rebuild", "recover --yes"] {
        member.check(&format!("utl {command} --data-dir data"), 1, LOSS);
    }

    assert!(head(&member.path(SEGMENT)) == damaged);
    assert!(files(&member, "data/member/wal", "broken").is_empty());
    assert!(received.exists());
}

#[test]
fn a_start_warns_of_a_corrupt_snap_file() {
    let mut member = Process::member(&["--snapshot-count=1"]);
    poll(|| {
        member.check("ctl put a 1", 0, "OK");
        files(&member, "data/member/snap", "snap").pop().ok_or("no snapshot".to_owned())
    });
    member.terminate();
    for path in files(&member, "data/member/snap", "snap") {
        fs::File::options().write(true).open(path).unwrap().write_all_at(&[0; 8], 20).unwrap();
    }
    member.check("utl check --data-dir data", 1, "FAULT: 0000");

    member.restart();
    assert!(member.log().contains("failed to read a snap file"), "{}", member.log());
    member.check("ctl get a", 0, "a\n1\n");
}

#[test]
fn a_snap_file_that_a_kill_has_left_incomplete_is_no_fault() {
    let mut member = member_with_writes();
    member.kill();

    let path = member.path("data/member/snap/0000000000000002-0000000000000100.snap");
    for content in [&[][..], &[8, 1, 18, 9, 1]] {
        fs::write(&path, content).unwrap();
        member.check("utl check --data-dir data", 0, "no start uses this file");
    }

    member.restart();
    member.check("ctl get old", 0, "old\n1\n");
}

#[test]
fn the_wal_makes_up_for_a_lost_meta_page() {
    let mut member = member_with_writes();
    member.terminate();
    let path = member.path(BACKEND);
    let intact = fs::read(&path).unwrap();

    for page in 0..2 {
        let mut corrupt = intact.clone();
        corrupt[page * 4096..][..4096].fill(0);
        fs::write(&path, corrupt).unwrap();
        member.check("utl check --data-dir data", 1, "etcdutl snapshot restore");
        member.check("utl check --data-dir data", 1, "Start the member");
        let restore = format!(
            "utl snapshot restore data/member/snap/db --skip-hash-check --data-dir new{page}"
        );
        member.check(&restore, 0, "Restored all writes up to revision 8 ");
    }
}

fn lose_meta_page(member: &Process, is_newer: bool) -> Vec<u8> {
    lose_meta_page_of(&member.path(BACKEND), is_newer)
}

/// Zeroes the newer or the older meta page of a backend, and returns the file.
pub(crate) fn lose_meta_page_of(path: &Path, is_newer: bool) -> Vec<u8> {
    let mut file = fs::read(path).unwrap();
    let size = u32::from_le_bytes(*file[40..].first_chunk().unwrap()) as usize;
    let commit = |page: usize| u64::from_le_bytes(*file[page + 144..].first_chunk().unwrap());
    let page = if (commit(0) > commit(size)) == is_newer { 0 } else { size };
    file[page..][..size].fill(0);
    fs::write(path, &file).unwrap();
    file
}

#[test]
fn a_start_repairs_either_meta_page_also_after_a_defragmentation() {
    let mut member = member_with_writes();
    for (is_defragmented, is_newer) in [(false, true), (false, false), (true, true)] {
        member.terminate();
        if is_defragmented {
            member.check("utl defrag --data-dir data", 0, "");
        }
        lose_meta_page(&member, is_newer);
        member.restart();
        assert!(member.log().contains("repaired a corrupt meta page"), "{}", member.log());
        member.check("ctl get a z --keys-only", 0, "k0\n\nk1\n\nk2\n\nk3\n\nk4\n\nk5\n\nold\n");
    }
    member.terminate();
    member.check("utl check --data-dir data", 0, "no fault found");
}

#[test]
fn a_start_repairs_a_meta_page_with_a_corrupt_version() {
    let mut member = member_with_writes();
    for page in 0..2 {
        member.terminate();
        let file = fs::File::options().write(true).open(member.path(BACKEND)).unwrap();
        file.write_all_at(&[3], page * 4096 + 20).unwrap();
        member.restart();
        assert!(member.log().contains("repaired a corrupt meta page"), "{}", member.log());
        member.check("ctl get old", 0, "old\n1\n");
    }
}

#[test]
fn a_start_repairs_the_newer_meta_page_after_a_recovery() {
    let mut member = member_with_writes();
    member.check("ctl put bad <VALUE>", 0, "OK");
    member.terminate();
    let mut file = fs::read(member.path(BACKEND)).unwrap();
    while let Some(at) = file.windows(7).position(|bytes| bytes == b"<VALUE>") {
        file[at] = 0;
    }
    fs::write(member.path(BACKEND), file).unwrap();

    member.check("utl recover --drop-corrupt-rows --yes --data-dir data", 0, "");
    lose_meta_page(&member, true);
    member.restart();
    member.check("ctl get k5 --keys-only", 0, "k5");
}

#[test]
fn a_meta_page_stays_lost_unless_the_wal_has_all_that_its_commit_had() {
    let refuses = |member: &mut Process, flags: &[&str], reason: &str| {
        let before = fs::read(member.path(BACKEND)).unwrap();
        member.respawn(flags);
        assert!(!member.wait().success());
        let log = member.log();
        let is_reason = |line: &str| line.contains("cannot repair") && line.contains(reason);
        assert!(log.lines().any(is_reason), "{log}");
        assert!(fs::read(member.path(BACKEND)).unwrap() == before);
    };

    let mut member = member_with_writes();
    member.terminate();
    lose_meta_page(&member, true);
    refuses(&mut member, &["--unsafe-no-fsync"], "--unsafe-no-fsync");
    lose_block(&member);
    refuses(&mut member, &[], LOSS);

    // This backend is older than the WAL's newest snapshot.
    let mut member = member_with_writes();
    member.terminate();
    let old = lose_meta_page(&member, true);
    member.restart_with(&["--snapshot-count=1"]);
    poll(|| {
        member.check("ctl put a 1", 0, "OK");
        files(&member, "data/member/snap", "snap").pop().ok_or("no snapshot".to_owned())
    });
    member.terminate();
    fs::write(member.path(BACKEND), old).unwrap();
    refuses(&mut member, &[], "behind the start of the WAL");
}

#[test]
fn an_error_of_the_wal_names_its_cause_once() {
    let mut member = member_with_writes();
    member.terminate();
    fs::remove_file(member.path(SEGMENT)).unwrap();
    std::os::unix::fs::symlink(member.path(SEGMENT), member.path(SEGMENT)).unwrap();
    member.respawn(&[]);
    assert!(!member.wait().success());
    let log = member.log();
    let most = log.lines().map(|line| line.matches("levels of symbolic links").count()).max();
    assert_eq!(most, Some(1), "{log}");
}
