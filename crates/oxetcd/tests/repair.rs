//! Tests the offline repairs with real processes. Each remedy that a command prints is run as
//! printed. When the tests run as root, the data directories belong to another user.

#[path = "repair/copies.rs"]
mod copies;
#[path = "repair/interrupt.rs"]
mod interrupt;
#[path = "repair/recovery.rs"]
mod recovery;
#[path = "repair/safeguards.rs"]
mod safeguards;

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::{FileExt, MetadataExt, lchown},
    path::{Path, PathBuf},
};

use cluster::process;

use self::interrupt::kill_at;
use crate::process::{Process, await_text, poll, testdata};

/// Only processes are killed here, so the members need not sync, and a slow disk causes no
/// election.
const FLAGS: [&str; 2] = ["--wal-dir=wal", "--unsafe-no-fsync"];
/// For tests that restart members many times, and repeat every request that an election can fail.
const FAST_ELECTIONS: [&str; 2] = ["--heartbeat-interval=20", "--election-timeout=200"];
/// The directories of a suggested restore.
const RESTORED: [&str; 2] = ["--data-dir=data.restored", "--wal-dir=wal.restored"];
const NOBODY: u32 = 65534;
const RECOVER: &str = "etcdutl recover --yes --data-dir data";
const REPLACE: &str = "etcdutl rebuild --replace --data-dir data";

/// Runs a command line in the member's directory. A password prompt gets `pw`.
fn attempt(member: &Process, line: &str) -> (bool, String) {
    let output = process::run(&mut member.tool(line), b"pw\n").unwrap();
    (output.status.success(), process::all_output(&output))
}

#[track_caller]
fn check(member: &Process, line: &str, succeeds: bool, expected: &str) -> String {
    let (succeeded, output) = attempt(member, line);
    assert!(succeeded == succeeds && output.contains(expected), "{line}: {output}");
    output
}

/// Repeats a command until it succeeds with this output.
#[track_caller]
fn eventually(member: &Process, line: &str, expected: &str) -> String {
    poll(|| match attempt(member, line) {
        (true, output) if output.contains(expected) => Ok(output),
        (_, output) => Err(format!("{line}: {output}\n{}", member.log())),
    })
}

/// Returns the printed command line that contains `words`.
#[track_caller]
fn remedy<'a>(output: &'a str, words: &str) -> &'a str {
    let mut commands = output.split(['`', '\n']).filter_map(|part| {
        part.find("etcdutl ").or(part.find("etcdctl ")).map(|start| &part[start..])
    });
    commands.find(|line| line.contains(words)).unwrap_or_else(|| panic!("no {words}: {output}"))
}

fn files_below(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.flat_map(|entry| files_below(&entry.path())).chain([path.to_owned()]).collect()
}

/// Stops the member, and keeps a copy of its files for [`reset`].
fn save(member: &mut Process) {
    member.terminate();
    save_stopped(member);
}

fn save_stopped(member: &Process) {
    for path in files_below(member.dir.path()) {
        if path.metadata().unwrap().uid() == 0 {
            lchown(&path, Some(NOBODY), Some(NOBODY)).unwrap();
        }
        // The rest of a WAL segment is preallocated zeros.
        if path.parent() == Some(&member.path("wal")) {
            fs::File::options().write(true).open(path).unwrap().set_len(1 << 18).unwrap();
        }
    }
    fs::create_dir(member.path("saved")).unwrap();
    member.copy(&["data", "wal", "saved"]);
}

/// Returns the data dir, the WAL directory, and the staged and old WAL directories.
fn directories(member: &Process) -> Vec<PathBuf> {
    let all = fs::read_dir(&member.dir).unwrap().map(|entry| entry.unwrap().path());
    all.filter(|path| path.is_dir() && !path.ends_with("saved")).collect()
}

fn reset(member: &mut Process) {
    member.kill();
    directories(member).into_iter().for_each(|dir| fs::remove_dir_all(dir).unwrap());
    member.copy(&["saved/data", "saved/wal", "."]);
}

#[track_caller]
fn assert_one_owner(member: &Process) {
    let owner = member.dir.path().metadata().unwrap().uid();
    let mut files = directories(member).into_iter().flat_map(|dir| files_below(&dir));
    assert_eq!(files.find(|path| path.metadata().is_ok_and(|file| file.uid() != owner)), None);
}

