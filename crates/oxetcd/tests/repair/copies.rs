//! Tests that the remedies for a corrupt member use every copy of its data, and end in a member
//! that serves.

use std::os::unix::fs::FileExt as _;

use super::*;

const BACKEND: &str = "data/member/snap/oxetcd/data.mdb";
const DB: &str = "data/member/snap/db";
const CHECK: &str = "etcdutl check --data-dir data";
const REBUILD: &str = "etcdutl rebuild --data-dir data";

/// Starts a single member that has `a=<FIRST>` and `b=<SECOND>`.
fn single(flags: &[&str]) -> Process {
    let member = Process::member(&[&FLAGS[..], &FAST_ELECTIONS, flags].concat());
    eventually(&member, "etcdctl put a <FIRST>", "OK");
    eventually(&member, "etcdctl put b <SECOND>", "OK");
    wait_for_roster(&member);
    member
}

/// Returns a killed and saved reversible member whose `db` has `a` and `b`.
fn reversible() -> Process {
    let mut member = single(&["--reversible-to=3.5"]);
    member.terminate();
    check(&member, "etcdutl export --data-dir data", true, "");
    member.restart();
    eventually(&member, "etcdctl put c <THIRD>", "OK");
    member.kill();
    save_stopped(&member);
    member
}

fn corrupt(member: &Process, file: &str, value: &str) {
    let bytes = fs::read(member.path(file)).unwrap();
    let file = fs::File::options().write(true).open(member.path(file)).unwrap();
    let places = bytes.windows(value.len()).enumerate().filter(|(_, it)| *it == value.as_bytes());
    let places: Vec<usize> = places.map(|(at, _)| at).collect();
    assert!(!places.is_empty(), "{value} was not found");
    places.into_iter().for_each(|at| file.write_all_at(b"?", at as u64).unwrap());
}

#[test]
fn a_reversible_member_is_rebuilt_from_its_database_and_its_wal() {
    let mut member = reversible();
    for has_corrupt_pages in [false, true] {
        let mut messages = Vec::new();
        if has_corrupt_pages {
            let file = fs::File::options().write(true).open(member.path(BACKEND)).unwrap();
            file.write_all_at(&[0xff; 8192], 0).unwrap();
            member.respawn(&[]);
            assert!(!member.wait().success());
            messages.push(member.log());
        } else {
            corrupt(&member, BACKEND, "<FIRST>");
            let plan = format!("{RECOVER} --drop-corrupt-rows --dry-run");
            messages.push(check(&member, &plan, true, "snap/db and the WAL"));
        }
        messages
            .extend([CHECK, RECOVER].map(|it| check(&member, it, false, "snap/db and the WAL")));
        let rebuild = remedy(&messages[0], "rebuild --data-dir");
        assert!(messages.iter().all(|it| rebuild.starts_with(remedy(it, "rebuild --data-dir"))));
        check(&member, rebuild, true, "snap/db and the WAL");
        check(&member, rebuild, false, "start it");
        check(&member, CHECK, true, "no fault found in the files");
        member.restart();
        eventually(&member, "etcdctl get a z --print-value-only", "<FIRST>\n<SECOND>\n<THIRD>\n");
        assert_one_owner(&member);
        reset(&mut member);
    }
}

#[test]
fn a_corrupt_database_is_reported_and_replaces_no_backend() {
    let mut member = reversible();
    check(&member, REBUILD, false, "No corruption was found");
    corrupt(&member, BACKEND, "<FIRST>");
    corrupt(&member, DB, "<SECOND>");
    check(&member, REBUILD, false, "differs from an intact row");
    assert!(member.path(BACKEND).exists());

    reset(&mut member);
    check(&member, CHECK, true, "no fault found");
    corrupt(&member, DB, "<SECOND>");
    check(&member, CHECK, false, "differs from the backend's");
    fs::write(member.path(DB), "corrupt").unwrap();
    let report = check(&member, CHECK, false, "FAULT: db");
    check(&member, remedy(&report, "export"), true, "Exported");
    check(&member, CHECK, true, "no fault found");
}

