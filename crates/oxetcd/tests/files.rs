//! Tests the commands that read keys from a snapshot, a data directory or a backup.

use std::{fs, path::Path, process::Output};

use api::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest};
use client::{client::Client, config::Config, endpoint::Endpoint};
use cluster::process;
use proptest::{prelude::*, test_runner::TestRunner};

use crate::process::{Process, poll};

const DB: &str = "data/member/snap/db";

fn run(member: &Process, line: &str) -> Output {
    member.tool(line).output().unwrap()
}

/// Returns what a script sees of a read: its output, its exit code and its error.
fn seen(member: &Process, line: &str) -> (String, Option<i32>, Option<String>) {
    let Output { status, stdout, stderr } = run(member, line);
    let stderr = String::from_utf8(stderr).unwrap();
    let error = stderr.lines().find(|line| line.starts_with("Error:")).map(str::to_owned);
    // Only a cluster has IDs and a term.
    let ids = [r#""ClusterID""#, r#""MemberID""#, r#""RaftTerm""#].map(str::as_bytes);
    let lines = stdout.split(|byte| *byte == b'\n');
    let lines = lines.filter(|line| !ids.iter().any(|id| line.starts_with(id)));
    (lines.map(|line| format!("{}\n", line.escape_ascii())).collect(), status.code(), error)
}

/// A put, or without a value a deletion.
type Step = (String, Option<Vec<u8>>);

/// Writes keys with several versions, and compacts a part of them.
#[tokio::main(flavor = "current_thread")]
async fn write(member: &Process, steps: &[Step], compacted: i64) {
    let client = Client::new(Config::new(vec![Endpoint::parse(&member.address())])).await.unwrap();
    // The reads need these keys.
    let fixed = ["/a/a", "/b/b"].map(|key| (key.to_owned(), Some(b"a".to_vec())));
    for (key, value) in [&steps[..15], &fixed, &steps[15..], &fixed].concat() {
        let key = key.into();
        match value {
            Some(value) => {
                let request = PutRequest { key, value: value.into(), ..Default::default() };
                client.put(request).await.unwrap();
            }
            None => {
                let request = DeleteRangeRequest { key, ..Default::default() };
                client.delete_range(request).await.unwrap();
            }
        }
    }
    if compacted > 0 {
        client.compact(CompactionRequest { revision: compacted, physical: true }).await.unwrap();
    }
}

const READS: [&str; 17] = [
    "get /a/a -w fields",
    "get /a/ --prefix",
    "get /a /c --sort-by=VALUE --order=DESCEND --limit=3 -w fields",
    "get / --from-key --count-only -w fields",
    "get /b/ --prefix --decode --at-rev=3,20,999",
    "get /a/a --rev=3",
    "ls -l /a",
    "ls",
    "tree / --rev=20",
    "du / -b -L 2",
    "history /a/a",
    "history /b/b -w json --rev=25",
    "diff /a/ --rev=16",
    "diff --rev=16 --rev=24 -w json",
    "shell / -c cd\tb;ls;grep\ta;rev\t18;tree",
    "export /a/",
    "export -w json --rev=17",
];

/// Returns the results of all [`READS`] with these further words.
fn reads(member: &Process, more: &str) -> Vec<impl PartialEq + std::fmt::Debug + use<>> {
    let results = READS.map(|line| (line, seen(member, &format!("ctl {line}{more}"))));
    // A few fail on purpose, or because of the compaction.
    let failed = results.iter().filter(|(_, (_, code, _))| *code != Some(0));
    assert!(failed.count() <= 3, "{results:#?}");
    results.into()
}

fn histories() -> impl Strategy<Value = (Vec<Step>, i64)> {
    let text = "[a-c\n]{0,9}".prop_map(String::into_bytes);
    let value = prop_oneof![text, prop::collection::vec(any::<u8>(), 0..3000)];
    let step = ("/[ab]/[ab](/a)?", prop::option::weighted(0.8, value));
    (prop::collection::vec(step, 60..90), prop_oneof![Just(0), 2..16_i64])
}

fn assert_same<T: PartialEq + std::fmt::Debug>(found: &[T], expected: &[T], source: &str) {
    for (found, expected) in found.iter().zip(expected) {
        assert_eq!(found, expected, "{source}");
    }
}

fn assert_unchanged(member: &Process) {
    let mut diff = std::process::Command::new("diff");
    process::stdout_of(diff.args(["-r", "data", "before"]).current_dir(&member.dir)).unwrap();
}

#[test]
fn a_command_prints_the_same_from_every_source_as_from_its_cluster() {
    let config = ProptestConfig { cases: 4, max_shrink_iters: 0, ..Default::default() };
    let test = |(steps, compacted): (Vec<_>, i64)| {
        let mut member =
            Process::member(&["--backup-url=file://{dir}/backup", "--backend-batch-interval=1h"]);
        write(&member, &steps, compacted);
        member.check("ctl snapshot save saved", 0, "");
        // Only the WAL has the last write, which also must not show in the snapshot.
        let saved = reads(&member, "");
        member.check("ctl put /a/a last", 0, "OK");
        let last = reads(&member, "");

        let backup = format!(" --from file://{}", member.path("backup").display());
        poll(|| match seen(&member, &format!("ctl get /a/a{backup}")) {
            (stdout, ..) if stdout.contains("last") => Ok(()),
            other => Err(format!("{other:?}")),
        });
        member.check("ctl get /a/a --from data", 1, "is in use");
        member.kill();
        member.copy(&["data", "before"]);

        assert_same(&reads(&member, " --from saved"), &saved, "the snapshot");
        assert_same(&reads(&member, " --from data"), &last, "the data directory");
        assert_same(&reads(&member, &backup), &last, "the backup");
        assert_unchanged(&member);
        member.copy(&["data/member", "renamed"]);
        fs::rename(member.path("renamed/snap"), member.path("fast")).unwrap();
        std::os::unix::fs::symlink("../fast", member.path("renamed/snap")).unwrap();
        std::os::unix::fs::symlink("data/member/snap", member.path("snap")).unwrap();
        for source in [DB, "data/member", "snap", "renamed", "renamed/snap", "renamed/snap/db"] {
            member.check(&format!("ctl get /a/a --from {source}"), 0, "last");
        }

        member.restart();
        member.terminate();
        member.copy(&[DB, "copy"]);
        assert_same(&reads(&member, " --from copy"), &last, "the copy");
        Ok(())
    };
    TestRunner::new(config).run(&histories(), test).unwrap();
}

#[test]
#[ignore = "needs etcd"]
fn the_files_of_etcd_are_read_also_after_a_crash_and_a_rollback() {
    let config = ProptestConfig { cases: 2, max_shrink_iters: 0, ..Default::default() };
    let test = |(steps, compacted): (Vec<_>, i64)| {
        let mut member = Process::member(&["--reversible-to=3.5"]);
        member.wait_for("cluster version is updated");
        member.check("ctl put /a/a first", 0, "OK");
        member.terminate();
        member.check(&format!("ctl get /a/a --from {DB}"), 0, "first");

        let mut etcd = member.start_etcd(&["--backend-batch-interval=1h"]);
        member.check("ctl put /a/a second", 0, "OK");
        write(&member, &steps, compacted);
        member.check("ctl snapshot save saved", 0, "");
        let saved = reads(&member, "");
        member.check("ctl put /a/a last", 0, "OK");
        let last = reads(&member, "");
        member.check("ctl get /a/a --from data", 1, "is in use");
        etcd.kill();
        member.copy(&["data", "before"]);

        assert_same(&reads(&member, " --from saved"), &saved, "the snapshot");
        assert_same(&reads(&member, " --from data"), &last, "the data directory");
        assert_unchanged(&member);
        Ok(())
    };
    TestRunner::new(config).run(&histories(), test).unwrap();
}

/// Returns a member, and the snapshot `saved` of its keys `a` and `b`.
fn saved() -> Process {
    let member = Process::member(&[]);
    member.check("ctl put a 1", 0, "OK");
    member.check("ctl put b <VALUE>", 0, "OK");
    member.check("ctl snapshot save saved", 0, "");
    member
}

#[test]
fn a_damaged_source_gives_an_error_and_no_keys() {
    let mut member = saved();
    member.terminate();
    for source in ["saved", DB] {
        let whole = fs::read(member.path(source)).unwrap();
        let mut changed = whole.clone();
        while let Some(at) = changed.windows(7).position(|bytes| bytes == b"<VALUE>") {
            changed[at] = b'?';
        }
        let cuts = [0, 100, 8192, whole.len() - 5].map(|length| &whole[..length]);
        // The end of a backend may be unused.
        for bytes in cuts.into_iter().take(if source == DB { 3 } else { 4 }).chain([&changed[..]]) {
            fs::write(member.path("damaged"), bytes).unwrap();
            for line in ["get a", "export"] {
                let (stdout, code, _) = seen(&member, &format!("ctl {line} --from damaged"));
                assert_eq!((&*stdout, code), ("\n", Some(1)), "{source}: {} bytes", bytes.len());
            }
        }
    }

    let whole = fs::read(member.path("saved")).unwrap();
    fs::write(member.path("plain"), &whole[..whole.len() - 32]).unwrap();
    member.check("ctl get a --from plain", 0, "has no checksum");
    let name = whole.windows(4).rposition(|bytes| bytes == b"meta").unwrap();
    for (at, cause) in [(4096 + 64, "a meta page is invalid"), (name + 3, "no bucket meta")] {
        let mut plain = whole[..whole.len() - 32].to_vec();
        plain[at] ^= 1;
        fs::write(member.path("plain"), plain).unwrap();
        member.check("ctl get a --from plain", 1, cause);
    }

    rustix::fs::mkfifoat(rustix::fs::CWD, member.path("pipe"), rustix::fs::Mode::RWXU).unwrap();
    member.check("ctl get a --from pipe", 1, "not a regular file");
    fs::remove_dir_all(member.path("data/member/wal")).unwrap();
    for source in ["data", DB] {
        member.check(&format!("ctl get a --from {source}"), 1, "link it to that path");
    }
}

#[test]
fn a_source_that_changes_while_it_is_open_is_not_read() {
    let member = saved();
    let script = "cat a | sh -c 'cat; echo >> saved'; cat b";
    let output = member.tool("ctl shell --from saved -c").arg(script).output().unwrap();
    let text = process::all_output(&output);
    assert!(text.contains("has changed") && !text.contains("<VALUE>"), "{text}");
}

#[test]
fn a_source_is_never_mixed_up_with_the_cluster() {
    let member = saved();
    member.check("ctl put a 2", 0, "OK");
    for command in ["put a 3", "rm -f a", "del a", "etcdctl put a 3", "watch a"] {
        let line = format!("ctl shell --from saved -c {}", command.replace(' ', "\t"));
        member.check(&line, 1, "needs a cluster");
    }
    member.check("ctl shell -c get\ta\t--from\tsaved", 128, "not supported in the shell");
    let txn = process::run(&mut member.tool("ctl txn"), b"\nget a --from saved\n\n\n").unwrap();
    assert!(process::all_output(&txn).contains("not supported in a transaction"), "{txn:?}");
    member.check("ctl get a --from=", 128, "--from is empty");
    member.check("ctl get a --revision 2", 128, "use --rev");
    member.check("ctl get a --from saved --at 1m", 128, "need the URL of a backup");

    let mut get = member.tool("ctl get a");
    get.envs(["ETCDCTL_FROM", "ETCDCTL_BACKUP_URL"].map(|name| (name, "saved")));
    assert_eq!(get.output().unwrap().stdout, b"a\n2\n");
}

#[test]
fn sources_are_compared_by_their_values_and_keys_are_restored_from_a_file() {
    let member = saved();
    for line in ["put a 2", "put b <VALUE>", "put c 1", "snapshot save later", "del b"] {
        member.check(&format!("ctl {line}"), 0, "");
    }
    let changes = |line: &str| String::from_utf8(run(&member, line).stdout).unwrap();
    let expected = "~ a\n  - 1\n  + 2\n+ c\n1 added, 0 removed, 1 changed\n";
    assert_eq!(changes("ctl diff --from saved --to later"), expected);
    assert_eq!(changes("ctl diff --from later --revision 3 --to later"), expected);
    assert_eq!(changes("ctl diff --from later -b"), "- b\n0 added, 1 removed, 0 changed\n");
    assert_eq!(changes("ctl diff --to later -b"), "+ b\n1 added, 0 removed, 0 changed\n");
    member.check("ctl get a --from later --revision 9", 1, "revisions 1 to 6");

    member.check("ctl backup restore-keys a b --from saved --yes", 0, "Keys restored: 2");
    assert_eq!(changes("ctl diff --from saved"), "+ c\n1 added, 0 removed, 0 changed\n");
}

#[test]
fn variables_give_the_backup_commands_their_url_and_key() {
    let testdata = "../recovery/object-storage/src/envelope/testdata/key.txt";
    let secret = Path::new(env!("CARGO_MANIFEST_DIR")).join(testdata);
    let text = fs::read_to_string(&secret).unwrap();
    let public = tempfile::NamedTempFile::new().unwrap();
    fs::write(&public, text.split_whitespace().find(|it| it.starts_with("age1")).unwrap()).unwrap();
    let key = format!("--backup-encryption-key={}", public.path().display());
    let member = Process::member(&["--backup-url=file://{dir}/backup", &key]);
    member.check("ctl put a 1", 0, "OK");

    let url = format!("file://{}", member.path("backup").display());
    let with_variables = |line: &str| {
        let mut tool = member.tool(line);
        tool.env("ETCDCTL_BACKUP_URL", &url).env("ETCDCTL_BACKUP_ENCRYPTION_KEY", &secret);
        let output = tool.output().unwrap();
        let text = process::all_output(&output);
        assert!(!text.contains("unrecognized"), "{text}");
        if output.status.success() { Ok(text) } else { Err(text) }
    };
    poll(|| with_variables("ctl backup history a"));
    with_variables("ctl backup ls").unwrap();
    with_variables("ctl backup verify").unwrap();
    with_variables("ctl backup verify --from=").unwrap_err();
    assert_eq!(with_variables(&format!("ctl get a --from {url}")).unwrap().trim(), "a\n1");
    with_variables(&format!("ctl get a --from {}", url.replace("//", ""))).unwrap();
    member.check("ctl backup ls", 128, "ETCDCTL_BACKUP_URL");
}
