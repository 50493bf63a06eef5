//! Tests that commands refuse data directories on which continuing would lose data.

use std::{
    io::{Read, Write},
    process::{Command, Stdio},
};

use rustix::thread::{UnshareFlags, unshare_unsafe};

use super::*;

const CHECK: &str = "etcdutl check --data-dir data";
const BACKEND: &str = "data/member/snap/db";

#[track_caller]
fn assert_start_fails(member: &mut Process, expected: &str) {
    member.respawn(&[]);
    member.wait_for(expected);
    assert!(!member.wait().success());
}

fn rename(member: &Process, from: &str, to: &str) {
    fs::rename(member.path(from), member.path(to)).unwrap();
}

#[test]
fn a_backend_and_a_wal_from_different_times_are_refused_everywhere() {
    let mut member = Process::member(&["--unsafe-no-fsync", "--snapshot-count=12"]);
    eventually(&member, "etcdctl put a old", "OK");
    member.terminate();
    fs::create_dir(member.path("old")).unwrap();
    member.copy(&["data", "old"]);
    member.restart();
    for _ in 0..12 {
        eventually(&member, "etcdctl put a new", "OK");
    }
    member.wait_for("recorded a Raft snapshot");
    member.terminate();
    for (part, [by_recover, by_check, by_start]) in [
        (BACKEND, ["before the start of its WAL", "behind the start of the WAL", "WAL is ahead"]),
        ("data/member/wal", ["its WAL ends before", "is not in the WAL", "WAL ends at entry"]),
    ] {
        rename(&member, part, "current");
        rename(&member, &format!("old/{part}"), part);
        check(&member, &format!("{RECOVER} --force"), false, by_recover);
        check(&member, CHECK, false, by_check);
        assert_start_fails(&mut member, by_start);
        rename(&member, part, &format!("old/{part}"));
        rename(&member, "current", part);
    }
    member.restart();
    eventually(&member, "etcdctl get a", "new");
}

#[test]
fn a_survivor_without_a_backend_is_recovered_from_its_wal() {
    let [mut survivor, gone] = pair(&FAST_ELECTIONS);
    drop(gone);
    survivor.terminate();
    fs::remove_file(survivor.path(BACKEND)).unwrap();
    let refusal = check(&survivor, RECOVER, false, "its backend is missing: start oxetcd");
    assert!(!refusal.contains("intact"), "{refusal}");
    survivor.respawn(&[]);
    survivor.wait_for("restarting local member");
    eventually(&survivor, RECOVER, "Recovered: m0");
    eventually(&survivor, "etcdctl get a", "kept");
}

#[test]
fn a_recovery_requires_confirmation_of_a_plan_that_is_still_current() {
    let mut members = pair(&FAST_ELECTIONS);
    members.iter_mut().for_each(Process::kill);
    let recover = "etcdutl recover --data-dir data";
    check(&members[0], recover, false, "was not confirmed");
    for is_outdated in [true, false] {
        let mut tool = members[0].tool(recover);
        let tool = tool.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = tool.spawn().unwrap();
        let mut shown = Vec::new();
        while !shown.ends_with(b"to continue: ") {
            let mut byte = [0];
            child.stdout.as_mut().unwrap().read_exact(&mut byte).unwrap();
            shown.extend(byte);
        }
        if is_outdated {
            members.iter_mut().for_each(|member| member.respawn(&[]));
            eventually(&members[0], "etcdctl put b late", "OK");
            members.iter_mut().for_each(Process::kill);
        }
        child.stdin.take().unwrap().write_all(b"yes\n").unwrap();
        let output = child.wait_with_output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(error.contains("has changed since the plan was shown"), is_outdated, "{error}");
        assert_eq!(output.status.success(), !is_outdated, "{error}");
        assert_eq!(members[0].path("data/member.before-recovery").exists(), !is_outdated);
    }
    members[0].restart();
    eventually(&members[0], "etcdctl get b", "late");
}

