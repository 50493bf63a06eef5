//! Tests reversible data directories without etcd. The torture test swaps members with a real etcd.

use std::fs;

use crate::{
    process::{Process, ask, await_text},
    terminal::Terminal,
};

const DB: &str = "data/member/snap/db";

/// Waits until `oxetcd_reversible` has this value.
fn await_claim(member: &Process, release: &str, value: u8) {
    let line = format!("oxetcd_reversible{{release=\"{release}\"}} {value}");
    await_text(|| member.get("/metrics").1, |metrics| metrics.contains(&line));
}

fn reversible_to(release: &str) -> Process {
    let member = Process::member(&["--reversible-to", release]);
    member.wait_for("cluster version is updated");
    await_claim(&member, release, 1);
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
    member.copy(&[DB, "copy.db"]);
    member.check("utl snapshot status copy.db -w json", 0, r#""revision":2"#);
}

#[test]
fn finalizing_on_a_terminal_can_be_canceled_and_needs_no_answer() {
    let member = reversible_to("3.5");
    let announced = || {
        let terminal = Terminal::run(member.tool("ctl finalize-migration"));
        terminal.read_until("etcd will no longer start from the data of default");
        terminal.read_until("Press Ctrl-C to cancel.");
        terminal
    };

    let mut canceled = announced();
    canceled.press("\x03");
    assert!(!canceled.child.wait_blocking().unwrap().success());

    announced().read_until("Finalized the migration");
}

#[test]
fn the_older_database_and_the_wal_have_every_write() {
    let mut member = reversible_to("3.6");
    member.kill();
    fs::remove_dir_all(member.path("data/member/snap/oxetcd")).unwrap();
    member.restart();
    member.check("ctl get a", 0, "kept");
}

#[test]
fn a_shutdown_leaves_every_write_in_the_database() {
    let mut member = reversible_to("3.5");
    member.check("ctl doctor", 0, "member/snap/db is up to");
    member.terminate();
    member.copy(&[DB, "copy.db"]);
    member.check("utl snapshot status copy.db -w json", 0, r#""revision":2"#);
}

#[test]
fn a_membership_change_is_followed_by_a_snapshot_without_another_write() {
    let member = reversible_to("3.5");
    member.check(
        "ctl member add late-learner --learner --peer-urls http://127.0.0.1:1",
        0,
        "added",
    );
    await_claim(&member, "3.5", 1);
    let files = fs::read_dir(member.path("data/member/snap")).unwrap().map(|it| it.unwrap().path());
    let newest = files.filter(|path| path.extension().is_some_and(|it| it == "snap")).max();
    assert!(String::from_utf8_lossy(&fs::read(newest.unwrap()).unwrap()).contains("isLearner"));
}

#[test]
fn the_v2_api_prevents_a_swap_only_while_it_has_data() {
    let mut member = reversible_to("3.7");
    member.restart_with(&["--enable-v2"]);
    await_claim(&member, "3.7", 1);
    ask(member.port(), "PUT", "/v2/keys/old?value=1").unwrap();
    member.wait_for("the v2 API has data");
    await_claim(&member, "3.7", 0);
    ask(member.port(), "DELETE", "/v2/keys/old").unwrap();
    await_claim(&member, "3.7", 1);
}

#[test]
fn offline_commands_do_not_take_the_older_database_for_the_data() {
    let mut member = reversible_to("3.7");
    member.kill();
    member.check(&format!("utl hashkv {DB} -w json"), 0, r#""hashRevision":2"#);
    member.check(&format!("utl snapshot status {DB}"), 1, "lacks the writes in the WAL");
    let restore = format!("utl snapshot restore {DB} --skip-hash-check --data-dir new");
    member.check(&restore, 0, "all writes up to revision 2");
    member.restart();
    member.check("ctl put b later", 0, "OK");
    member.terminate();
    member.check(&format!("utl snapshot status {DB} -w json"), 0, r#""revision":3"#);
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

#[test]
fn a_restore_from_a_backup_keeps_a_migration_reversible() {
    for release in ["3.5", "3.7"] {
        let storage = tempfile::tempdir().unwrap();
        let url = format!("file://{}", storage.path().display());
        let mut member = reversible_to(release);
        member.restart_with(&["--backup-url", &url]);
        member.check("ctl backup now", 0, "completed");
        member.kill();
        fs::remove_dir_all(member.path("data")).unwrap();
        member.check(
            &format!("utl restore --from {url} --data-dir data"),
            0,
            "restored revision 2",
        );
        // Only data that etcd may have to read is written in its format.
        let dir = datadir::DataDir::new(&member.path("data"), None);
        assert_eq!(dir.has_database(), release == "3.5");
        member.restart_with(&["--reversible-to", release]);
        await_claim(&member, release, 1);
        member.check("ctl get a", 0, "kept");
    }
}