/// Returns two running members that have applied `a=kept`, and have recorded each other's
/// addresses.
fn pair(flags: &[&str]) -> [Process; 2] {
    let members = Process::pair_with("http", &[&FLAGS, flags].concat());
    eventually(&members[0], "etcdctl put a kept", "OK");
    for member in &members {
        eventually(member, "etcdctl get a", "kept");
        wait_for_roster(member);
    }
    members
}

/// Waits until the member has recorded the names and addresses of all members.
fn wait_for_roster(member: &Process) {
    let roster =
        || fs::read_to_string(member.path("data/member/oxetcd.members")).unwrap_or_default();
    await_text(roster, |roster| !roster.is_empty() && !roster.contains(r#""name":"""#));
}

/// Kills `line` at each of its steps, and calls `after` each time with the member and the step.
fn kill_everywhere(
    member: &mut Process,
    line: &str,
    steps_min: usize,
    mut after: impl FnMut(&mut Process, usize),
) {
    let mut step = 0;
    while kill_at(step, member.tool(line)) {
        assert_one_owner(member);
        after(member, step);
        step += 1;
    }
    assert!(step >= steps_min, "{line} has only {step} steps");
    assert_one_owner(member);
}

#[test]
fn a_recovery_that_is_killed_at_any_step_is_completed_by_running_it_again() {
    let [mut survivor, gone] = pair(&FAST_ELECTIONS);
    drop(gone);
    save(&mut survivor);
    let mut outcomes = BTreeSet::new();
    kill_everywhere(&mut survivor, RECOVER, 15, |survivor, _| {
        outcomes.insert(check(survivor, RECOVER, true, "").contains("Recovered: m0"));
        survivor.restart();
        eventually(survivor, "etcdctl get a", "kept");
        assert_one_owner(survivor);
        reset(survivor);
    });
    assert_eq!(outcomes.len(), 2, "kills came both before and after the commit point");
}

#[test]
fn an_export_that_is_killed_at_any_step_leaves_a_member_that_starts_and_can_be_exported() {
    let mut member = Process::member(&[FLAGS, FAST_ELECTIONS].concat());
    member.wait_for("cluster version is updated");
    eventually(&member, "etcdctl put a kept", "OK");
    save(&mut member);
    let export = "etcdutl export --data-dir data";
    kill_everywhere(&mut member, export, 6, |member, step| {
        for repeats in [true, false] {
            if repeats {
                check(member, export, true, "etcd 3.7");
            } else {
                assert!(kill_at(step, member.tool(export)));
            }
            member.restart();
            eventually(member, "etcdctl get a", "kept");
            assert_one_owner(member);
            reset(member);
        }
    });
}

#[test]
#[ignore = "needs root"]
fn files_that_root_creates_belong_to_the_owner_even_if_it_is_killed() {
    let mut member = Process::member(&FLAGS);
    member.wait_for("cluster version is updated");
    save(&mut member);
    assert_eq!(member.path("data").metadata().unwrap().uid(), NOBODY);
    kill_everywhere(&mut member, "etcdutl export --data-dir data", 6, |member, _| reset(member));
}

#[test]
fn a_rebuild_that_is_killed_at_any_step_is_completed_by_running_it_again() {
    let [peer, mut member] = pair(&FAST_ELECTIONS);
    save(&mut member);
    let rebuild = format!("etcdutl rebuild --data-dir data --endpoints {}", peer.address());
    kill_everywhere(&mut member, &rebuild, 6, |member, step| {
        check(member, &rebuild, true, "was rebuilt");
        if step == 0 {
            check(member, "etcdutl check --data-dir data", true, "no fault found");
            let export = "etcdutl export --data-dir data";
            check(member, export, false, "has not loaded its new snapshot");
        }
        member.restart();
        eventually(member, "etcdctl get a", "kept");
        member.terminate();
    });
}

#[test]
fn a_replacement_that_is_killed_at_any_step_costs_no_quorum_and_is_completed() {
    let [mut survivor, mut old] = pair(&FAST_ELECTIONS);
    survivor.kill();
    save(&mut old);
    check(&survivor, RECOVER, true, "Recovered");
    survivor.restart();
    kill_everywhere(&mut old, REPLACE, 15, |old, _| {
        eventually(&survivor, "etcdctl put b new", "OK");
        let output = check(old, REPLACE, true, "member promote");
        old.restart();
        eventually(old, "etcdctl get b --consistency=s", "new");
        reset(old);
        check(&survivor, &remedy(&output, "promote").replace("promote", "remove"), true, "removed");
    });
}

#[test]
fn a_fenced_member_lists_its_newer_writes_and_keeps_them_until_they_are_discarded() {
    let [mut survivor, mut old] = pair(&[]);
    eventually(&old, "etcdctl put /registry/pods/one x", "OK");
    eventually(&survivor, "etcdctl get /registry/pods/one", "x");
    save(&mut survivor);
    survivor.restart();
    eventually(&old, "etcdctl get a", "kept");
    check(&old, "etcdctl put late value", true, "OK");
    check(&old, "etcdctl del a", true, "1");
    old.terminate();
    reset(&mut survivor);
    let declined = format!("{RECOVER} --dry-run --bump-revision=0");
    check(&survivor, &declined, true, "You have declined");
    let output = check(&survivor, RECOVER, true, "The revision must be bumped");
    assert!(output.contains("The revision will increase to"), "{output}");
    survivor.restart();

    let refusal = check(&old, REPLACE, false, "holds 2 committed writes");
    assert!(!old.path("data/member.before-recovery").exists());
    let listed = check(&old, remedy(&refusal, "lost-writes"), true, "put \"late\" = \"value\"");
    assert!(listed.contains("delete \"a\"") && !listed.contains("kept"), "{listed}");
    check(&old, "etcdutl lost-writes --data-dir data -w json", true, "\"key\":\"bGF0ZQ==\"");
    // Even with --force, a cluster that responds is not overruled.
    let marked = check(&old, &format!("{RECOVER} --force"), true, "Marked");
    assert_eq!(check(&old, remedy(&marked, "lost-writes"), true, ""), listed);
    check(&old, &format!("{} --dry-run", remedy(&marked, "--overrule")), true, "Plan: m1");

    let output = check(&old, remedy(&marked, "--discard-writes"), true, "may be their only copy");
    old.restart();
    eventually(&old, remedy(&output, "promote"), "promoted");
    eventually(&old, "etcdctl get a", "kept");
}

#[test]
fn writes_that_a_rolled_back_wal_lacks_block_a_replacement_and_are_listed() {
    let [mut survivor, mut old] = pair(&[]);
    for member in [&mut survivor, &mut old] {
        save(member);
        member.restart();
    }
    eventually(&old, "etcdctl put late value", "OK");
    old.terminate();
    fs::remove_dir_all(old.path("wal")).unwrap();
    old.copy(&["saved/wal", "."]);

    reset(&mut survivor);
    check(&survivor, RECOVER, true, "Recovered");
    survivor.restart();

    let refusal = check(&old, REPLACE, false, "holds at least");
    check(&old, remedy(&refusal, "lost-writes"), true, "put \"late\" = \"value\"");
}

#[test]
fn an_old_member_can_overrule_a_recovery_and_an_export_warns_of_old_members() {
    let [mut first, mut second] = pair(&[]);
    first.kill();
    second.kill();
    check(&first, RECOVER, true, "Recovered");
    first.restart();
    check(&second, RECOVER, true, "holds no writes");
    first.terminate();
    let refusal = check(&second, RECOVER, false, "has already been recovered");
    let overrule = format!("{} --yes", remedy(&refusal, "--overrule"));
    let output = check(&second, &overrule, true, "Recovered: m1");
    assert!(!remedy(&output, "rebuild").contains("--discard-writes"), "{output}");
    second.restart();
    eventually(&second, "etcdctl put b new", "OK");
    let members = eventually(&second, "etcdctl member list", "m1");
    let peer_url = members.split(", ").nth(3).unwrap();
    check(&first, &format!("{RECOVER} --peer-urls {peer_url}"), true, "superseded by an earlier");
    second.terminate();
    check(&second, "etcdutl export --data-dir data", true, "old members have not rejoined it: m0");
}

#[test]
fn corrupt_rows_of_the_only_survivor_cost_those_rows() {
    let mut member = Process::member(&FLAGS);
    for put in ["a <OLD>", "a kept", "b previous", "b <CURRENT>", "<NAME> intact", "c other"] {
        eventually(&member, &format!("etcdctl put {put}"), "OK");
    }
    wait_for_roster(&member);
    member.terminate();
    let path = member.path("data/member/snap/db");
    let bytes = fs::read(&path).unwrap();
    let file = fs::File::options().write(true).open(&path).unwrap();
    // The last pattern is the record in the revision index: version 1, no lease, and the key.
    for pattern in [&b"<OLD>"[..], b"<CURRENT>", b"\x01\x00<NAME>"] {
        let places =
            bytes.windows(pattern.len()).enumerate().filter(|(_, found)| *found == pattern);
        assert!(places.map(|(at, _)| file.write_all_at(b"?", at as u64 + 3).unwrap()).count() > 0);
    }
    let refusal = check(&member, RECOVER, false, "an old value of key \"a\" is lost");
    let salvage = format!("{} --yes", remedy(&refusal, "--drop-corrupt-rows"));
    let output = check(&member, &salvage, true, "the current value of key \"b\" is lost");
    assert!(output.contains("rebuilt without loss"), "{output}");
    check(&member, "etcdutl check --data-dir data", true, "no fault found");
    member.restart();
    let all = eventually(&member, "etcdctl get --from-key !", "other");
    assert_eq!(all, "<NAME>\nintact\na\nkept\nc\nother\n");
    check(&member, "etcdctl snapshot save snapshot.db", true, "Snapshot saved");
}

#[test]
fn the_offline_commands_keep_the_owner_of_the_files() {
    let mut member = Process::member(&FLAGS);
    member.wait_for("cluster version is updated");
    eventually(&member, "etcdctl put a kept", "OK");
    save(&mut member);
    check(&member, "etcdutl defrag --data-dir data", true, "");
    let restore = "etcdutl snapshot restore data/member/snap/db --skip-hash-check --data-dir new";
    check(&member, "etcdutl export --data-dir data", true, "Exported");
    check(&member, "etcdutl migrate --data-dir data --target-version 3.6 --force", true, "");
    fs::create_dir(member.path("new")).unwrap();
    let owner = member.dir.path().metadata().unwrap();
    lchown(member.path("new"), Some(owner.uid()), Some(owner.gid())).unwrap();
    check(&member, restore, true, "restored snapshot");
    assert_one_owner(&member);
}

#[test]
fn with_mutual_tls_and_authentication_the_data_dir_and_a_password_are_enough() {
    let [ca, cert, key] = ["bundle.crt", "kubeadm-server.crt", "kubeadm-server.key"].map(testdata);
    let files = |side: &str| {
        [("trusted-ca-file", &ca), ("cert-file", &cert), ("key-file", &key)]
            .map(|(flag, path)| format!("--{side}{flag}={path}"))
    };
    let flags = [files(""), files("peer-")].concat();
    let flags: Vec<&str> = flags.iter().map(String::as_str).chain(FLAGS).collect();
    let [survivor, mut old] = Process::pair_with("https", &flags);
    let endpoint = format!("--endpoints=https://{}", survivor.address());
    let etcdctl = format!("etcdctl {endpoint} --cacert={ca} --cert={cert} --key={key}");
    eventually(&survivor, &format!("{etcdctl} put a kept"), "OK");
    for words in ["user add root:pw", "role add root", "user grant-role root root", "auth enable"] {
        check(&survivor, &format!("{etcdctl} {words}"), true, "");
    }
    [&survivor, &old].into_iter().for_each(wait_for_roster);
    old.kill();
    check(&survivor, RECOVER, true, "It accepts writes");

    let record = old.path("data/member/oxetcd.config");
    let hidden = old.path("record");
    fs::rename(&record, &hidden).unwrap();
    let bare = format!("{REPLACE} --wal-dir wal {endpoint}");
    check(&old, &format!("{bare} --cacert={ca}"), false, "rejected the client certificate");
    let other_ca = testdata("ca-p521.crt");
    check(&old, &format!("{bare} --cacert={other_ca}"), false, "unknown authority");
    fs::rename(hidden, record).unwrap();

    let refusal = check(&old, REPLACE, false, "needs the root role");
    let output = check(&old, remedy(&refusal, "--user"), true, "was replaced");
    old.restart();
    eventually(&old, remedy(&output, "promote"), "promoted");
}

#[test]
fn a_rebuild_of_a_reversible_member_does_not_reuse_its_database_for_etcd() {
    let [peer, mut member] = pair(&["--reversible-to=3.5"]);
    member.terminate();
    let db = member.path("data/member/snap/db");
    fs::write(&db, "corrupt").unwrap();
    let rebuild = format!("etcdutl rebuild --data-dir data --endpoints {}", peer.address());
    check(&member, &rebuild, true, "was rebuilt");
    member.restart();
    eventually(&member, "etcdctl get a", "kept");
    eventually(&member, "etcdctl doctor", "etcd 3.5 can start");
}

#[test]
fn a_member_that_was_killed_before_it_wrote_its_roster_finds_its_peer_in_the_wal() {
    let [mut member, _peer] = pair(&FAST_ELECTIONS);
    member.kill();
    fs::remove_file(member.path("data/member/oxetcd.members")).unwrap();
    check(&member, "etcdutl rebuild --data-dir data", true, "was rebuilt from a peer's snapshot");
}
