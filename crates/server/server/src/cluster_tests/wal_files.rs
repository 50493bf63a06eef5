//! What a running member writes to its WAL, and what `--force-new-cluster` keeps of it.

use std::{collections::BTreeSet, fs, os::unix::fs::MetadataExt};

use api::{
    etcdserverpb::RequestHeader,
    raftpb::{Entry, HardState},
};
use prost::Message;
use wal::{Recovered, Wal};

use super::*;

/// Opens the WAL of member 1, which is stopped, at its beginning.
fn open_wal(rig: &Rig) -> (Wal, Recovered) {
    let settings = rig.settings(1);
    let options = wal::Options { sync: false, zero_fill: false, ..wal::Options::default() };
    Wal::open(settings.fs.clone(), &settings.wal_dir, &Default::default(), options).unwrap()
}

fn put_entry(term: u64, index: u64, key: &'static str) -> Entry {
    let request = InternalRaftRequest {
        header: Some(RequestHeader { id: index, ..RequestHeader::default() }),
        put: Some(PutRequest { key: key.into(), value: "1".into(), ..PutRequest::default() }),
        ..InternalRaftRequest::default()
    };
    Entry { term, index, data: request.encode_to_vec().into(), ..Entry::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_member_keeps_exactly_the_committed_and_the_applied_entries() {
    // A crash can leave the commit index of the WAL behind the backend, or ahead of it.
    for is_commit_behind in [true, false] {
        let mut rig = Rig::started(2).await;
        rig.put(1, "applied", "1").await;
        rig.stop(1).await;
        rig.stop(2).await;
        let (mut wal, log) = open_wal(&rig);
        let (term, last) = (log.hard_state.term, log.entries.last().unwrap().index);
        let tail = [put_entry(term, last + 1, "next"), put_entry(term, last + 2, "uncommitted")];
        let commit = if is_commit_behind { 2 } else { last + 1 };
        wal.save(Some(&HardState { commit, ..log.hard_state }), &tail).unwrap();
        wal.close().unwrap();

        for (is_forced, key) in [(true, "first"), (false, "second")] {
            rig.config.set("force-new-cluster", is_forced).unwrap();
            rig.start(1).await;
            rig.wait_ready().await;
            rig.put(1, key, "1").await;
            let has = |key| rig.value(1, key).is_some();
            assert!(has("applied") && has("first") && has(key) && !has("uncommitted"));
            assert_eq!(has("next"), !is_commit_behind);
            rig.stop(1).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_continue_in_a_segment_that_was_prepared_in_the_background() {
    let mut rig = Rig::started(1).await;
    let dir = rig.settings(1).wal_dir.clone();
    let value = |number: usize| format!("{number:08}").repeat(1 << 17);
    let is_segment = |inode: u64| {
        let files = fs::read_dir(&dir).unwrap().flatten();
        let mut segments = files.filter(|file| file.path().extension() == Some("wal".as_ref()));
        segments.any(|file| file.metadata().unwrap().ino() == inode)
    };
    let (mut count, mut prepared) = (0, BTreeSet::new());
    loop {
        let is_in_use = prepared.iter().copied().any(is_segment);
        rig.put(1, "key", &value(count)).await;
        count += 1;
        if is_in_use {
            break;
        }
        // Five segments are kept, so the first one is still there.
        assert!(count < 300, "the prepared segment is never used");
        prepared.extend(fs::metadata(dir.join("0.tmp")).ok().map(|file| file.ino()));
        // If the writes have overtaken the preparation on a busy machine, they slow down for it.
        if count > 70 {
            tokio::time::sleep(std::time::Duration::from_millis(count as u64 * 2)).await;
        }
    }
    rig.stop(1).await;

    let entries = open_wal(&rig).1.entries.into_iter();
    let puts = entries.filter_map(|entry| InternalRaftRequest::decode(entry.data).ok()?.put);
    let stored: BTreeSet<_> = puts.map(|put| put.value).collect();
    assert!((0..count).all(|number| stored.contains(value(number).as_bytes())));
    rig.start_all().await;
    assert!(rig.value(1, "key") == Some(value(count - 1)));
    rig.end().await;
}
