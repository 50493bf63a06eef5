//! Holds back a member whose data is a copy, and reports the forks that call a member. The rules
//! are in [`outdated`].

use api::ids::{ClusterId, MemberId};
use membership::Membership;
use mutants::{Mutant, is_on};

use super::{
    Flags, Host, INTERVAL_MS, Outdated, Query, Reply, Running, Starting, Stop, View, reports,
};
use crate::{
    reports::{Activity, MemberReport, Peer, Service},
    rules::{
        advice::{Advice, Remedy},
        fence::former_urls,
        outdated::{self, Evidence, Own},
    },
};

/// How long a sole voter still waits after the last evidence. The others may merely be restarting.
const GRACE_MS: u64 = 5_000;

/// Waits for as long as starting Raft would harm a cluster that runs. A member that has nobody to
/// ask loses no time.
///
/// `members` is the membership at the end of its Raft log. `own` needs only its IDs and recoveries.
pub async fn check_before_raft(
    host: &impl Starting,
    own: MemberReport,
    members: &Membership,
) -> Result<(), Stop> {
    if host.flags().is_forced {
        return Ok(());
    }

    let own = MemberReport { removed: members.removed().collect(), ..own };
    wait_while_duplicate(host, &own, members).await?;
    if outdated::is_sole_voter(members, own.member) {
        wait_while_outdated(host, &own, members).await?;
    }
    Ok(())
}

/// Holds a member whose cluster expects it at another address. If it is a copy, its peers would
/// take its votes and acknowledgements for the original's.
async fn wait_while_duplicate(
    host: &impl Starting,
    own: &MemberReport,
    members: &Membership,
) -> Result<(), Stop> {
    let advertised = &host.flags().urls;
    let stored = members.member(own.member).map(Peer::from);
    let Some(stored) = stored.filter(|it| !it.shares_address(advertised)) else { return Ok(()) };
    if members.members().count() == 1 {
        return Ok(());
    }

    // The stored address often leads to this very process, under another name.
    let client_urls = [(own.member, host.flags().client_urls.clone())].into();
    let shown = MemberReport { client_urls, ..host.brief_report().await };
    host.show(&shown, Activity::Stopped).await;
    let found = reports(host, &stored.urls, Query::Plain).await;
    if found.iter().any(|it| !it.is_running() && it.client_urls == shown.client_urls) {
        return Ok(());
    }

    // The original may be slow or restarting, so its peers are asked too.
    let urls = sorted(members.members().flat_map(|it| it.peer_urls.clone()).collect());
    let others = reports(host, &urls, Query::Quorum).await;
    if !found.iter().chain(&others).any(|it| outdated::is_elsewhere(own, advertised, it)) {
        return Ok(());
    }

    let reason = format!(
        "this member is a copy or has moved: its cluster has member {} at {}, which is not this \
         process",
        own.member,
        stored.urls.join(",")
    );
    let advice = Advice::new(reason, Remedy::SeparateCopy(own.member));
    host.listen().await;
    begin_waiting(host).await;

    // At the address of another member, the calls are meant for that one.
    let is_misplaced = members.members().any(|it| Peer::from(it).is_at(advertised));
    let mut is_copy = found.iter().chain(&others).any(|it| outdated::is_original(it, own));
    loop {
        let others = reports(host, &urls, Query::Quorum).await;
        is_copy |= others.iter().any(|it| outdated::is_original(it, own));
        let is_called = !is_misplaced && !caller_urls(host, own.cluster).await.is_empty();
        let is_needed = !is_copy && outdated::lacks_quorum(own.cluster, &others);
        if is_needed || outdated::is_released(own, advertised, is_called, &others) {
            return Ok(());
        }
        pause(host, &advice).await?;
    }
}

/// Holds a sole voter while its cluster runs without it.
async fn wait_while_outdated(
    host: &impl Starting,
    own: &MemberReport,
    members: &Membership,
) -> Result<(), Stop> {
    let flags = host.flags();
    if acquaintances(flags, own).is_empty() && !flags.has_restarted {
        return Ok(());
    }

    host.show(&host.brief_report().await, Activity::Stopped).await;
    if flags.has_restarted {
        // The previous process may have stopped because of a caller.
        host.listen().await;
    }
    let Some(mut evidence) = find_evidence(host, own, members).await else { return Ok(()) };

    begin_waiting(host).await;
    let mut found_ms = host.now_ms().await;
    loop {
        mark_if_proven(flags, &evidence)?;
        pause(host, &explain(&evidence)).await?;

        // A short partition must not release an abandoned recovery on the cluster that serves.
        if is_final(&evidence) {
            continue;
        }
        if let Some(found) = find_evidence(host, own, members).await {
            evidence = found;
            found_ms = host.now_ms().await;
        } else if host.now_ms().await >= found_ms + GRACE_MS {
            return Ok(());
        }
    }
}

/// Asks the listed members, the former ones and the callers why a sole voter must not start.
async fn find_evidence(
    host: &impl Host,
    own: &MemberReport,
    members: &Membership,
) -> Option<Evidence> {
    let flags = host.flags();
    let urls = sorted([acquaintances(flags, own), caller_urls(host, own.cluster).await].concat());
    let copy = describe(flags, own.cluster, own.member, members);

    // A quorum query can take three election timeouts, so it needs a reason.
    let mut others = reports(host, &urls, Query::Plain).await;
    let is_suspect = outdated::of_old_copy(&copy, &others).is_some()
        || others.iter().any(|other| outdated::has_done_without(other, own));
    if !is_suspect {
        return None;
    }
    others.extend(reports(host, &urls, Query::Quorum).await);

    // A learner would run on without it, and nothing could fence that learner.
    let is_alone = members.members().count() == 1;
    let leftover = outdated::of_leftover(own, &others).filter(|_| is_alone);
    let counts = |it: &Evidence| it.has_quorum || flags.auto || is_on(Mutant::MinorityHolds);
    leftover.or(outdated::of_old_copy(&copy, &others).filter(counts))
}

