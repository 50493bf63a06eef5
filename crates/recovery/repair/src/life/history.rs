//! Stops a member whose data is an old copy, or is left over from a recovery that its cluster has
//! done without. The rules are in [`outdated`].

use api::ids::{ClusterId, MemberId};
use membership::Membership;

use super::{
    Flags, Host, INTERVAL_MS, Marker, Outdated, Query, Reply, Running, Starting, Stop, View,
    reports, start,
};
use crate::{
    advice::{Advice, Remedy},
    fence::former_urls,
    founding::{Caller, Service},
    member_report::{Activity, MemberReport, State},
    outdated::{self, Doubt, Verdict},
};

/// The number of queries in a row that a witness must miss. It may merely be restarting.
const MISSES_MAX: u32 = 5;

fn stop(verdict: Verdict, is_sole_voter: bool) -> Stop {
    match verdict {
        Verdict::Outdated(evidence) => Stop::Outdated(Outdated { evidence, is_sole_voter }),
        Verdict::Doubtful(doubt) => Stop::Doubted(doubt),
    }
}

/// Has a sole voter ask the listed and the former members before it campaigns. One that knows
/// nobody loses no time.
///
/// `members` is the membership at the end of its Raft log. `own` needs only its IDs and recoveries.
pub async fn check_before_raft(
    host: &impl Host,
    own: MemberReport,
    members: &Membership,
) -> Result<(), Stop> {
    let cluster = ClusterId(own.cluster);
    let member = MemberId(own.member);
    if host.flags().is_forced || !outdated::is_sole_voter(members, member) {
        return Ok(());
    }
    let own = MemberReport { removed: members.removed().map(|id| id.0).collect(), ..own };
    let urls = acquaintances(host.flags(), &own);
    let mut others = reports(host, &urls, Query::Plain).await;
    let is_suspect = outdated::evidence(cluster, member, members, &others).is_some()
        || others.iter().any(|other| outdated::has_done_without(other, &own));
    if !is_suspect {
        return Ok(());
    }
    others.extend(reports(host, &urls, Query::Quorum).await);
    // A learner would run on without it, and nothing could fence that learner.
    let is_alone = members.members().count() == 1;
    let verdict = outdated::judge_recovery(&own, &others)
        .filter(|_| is_alone)
        .or_else(|| outdated::judge(cluster, member, members, &others));
    verdict.map_or(Ok(()), |verdict| Err(stop(verdict, true)))
}

fn acquaintances(flags: &Flags, own: &MemberReport) -> Vec<String> {
    let listed = flags.other_listed().into_iter().flat_map(|it| it.urls);
    let former = former_urls(&own.recoveries).filter(|url| !flags.urls.contains(url));
    sorted(listed.chain(former.cloned()).collect())
}

fn sorted(mut urls: Vec<String>) -> Vec<String> {
    urls.sort_unstable();
    urls.dedup();
    urls
}

/// Stops a running member if a leader, a caller or a listed member shows that it is outdated.
pub(super) async fn check(host: &impl Running) -> Result<(), Stop> {
    let flags = host.flags();
    let view = host.view().await;
    if view.has_lost_log {
        let evidence = "it has acknowledged entries that its Raft log no longer has".to_owned();
        return Err(stop(Verdict::Outdated(evidence), view.is_sole_voter()));
    }
    let urls = witnesses(flags, &view, host.callers().await);
    if urls.is_empty() {
        return Ok(());
    }
    let replies = host.ask(&urls, Query::Plain).await;
    host.note_replies(&urls, &replies).await;
    let mut others: Vec<_> = replies.into_iter().filter_map(Reply::into_report).collect();
    if flags.is_forced || judge(&host.view().await, &others).is_none() {
        return Ok(());
    }
    others.extend(reports(host, &urls, Query::Quorum).await);
    // The member may merely not have applied its latest entries.
    if !host.confirm_read().await {
        return Ok(());
    }
    let view = host.view().await;
    // Without `--auto-membership`, it lets clients in without waiting for this check.
    let may_wait = flags.auto && view.service != Service::Serving && view.is_sole_voter();
    match judge(&view, &others) {
        Some(Verdict::Doubtful(_)) if !may_wait => Ok(()),
        Some(verdict) => Err(stop(verdict, view.is_sole_voter())),
        None => Ok(()),
    }
}

fn judge(view: &View, others: &[MemberReport]) -> Option<Verdict> {
    outdated::judge(view.cluster, view.member, &view.members, others)
}

/// Returns the peer URLs at which another history of this member's cluster may be running.
fn witnesses(flags: &Flags, view: &View, mut callers: Vec<Caller>) -> Vec<String> {
    callers.retain(|it| it.cluster == view.cluster.0 && (view.is_sole_voter() || view.leads));
    let mut urls: Vec<String> = callers.into_iter().flat_map(|it| it.urls).collect();
    if view.is_sole_voter() && !flags.is_forced {
        let absent = flags.other_listed().into_iter().filter(|it| !view.is_connected_at(&it.urls));
        urls.extend(absent.flat_map(|it| it.urls));
    }
    sorted(urls)
}

/// Waits until the witness has a quorum or is gone. The start then looks for evidence again. The
/// note only carries the doubt across one restart.
pub(super) async fn await_witness(
    host: &impl Starting,
    doubt: &Doubt,
) -> Result<start::State, String> {
    host.erase(Marker::Doubt).await?;
    if !host.flags().has_restarted {
        return Ok(start::State::Examining);
    }
    host.watch_dir().await;
    let own = MemberReport { fault: Some(outdated::fault()), ..host.brief_report().await };
    host.show(&own, Activity::Waiting).await;
    let witness = doubt.witness.label();
    let reason = format!("{}, but {witness} has no quorum", doubt.evidence);
    host.wait_for(&Advice::new(reason, Remedy::JudgeWitness(witness))).await;
    let mut misses = 0;
    while misses < MISSES_MAX && !host.has_changed().await {
        host.sleep(INTERVAL_MS).await;
        let found = reports(host, &doubt.witness.urls, Query::Quorum).await;
        if found.iter().any(|it| it.state == State::Serving) {
            break;
        }
        let is_upheld = found.iter().any(|it| outdated::upholds_doubt(doubt, it));
        misses = if is_upheld { 0 } else { misses + 1 };
    }
    Ok(start::State::Examining)
}
