//! Commands on a stopped member's files must include the tail of its WAL, or report that they
//! cannot.

use std::{
    fs,
    io::Read,
    os::unix::fs::{FileExt, PermissionsExt},
    process::Stdio,
    sync::Arc,
};

use api::{
    etcdserverpb::InternalRaftRequest,
    raftpb::{Entry, HardState},
    walpb,
};
use bytes::Bytes;
use cluster::process::all_output;
use datadir::DataDir;
use prost::Message;
use vfs::os::OsFs;
use wal::Wal;

use crate::process::Process;

const BACKEND: &str = "data/member/snap/db";
const SEGMENT: &str = "0000000000000000-0000000000000000.wal";

/// Runs a tool in the member's directory, checks whether it succeeds, and returns its output.
#[track_caller]
fn run(member: &Process, line: &str, succeeds: bool) -> String {
    let output = member.tool(line).output().unwrap();
    let text = all_output(&output);
    assert_eq!(output.status.success(), succeeds, "{line}: {text}");
    text
}

/// Returns a killed member whose backend has revision 2, and whose WAL also has revisions 3 and 4.
/// The commit index in the WAL does not cover the last one.
fn crashed(flags: &[&str]) -> Process {
    let mut member = Process::member(flags);
    member.wait_for("cluster version is updated");
    run(&member, "ctl put a 1", true);
    member.terminate();
    member.restart_with(&["--backend-batch-interval=1h"]);
    run(&member, "ctl put b 1", true);
    run(&member, "ctl put c 1", true);
    member.kill();
    member
}

#[test]
fn hashkv_restore_and_export_include_the_writes_that_a_crash_left_in_the_wal() {
    let mut member = crashed(&[]);
    let before = fs::read(member.path(BACKEND)).unwrap();
    let hash = |path: &str| run(&member, &format!("utl hashkv {path}"), true);
    let expected = hash(BACKEND);
    assert!(expected.contains(", 4, "), "{expected}");

    let restore = format!("utl snapshot restore {BACKEND} --data-dir new");
    assert!(run(&member, &restore, false).contains("add --skip-hash-check"));
    let report = run(&member, &format!("{restore} --skip-hash-check"), true);
    assert!(report.contains("Restored all writes up to revision 4 "), "{report}");
    assert_eq!(hash("new/member/snap/db"), expected);
    assert!(fs::read(member.path(BACKEND)).unwrap() == before, "the backend was modified");

    assert!(!run(&member, "utl export --data-dir data", true).contains("Warning"));
    assert_eq!(hash("data/member/snap/db"), expected);
    member.restart();
    assert_eq!(run(&member, "ctl get c", true), "c\n1\n");
    let running = format!("utl snapshot restore {BACKEND} --skip-hash-check --data-dir other");
    assert!(run(&member, &running, true).contains("because the member is running"));
    let running = run(&member, &format!("utl hashkv {BACKEND}"), false);
    assert!(running.contains("stop the member first"), "{running}");
}

/// Returns two killed members with revisions 2 and 3 in their WALs. The commit index does not cover
/// the last one.
fn crashed_pair() -> [Process; 2] {
    let mut members = Process::pair_with("http", &["--backend-batch-interval=1h"]);
    members.iter().for_each(|member| member.wait_for("updated storage version"));
    run(&members[0], "ctl put a 1", true);
    run(&members[0], "ctl put b 1", true);
    members.iter_mut().for_each(Process::kill);

    // A member may have stored the commit index of the last write before it was killed.
    for member in &members {
        let dir = member.path("data/member/wal");
        let (mut wal, log) =
            Wal::open(Arc::new(OsFs), &dir, &walpb::Snapshot::default(), wal::Options::default())
                .unwrap();
        let is_put = |entry: &&Entry| {
            InternalRaftRequest::decode(entry.data.clone()).is_ok_and(|it| it.put.is_some())
        };
        let commit = log.entries.iter().rfind(is_put).unwrap().index - 1;
        wal.save(Some(&HardState { commit, ..log.hard_state }), &[]).unwrap();
        wal.sync().unwrap();
    }
    members
}

#[test]
fn a_restore_of_one_member_keeps_the_writes_that_its_commit_index_does_not_cover() {
    for member in &crashed_pair() {
        let report = restore(member, BACKEND, "alone --start-revision now");
        assert!(report.contains("Restored all writes up to revision 3 "), "{report}");
        assert!(report.contains("Add any other members as new members"), "{report}");
        assert!(!report.contains("Warning"), "{report}");

        let cluster = "default=http://localhost:2380,other=http://localhost:2381";
        let report = restore(member, BACKEND, &format!("together --initial-cluster {cluster}"));
        assert!(report.contains("Restored all writes up to revision 2 "), "{report}");
        assert!(report.contains("--initial-cluster that lists only this member"), "{report}");
    }
}

