//! Tests reversible data directories without etcd. The torture test swaps members with a real etcd.

use std::fs;

use crate::process::Process;

const RENEWED: &str = "renewed the etcd database";

fn reversible_to(release: &str) -> Process {
    let member = Process::member(&["--reversible-to", release]);
    member.wait_for("cluster version is updated");
    member.wait_for(RENEWED);
    member.check("ctl put a kept", 0, "OK");
    member
}

#[test]
fn a_reversible_member_holds_the_cluster_version_until_it_is_finalized() {
    let mut member = reversible_to("3.5");
    member.check("ctl doctor", 0, "etcd 3.5 can start");
    member.check("ctl endpoint status -w fields", 0, r#""StorageVersion" : "3.5.0""#);
    member.check("ctl finalize-migration", 0, "Finalized the migration");
    member.wait_for(r#""to":"3.7""#);
    member.terminate();
    member.restart_with(&["--reversible-to=3.5"]);
    member.check("ctl finalize-migration", 0, "Nothing to do");
    assert!(!member.path("data/member/snap/db").exists());
}

#[test]
fn the_older_database_and_the_wal_have_every_write() {
    let mut member = reversible_to("3.6");
    member.terminate();
    fs::remove_dir_all(member.path("data/member/snap/oxetcd")).unwrap();
    member.restart();
    member.check("ctl get a", 0, "kept");
}

#[test]
fn offline_commands_do_not_take_the_older_database_for_the_data() {
    let mut member = reversible_to("3.7");
    member.terminate();
    let db = "data/member/snap/db";
    member.check(&format!("utl hashkv {db} -w json"), 0, r#""hashRevision":2"#);
    member.check(&format!("utl snapshot status {db}"), 1, "lacks the writes in the WAL");
    let restore = format!("utl snapshot restore {db} --skip-hash-check --data-dir new");
    member.check(&restore, 0, "all writes up to revision 2");
}

#[test]
fn a_database_that_is_ahead_replaces_the_backend_but_not_the_quotas() {
    let mut member = reversible_to("3.5");
    member.check("ctl quota set /q/ 1Mi", 0, "");
    member.terminate();
    let [backend, old] = ["oxetcd", "old"].map(|name| member.path("data/member/snap").join(name));
    fs::create_dir(&old).unwrap();
    fs::copy(backend.join("data.mdb"), old.join("data.mdb")).unwrap();
    // These steps leave what etcd would: a longer WAL, a newer database, and the old backend.
    member.restart();
    member.check("ctl put b later", 0, "OK");
    member.terminate();
    member.check("utl export --data-dir data", 0, "Exported for etcd 3.5");
    fs::rename(&old, &backend).unwrap();
    member.restart();
    member.wait_for("took over the etcd database");
    member.check("ctl get b", 0, "later");
    member.check("ctl quota list", 0, "/q/");
    assert!(!member.path("data/member/snap/oxetcd.exported").exists());
}

#[test]
fn the_steps_of_a_rollback_by_export_also_work_before_finalizing() {
    let mut member = reversible_to("3.5");
    member.check("ctl downgrade enable 3.6", 0, "success");
    member.wait_for(r#""new-storage-version":"3.6.0""#);
    member.check("ctl downgrade enable 3.5", 0, "success");
    member.wait_for("The server is ready to downgrade");
    member.terminate();
    member.check("utl export --data-dir data --target-version 3.5", 0, "etcd 3.5");
    assert!(member.path("data/member/snap/oxetcd.exported").exists());
}
