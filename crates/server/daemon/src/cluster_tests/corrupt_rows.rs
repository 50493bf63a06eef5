//! Tests of backend rows that become corrupt while the member runs.

use std::os::unix::fs::FileExt;

use api::{
    error::Error,
    etcdserverpb::{HashRequest, StatusRequest},
};
use client_api::services::maintenance;
use http::Method;

use super::*;
use member_runtime::{disk, operations::storage_version, reports::exposition};

impl Rig {
    /// Flips a bit at the end of each occurrence of `text` in the backend file. The byte after it
    /// must stay: a stale copy in the unused part of a page can end at another row's header.
    pub(super) fn corrupt(&self, number: usize, text: &[u8]) {
        let path = self.data_dir(number).join("member/snap/db");
        let bytes = std::fs::read(&path).unwrap();
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        let places = bytes.windows(text.len()).enumerate().filter(|(_, window)| *window == text);
        let places: Vec<usize> = places.map(|(at, _)| at + text.len() - 1).collect();
        assert!(!places.is_empty(), "{} is in the store", text.escape_ascii());
        for at in places {
            file.write_all_at(&[bytes[at] ^ 4], at as u64).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_row_fails_its_readers_and_not_the_member() {
    let mut rig = Rig::new(1);
    rig.start_with(1, |it| it.version_check = Duration::from_millis(50)).await;
    rig.wait_ready().await;
    let handle = rig.handle(1).clone();
    let recorded = || {
        storage_version::version(&handle.store).unwrap().is_some_and(|version| version.minor == 7)
    };
    eventually("the store has its version", recorded).await;
    rig.put(1, "k", "1").await;
    disk::flush(&handle.store);
    rig.corrupt(1, b"storageVersion3.7.0");

    let caller = member_runtime::auth::Caller::default();
    let corrupt = Error::Corrupt.message();
    let hash = maintenance::hash(&handle, &caller, HashRequest {}).await.unwrap_err();
    assert_eq!(hash.message(), corrupt);
    let status = maintenance::status(&handle, &caller, StatusRequest {}).await.unwrap();
    assert!(status.errors.iter().any(|error| error == corrupt), "{:?}", status.errors);
    assert_eq!((status.storage_version.as_str(), status.leader), ("", handle.member().0));
    let version = rig.ask(1, Method::GET, "/version", b"").await.text();
    assert!(version.contains(r#""storage":"unknown""#), "{version}");
    // The periodic tasks also read the row.
    eventually("the corruption is reported", || handle.store.corrupt_rows.reason().is_some()).await;
    let metrics = String::from_utf8(exposition::text(&handle)).unwrap();
    assert!(metrics.contains("\noxetcd_store_corrupt 1\n"));
    rig.put(1, "k", "2").await;
    assert_eq!(rig.value(1, "k").as_deref(), Some("2"));
    drop(handle);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_leader_gives_way_only_to_an_intact_voter() {
    let rig = Rig::new(3).launch().await;
    let first = rig.leader().await;
    let leader = rig.handle(first).clone();
    let mut others = rig.numbers_except(first);
    let since = |number: &usize| leader.status.active_since(rig.handle(*number).member());
    eventually("all are connected", || others.iter().all(|it| since(it).is_some())).await;

    // The voter that has been connected longest would be the first choice.
    others.sort_by_key(since);
    rig.handle(others[0]).store.corrupt_rows.add(1);
    rig.put(first, "k", "<VALUE>.").await;
    disk::flush(&leader.store);
    rig.corrupt(first, b"<VALUE>");
    let caller = member_runtime::auth::Caller::default();
    maintenance::hash(&leader, &caller, HashRequest {}).await.unwrap_err();
    assert_eq!(rig.successor_of(first).await, others[1]);

    let last = rig.handle(others[1]);
    let term = last.progress().term();
    last.store.corrupt_rows.add(1);
    crate::life_cycle::give_way(last).await;
    assert!(last.status.leads() && last.progress().term() == term);
    drop(leader);
    rig.end().await;
}