#[test]
fn a_restored_member_passes_the_check_and_is_rebuilt_from_the_restored_file() {
    let mut member = single(&[]);
    check(&member, "etcdctl snapshot save saved.db", true, "");
    member.kill();
    ["data", "wal"].iter().for_each(|dir| fs::remove_dir_all(member.path(dir)).unwrap());
    check(&member, "etcdutl snapshot restore saved.db --data-dir data --wal-dir wal", true, "");
    check(&member, &format!("{CHECK} --wal-dir wal"), true, "no fault found in the files");
    member.restart();
    eventually(&member, "etcdctl put c <THIRD>", "OK");
    member.terminate();
    corrupt(&member, DB, "<FIRST>");
    check(&member, REBUILD, true, "matches the 2 key-values");
    member.restart();
    eventually(&member, "etcdctl get a z --print-value-only", "<FIRST>\n<SECOND>\n<THIRD>\n");
}

#[test]
fn the_backup_is_offered_before_rows_are_dropped_and_for_a_lost_wal() {
    let storage = tempfile::tempdir().unwrap();
    let url = format!("--backup-url=file://{}", storage.path().display());
    let mut member = single(&[&url, "--snapshot-count=2"]);
    member.wait_for("recorded a Raft snapshot");
    eventually(&member, "etcdctl backup now", "");
    member.terminate();
    corrupt(&member, DB, "<FIRST>");
    let mut messages = [CHECK, REBUILD, RECOVER].map(|it| check(&member, it, false, "")).to_vec();
    for message in &messages {
        let (before, _) = message.split_once("--drop-corrupt-rows").expect(message);
        assert!(before.contains("restore --from") && before.contains("deletes"), "{message}");
        assert!(!message.contains("`etcdutl rebuild"), "{message}");
    }
    let plan = format!("{} --dry-run", remedy(&messages[0], "--drop-corrupt-rows"));
    let plan = check(&member, &plan, true, "may have intact copies of the corrupt rows");
    check(&member, &format!("{} --dry-run", remedy(&plan, "restore --from")), true, "");
    fs::remove_dir_all(member.path("wal")).unwrap();
    let without_wal = check(&member, CHECK, false, "from the backup");
    check(&member, remedy(&without_wal, "backup ls"), true, ", revisions ");
    messages.push(without_wal);

    let restores = BTreeSet::from_iter(messages.iter().map(|it| remedy(it, "restore --from")));
    assert_eq!(restores.len(), 1, "{restores:?}");
    check(&member, restores.first().unwrap(), true, "restored revision");
    member.restart_with(&RESTORED);
    eventually(&member, "etcdctl get a", "<FIRST>");
}

#[test]
fn a_corrupt_member_is_finalized_only_after_its_repair() {
    let mut member = single(&["--reversible-to=3.5"]);
    member.terminate();
    member.restart();
    eventually(&member, "etcdctl get b", "<SECOND>");
    corrupt(&member, BACKEND, "<FIRST>");
    let refusal = check(&member, "etcdctl finalize-migration", false, "only intact copy");
    member.terminate();
    check(&member, remedy(&refusal, "rebuild"), true, "snap/db and the WAL");
    member.restart();
    eventually(&member, "etcdctl get a", "<FIRST>");
    eventually(&member, "etcdctl finalize-migration", "Finalized");
}

#[test]
fn a_wal_that_is_behind_replaces_no_backend() {
    let mut member = single(&[]);
    save(&mut member);
    member.restart();
    eventually(&member, "etcdctl lease grant 600", "granted");
    member.terminate();
    member.copy(&["saved/wal", "."]);
    check(&member, REBUILD, false, "its WAL ends before");
}

#[test]
fn a_database_whose_index_was_lowered_replaces_no_backend() {
    let mut member = single(&[]);
    check(&member, "etcdctl snapshot save saved.db", true, "");
    member.kill();
    ["data", "wal"].iter().for_each(|dir| fs::remove_dir_all(member.path(dir)).unwrap());
    check(&member, "etcdutl snapshot restore saved.db --data-dir data --wal-dir wal", true, "");
    member.copy(&["saved.db", DB]);
    member.restart();
    member.wait_for("lowering it");
    for key in 0..8 {
        eventually(&member, &format!("etcdctl put {key} new"), "OK");
    }
    member.terminate();
    fs::remove_file(member.path(DB)).unwrap();
    check(&member, REBUILD, false, "the member was not changed");
}

/// Zeroes the backend's page with `text` in place, so the member may be running.
fn lose_page(member: &Process, text: &str) {
    let file = fs::read(member.path(DB)).unwrap();
    let size = u32::from_le_bytes(*file[40..].first_chunk().unwrap()) as usize;
    let at = file.windows(text.len()).position(|bytes| bytes == text.as_bytes()).unwrap();

    let backend = fs::File::options().write(true).open(member.path(DB)).unwrap();
    backend.write_all_at(&vec![0; size], (at - at % size) as u64).unwrap();
}

