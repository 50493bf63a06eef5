//! Data dirs that are left for etcd. Here oxetcd takes them over again; `cargo xtask interop way-back`
//! gives them to the real etcd.

use std::process::Command;

use crate::process::{PATIENT_ETCDCTL, Process, ended_in_order};

/// Runs a tool in the member's folder, and looks for a text in all that it prints.
#[track_caller]
pub(crate) fn check(member: &Process, line: &str, code: i32, told: &str) {
    let mut tool = Command::new(env!("CARGO_BIN_EXE_oxetcd"));
    tool.args(line.split(' ')).current_dir(&member.dir).env("ETCDCTL_ENDPOINTS", member.address());
    let output = tool.envs(PATIENT_ETCDCTL).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && text.contains(told), "{line}: {text}");
}

fn with_a_key() -> Process {
    let member = Process::member(&[]);
    member.wait_for("cluster version is updated");
    check(&member, "ctl put a kept", 0, "OK");
    member
}

fn is_of_etcd(member: &Process) -> bool {
    member.path("data/member/snap/db").exists() && !member.path("data/member/snap/oxetcd").exists()
}

#[test]
fn an_export_can_be_repeated_lowered_and_taken_back() {
    let mut member = with_a_key();
    let export = "utl export --data-dir data";
    check(&member, export, 1, "stop the member first");
    member.terminate();
    check(&member, &format!("{export} --target-version 3.8"), 1, "cannot export for etcd 3.8");
    check(&member, &format!("{export} --wal-dir none"), 1, "no WAL found in none");
    assert!(!is_of_etcd(&member));
    check(&member, export, 0, "Exported for etcd 3.7");
    check(&member, export, 0, "already in the format of etcd 3.7");
    check(&member, &format!("{export} --target-version 3.5"), 0, "Exported for etcd 3.5");
    check(&member, export, 0, "already in the format of etcd 3.5");
    assert!(is_of_etcd(&member) && member.path("data/member/snap/oxetcd.exported").exists());
    member.restart();
    check(&member, "ctl get a", 0, "kept");
}

#[test]
fn an_examination_accounts_for_the_writes_that_a_crash_left_in_the_wal() {
    let mut member = with_a_key();
    member.terminate();
    member.respawn(&["--backend-batch-interval=1h"]);
    member.wait_for("ready to serve client requests");
    check(&member, "ctl put b kept", 0, "OK");
    member.child.kill().unwrap();
    member.child.wait().unwrap();
    // A copy is locked, because a process that another test is just starting inherits the lock for a moment.
    let copied = Command::new("cp").args(["-a", "data", "copy"]).current_dir(&member.dir).status();
    assert!(copied.unwrap().success());
    let dir = datadir::DataDir::new(&member.path("copy"), None);
    assert_eq!(dir.hold().unwrap().examine().unwrap().unwrap().revision, 3);
}

#[test]
fn a_member_that_stops_during_a_downgrade_leaves_a_data_dir_of_etcd() {
    let mut member = with_a_key();
    for target in ["3.6", "3.5"] {
        check(&member, &format!("ctl downgrade enable {target}"), 0, "success");
        member.wait_for("The server is ready to downgrade");
        assert!(ended_in_order(member.terminate()) && is_of_etcd(&member), "{}", member.log());
        check(
            &member,
            "utl export --data-dir data",
            0,
            &format!("already in the format of etcd {target}"),
        );
        member.restart();
        check(&member, "ctl get a", 0, "kept");
    }
    check(&member, "ctl downgrade cancel", 0, "success");
    member.wait_for("cluster version is updated");
    member.terminate();
    assert!(!is_of_etcd(&member));
}