#[test]
fn the_snapshot_of_a_rebuilt_member_is_verified_and_must_be_loaded_before_a_recovery() {
    let [peer, mut member] = pair(&FAST_ELECTIONS);
    member.terminate();
    // The peer has lost its quorum with this member, and is still found and used.
    let rebuild = "etcdutl rebuild --data-dir data";
    check(&member, rebuild, true, "was rebuilt");
    drop(peer);
    check(&member, rebuild, false, "it is unreachable): start another member");
    check(&member, RECOVER, false, "start oxetcd on it once");

    let verify = format!("{CHECK} --wal-dir wal");
    let fault = ".snap.db: ";
    let (_, output) = attempt(&member, &verify);
    assert!(output.contains("snapshot files: ") && !output.contains(fault), "{output}");
    let mut files = files_below(&member.path("data/member/snap")).into_iter();
    let path = files.find(|path| path.to_string_lossy().ends_with(".snap.db")).unwrap();
    let mut bytes = fs::read(&path).unwrap();
    let value = bytes.windows(4).position(|found| found == b"kept").unwrap();
    bytes[value] ^= 1;
    fs::write(path, bytes).unwrap();
    check(&member, &verify, false, fault);
    assert_start_fails(&mut member, "the snapshot file is corrupt");
}

#[test]
fn a_copy_by_the_v2_backup_command_starts_with_the_keys_of_both_apis() {
    let mut member = Process::member(&["--unsafe-no-fsync", "--enable-v2", "--snapshot-count=8"]);
    let v2 = |member: &Process, line: &str| {
        let mut tool = member.tool(&format!("etcdctl --timeout=60s --total-timeout=60s {line}"));
        tool.env("ETCDCTL_API", "2")
            .env("ETCDCTL_ENDPOINTS", format!("http://{}", member.address()));
        let output = tool.output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    v2(&member, "set /early 1");
    for _ in 0..8 {
        eventually(&member, "etcdctl put early 1", "OK");
    }
    member.wait_for("recorded a Raft snapshot");
    v2(&member, "set /late 2");
    eventually(&member, "etcdctl put late 2", "OK");
    member.terminate();

    v2(&member, "backup --data-dir data --backup-dir copy --with-v3");
    fs::remove_dir_all(member.path("data")).unwrap();
    rename(&member, "copy", "data");
    member.restart_with(&["--force-new-cluster"]);
    eventually(&member, "etcdctl put new 3", "OK");
    assert_eq!(eventually(&member, "etcdctl get --from-key !", ""), "early\n1\nlate\n2\nnew\n3\n");
    assert_eq!(v2(&member, "ls --sort /"), "/early\n/late\n");
}

/// Gives the calling thread and its children a data dir on a file system of 128 MiB.
fn move_to_a_small_disk(member: &Process) {
    // SAFETY: without `UnshareFlags::FILES`, the thread keeps sharing its descriptors.
    unsafe { unshare_unsafe(UnshareFlags::NEWNS) }.unwrap();
    let script = "mount --make-rprivate / && mv data saved && mkdir data && \
                  mount -t tmpfs -o size=128m,mode=700 tmpfs data && cp -a saved/. data";
    let status = Command::new("sh").args(["-c", script]).current_dir(&member.dir).status();
    assert!(status.unwrap().success());
}

/// Writes a file that leaves 16 MiB of its disk free, which is too little for a takeover.
fn fill_disk(path: &Path) {
    let mut file = fs::File::create(path).unwrap();
    let chunk = vec![1; 1 << 20];
    assert!((0..256).any(|_| file.write_all(&chunk).is_err()), "the disk does not fill");
    file.set_len(file.metadata().unwrap().len() - (16 << 20)).unwrap();
}

#[test]
#[ignore = "needs mount namespaces"]
fn a_takeover_on_a_full_disk_removes_old_backends_but_never_the_database() {
    let mut member = Process::member(&FLAGS);
    member.wait_for("cluster version is updated");
    eventually(&member, "etcdctl put a kept", "OK");
    member.terminate();
    let export = "etcdutl export --data-dir data";
    let on_the_small_disk = || {
        move_to_a_small_disk(&member);
        check(&member, export, true, "Exported");
        let exported = member.path("data/member/snap/oxetcd.exported");
        fill_disk(&exported.join("ballast"));
        member.restart();
        eventually(&member, "etcdctl get a", "kept");
        assert!(!exported.exists());
        member.terminate();

        check(&member, export, true, "Exported");
        let ballast = member.path("data/ballast");
        let db = member.path("data/member/snap/db");
        fill_disk(&ballast);
        let before = fs::read(&db).unwrap();
        assert_start_fails(&mut member, "needs free space for a second copy");
        assert!(fs::read(&db).unwrap() == before && !db.with_file_name("oxetcd").exists());
        fs::remove_file(ballast).unwrap();
        member.restart();
        eventually(&member, "etcdctl get a", "kept");
        member.terminate();
    };
    std::thread::scope(|scope| scope.spawn(on_the_small_disk).join().unwrap());
}
