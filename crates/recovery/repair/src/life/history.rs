//! Collects evidence that a member's data is a copy, and acts on the verdict of
//! [`outdated::decide`].

use api::ids::{ClusterId, MemberId};
use membership::Membership;
use mutants::{Mutant, is_on};

use super::{
    Flags, Host, INTERVAL_MS, Outdated, Query, Reply, Running, Starting, Stop, View,
    common::sorted, fencing, reports,
};
use crate::{
    reports::{Activity, MemberReport, Peer, Service},
    rules::{
        advice::{Advice, Remedy},
        fence::{Fence, former_urls, yields_to},
        outdated::{self, Evidence, Kind, Own, Situation, Verdict},
    },
};

/// Waits for as long as starting Raft would harm a cluster that runs. A member that has nobody to
/// ask loses no time.
///
/// `members` is the membership at the end of its Raft log. `own` needs only its IDs, its
/// recoveries, its last entry and whether it is replaying. `is_unwritten` is the result of
/// [`outdated::is_unwritten`].
pub async fn check_before_raft(
    host: &impl Starting,
    own: MemberReport,
    members: &Membership,
    is_unwritten: bool,
) -> Result<(), Stop> {
    let flags = host.flags();
    let inquiry = Inquiry::new(flags, own, members, is_unwritten);
    if flags.is_forced || inquiry.original_urls.is_empty() && !inquiry.asks_witnesses {
        return Ok(());
    }

    host.show(&host.brief_report().await, Activity::Stopped).await;
    if flags.has_restarted && inquiry.asks_witnesses {
        // The previous process may have stopped because of a caller.
        host.listen().await;
    }
    let Some(mut evidence) = inquiry.objection(host).await? else { return Ok(()) };

    begin_waiting(host).await;
    let mut found_ms = host.now_ms().await;
    let mut age_ms = 0;
    loop {
        let verdict = outdated::decide(&evidence, starting(flags, age_ms));
        let advice = explain(&evidence, verdict, &inquiry.own);
        match verdict {
            Verdict::Serve => return Ok(()),
            Verdict::Mark => return Err(mark(evidence)),
            Verdict::WaitForRestart => pause(host, &advice).await?,
            Verdict::Wait => {
                pause(host, &advice).await?;
                let found = inquiry.objection(host).await?;
                let now_ms = host.now_ms().await;
                if let Some(found) = found {
                    evidence = found;
                    found_ms = now_ms;
                }
                age_ms = now_ms.saturating_sub(found_ms);
            }
        }
    }
}

/// Whom a starting member asks. Its flags and addresses decide only that, and are no evidence.
struct Inquiry<'a> {
    own: MemberReport,
    members: &'a Membership,
    is_unwritten: bool,
    /// Its peer URLs in the membership, if it has peers and advertises another address.
    original_urls: Vec<String>,
    /// Whether it is a sole voter that may know of other members.
    asks_witnesses: bool,
}

impl<'a> Inquiry<'a> {
    fn new(
        flags: &Flags,
        own: MemberReport,
        members: &'a Membership,
        is_unwritten: bool,
    ) -> Inquiry<'a> {
        let removed = members.removed().collect();
        let own = MemberReport { activity: Activity::Stopped, removed, ..own };
        let has_peers = members.members().count() > 1;
        let stored = members.member(own.member).map(Peer::from);
        let elsewhere = stored.filter(|it| has_peers && !it.shares_address(&flags.urls));
        let original_urls = elsewhere.map(|it| it.urls).unwrap_or_default();

