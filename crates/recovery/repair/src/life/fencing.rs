//! Finds a cluster that has replaced the member's, or that the member's has replaced. The rules are
//! in [`crate::rules::fence`].

use api::ids::{ClusterId, MemberId};
use mutants::{Mutant, is_on};

use super::{Host, Query, Reply, Running, Stop, View, other_urls, reports};
use crate::{
    readers::unused::FIRST_TERM,
    reports::{Activity, MemberReport, Peer},
    rules::{
        advice::{Advice, Remedy},
        fence::{Fence, absent, are_twins, former_urls, may_be_leftover, yields_to},
        loss::Loss,
    },
};

/// Decides on a notice that the cluster of `other` has replaced this member's. The driver stores
/// the fence, and the monitor then stops the member.
///
/// `is_proven` tells whether the sender has the certificate of a member of that cluster. Otherwise
/// the notice is only a hint, and the member asks those of the named peer URLs that it already
/// knows. A cluster that must show its quorum is asked even with a certificate.
pub async fn accept_fence(
    host: &impl Running,
    other: &MemberReport,
    is_proven: bool,
) -> Option<Fence> {
    let own = host.report().await?;
    if !yields_to(&own, other) || is_newly_restored(&own) {
        return None;
    }

    let view = host.view().await;
    let claimed = Fence::of(other);
    if is_proven && !needs_quorum(other, &own, Some(&view)) {
        return Some(claimed);
    }

    let proven_urls = if is_proven { &claimed.peer_urls[..] } else { &[] };
    let mut urls = other_urls(host, &own, proven_urls).await;
    urls.retain(|url| claimed.peer_urls.contains(url));
    let replies = host.ask(&urls, Query::Plain).await;
    find_winner(host, &own, Some(&view), &urls, &replies).await
}

/// Returns whether a member has restored data, and awaits its cluster's first election. A restore
/// with the original token revives the ID that a recovery has replaced. Such a member serves
/// nobody, and the recovered members may be the next to be restored.
fn is_newly_restored(own: &MemberReport) -> bool {
    let is_unused = own.last.is_some_and(|last| last.term <= FIRST_TERM);
    is_unused && own.revision > 1 && own.voters().count() > 1
}

/// Returns whether `winner` stops the member only with a quorum. It may be a leftover, is stopped
/// and has no writes, or would otherwise leave nobody serving.
fn needs_quorum(winner: &MemberReport, own: &MemberReport, view: Option<&View>) -> bool {
    let is_unwritten = !winner.is_running() && winner.is_at_start_revision();
    let is_unused =
        (winner.unused_recovery().is_some() || is_unwritten) && !is_on(Mutant::UnusedReportFences);
    may_be_leftover(winner, own) || is_unused || view.is_some_and(View::is_in_quorum)
}

/// Returns the cluster that `own` must yield to, if one of the members that replied from `urls`
/// belongs to it. Only a running member has a `view`.
pub(super) async fn find_winner(
    host: &impl Host,
    own: &MemberReport,
    view: Option<&View>,
    urls: &[String],
    replies: &[Reply],
) -> Option<Fence> {
    for at in 0..urls.len() {
        match &replies[at] {
            Reply::Report(other) if yields_to(own, other) => {
                if !needs_quorum(other, own, view) || has_quorum(host, &urls[at..=at], other).await
                {
                    return Some(Fence::of(other));
                }
            }
            Reply::Unsupported => {
                if let Some(by) = host.probe_etcd(&urls[at], own.cluster).await {
                    return Some(Fence { by, ..Fence::default() });
                }
            }
            Reply::Report(_) | Reply::Silent => {}
        }
    }
    None
}

async fn has_quorum(host: &impl Host, urls: &[String], other: &MemberReport) -> bool {
    let found = reports(host, urls, Query::Quorum).await;
    found.iter().any(|it| it.cluster == other.cluster && it.has_quorum())
}

