//! Reports the members of other histories that call this one. Nothing stops because of them.

use super::{Query, Reply, Running, View, common::sorted};
use crate::rules::outdated;

/// Reports the callers that run another history under this cluster's ID, for as long as they do.
/// `known` has the URLs of the last report, because a member of a fork may call only once.
pub(super) async fn report(host: &impl Running, known: &mut Vec<String>) {
    let callers = host.callers().await;
    if callers.is_empty() && known.is_empty() {
        return;
    }

    let cluster = host.view().await.cluster;
    let callers = callers.into_iter().filter(|it| it.cluster == cluster).flat_map(|it| it.urls);
    let urls = sorted(callers.chain(known.iter().cloned()).collect());
    let replies = host.ask(&urls, Query::Plain).await;
    let mut found = forks(&host.view().await, &urls, &replies);

    // A new member of this cluster was added before it started, so a confirmed read reveals it.
    if found.iter().any(|url| !known.contains(url)) {
        if !host.confirm_read().await {
            return;
        }
        found = forks(&host.view().await, &urls, &replies);
    }

    if found != *known {
        host.show_forks(&found).await;
        *known = found;
    }
}

fn forks(view: &View, urls: &[String], replies: &[Reply]) -> Vec<String> {
    let is_fork = |reply: &Reply| match reply {
        Reply::Report(other) => outdated::is_fork(view.cluster, &view.members, other),
        Reply::Unsupported | Reply::Silent => false,
    };
    urls.iter().zip(replies).filter(|(_, it)| is_fork(it)).map(|(url, _)| url.clone()).collect()
}
