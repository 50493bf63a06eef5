//! Finds out whether a learner may be promoted. With `--auto-membership`, one that is still joining
//! may abandon its data.

use api::{error::Error, ids::MemberId};
use repair::{life::Reply, rules::leader::Health};

use super::members;
use crate::{common::RpcError, handle::Handle, peers::client::reports};

/// Returns whether a learner is known never to abandon its data, so that any leader may promote it.
pub async fn keeps_data(handle: &Handle, id: MemberId) -> bool {
    ask_health(handle, id).await.is_some_and(Health::keeps_data)
}

/// Refuses a client's promotion of a learner that may still abandon its data.
pub async fn check_promotion(handle: &Handle, id: MemberId) -> Result<(), RpcError> {
    if !handle.limits().auto_membership {
        return Ok(());
    }
    handle.status.catch_up().await?;
    let is_learner = handle.shared().membership().learners().any(|it| it.id == id);
    if is_learner && !keeps_data(handle, id).await {
        return members::count_promotion(handle, Err(Error::LearnerNotReady.into()));
    }
    Ok(())
}

/// Queries another member, if it is connected.
pub async fn ask_health(handle: &Handle, id: MemberId) -> Option<Health> {
    handle.status.active_since(id)?;
    let urls = handle.shared().membership().member(id)?.peer_urls.clone();
    reports::ask(&handle.peers, &urls, None).await.into_iter().find_map(|reply| match reply {
        Reply::Report(report) => Health::of(id, &report),
        Reply::Unsupported => Some(Health::default()),
        Reply::Silent => None,
    })
}
