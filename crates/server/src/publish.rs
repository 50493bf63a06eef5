//! Telling the cluster this member's name and client URLs, after which clients are served.

use std::{sync::Arc, time::Duration};

use api::{etcdserverpb::InternalRaftRequest, membershippb};
use tokio::time::{sleep, timeout};

use driver::{proposal::Outcome, proposal::Proposer};

/// Between two attempts.
const RETRY: Duration = Duration::from_millis(500);

/// How long a member of a new cluster delays its clients until the cluster version is decided.
const VERSION_WAIT: Duration = Duration::from_secs(1);
/// The pause between two checks for that.
const VERSION_POLL: Duration = Duration::from_millis(2);

/// Publishes the member's name and client URLs through raft, again and again until it is accepted;
/// then clients are served.
pub(crate) async fn run(proposer: Arc<Proposer>, name: String, client_urls: Vec<String>) {
    let cluster_member_attr_set = Some(membershippb::ClusterMemberAttrSetRequest {
        member_id: proposer.status().member().0,
        member_attributes: Some(membershippb::Attributes {
            name: name.clone(),
            client_urls: client_urls.clone(),
        }),
    });
    let request = InternalRaftRequest { cluster_member_attr_set, ..Default::default() };
    loop {
        match attempt(&proposer, request.clone()).await {
            Some(Ok(_)) => break,
            Some(Err(failure)) => {
                let error = failure.message();
                tracing::warn!(%error, "failed to publish local member through raft");
                sleep(RETRY).await;
            }
            None => {}
        }
        if proposer.status().progress().stopping() {
            return;
        }
    }
    let urls = client_urls.join(" ");
    tracing::info!(
        "local-member-id" = %proposer.status().member(),
        "local-member-attributes" = %format!("{{Name:{name} ClientURLs:[{urls}]}}"),
        "cluster-id" = %proposer.status().cluster(),
        "publish-timeout" = %config::GoDuration::from(proposer.status().limits().request_timeout),
        "published local member to cluster through raft"
    );
    // The storage version is written with the cluster version. A snapshot taken after the first
    // writes would otherwise have neither.
    let decided = async {
        while proposer.status().shared().membership().cluster_version().is_none() {
            sleep(VERSION_POLL).await;
        }
    };
    let _undecided = timeout(VERSION_WAIT, decided).await;
    proposer.status().progress().set_ready();
}

/// One attempt; `None` when it was sent to a leader that has been replaced since, and which may have
/// lost it. To be told twice does no harm.
async fn attempt(proposer: &Proposer, request: InternalRaftRequest) -> Option<Outcome> {
    let mut leader = proposer.status().progress().watch_leader();
    let sent_to = *leader.borrow_and_update();
    let replaced = async {
        // Also when the same member leads again: in between it took nothing.
        let mut known = false;
        while !known {
            leader.changed().await.expect("the sender is in the proposer");
            known = *leader.borrow_and_update() != 0;
        }
        sleep(RETRY).await;
    };
    tokio::select! {
        outcome = proposer.propose(request) => Some(outcome),
        () = replaced, if sent_to != 0 => None,
    }
}