#[test]
fn a_defragmentation_frees_a_compaction_from_a_corrupt_overflow_page() {
    let mut member = single(&["--backend-compression=false"]);
    eventually(&member, &format!("etcdctl put k <OLD>{}", "x".repeat(9000)), "OK");
    eventually(&member, "etcdctl put k <NEW>", "OK");
    eventually(&member, "etcdctl put z last", "OK");
    member.terminate();
    check(&member, "etcdutl defrag --data-dir data", true, "");
    lose_page(&member, "<OLD>");

    member.restart();
    let fields = eventually(&member, "etcdctl get z -w fields", "last");
    let revision = fields.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")).unwrap();
    eventually(&member, &format!("etcdctl compaction {revision}"), "compacted");
    member.wait_for("finished scheduled compaction");
    member.wait_for("a compaction has removed a corrupt row");
    poll(|| Some(member.get("/health")).filter(|it| it.0 == 200).ok_or("unhealthy".to_owned()));
    eventually(&member, "etcdctl get k", "<NEW>");
    member.terminate();
    check(&member, CHECK, true, "no fault found");
}

/// Checks that the writes which keep or compare the value of `key` are refused.
fn check_dependent_writes_fail(member: &Process, key: &str) {
    check(member, &format!("etcdctl put {key} --ignore-value"), false, "corrupt");

    let txn = format!("value(\"{key}\") = \"x\"\n\nput c 1\n\n\n");
    let output = process::run(&mut member.tool("etcdctl txn"), txn.as_bytes()).unwrap();
    let output = process::all_output(&output);
    assert!(output.contains("corrupt"), "{output}");
}

#[test]
fn a_member_that_has_found_a_corrupt_row_is_unhealthy() {
    let mut member = single(&["--backend-compression=false"]);
    eventually(&member, "etcdctl put k <VALUE>", "OK");
    eventually(&member, "etcdctl put z last", "OK");
    eventually(&member, "etcdctl endpoint health", "is healthy");
    member.terminate();
    corrupt(&member, DB, "<VALUE>");

    member.restart();
    check(&member, "etcdctl get k", false, "corrupt");
    eventually(&member, "etcdctl endpoint status", "backend rows are corrupt");
    check(&member, "etcdctl endpoint health", false, "backend rows are corrupt");
}

#[test]
fn a_write_that_depends_on_a_corrupt_value_is_refused_until_that_is_overwritten() {
    let mut member = single(&["--backend-compression=false"]);
    eventually(&member, &format!("etcdctl put k <OLD>{}", "x".repeat(9000)), "OK");
    eventually(&member, "etcdctl put z last", "OK");
    member.terminate();
    check(&member, "etcdutl defrag --data-dir data", true, "");
    lose_page(&member, "<OLD>");

    member.restart();
    eventually(&member, "etcdctl get a", "<FIRST>");
    check_dependent_writes_fail(&member, "k");

    check(&member, "etcdctl put k <NEW>", true, "OK");
    check(&member, "etcdctl put k --ignore-value", true, "OK");
}

#[test]
fn a_write_that_depends_on_a_value_with_a_corrupt_piece_is_refused() {
    let mut member = single(&["--backend-compression=false"]);
    let half = "x".repeat(20_000);
    eventually(&member, &format!("etcdctl put k {half}<OLD>{half}"), "OK");
    eventually(&member, "etcdctl put z last", "OK");
    member.terminate();
    check(&member, "etcdutl defrag --data-dir data", true, "");
    let mut file = fs::read(member.path(DB)).unwrap();
    let at = file.windows(5).position(|bytes| bytes == b"<OLD>").unwrap();
    file[at] ^= 1;
    fs::write(member.path(DB), file).unwrap();

    member.restart();
    eventually(&member, "etcdctl get a", "<FIRST>");
    check_dependent_writes_fail(&member, "k");
    check(&member, "etcdctl put k <NEW>", true, "OK");
}

#[test]
fn a_corrupt_last_leaf_of_the_pieces_blocks_only_large_values() {
    let mut member = single(&["--backend-compression=false"]);
    let put = format!("etcdctl put large {}", "x".repeat(20_000));
    eventually(&member, &put, "OK");
    member.terminate();
    check(&member, "etcdutl defrag --data-dir data", true, "");
    // A piece's key ends with `_`, the sub revision and the piece's number.
    lose_page(&member, &format!("_{}\x03", "\0".repeat(11)));

    member.restart();
    eventually(&member, "etcdctl get a", "<FIRST>");
    check(&member, &put, false, "corrupt");
    check_dependent_writes_fail(&member, "large");

    check(&member, "etcdctl put c 1", true, "OK");
    check(&member, "etcdctl del large", true, "1");
    check(&member, "etcdctl lease grant 1", true, "granted");
    eventually(&member, "etcdctl lease list", "found 0 leases");
    member.terminate();
    assert!(!member.log().contains("failed to commit"), "{}", member.log());
}

