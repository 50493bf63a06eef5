//! Tracks whether the cluster has a leader, through a watch that requires one and fails without
//! one. That watch has no token, so it also shows whether authentication is enabled. The cache is
//! then emptied at every attempt, because the proxy cannot see when a client loses its access.
//! Otherwise the cache is compared with the cluster's revision.

use std::{sync::Arc, time::Duration};

use api::{
    error::Error as Etcd,
    etcdserverpb::{RangeRequest, WatchCreateRequest},
};
use client::{error::Error, watch::Watcher};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{cache::Cache, caller::Caller, upstream::Upstream};

/// The watched key. The watch starts at almost the highest possible revision, so it never has
/// events.
const KEY: &str = "__lostleader";
const REVISION: i64 = i64::MAX - 2;
/// The interval between attempts to watch.
const RETRY: Duration = Duration::from_millis(100);
/// The interval between attempts if the cluster denies permission for the watch.
const DENIED_RETRY: Duration = Duration::from_secs(1);
/// The interval between comparisons of the cache with the cluster's revision.
const EXPIRY: Duration = Duration::from_secs(1);
/// How long the other members are asked after one has lost the leader.
const SEARCH: Duration = Duration::from_secs(1);
/// The interval between those attempts.
const SEARCH_RETRY: Duration = Duration::from_millis(10);
/// How long a new stream waits for a leader to be known.
const LEADER_WAIT: Duration = Duration::from_secs(1);

/// Whether the cluster has a leader. It is cheap to clone.
#[derive(Clone)]
pub(crate) struct Leader(watch::Receiver<bool>);

/// What shows that a member has a leader.
enum Proof {
    Watching(Watcher),
    /// Authentication is enabled and the proxy lacks permission. A member checks that only after it
    /// has found the leader that the call requires.
    Denied,
}

/// Tries to watch on the member whose turn it is.
async fn probe(upstream: &Upstream) -> Option<Proof> {
    let request =
        WatchCreateRequest { key: KEY.into(), start_revision: REVISION, ..Default::default() };
    let mut watcher = upstream.watch(&Caller::that_requires_leader(), request).await;
    if watcher.header().revision != 0 {
        return Some(Proof::Watching(watcher));
    }

    let error = watcher.next().await?.error()?;
    // A learner's refusal says nothing about the leader, so the other members decide.
    let is_skipped = error.is(Etcd::NotSupportedForLearner) && has_choice(upstream);
    (!error.is(Etcd::NoLeader) && !is_skipped).then_some(Proof::Denied)
}

fn has_choice(upstream: &Upstream) -> bool {
    upstream.client.endpoints().len() > 1
}

/// Looks for another member that has a leader. This is bounded by time and not by the number of
/// members, because they take turns with all other calls, and one may never respond.
async fn search(upstream: &Upstream) -> Option<Proof> {
    let attempts = async {
        while has_choice(upstream) {
            if let Some(proof) = probe(upstream).await {
                return Some(proof);
            }
            sleep(SEARCH_RETRY).await;
        }
        None
    };
    timeout(SEARCH, attempts).await.ok().flatten()
}

/// Waits until a watch ends, and returns the reason.
async fn end_of(mut watcher: Watcher) -> Option<Error> {
    loop {
        let response = watcher.next().await?;
        if response.canceled {
            return response.error();
        }
    }
}

/// Drops the cached responses that writes behind the proxy may have outdated. While no member
/// responds, the cache keeps serving.
async fn expire(upstream: &Upstream, cache: &Cache) -> ! {
    loop {
        sleep(EXPIRY).await;
        if cache.len() == 0 {
            continue;
        }
        let request = RangeRequest { serializable: true, ..client::kv::get(KEY) };
        if let Ok(Ok(response)) = timeout(EXPIRY, upstream.client.range(request)).await {
            cache.expire(&response.header.unwrap_or_default());
        }
    }
}

async fn track(upstream: Arc<Upstream>, cache: Arc<Cache>, known: watch::Sender<bool>) {
    let mut proof = probe(&upstream).await;
    loop {
        known.send_replace(proof.is_some());
        proof = match proof {
            Some(Proof::Watching(watcher)) => {
                let end = tokio::select! {
                    end = end_of(watcher) => end,
                    never = expire(&upstream, &cache) => never,
                };
                match end {
                    // Authentication has been enabled.
                    Some(Error::Refused(_)) => Some(Proof::Denied),
                    _ => search(&upstream).await,
                }
            }
            Some(Proof::Denied) => {
                cache.clear();
                sleep(DENIED_RETRY).await;
                match probe(&upstream).await {
                    None => search(&upstream).await,
                    proof => proof,
                }
            }
            None => {
                sleep(RETRY).await;
                probe(&upstream).await
            }
        };
    }
}

impl Leader {
    /// Starts the task that tracks the leader.
    pub(crate) fn new(upstream: Arc<Upstream>, cache: Arc<Cache>) -> Leader {
        let (known, receiver) = watch::channel(false);
        tokio::spawn(track(upstream, cache, known));
        Leader(receiver)
    }

    /// Returns whether there is a leader, after waiting briefly for one.
    pub(crate) async fn is_known(&self) -> bool {
        let mut known = self.0.clone();
        let waited = timeout(LEADER_WAIT, known.wait_for(|known| *known)).await;
        matches!(waited, Ok(Ok(_)))
    }

    /// Waits until there is no leader.
    pub(crate) async fn lost(&self) {
        let mut known = self.0.clone();
        let _ended = known.wait_for(|known| !*known).await;
    }
}
