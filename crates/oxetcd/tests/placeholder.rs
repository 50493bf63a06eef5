//! `member/snap/db` always exists, and neither it nor a copy passes for more than it is.

use std::{fs, os::unix::fs::FileExt};

use cluster::{binary::reference_path, process};
use datadir::DataDir;

use crate::process::{Process, free_ports, lone_member};

const DB: &str = "data/member/snap/db";
const BACKEND: &str = "data/member/snap/oxetcd/data.mdb";

fn stopped(flags: &[&str]) -> Process {
    let mut member = Process::member(flags);
    member.wait_for("cluster version is updated");
    member.check("ctl put a kept", 0, "OK");
    member.check("ctl snapshot save saved", 0, "");
    member.terminate();
    member
}

fn has_placeholder(member: &Process) -> bool {
    member.path(DB).is_file() && !DataDir::new(&member.path("data"), None).has_database()
}

fn assert_refused(member: &mut Process, text: &str) {
    member.respawn(&[]);
    assert!(!member.wait().success());
    assert!(member.log().contains(text), "{}", member.log());
}

/// Starts the real etcd on the member's data dir and client port. It logs to `etcd.log`.
fn start_etcd(member: &Process) -> process::Process {
    let urls =
        ["listen", "advertise"].map(|it| format!("--{it}-client-urls=http://{}", member.address()));
    let mut etcd = process::command(reference_path().unwrap());
    etcd.args(&lone_member(&[])[1..]).args(urls).current_dir(&member.dir);
    process::Process::start(etcd, &member.path("etcd.log")).unwrap()
}

#[test]
fn every_start_leaves_the_placeholder() {
    let mut member = stopped(&[]);
    assert!(has_placeholder(&member));
    let changes: [fn(&Process); 4] = [
        |member| fs::remove_file(member.path(DB)).unwrap(),
        |member| fs::remove_dir_all(member.path("data/member/snap/oxetcd")).unwrap(),
        |member| member.copy(&["saved", DB]),
        |member| member.check("utl export --data-dir data", 0, "Exported"),
    ];
    for change in changes {
        change(&member);
        member.restart();
        member.check("ctl get a", 0, "kept");
        member.terminate();
        assert!(has_placeholder(&member));
    }
    assert!(member.path("data/member/snap/db.outdated").exists());
}

#[test]
fn a_failed_join_leaves_no_placeholder_and_prevents_no_takeover() {
    let mut member = stopped(&[]);
    fs::remove_dir_all(member.path("data")).unwrap();
    let [own, down] = free_ports().map(|port| format!("http://127.0.0.1:{port}"));
    let advertised = format!("--initial-advertise-peer-urls={own}");
    let cluster = format!("--initial-cluster=default={own},other={down}");
    member.respawn(&["--initial-cluster-state=existing", &cluster, &advertised]);
    assert!(!member.wait().success() && member.log().contains("cannot fetch cluster info"));
    assert!(member.path("data/member/snap").exists() && !member.path(DB).exists());

    member.check("utl snapshot restore saved --data-dir new", 0, "");
    member.copy(&["new/member", "data"]);
    member.restart();
    member.check("ctl get a", 0, "kept");
}

#[test]
fn a_copy_of_the_placeholder_is_explained_and_starts_no_empty_cluster() {
    let mut member = stopped(&[]);
    member.copy(&[DB, "copy"]);
    let restore = "snapshot restore --data-dir new --skip-hash-check";
    for command in ["snapshot status", "hashkv", "snapshot restore --data-dir new", restore] {
        member.check(&format!("utl {command} copy"), 1, "oxetcd's placeholder");
    }
    member.check(&format!("utl {restore} {DB}"), 0, "all writes up to revision 2");

    fs::remove_dir_all(member.path("data")).unwrap();
    fs::create_dir_all(member.path("data/member/snap")).unwrap();
    member.copy(&["copy", DB]);
    for _ in 0..2 {
        assert_refused(&mut member, "oxetcd's placeholder");
    }
}

#[test]
fn a_copy_of_a_renewed_database_shows_its_age() {
    let mut member = Process::member(&["--reversible-to=3.5"]);
    member.wait_for("renewed the etcd database");
    member.terminate();
    member.copy(&[DB, "copy"]);
    let age = "ago), and lacks any later writes";
    for command in ["snapshot status", "hashkv", "snapshot restore --skip-hash-check"] {
        member.check(&format!("utl {command} copy"), 0, age);
    }
    fs::remove_dir_all(member.path("data/member/snap/oxetcd")).unwrap();
    member.restart();
    member.wait_for("data-as-of");
}

#[test]
fn a_restore_that_was_copied_over_the_old_member_is_recognized() {
    for flags in [&[][..], &["--reversible-to=3.5"]] {
        let mut member = stopped(flags);
        member.check("utl snapshot restore saved --data-dir new", 0, "");
        member.copy(&["new/member", "data"]);
        assert_refused(&mut member, "copied over");
        fs::rename(member.path("data/member"), member.path("old")).unwrap();
        member.copy(&["new/member", "data"]);
        member.restart();
        member.check("ctl get a", 0, "kept");
    }
}

#[test]
#[ignore = "needs etcd"]
fn etcd_exits_on_the_placeholder_without_changing_a_file() {
    let member = stopped(&[]);
    member.copy(&["data", "before"]);
    assert!(!start_etcd(&member).wait_blocking().unwrap().success());
    assert!(process::read_log(&member.path("etcd.log")).contains("incompatible value"));
    let mut diff = std::process::Command::new("diff");
    process::stdout_of(diff.args(["-r", "data", "before"]).current_dir(&member.dir)).unwrap();
}

#[test]
#[ignore = "needs etcd"]
fn a_backend_that_cannot_be_opened_is_replaced_once_etcd_has_run() {
    let mut member = stopped(&["--reversible-to=3.5"]);
    // The first offset destroys a meta page, and the second the pages that it points to.
    for offset in [0, 8192] {
        let backend = fs::File::options().write(true).open(member.path(BACKEND)).unwrap();
        backend.write_all_at(&vec![0xff; 1 << 20], offset).unwrap();
        let mut etcd = start_etcd(&member);
        member.check(&format!("ctl put b at-{offset}"), 0, "OK");
        etcd.kill();
        member.restart();
        member.check("ctl get a c", 0, &format!("kept\nb\nat-{offset}"));
        member.terminate();
    }
}
