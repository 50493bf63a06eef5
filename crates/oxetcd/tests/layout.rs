//! `member/snap/db` can be copied, replaced and deleted like etcd's.

use std::{fs, os::unix::fs::FileExt};

use backend::home::{self, Content};
use cluster::process;
use vfs::os::OsFs;

use crate::process::{Process, await_text, free_ports};

const DB: &str = "data/member/snap/db";
const STORE: &str = "data/member/snap/oxetcd";
const BACKEND: &str = "data/member/snap/oxetcd/data.mdb";
const PLACEHOLDER: &[u8] =
    include_bytes!("../../storage/backend/src/bbolt/testdata/placeholder.db");

fn stopped(flags: &[&str]) -> Process {
    let mut member = Process::member(flags);
    member.wait_for("cluster version is updated");
    member.check("ctl put a kept", 0, "OK");
    member.check("ctl snapshot save saved", 0, "");
    member.terminate();
    member
}

fn content(member: &Process, data_dir: &str) -> Content {
    home::content(&OsFs, &member.path(data_dir).join("member/snap"))
}

/// Gives a stopped member the layout in which a placeholder stands at `db`.
fn put_placeholder(member: &Process, data_dir: &str) {
    let snap = member.path(data_dir).join("member/snap");
    home::move_to_store(&OsFs, &snap, None).unwrap();
    fs::write(snap.join("db"), PLACEHOLDER).unwrap();
}

fn assert_refused(member: &mut Process, text: &str) {
    member.respawn(&[]);
    assert!(!member.wait().success());
    assert!(member.log().contains(text), "{}", member.log());
}

/// Starts the real etcd on the member's data dir and client port. It logs to `etcd.log`.
#[test]
fn every_start_leaves_the_backend_at_db() {
    let mut member = stopped(&[]);
    let changes: [fn(&Process); 7] = [
        |_| {},
        |member| put_placeholder(member, "data"),
        |member| fs::remove_file(member.path(DB)).unwrap(),
        |member| {
            put_placeholder(member, "data");
            fs::remove_dir_all(member.path(STORE)).unwrap();
        },
        |member| {
            put_placeholder(member, "data");
            member.copy(&["saved", DB]);
        },
        |member| member.check("utl export --data-dir data", 0, "Exported"),
        |member| {
            member.check("utl export --data-dir data", 0, "Exported");
            fs::write(member.path(DB).with_extension("replaced"), home::stand_in()).unwrap();
        },
    ];
    for change in changes {
        change(&member);
        member.restart();
        member.check("ctl get a", 0, "kept");
        assert_eq!(content(&member, "data"), Content::Backend);
        assert!(!member.path(STORE).exists() && !member.log().contains("non-snap file"));
        member.terminate();
    }
    assert!(member.path("data/member/snap/db.outdated").exists());
}

#[test]
fn a_copy_of_db_restores_every_write_after_finalizing_too() {
    for flags in [&[][..], &["--reversible-to=3.5"]] {
        let mut member = stopped(flags);
        member.restart();
        member.check("ctl finalize-migration", 0, "");
        member.check("ctl put b later", 0, "OK");
        member.check("ctl defrag", 0, "Finished");
        member.check("ctl put c last", 0, "OK");
        member.terminate();
        member.copy(&[DB, "copy"]);

        fs::remove_dir_all(member.path("data")).unwrap();
        member.check("utl snapshot restore copy --skip-hash-check --data-dir data", 0, "");
        member.restart();
        member.check("ctl get a z --print-value-only", 0, "kept\nlater\nlast\n");
    }
}

#[test]
fn finalizing_keeps_db_if_the_backend_is_gone() {
    let mut member = stopped(&["--reversible-to=3.5"]);
    member.restart();
    fs::remove_dir_all(member.path(STORE)).unwrap();
    member.check("ctl finalize-migration", 1, "moved, replaced or deleted");
    member.terminate();
    member.restart();
    member.check("ctl get a", 0, "kept");
}