/// Stores the verdict of a quorum, but only with `--auto-membership`. Its clusters have random IDs,
/// whereas otherwise a restore can give new data the ID of the cluster that it is to replace.
fn mark_if_proven(flags: &Flags, evidence: &Evidence) -> Result<(), Stop> {
    if (flags.auto || is_on(Mutant::VerdictStored)) && evidence.has_quorum {
        let evidence = evidence.text.clone();
        return Err(Stop::Outdated(Outdated { evidence, is_sole_voter: true }));
    }
    Ok(())
}

fn is_final(evidence: &Evidence) -> bool {
    evidence.would_fence && evidence.has_quorum
}

fn explain(evidence: &Evidence) -> Advice {
    let Evidence { witness, text, has_quorum, .. } = evidence;
    let quorum = if *has_quorum { "a quorum" } else { "no quorum" };
    let end = if is_final(evidence) { "it is restarted" } else { "that is over" };
    let reason = format!("{text}, and {witness} has {quorum}, so this member waits until {end}");
    Advice::new(reason, Remedy::JudgeWitness(witness.clone()))
}

async fn begin_waiting(host: &impl Starting) {
    host.watch_dir().await;
    let own = MemberReport { fault: Some(outdated::fault()), ..host.brief_report().await };
    host.show(&own, Activity::Waiting).await;
}

/// Waits for one interval. The data is open, so a change of the data dir needs a new start.
async fn pause(host: &impl Starting, advice: &Advice) -> Result<(), Stop> {
    host.wait_for(advice).await;
    host.sleep(INTERVAL_MS).await;
    if host.has_changed().await || host.is_in_repair().await {
        return Err(Stop::Reconsider("its data dir has changed".to_owned()));
    }
    Ok(())
}

/// Stops a running member that has lost entries, or a sole voter whose cluster runs without it.
/// No report stops a member with other voters, because a fork does not show which side is the copy.
pub(super) async fn check(host: &impl Running) -> Result<(), Stop> {
    let flags = host.flags();
    let view = host.view().await;
    let is_sole_voter = view.is_sole_voter();
    if view.has_lost_log {
        let evidence = "it has acknowledged entries that its Raft log no longer has".to_owned();
        return Err(Stop::Outdated(Outdated { evidence, is_sole_voter }));
    }
    if !is_sole_voter && !is_on(Mutant::ForkStopsQuorum) {
        return Ok(());
    }

    let absent = flags.other_listed().into_iter();
    let absent = absent.filter(|it| !flags.is_forced && !view.is_connected_at(&it.urls));
    let callers = caller_urls(host, view.cluster).await;
    let urls = sorted(absent.flat_map(|it| it.urls).chain(callers).collect());
    if urls.is_empty() {
        return Ok(());
    }

    let replies = host.ask(&urls, Query::Plain).await;
    host.note_replies(&urls, &replies).await;
    let mut others: Vec<_> = replies.into_iter().filter_map(Reply::into_report).collect();
    if flags.is_forced || judge(flags, &host.view().await, &others).is_none() {
        return Ok(());
    }

    // The member may merely not have applied its latest entries.
    others.extend(reports(host, &urls, Query::Quorum).await);
    if !host.confirm_read().await {
        return Ok(());
    }
    let view = host.view().await;
    let Some(evidence) = judge(flags, &view, &others) else { return Ok(()) };

    mark_if_proven(flags, &evidence)?;
    let must_wait = evidence.has_quorum || flags.auto && view.service != Service::Serving;
    if must_wait { Err(Stop::Reconsider(evidence.text)) } else { Ok(()) }
}

fn judge(flags: &Flags, view: &View, others: &[MemberReport]) -> Option<Evidence> {
    outdated::of_old_copy(&describe(flags, view.cluster, view.member, &view.members), others)
}

/// Reports the callers that run another history under this cluster's ID, for as long as they do.
/// `known` has the URLs of the last report, because a member of a fork may call only once.
pub(super) async fn report_forks(host: &impl Running, known: &mut Vec<String>) {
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

fn describe<'a>(
    flags: &'a Flags,
    cluster: ClusterId,
    id: MemberId,
    members: &'a Membership,
) -> Own<'a> {
    let Flags { urls, client_urls, list, .. } = flags;
    Own { cluster, id, members, urls, client_urls, list }
}

/// Returns the peer URLs of the other listed members, and of those from before a recovery.
fn acquaintances(flags: &Flags, own: &MemberReport) -> Vec<String> {
    let listed = flags.other_listed().into_iter().flat_map(|it| it.urls);
    let former = former_urls(&own.recoveries).filter(|url| !flags.urls.contains(url));
    listed.chain(former.cloned()).collect()
}

async fn caller_urls(host: &impl Host, cluster: ClusterId) -> Vec<String> {
    let callers = host.callers().await.into_iter();
    callers.filter(|it| it.cluster == cluster).flat_map(|it| it.urls).collect()
}

fn sorted(mut urls: Vec<String>) -> Vec<String> {
    urls.sort_unstable();
    urls.dedup();
    urls
}
