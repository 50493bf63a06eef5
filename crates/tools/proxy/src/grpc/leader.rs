//! Tracks whether the cluster has a leader, through a watch that requires one and fails without
//! one.

use std::{sync::Arc, time::Duration};

use api::{error::Error as Etcd, etcdserverpb::WatchCreateRequest};
use client::watch::WatchResponse;
use tokio::sync::watch;

use super::{caller::Caller, upstream::Upstream};

/// The watched key. The watch starts at almost the highest possible revision, so it never has
/// events.
const KEY: &str = "__lostleader";
const REVISION: i64 = i64::MAX - 2;
/// The interval between attempts to watch.
const RETRY: Duration = Duration::from_millis(100);
/// The interval between attempts if the cluster denies permission for the watch.
const DENIED_RETRY: Duration = Duration::from_secs(1);
/// How long a new stream waits for a leader to be known.
const LEADER_WAIT: Duration = Duration::from_secs(1);

/// Whether the cluster has a leader. It is cheap to clone.
#[derive(Clone)]
pub(crate) struct Leader(watch::Receiver<bool>);

/// Returns whether a watch failed because authentication is enabled and the proxy lacks permission.
/// A member checks that only after it has found the leader that the call requires.
fn is_refusal(end: Option<WatchResponse>) -> bool {
    let error = end.and_then(|end| end.error());
    error.is_some_and(|error| !error.is(Etcd::NoLeader))
}

impl Leader {
    /// Starts the task that tracks the leader.
    pub(crate) fn new(upstream: Arc<Upstream>) -> Leader {
        let (known, receiver) = watch::channel(false);
        tokio::spawn(async move {
            let caller = Caller::that_requires_leader();
            loop {
                let request = WatchCreateRequest {
                    key: KEY.into(),
                    start_revision: REVISION,
                    ..WatchCreateRequest::default()
                };
                let mut watcher = upstream.watch(&caller, request).await;
                if watcher.header().revision != 0 {
                    known.send_replace(true);
                    while watcher.next().await.is_some_and(|response| !response.canceled) {}
                } else if is_refusal(watcher.next().await) {
                    known.send_replace(true);
                    tokio::time::sleep(DENIED_RETRY).await;
                    continue;
                }
                known.send_replace(false);
                tokio::time::sleep(RETRY).await;
            }
        });
        Leader(receiver)
    }

    /// Returns whether there is a leader, after waiting briefly for one.
    pub(crate) async fn is_known(&self) -> bool {
        let mut known = self.0.clone();
        let waited = tokio::time::timeout(LEADER_WAIT, known.wait_for(|known| *known)).await;
        matches!(waited, Ok(Ok(_)))
    }

    /// Waits until there is no leader.
    pub(crate) async fn lost(&self) {
        let mut known = self.0.clone();
        let _ended = known.wait_for(|known| !*known).await;
    }
}