#[test]
fn the_tools_read_a_backend_beside_the_placeholder_without_moving_it() {
    let member = stopped(&[]);
    put_placeholder(&member, "data");
    member.check("utl check --data-dir data", 0, "no fault found");
    member.check(&format!("utl hashkv {DB} -w json"), 0, r#""hashRevision":2"#);
    let restore = format!("utl snapshot restore {DB} --skip-hash-check --data-dir new");
    member.check(&restore, 0, "all writes up to revision 2");
    assert_eq!(content(&member, "data"), Content::Placeholder);
    member.check("utl export --data-dir data", 0, "Exported");
}

#[test]
fn db_keeps_etcds_format_for_the_programs_that_open_it() {
    let signs: [(&str, &[&str]); 3] = [
        ("var/etcd/data/new.etcd", &[]),
        ("volume/data", &["volume/safe_guard"]),
        ("db/etcd", &["db/etcd/config", "db/etcd/name"]),
    ];
    let mut member = stopped(&[]);
    put_placeholder(&member, "data");
    for ((dir, files), is_new) in signs.into_iter().zip([false, true, true]) {
        fs::create_dir_all(member.path(dir)).unwrap();
        files.iter().for_each(|file| fs::write(member.path(file), "").unwrap());
        if !is_new {
            member.copy(&["data/member", dir]);
        }

        member.restart_with(&["--data-dir", dir]);
        assert_ne!(content(&member, dir), Content::Backend);
        member.check("ctl put b later", 0, "OK");
        await_text(|| format!("{:?}", content(&member, dir)), |it| it == "Database");
        member.check("ctl finalize-migration", 1, "needs member/snap/db in etcd's format");
        member.terminate();
        member.check(&format!("utl snapshot status {dir}/member/snap/db"), 0, "");

        let fenced = datadir::DataDir::new(&member.path(dir), None);
        fs::write(fenced.path_of::<datadir::Fence>(), "").unwrap();
        fenced.drop_outdated_database().unwrap();
        assert_eq!(content(&member, dir), Content::Database);
    }
}

#[test]
fn a_failed_join_leaves_no_db_and_prevents_no_takeover() {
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
    fs::write(member.path("copy"), PLACEHOLDER).unwrap();
    let restore = "snapshot restore --data-dir new --skip-hash-check";
    for command in ["snapshot status", "hashkv", "snapshot restore --data-dir new", restore] {
        member.check(&format!("utl {command} copy"), 1, "oxetcd's placeholder");
    }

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
    fs::remove_dir_all(member.path(STORE)).unwrap();
    member.restart();
    member.wait_for("data-as-of");
}

#[test]
fn a_restore_that_was_copied_over_the_old_member_is_served() {
    let layouts = [(&[][..], false), (&[], true), (&["--reversible-to=3.5"], false)];
    for (flags, has_placeholder) in layouts {
        for is_emptied in [false, true] {
            let mut member = stopped(flags);
            member.restart();
            member.check("ctl put a undone", 0, "OK");
            let roster = member.path("data/member/oxetcd.members");
            await_text(|| fs::read_to_string(&roster).unwrap_or_default(), |it| !it.is_empty());
            member.terminate();
            if has_placeholder {
                put_placeholder(&member, "data");
            }
            let note = member.path("data/member/backup-timeline");
            fs::write(&note, "of the old history").unwrap();

            member.check("utl snapshot restore saved --data-dir new", 0, "");
            for dir in ["data/member/snap", "data/member/wal"].iter().filter(|_| is_emptied) {
                let paths = fs::read_dir(member.path(dir)).unwrap().map(|it| it.unwrap().path());
                paths.filter(|it| it.is_file()).for_each(|it| fs::remove_file(it).unwrap());
            }
            member.copy(&["new/member", "data"]);
            for _ in 0..2 {
                member.restart();
                member.check("ctl get a", 0, "kept");
                member.terminate();
            }
            assert!(!note.exists());
        }
    }
}

#[test]
#[ignore = "needs etcd"]
fn etcd_exits_on_the_backend_without_changing_a_file() {
    let member = stopped(&[]);
    member.copy(&["data", "before"]);
    assert!(!member.start_etcd(&[]).wait_blocking().unwrap().success());
    assert!(process::read_log(&member.path("etcd.log")).contains("invalid database"));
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
        let mut etcd = member.start_etcd(&[]);
        member.check(&format!("ctl put b at-{offset}"), 0, "OK");
        etcd.kill();
        member.restart();
        member.check("ctl get a c", 0, &format!("kept\nb\nat-{offset}"));
        member.terminate();
    }
}