#[test]
fn a_corrupt_last_leaf_of_the_pieces_blocks_deletions_if_a_key_is_large() {
    let mut member = single(&["--backend-compression=false"]);
    let key = "x".repeat(20_000);
    eventually(&member, &format!("etcdctl put {key} 1"), "OK");
    member.terminate();
    check(&member, "etcdutl defrag --data-dir data", true, "");
    member.restart();
    eventually(&member, "etcdctl get a", "<FIRST>");

    // A start needs that leaf for the key index, so it is lost afterwards.
    lose_page(&member, &format!("_{}\x03", "\0".repeat(11)));
    check(&member, &format!("etcdctl get {key}"), false, "corrupt");
    member.wait_for("a row in the backend is corrupt");

    check(&member, &format!("etcdctl del {key}"), false, "corrupt");
    member.terminate();
    assert!(!member.log().contains("failed to commit"), "{}", member.log());
}

#[test]
fn a_member_with_a_corrupt_last_leaf_refuses_new_revisions_and_serves_the_rest() {
    let mut member = single(&["--backend-compression=false"]);
    for number in 0..20 {
        eventually(&member, &format!("etcdctl put k <{number}>{}", "x".repeat(900)), "OK");
    }
    eventually(&member, "etcdctl put k <LAST>", "OK");
    member.terminate();
    check(&member, "etcdutl defrag --data-dir data", true, "");
    lose_page(&member, "<LAST>");

    member.restart();
    eventually(&member, "etcdctl get a", "<FIRST>");
    for line in ["put c 1", "del a", "lease revoke 1"] {
        check(&member, &format!("etcdctl {line}"), false, "corrupt");
    }
    member.terminate();
    assert!(!member.log().contains("failed to commit"), "{}", member.log());

    check(&member, &format!("{RECOVER} --drop-corrupt-rows"), true, "");
    member.restart();
    eventually(&member, "etcdctl put c 1", "OK");
    eventually(&member, "etcdctl get a", "<FIRST>");
}

#[test]
fn a_corrupt_leaf_halts_compactions_and_costs_only_its_rows() {
    let mut member = single(&[]);
    let fill = |mark: &str, number| format!("<{mark}-{number}>{}", "x".repeat(900));
    member.restart_with(&["--backend-compression=false"]);
    for mark in ["OLD", "NEW"] {
        for number in 0..20 {
            eventually(&member, &format!("etcdctl put k{number} {}", fill(mark, number)), "OK");
        }
    }
    let keys = eventually(&member, "etcdctl get a z", "<NEW-19>");
    // After this, the file has each row only once.
    member.terminate();
    check(&member, "etcdutl defrag --data-dir data", true, "");

    // The first start after the damage already has the compaction in its WAL.
    member.copy(&[DB, "uncompacted"]);
    member.restart();
    eventually(&member, "etcdctl compaction 43", "compacted");
    member.terminate();
    fs::copy(member.path("uncompacted"), member.path(DB)).unwrap();
    lose_page(&member, "<OLD-10>");

    for _ in 0..2 {
        member.restart_with(&["--scrub-interval=0"]);
        member.wait_for("halted the compaction");
        eventually(&member, "etcdctl get a z", &keys);
        eventually(&member, "etcdctl put z later", "OK");
        poll(|| Some(member.get("/health")).filter(|it| it.0 == 503).ok_or("healthy".to_owned()));
        for line in ["compaction 43 --physical", "endpoint hashkv", "defrag"] {
            check(&member, &format!("etcdctl {line}"), false, "corrupt");
        }
        member.terminate();
        member.wait_for("closed etcd server");
    }

    let faults = check(&member, CHECK, false, "wrong page number");
    let salvage = format!("{} --yes", remedy(&faults, "--drop-corrupt-rows"));
    check(&member, &salvage, true, "an old value of key \"k10\" is lost");
    check(&member, CHECK, true, "no fault found");
    member.restart();
    eventually(&member, "etcdctl get a zz", &format!("{keys}z\nlater\n"));
    check(&member, "etcdctl snapshot save snapshot.db", true, "Snapshot saved");
}
