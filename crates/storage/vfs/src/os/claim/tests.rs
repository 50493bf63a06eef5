//! Tests of claims on the real file system.

use std::{fs, os::unix::fs::symlink, process::Command};

use tempfile::TempDir;

use super::*;
use crate::{
    Fs, OpenMode,
    os::{OsFs, renames_open_files},
};

const FILES: &str = "mkdir -p data/member/snap data/member/wal && cd data/member && \
                     touch snap/db snap/LOCK snap/1.snap wal/1.wal wal/2.wal wal/3.wal";

struct Case(TempDir);

impl Case {
    fn new() -> Case {
        let case = Case(tempfile::tempdir().unwrap());
        case.run(FILES);
        case
    }

    fn at(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    fn claim(&self) -> Claim {
        Claim::new(&self.at("data"), &self.at("data/member/wal"))
    }

    fn run(&self, script: &str) -> String {
        let output =
            Command::new("sh").args(["-ec", script]).current_dir(&self.0).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Returns the names of the directories that the member has lost.
    fn lost(&self) -> Vec<String> {
        let Err(error) = check_claim(&self.at("data")) else { return Vec::new() };
        let dirs = &Displaced::of(&error).unwrap().0;
        dirs.iter().map(|dir| dir.file_name().unwrap().to_str().unwrap().to_owned()).collect()
    }
}

#[test]
fn a_directory_that_was_moved_replaced_or_emptied_is_lost() {
    let both = &["snap", "wal"][..];
    for (script, lost) in [
        ("mv data old", both),
        ("mv data/member old && cp -a old data/member", both),
        (&format!("rm -r data && {FILES}"), both),
        ("rm data/member/*/*", both),
        (&format!("rm data/member/*/* && {FILES}"), both),
        ("mv data/member/snap old && touch data/member/snap", &["snap"]),
        ("rm data/member/wal/*", &["wal"]),
        ("cd data/member && rm snap/1.snap snap/LOCK wal/1.wal wal/2.wal", &[]),
        ("cp -a data copy && chmod -R go-rwx data && touch data/member/*/*", &[]),
        ("mv data elsewhere && ln -s elsewhere data", &[]),
    ] {
        let case = Case::new();
        let _claim = case.claim();
        case.run(script);
        assert_eq!(case.lost(), lost, "{script}");
    }
}

#[test]
fn every_change_is_refused_until_the_directory_is_back_or_the_claim_ends() {
    let case = Case::new();
    let claim = case.claim();
    case.run("mv data/member old && cp -a old data/member");
    let list = || case.run("ls -liR --full-time data");
    let before = list();

    let db = case.at("data/member/snap/db");
    let new = case.at("data/new");
    let modes = [OpenMode::Write, OpenMode::Create, OpenMode::Truncate, OpenMode::CreateNew];
    let opened = modes.map(|mode| OsFs.open(&db, mode).map(drop));
    let changed = [
        OsFs.rename(&db, &new),
        OsFs.rename(&case.at("old/snap/db"), &db),
        OsFs.remove(&db),
        OsFs.remove_dir_all(&case.at("data/member")),
        OsFs.create_dir_all(&new),
        OsFs.sync_dir(&new),
    ];
    for result in opened.into_iter().chain(changed) {
        assert!(Displaced::of(&result.unwrap_err()).is_some());
    }
    assert!(!renames_open_files(&case.at("data/member/snap")));
    assert_eq!(list(), before);
    OsFs.read(&db).unwrap();
    OsFs.create_dir_all(&case.at("data-of-another")).unwrap();

    case.run("mv data/member copy && mv old data/member");
    OsFs.create_dir_all(&new).unwrap();
    case.run("rm -r data/member");
    drop(claim);
    OsFs.remove_dir_all(&new).unwrap();
}

#[test]
fn a_change_that_a_move_overtakes_counts_as_refused() {
    let case = Case::new();
    let _claim = case.claim();
    let path = case.at("data/member/wal/0.tmp");
    let overtaken = under_claim(&[&path], || {
        case.run("mv data old");
        fs::write(&path, "")
    });
    assert!(Displaced::of(&overtaken.unwrap_err()).is_some());
}

#[test]
fn a_member_may_replace_and_remove_all_of_its_witnesses_concurrently() {
    let case = Case::new();
    let _claim = case.claim();
    let snap = case.at("data/member/snap");
    let wal = case.at("data/member/wal");
    let put = |dir: &Path, name: &str| {
        OsFs.open(&dir.join("tmp"), OpenMode::CreateNew).unwrap();
        OsFs.rename(&dir.join("tmp"), &dir.join(name)).unwrap();
    };
    for path in [snap.join("LOCK"), snap.join("db"), wal.join("1.wal"), wal.join("2.wal")] {
        OsFs.remove(&path).unwrap();
    }

    std::thread::scope(|scope| {
        scope.spawn(|| (0..300).for_each(|_| put(&snap, "db")));
        scope.spawn(|| (0..1000).for_each(|_| check_claim(&snap).unwrap()));
        for number in 3..300 {
            put(&wal, &format!("{}.wal", number + 1));
            OsFs.remove(&wal.join(format!("{number}.wal"))).unwrap();
        }
    });
    case.run("rm data/member/*/*");
    assert_eq!(case.lost(), ["snap", "wal"]);
}

#[test]
fn a_link_a_relative_path_and_a_separate_wal_are_covered() {
    let case = Case::new();
    case.run("mv data real && mv real/member/wal wal");
    symlink("real", case.at("data")).unwrap();
    let to_root: PathBuf = std::env::current_dir().unwrap().iter().skip(1).map(|_| "..").collect();
    let relative = to_root.join(case.at("data").strip_prefix("/").unwrap());
    let _claim = Claim::new(&relative, &case.at("wal"));
    let paths = [relative.join("new"), absolute(&relative.join("new")), case.at("wal/new")];
    assert!(paths.iter().all(|path| check_claim(path).is_ok()));

    case.run("cp -a real copy && ln -sfn copy data");
    assert!(paths.iter().all(|path| check_claim(path).is_err()));
}

#[test]
fn a_member_inside_the_directory_of_another_has_its_own_claim() {
    let case = Case::new();
    case.run(&format!("cd data && {FILES}"));
    let _inner = Claim::new(&case.at("data/data"), &case.at("data/data/member/wal"));
    let _outer = case.claim();
    case.run("rm -r data/member");
    assert_eq!(case.lost(), ["snap", "wal"]);
    OsFs.remove(&case.at("data/data/member/snap/1.snap")).unwrap();
}