#[test]
fn a_restore_keeps_the_committed_writes_if_a_later_entry_cannot_be_applied() {
    let [member, _] = crashed_pair();
    let dir = member.path("data/member/wal");
    let (mut wal, log) =
        Wal::open(Arc::new(OsFs), &dir, &walpb::Snapshot::default(), wal::Options::default())
            .unwrap();
    let last = log.entries.last().unwrap().clone();
    let undecodable = Entry { index: last.index + 1, data: Bytes::from_static(b"\xff"), ..last };
    wal.save(None, &[undecodable]).unwrap();
    wal.sync().unwrap();
    drop(wal);

    let report = restore(&member, BACKEND, "alone");
    assert!(report.contains("Warning: the restored data lacks the end of the WAL"), "{report}");
    assert!(report.contains("It has all writes up to revision 2 "), "{report}");
    assert!(report.contains("The number of such writes is at most 2."), "{report}");
}

#[test]
fn a_restore_does_not_need_the_revision_index_unless_the_wal_has_more_writes() {
    let mut member = Process::member(&[]);
    member.wait_for("cluster version is updated");
    run(&member, "ctl put <NAME> 1", true);
    member.terminate();

    // This is the record in the revision index: version 1, no lease, and the key.
    let pattern = b"\x01\x00<NAME>";
    let path = member.path(BACKEND);
    let bytes = fs::read(&path).unwrap();
    let file = fs::File::options().write(true).open(&path).unwrap();
    let places = bytes.windows(pattern.len()).enumerate().filter(|(_, found)| found == pattern);
    assert!(places.map(|(at, _)| file.write_all_at(b"?", at as u64 + 3).unwrap()).count() > 0);

    let report = restore(&member, BACKEND, "alone");
    assert!(report.contains("Restored all writes up to revision 2 "), "{report}");
}

#[test]
fn every_refusal_for_a_lost_or_corrupt_wal_names_a_restore_that_works() {
    for is_corrupt in [false, true] {
        let mut member = crashed(&["--wal-dir=wal"]);
        let peer = DataDir::new(&member.path("data"), None).roster()[0].urls.join(",");
        if is_corrupt {
            let segment = member.path("wal").join(SEGMENT);
            let file = fs::File::options().write(true).open(segment).unwrap();
            file.write_all_at(&[0xff; 64], 150).unwrap();
        } else {
            fs::remove_dir_all(member.path("wal")).unwrap();
        }
        member.respawn(&[]);
        assert!(!member.wait().success());
        let mut refusals = vec![member.log()];
        let commands =
            ["export", "recover --yes", "rebuild", "check", "migrate --target-version 3.6"];
        refusals
            .extend(commands.map(|it| run(&member, &format!("utl {it} --data-dir data"), false)));
        refusals.push(run(&member, "utl hashkv data/member/snap/db", false));
        run(&member, "utl hashkv data/member/snap/db --rev 2", true);

        let top = member.dir.path().canonicalize().unwrap();
        let top = top.display();
        let dirs = format!("--data-dir {top}/data.restored --wal-dir {top}/wal.restored");
        let advice = format!(
            "etcdutl snapshot restore {top}/data/member/snap/db --skip-hash-check \
             --start-revision now {dirs} --name default --initial-cluster default={peer} \
             --initial-advertise-peer-urls {peer}"
        );
        let before_advice = refusals[0].split(&advice).next().unwrap();
        assert!(before_advice.contains("have a quorum, remove this member"), "{before_advice}");
        for refusal in refusals {
            assert!(refusal.contains(&advice), "{refusal}");
        }
        let report = run(&member, &advice, true);
        assert!(report.contains("only the backend was restored"), "{report}");
        assert!(report.contains("up to revision 2 "), "{report}");
        member.restart_with(&dirs.split(' ').collect::<Vec<_>>());
        assert_eq!(run(&member, "ctl get a z", true), "a\n1\n");
    }
}

#[test]
fn a_copy_of_the_backend_file_is_enough_for_a_restore() {
    let member = crashed(&[]);
    fs::copy(member.path(BACKEND), member.path("saved")).unwrap();
    let report = run(&member, "utl snapshot restore saved --skip-hash-check --data-dir new", true);
    assert!(report.contains("not in a data directory. It has all writes up to revision 2 "));
}

fn restore(member: &Process, backend: &str, new: &str) -> String {
    run(member, &format!("utl snapshot restore {backend} --skip-hash-check --data-dir {new}"), true)
}

#[test]
fn a_restore_keeps_the_writes_before_a_corrupt_record() {
    let member = crashed(&[]);
    let segment = member.path("data/member/wal").join(SEGMENT);
    let file = fs::File::options().read(true).write(true).open(segment).unwrap();
    let mut start = vec![0; 16 << 10];
    file.read_exact_at(&mut start, 0).unwrap();
    let last_put = start.windows(6).position(|bytes| bytes == b"\x0a\x01c\x12\x011").unwrap();
    file.write_all_at(b"x", last_put as u64 + 2).unwrap();
    let report = restore(&member, BACKEND, "new");
    assert!(report.contains("is readable only up to Raft index"), "{report}");
    assert!(report.contains("up to revision 3 "), "{report}");
}

