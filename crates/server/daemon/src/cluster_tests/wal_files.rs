//! Tests of the WAL files of a running member, and of the entries that `--force-new-cluster` keeps.

use std::{collections::BTreeSet, fs, os::unix::fs::MetadataExt};

use api::{
    etcdserverpb::RequestHeader,
    raftpb::{Entry, HardState},
};
use prost::Message;
use wal::{Recovered, Wal};

use super::{put_request, *};

/// Opens the WAL of member 1, which is stopped, at its beginning.
fn open_wal(rig: &Rig) -> (Wal, Recovered) {
    let settings = rig.settings(1);
    let options = wal::Options { sync: false, zero_fill: false, ..wal::Options::default() };
    Wal::open(settings.fs.clone(), &settings.wal_dir, &Default::default(), options).unwrap()
}

/// Returns whether this process has a thread of that name.
fn has_thread(name: &str) -> bool {
    let mut threads = fs::read_dir("/proc/self/task").unwrap().flatten();
    threads.any(|it| fs::read_to_string(it.path().join("comm")).is_ok_and(|it| it.trim() == name))
}

fn put_entry(term: u64, index: u64, key: &str) -> Entry {
    let header = Some(RequestHeader { id: index, ..RequestHeader::default() });
    let request = InternalRaftRequest { header, ..put_request(key, "1") };
    Entry { term, index, data: request.encode_to_vec().into(), ..Entry::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_member_keeps_every_write_in_its_wal() {
    // A crash can leave the commit index of the WAL behind the backend, or ahead of it.
    for is_commit_behind in [true, false] {
        let mut rig = Rig::new(2).launch().await;
        rig.put(1, "applied", "1").await;
        rig.stop(1).await;
        rig.stop(2).await;
        let (mut wal, log) = open_wal(&rig);
        let term = log.hard_state.term;
        let last = log.entries.last().unwrap().index;
        let tail = [put_entry(term, last + 1, "next"), put_entry(term, last + 2, "last")];
        let commit = if is_commit_behind { 2 } else { last + 1 };
        wal.save(Some(&HardState { commit, ..log.hard_state }), &tail).unwrap();
        wal.close().unwrap();

        for (is_forced, key) in [(true, "first"), (false, "second")] {
            rig.config.set("force-new-cluster", is_forced).unwrap();
            rig.start_ready(1).await;
            rig.put(1, key, "1").await;
            let has = |key| rig.value(1, key).is_some();
            assert_eq!(["applied", "next", "last", "first", key].map(has), [true; 5]);
            rig.stop(1).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_sole_voter_keeps_the_write_after_its_commit_index() {
    let mut rig = Rig::new(1).launch().await;
    rig.stop(1).await;
    let (mut wal, log) = open_wal(&rig);
    let term = log.hard_state.term;
    let last = log.entries.last().unwrap().index;
    wal.save(None, &[put_entry(term, last + 1, "acknowledged")]).unwrap();
    wal.close().unwrap();
    rig.config.set("force-new-cluster", true).unwrap();
    rig.start_ready(1).await;
    rig.put(1, "later", "1").await;
    assert!(rig.value(1, "acknowledged").is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_continue_in_a_segment_that_was_prepared_in_the_background() {
    let mut rig = Rig::new(1).launch().await;
    let dir = rig.settings(1).wal_dir.clone();
    let value = |number: usize| format!("{number:08}").repeat(1 << 17);
    let inode = |path: std::path::PathBuf| fs::metadata(path).ok().map(|file| file.ino());
    let second_segment = || {
        let mut paths = fs::read_dir(&dir).unwrap().map(|file| file.unwrap().path());
        paths.find(|path| path.to_string_lossy().contains("/0000000000000001-"))
    };
    // Half of a segment starts the preparation. The writes pause, because they could overtake it.
    let mut count = 0;
    while count < 32 {
        rig.put(1, "key", &value(count)).await;
        count += 1;
    }
    eventually("the preparation begins", || dir.join("0.tmp").exists()).await;
    eventually("the preparation ends", || !has_thread("wal-next")).await;
    let prepared = inode(dir.join("0.tmp")).unwrap();

    let mut is_in_use = false;
    while !is_in_use {
        assert!(count < 70, "the first segment never ends");
        is_in_use = second_segment().is_some();
        rig.put(1, "key", &value(count)).await;
        count += 1;
    }
    assert_eq!(second_segment().and_then(inode), Some(prepared));
    rig.stop(1).await;

    let entries = open_wal(&rig).1.entries.into_iter();
    let puts = entries.filter_map(|entry| InternalRaftRequest::decode(entry.data).ok()?.put);
    let stored: BTreeSet<_> = puts.map(|put| put.value).collect();
    assert!((0..count).all(|number| stored.contains(value(number).as_bytes())));
    rig.start_all().await;
    assert!(rig.value(1, "key") == Some(value(count - 1)));
    rig.end().await;
}