        let knows_others = flags.has_restarted || !acquaintances(flags, &own).is_empty();
        // A replaying member does not elect itself, and needs the witnesses' entries.
        let is_replaying = own.is_replaying && !is_on(Mutant::ReplayTakenForCopy);
        let asks_witnesses =
            knows_others && outdated::is_sole_voter(members, own.member) && !is_replaying;
        Inquiry { own, members, is_unwritten, original_urls, asks_witnesses }
    }

    /// Returns evidence that keeps the member from starting now.
    async fn objection(&self, host: &impl Host) -> Result<Option<Evidence>, Stop> {
        let mut found = None;
        if !self.original_urls.is_empty() {
            let others = reports(host, &self.original_urls, Query::Plain).await;
            found = outdated::of_duplicate(&self.own, &self.original_urls, &others);
        }
        if found.is_none() && self.asks_witnesses {
            found = self.ask_witnesses(host).await?;
        }
        Ok(found.filter(|it| outdated::decide(it, starting(host.flags(), 0)) != Verdict::Serve))
    }

    /// Asks the listed members, the former ones and the callers about a sole voter. A survivor
    /// that has never served is fenced here by a twin that serves.
    async fn ask_witnesses(&self, host: &impl Host) -> Result<Option<Evidence>, Stop> {
        let Inquiry { own, members, .. } = self;
        let flags = host.flags();
        let callers = caller_urls(host, own.cluster).await;
        let urls = sorted([acquaintances(flags, own), callers].concat());
        let copy = describe(flags, own.cluster, own.member, members);

        // A quorum query can take three election timeouts, so it needs a reason.
        let mut others = reports(host, &urls, Query::Plain).await;
        let wins = |it: &MemberReport| own.unused_recovery().is_some() && yields_to(own, it);
        let may_object =
            |it: &MemberReport| wins(it) || outdated::may_hold(it, own, self.is_unwritten);
        if outdated::of_old_copy(&copy, &others).is_none() && !others.iter().any(may_object) {
            return Ok(None);
        }
        others.extend(reports(host, &urls, Query::Quorum).await);

        if let Some(winner) = others.iter().find(|it| it.has_quorum() && wins(it)) {
            return Err(fencing::stop(own, Fence::of(winner)));
        }

        // A learner would run on without it, and nothing could fence that learner.
        let is_alone = members.members().count() == 1;
        let leftover = outdated::of_leftover(own, self.is_unwritten, &others).filter(|_| is_alone);
        Ok(leftover.or(outdated::of_old_copy(&copy, &others)))
    }
}

fn starting(flags: &Flags, age_ms: u64) -> Situation {
    Situation { is_automatic: flags.auto, is_serving: false, age_ms }
}

fn mark(evidence: Evidence) -> Stop {
    Stop::Outdated(Outdated { evidence: evidence.text, is_sole_voter: true })
}

fn explain(evidence: &Evidence, verdict: Verdict, own: &MemberReport) -> Advice {
    let Evidence { kind, witness, cluster, peer_urls, text, has_quorum } = evidence;
    if *kind == Kind::Duplicate {
        let reason = format!("{text}, so this member waits until that process has stopped");
        return Advice::new(reason, Remedy::SeparateCopy(own.member));
    }

    if verdict == Verdict::WaitForRestart {
        let reason = format!(
            "{text} with a quorum; this member would stop that cluster, so it waits until it is \
             restarted"
        );
        let remedy = Remedy::JudgeRecovery {
            cluster: *cluster,
            peer_urls: peer_urls.clone(),
            has_served: own.unused_recovery().is_none_or(|it| it.from != *cluster),
        };
        return Advice::new(reason, remedy);
    }

    let quorum = if *has_quorum { "a quorum" } else { "no quorum" };
    let reason =
        format!("{text}, and {witness} has {quorum}, so this member waits until that is over");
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

    let urls = witness_urls(host, &view).await;
    if urls.is_empty() {
        return Ok(());
    }

    let replies = host.ask(&urls, Query::Plain).await;
    host.note_replies(&urls, &replies).await;
    let mut others: Vec<_> = replies.into_iter().filter_map(Reply::into_report).collect();
    if flags.is_forced || evidence_in(flags, &host.view().await, &others).is_none() {
        return Ok(());
    }

    // The member may merely not have applied its latest entries.
    others.extend(reports(host, &urls, Query::Quorum).await);
    if !host.confirm_read().await {
        return Ok(());
    }
    let view = host.view().await;
    let Some(evidence) = evidence_in(flags, &view, &others) else { return Ok(()) };

    let is_serving = view.service == Service::Serving;
    match outdated::decide(&evidence, Situation { is_serving, ..starting(flags, 0) }) {
        Verdict::Serve => Ok(()),
        Verdict::Wait | Verdict::WaitForRestart => Err(Stop::Reconsider(evidence.text)),
        Verdict::Mark => Err(mark(evidence)),
    }
}

/// Returns whom a running member asks: its callers, and the listed members that are not connected.
async fn witness_urls(host: &impl Host, view: &View) -> Vec<String> {
    let flags = host.flags();
    let absent = flags.other_listed().into_iter();
    let absent = absent.filter(|it| !flags.is_forced && !view.is_connected_at(&it.urls));
    let callers = caller_urls(host, view.cluster).await;
    sorted(absent.flat_map(|it| it.urls).chain(callers).collect())
}

fn evidence_in(flags: &Flags, view: &View, others: &[MemberReport]) -> Option<Evidence> {
    outdated::of_old_copy(&describe(flags, view.cluster, view.member, &view.members), others)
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