#[test]
fn a_restore_and_hashkv_tell_how_to_include_a_wal_that_was_moved() {
    let member = crashed(&["--wal-dir=wal"]);
    fs::rename(member.path("wal"), member.path("moved")).unwrap();
    let place = member.path("data").canonicalize().unwrap().join("member/wal");
    let refusal = run(&member, "utl hashkv data/member/snap/db", false);
    for text in [restore(&member, BACKEND, "new"), refusal] {
        assert!(text.contains(&format!("move or link it to {} ", place.display())), "{text}");
    }
    std::os::unix::fs::symlink(member.path("moved"), place).unwrap();
    assert!(restore(&member, BACKEND, "again").contains("Restored all writes up to revision 4 "));
}

#[test]
fn a_restore_names_the_snapshot_that_the_backend_has_not_loaded() {
    let mut member = crashed(&[]);
    let old = fs::read(member.path(BACKEND)).unwrap();
    member.restart();
    member.terminate();
    // An export records a snapshot in the WAL, as a member does when it receives one.
    run(&member, "utl export --data-dir data", true);
    let snap = member.path("data/member/snap");
    let names = fs::read_dir(&snap).unwrap().map(|it| it.unwrap().file_name().into_string());
    let newest = names.flatten().filter(|name| name.ends_with(".snap")).max().unwrap();
    let pending = format!("{}.db", newest.split_once('-').unwrap().1);
    fs::rename(snap.join("db"), snap.join(&pending)).unwrap();
    fs::write(member.path(BACKEND), old).unwrap();
    let report = restore(&member, BACKEND, "new");
    assert!(report.contains(&pending) && report.contains("The gap is from"), "{report}");
    assert!(!report.contains("10 seconds"), "{report}");
}

#[test]
#[ignore = "needs root"]
fn a_restore_by_root_tells_how_to_give_the_files_to_the_owner_of_the_backend() {
    let member = crashed(&[]);
    std::os::unix::fs::chown(member.path(BACKEND), Some(12_345), None).unwrap();
    assert!(restore(&member, BACKEND, "new").contains("chown -R 12345 "));
}

#[test]
fn a_private_directory_replaces_an_empty_wal_directory_that_is_read_only() {
    let parent = tempfile::tempdir().unwrap();
    let wal = parent.path().join("wal");
    fs::create_dir(&wal).unwrap();
    fs::set_permissions(&wal, fs::Permissions::from_mode(0o555)).unwrap();
    let _member = Process::member(&[&format!("--wal-dir={}", wal.display())]);
    assert_eq!(wal.metadata().unwrap().permissions().mode() & 0o777, 0o700);
}

/// Runs a tool, and returns its peak resident memory in MiB.
#[allow(clippy::zombie_processes, reason = "wait4 reaps the child")]
fn peak_mib(member: &Process, line: &str) -> i64 {
    let mut child = member.tool(line).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut errors = String::new();
    let mut status = 0;
    child.stderr.take().unwrap().read_to_string(&mut errors).unwrap();
    // SAFETY: `rusage` is plain data, and both pointers are valid for the whole call.
    let usage = unsafe {
        let mut usage = std::mem::zeroed::<libc::rusage>();
        libc::wait4(child.id() as i32, &raw mut status, 0, &raw mut usage);
        usage
    };
    assert_eq!(status, 0, "{line}: {errors}");
    usage.ru_maxrss >> 10
}

#[test]
fn the_memory_of_offline_commands_does_not_grow_with_the_wal() {
    const WAL_MIB: i64 = 100;
    let mut member = Process::member(&[]);
    member.wait_for("cluster version is updated");
    fs::write(member.path("value"), vec![b'x'; 1 << 20]).unwrap();
    // Each put is rejected when it is applied, so only the WAL grows.
    for _ in 0..WAL_MIB {
        let value = fs::File::open(member.path("value")).unwrap();
        let output = member.tool("ctl put a --lease 1").stdin(value).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains("lease not found"));
    }
    member.terminate();
    for line in [
        "utl check --data-dir data",
        "utl hashkv data/member/snap/db",
        "utl recover --dry-run --data-dir data",
        "utl migrate --data-dir data --target-version 3.6",
        &format!("utl snapshot restore {BACKEND} --skip-hash-check --data-dir new"),
        "utl export --data-dir data",
    ] {
        // A child inherits the peak of this process, which only rises, so the baseline comes
        // second.
        let growth = peak_mib(&member, line) - peak_mib(&member, "utl version");
        assert!(growth < WAL_MIB / 2, "{line}: {growth} MiB");
    }
}