/// Asks the absent members which cluster they belong to. Stops this member, or them.
pub(super) async fn check(host: &impl Running) -> Result<(), Stop> {
    if is_complete(&host.view().await) {
        return Ok(());
    }
    let Some(own) = host.report().await else { return Ok(()) };
    if is_newly_restored(&own) {
        return Ok(());
    }

    let roster = if own.members.is_empty() { host.roster().await } else { Vec::new() };
    let view = host.view().await;
    let urls = absent(&own, &roster, |id| view.is_present(id));
    let replies = host.ask(&urls, Query::Plain).await;
    if let Some(mark) = find_winner(host, &own, Some(&view), &urls, &replies).await {
        return Err(stop(&own, mark));
    }

    let mut found = Vec::new();
    let mut unfenced = Vec::new();
    for (at, reply) in replies.into_iter().enumerate() {
        let Reply::Report(other) = reply else { continue };
        let loses = yields_to(&other, &own)
            && (!may_be_leftover(&own, &other) || host.confirm_read().await);
        if loses && other.is_running() && !host.fence(&urls[at], &own).await {
            unfenced.extend(unfenceable(&urls[at], &other, &own));
        }
        if are_twins(&own, &other) && (loses || other.activity == Activity::Fenced) {
            found.push(twins(other.cluster, own.cluster));
        }
    }

    let expected = own.expected.iter().map(Peer::label).collect();
    host.show_recovery(expected, found, unfenced).await;
    Ok(())
}

/// Returns whether the cluster was never recovered and all of its members are connected.
fn is_complete(view: &View) -> bool {
    view.members.member(view.member).is_some()
        && view.members.removed().next().is_none()
        && view.members.members().all(|member| view.is_present(member.id))
}

pub(super) fn stop(own: &MemberReport, mark: Fence) -> Stop {
    Stop::Fenced { cause: cause(own, &mark), mark }
}

/// Describes two clusters that were recovered from the same one, of which `winner` continues.
fn twins(loser: ClusterId, winner: ClusterId) -> String {
    format!(
        "split brain: clusters {loser} and {winner} were recovered from the same cluster independently; {loser} \
         stops and keeps its data, and {winner} continues; restart the clients of {loser}, which may have \
         seen higher revisions"
    )
}

/// Describes a running member of a replaced cluster that knows no address at which it could confirm
/// a notice. A founder that has started alone and empty is such a member.
fn unfenceable(url: &str, other: &MemberReport, own: &MemberReport) -> Option<String> {
    let mut known = other.members.iter().chain(&other.list).flat_map(|peer| &peer.urls);
    let is_ours = |url| own.members.iter().any(|peer| peer.urls.contains(url));
    let can_confirm = known.any(is_ours) || former_urls(&other.recoveries).any(is_ours);
    (!can_confirm).then(|| {
        format!(
            "split brain: the member at {url} runs cluster {}, which this one has replaced. It \
             cannot be fenced, because it knows none of this cluster's peer URLs: add this \
             cluster's members to its --initial-cluster, and restart it",
            other.cluster
        )
    })
}

/// Describes what has happened to a fenced member's cluster.
pub(super) fn cause(own: &MemberReport, mark: &Fence) -> String {
    let winner = MemberReport {
        cluster: mark.by,
        recoveries: mark.recoveries.clone(),
        removed: mark.recoveries.iter().map(|recovery| MemberId(recovery.from.0)).collect(),
        ..MemberReport::default()
    };
    match are_twins(own, &winner) {
        true => twins(own.cluster, mark.by),
        false => {
            format!("this member's cluster was recovered without it and now has the ID {}", mark.by)
        }
    }
}

/// Explains that a fenced member's own cluster serves, while the one that fenced it is gone.
pub(super) fn outlived(
    own: &MemberReport,
    mark: &Fence,
    others: &[MemberReport],
) -> Option<Advice> {
    let serves = others.iter().any(|it| it.cluster == own.cluster && it.shows_leader());
    let is_gone = others.iter().all(|it| it.cluster != mark.by);
    let reason = format!(
        "this member was fenced by cluster {}, which does not respond, while its own cluster serves",
        mark.by
    );
    (serves && is_gone).then(|| Advice::new(reason, Remedy::DropFenced))
}

/// Explains why a fenced member does not start.
pub(super) fn refusal(own: &MemberReport, mark: &Fence, loss: Loss) -> Advice {
    let cause = cause(own, mark);
    let endpoints = mark.client_urls.clone();
    match loss.is_none() {
        true => Advice::new(cause, Remedy::Rejoin(endpoints)),
        false => Advice::new(
            format!("{cause}; this member {loss}, so it does not rejoin automatically"),
            Remedy::ChooseWrites { by: mark.by, endpoints },
        ),
    }
}
