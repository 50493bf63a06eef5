//! Tests of the three corruption checks: the periodic one, the one of compaction hashes, and the
//! one at startup.

use api::etcdserverpb::{AlarmType, CompactionRequest};
use backend::{Backend, Bucket, Op, engine::LmdbBackend};
use bytes::Bytes;
use prost::Message;

use super::{put_request, *};
use crate::periodic::corruption;

impl Rig {
    /// Changes the first value in the backend of a stopped member.
    fn tamper(&self, number: usize) {
        let path = self.data_dir(number).join("member/snap");
        let backend = LmdbBackend::open(&path, backend::engine::LmdbOptions::default()).unwrap();
        let mut found = None;
        backend
            .read()
            .unwrap()
            .scan(Bucket::Key, &[], &mut |key, value| {
                found = Some((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
                std::ops::ControlFlow::Break(())
            })
            .unwrap();
        let (key, value) = found.expect("the store has a key");
        let mut kv = api::kv::RawKeyValue(value).decode().unwrap();
        kv.value = Bytes::from_static(b"another");
        let value = kv.encode_to_vec().into();
        backend.commit(&[Op::Put { bucket: Bucket::Key, key, value }]).unwrap();
    }

    /// Starts the members and writes keys. Then it stops a follower and changes its data.
    async fn with_a_corrupt_follower(self) -> (Rig, usize) {
        let mut rig = self.launch().await;
        for value in ["1", "2", "3"] {
            rig.put(1, "a", value).await;
        }
        rig.assert_equal().await;
        let corrupt = rig.follower().await;
        rig.stop(corrupt).await;
        rig.tamper(corrupt);
        (rig, corrupt)
    }

    fn corrupt_members(&self, number: usize) -> Vec<u64> {
        let alarms = self.handle(number).shared().alarms();
        alarms.list(AlarmType::Corrupt as i32).map(|alarm| alarm.member_id).collect()
    }

    async fn wait_for_alarm_of(&self, corrupt: usize) {
        let id = self.handle(corrupt).member().0;
        let has_alarm = |number| self.corrupt_members(number) == [id];
        eventually("all members have the CORRUPT alarm", || {
            self.numbers().into_iter().all(has_alarm)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_finds_a_follower_that_differs() {
    let rig = Rig::new(3).with("corrupt-check-time", "100ms");
    let (mut rig, corrupt) = rig.with_a_corrupt_follower().await;
    let others = rig.numbers();
    assert!(others.iter().all(|number| rig.corrupt_members(*number).is_empty()));
    rig.start(corrupt).await;
    rig.wait_for_alarm_of(corrupt).await;
    let request = put_request("b", "");
    let failure = rig.handle(others[0]).proposer.propose(request).await.unwrap_err();
    assert_eq!(failure, api::error::Error::Corrupt.into());
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hashes_of_compactions_show_the_minority() {
    let rig = Rig::new(3)
        .with("feature-gates", "CompactHashCheck=true")
        .with("compact-hash-check-time", "100ms");
    let (mut rig, corrupt) = rig.with_a_corrupt_follower().await;
    rig.start_ready(corrupt).await;
    let compaction = Some(CompactionRequest { revision: 3, physical: false });
    let request = InternalRaftRequest { compaction, ..InternalRaftRequest::default() };
    rig.handle(corrupt).proposer.propose(request).await.unwrap();
    rig.wait_for_alarm_of(corrupt).await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_member_does_not_start() {
    let rig = Rig::new(3).with("feature-gates", "InitialCorruptCheck=true");
    let (mut rig, corrupt) = rig.with_a_corrupt_follower().await;
    let settings = rig.settings(corrupt);
    let error = rig.try_start(corrupt, settings).await.unwrap_err().to_string();
    assert!(error.ends_with(" found data inconsistency with peers"), "{error}");
    // An intact member starts, and also passes the check while it runs.
    let intact = rig.numbers()[0];
    rig.stop(intact).await;
    rig.start(intact).await;
    corruption::check_initially(rig.handle(intact)).await.unwrap();
    rig.end().await;
}
