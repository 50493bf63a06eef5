//! Watches, in a running member, for a recovery request, for a cluster that has replaced its own,
//! for signs that its data is outdated, and for its turn to heal or be promoted.

use std::time::Duration;

use anyhow::{Context, Result};
use api::ids::MemberId;
use datadir::{Repair, Roster, Superseded};
use member_runtime::{common::fatal, handle::Handle};
use repair::{
    admission::PROMOTE_PATH,
    fence::{absent, are_twins, yields_to},
    healing::{self, Decision, Request},
    member_report::{Activity, Peer, State},
    resize::is_listed,
};
use tokio::time::{Instant, sleep};

use super::{
    fenced,
    local::Local,
    outdated,
    peers::{self, HEAL_PATH, LeaderResponse, NO_LEADER, Reply},
    replace::PAUSE,
    restart::restart,
    routes::report,
};

/// The pause between two checks. A member sends nothing if it is intact, is connected to all of its peers,
/// and has a peer at every address that its cluster had before a recovery.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause before a corrupt leader transfers leadership again. Its successor may be corrupt too.
const TRANSFER_PAUSE: Duration = Duration::from_secs(30);
/// The pause before a member that cannot stage its new directories tries again.
const REHEARSAL_PAUSE: Duration = Duration::from_secs(10);
const CANNOT_HEAL: &str = "this member is corrupt and cannot heal, so it keeps serving";

#[derive(Clone)]
pub(crate) struct Monitor {
    handle: Handle,
    local: Local,
}

impl Monitor {
    pub(crate) fn new(handle: &Handle, local: &Local) -> Monitor {
        Monitor { handle: handle.clone(), local: local.clone() }
    }

    /// Runs until the member stops.
    pub(crate) async fn run(self) {
        let check_peers = async {
            loop {
                executor::next_tick(INTERVAL).await;
                self.stop_if_fenced().await;
            }
        };
        let check_history = async {
            loop {
                tokio::select! {
                    () = executor::next_tick(INTERVAL) => {}
                    () = self.local.callers.arrival() => {}
                }
                outdated::check(&self.handle, &self.local).await;
            }
        };
        tokio::select! {
            () = check_peers => {}
            () = check_history => {}
            () = self.check_files() => {}
            () = self.drop_outdated_list(), if self.local.auto => {}
            () = self.seek_healing(), if self.local.heals => {}
            () = self.handle.progress().wait_stopping() => {}
        }
    }

    /// Continues healing if the member's removal took effect after it had stopped waiting for it.
    pub(crate) fn removed(&self) {
        let handle = &self.handle;
        if self.local.heals && handle.store.corrupt_rows.reason().is_some() {
            let what = "the corrupt member was removed from the cluster";
            if let Err(error) = rehearse(&self.local) {
                fatal(what, &format!("it cannot heal: {error:#}"));
            }
            if healing::replacement(&handle.shared().membership(), handle.member()).is_some() {
                restart("to replace the corrupt member");
            }
            // Its replacement may have been added while it was down. Supervisors restart only what has failed.
            fatal(what, &"start it again to continue self-healing");
        }
    }

    fn members(&self) -> Vec<Peer> {
        self.handle.shared().membership().members().map(Peer::from).collect()
    }

    /// Returns whether the cluster was never recovered and all of its members are connected.
    fn is_complete(&self) -> bool {
        let (handle, members) = (&self.handle, self.handle.shared().membership().clone());
        let is_present = |id| id == handle.member() || handle.status.active_since(id).is_some();
        members.member(handle.member()).is_some()
            && members.removed().next().is_none()
            && members.members().all(|member| is_present(member.id))
    }

    /// Asks the absent members which cluster they belong to. Stops this member, or them.
    pub(crate) async fn stop_if_fenced(&self) {
        let (handle, dir) = (&self.handle, &self.local.dir);
        if self.is_complete() {
            return;
        }
        let Ok(own) = report(handle, &self.local).await else { return };
        let roster = if own.members.is_empty() { dir.roster() } else { Vec::new() };
        let urls = absent(&own, &roster, |id| handle.status.active_since(MemberId(id)).is_some());
        let replies = peers::ask(&handle.peers, &urls, None).await;
        if let Some(mark) = fenced::find(&handle.peers, &own, &urls, &replies).await {
            let cause = fenced::cause(&own, &mark);
            tracing::error!("{cause}");
            match dir.write(&mark) {
                Ok(()) => restart("because the member has been fenced"),
                Err(error) => fatal(
                    "failed to mark the data dir as superseded",
                    &format!("{cause}: {error:#}"),
                ),
            }
        }
        let mut twins = Vec::new();
        for (url, reply) in urls.iter().zip(&replies) {
            let Reply::Report(other) = reply else { continue };
            if other.state != State::Stopped && yields_to(other, &own) {
                peers::fence(&handle.peers, url, &own).await;
            }
            if are_twins(&own, other)
                && (other.activity == Activity::Fenced || yields_to(other, &own))
            {
                twins.push(fenced::twins(other.cluster, own.cluster));
            }
        }
        let expected = own.expected.iter().map(Peer::label).collect();
        handle.monitoring.note(|findings| {
            findings.expected = expected;
            for twin in twins {
                if !findings.twins.contains(&twin) {
                    tracing::error!("{twin}");
                    findings.twins.push(twin);
                }
            }
        });
    }

    /// Forgets the list of `etcdutl resize` when an unlisted member becomes a voter, which shows
    /// that this member has missed a later list. Also ends the grace period of a stored list.
    async fn drop_outdated_list(&self) {
        let (mut known, began) = (Vec::<u64>::new(), Instant::now());
        loop {
            let mut wanted = self.local.wanted.lock().await;
            let mut voters = self.members();
            voters.retain(|peer| !peer.is_learner);
            let is_outdated = wanted.received().is_some_and(|list| {
                voters.iter().any(|it| !known.contains(&it.id) && !is_listed(list, &it.urls))
            });
            if is_outdated || wanted.has_expired(began.elapsed()) {
                wanted.forget(&self.local.dir).await;
            }
            drop(wanted);
            known = voters.iter().map(|voter| voter.id).collect();
            executor::next_tick(INTERVAL).await;
        }
    }

    /// Keeps the roster up to date, and looks for the files that `etcdutl` and peers leave.
    async fn check_files(&self) {
        let mut written = Vec::new();
        loop {
            let members = self.members();
            if members != written && self.write_roster(members.clone()).await {
                written = members;
            }
            sleep(INTERVAL).await;
            let dir = self.local.dir.clone();
            let check = move || (dir.is_in_repair(), dir.path_of::<Superseded>().exists());
            match executor::blocking(check).await {
                Ok((true, _)) => {
                    restart("to recover the cluster, as requested by `etcdutl recover`")
                }
                Ok((_, true)) => restart("because the member has been fenced"),
                _ => {}
            }
        }
    }

    /// Returns whether the file has these members now. The WAL and the backend report a failing disk.
    async fn write_roster(&self, members: Vec<Peer>) -> bool {
        let (dir, own) = (self.local.dir.clone(), self.handle.member().0);
        let is_listed = members.iter().any(|peer| peer.id == own);
        let write = move || dir.roster() == members || dir.write(&Roster(members)).is_ok();
        is_listed && executor::blocking(write).await.unwrap_or(false)
    }

    /// Asks for the member's turn while it is corrupt, and for its promotion while it is to vote.
    async fn seek_healing(&self) {
        let (handle, mut transferred) = (&self.handle, None);
        loop {
            let (replaces, is_voter) = {
                let members = handle.shared().membership();
                let is_voter = members.voters().any(|voter| voter.id == handle.member());
                (healing::awaited_vote(&members, handle.member()), is_voter)
            };
            let state = match replaces {
                _ if handle.store.corrupt_rows.reason().is_some() => {
                    Some(self.try_to_heal(&mut transferred).await)
                }
                Some(old) => {
                    self.request(HEAL_PATH, old, false).await;
                    Some(format!(
                        "this member replaces voter {old}, and is promoted when it has caught up"
                    ))
                }
                None if self.is_to_vote() => self.seek_promotion().await,
                None if self.local.auto && is_voter => self.applicants().await,
                None => None,
            };
            let pause = match &state {
                Some(state) if state.starts_with(CANNOT_HEAL) => REHEARSAL_PAUSE,
                _ if is_voter => INTERVAL,
                _ => PAUSE,
            };
            handle.monitoring.note(|findings| {
                if let Some(state) = state.as_ref().filter(|_| findings.repair != state) {
                    tracing::warn!("{state}");
                }
                findings.repair = state;
            });
            sleep(pause).await;
        }
    }

    /// Returns whether this member is a learner that `--auto-membership` makes a voter.
    fn is_to_vote(&self) -> bool {
        let members = self.handle.shared().membership();
        let policy = self.handle.monitoring.policy(&members);
        let own = members.member(self.handle.member()).filter(|own| own.is_learner);
        // Permanent learners are known by the names that they publish.
        self.local.auto
            && own.is_some_and(|own| {
                policy.permanent_learners.is_empty()
                    || own.is_started() && !policy.is_permanent(own)
            })
    }

    /// Returns why the member is still a learner, if it is.
    async fn seek_promotion(&self) -> Option<String> {
        let why = match self.request(PROMOTE_PATH, self.handle.member(), false).await {
            LeaderResponse::Leader(Decision::Wait(why)) => why,
            LeaderResponse::Leader(_) => return None,
            LeaderResponse::NoLeader { .. } => peers::NO_AUTO_LEADER.to_owned(),
        };
        Some(format!("this learner cannot be promoted yet: {why}"))
    }

    /// Returns why listed members wait. The doctor cannot ask them, because they serve no clients.
    async fn applicants(&self) -> Option<String> {
        let handle = &self.handle;
        // One report is enough, so a follower leaves this to its leader.
        if !handle.status.leads() && handle.progress().leader().0 != 0 {
            return None;
        }
        let mut urls: Vec<String> = match self.local.wanted.lock().await.received() {
            Some(list) => list.iter().flat_map(|(_, urls)| urls.to_vec()).collect(),
            None => self.local.list.iter().flat_map(|peer| peer.urls.clone()).collect(),
        };
        for peer in self.members() {
            let id = MemberId(peer.id);
            if id == handle.member() || handle.status.active_since(id).is_some() {
                urls.retain(|url| !peer.urls.contains(url));
            }
        }
        let replies = peers::ask(&handle.peers, &urls, None).await;
        let mut reasons = Vec::new();
        for (url, reply) in urls.iter().zip(replies) {
            if let Reply::Report(other) = reply
                && !other.waiting_for.is_empty()
            {
                let (activity, why) = (other.activity, &other.waiting_for);
                reasons.push(format!("the member at {url} is {activity}: {why}"));
            }
        }
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    /// Restarts the member if it can heal now. Otherwise returns why it cannot.
    async fn try_to_heal(&self, transferred: &mut Option<Instant>) -> String {
        let handle = &self.handle;
        let is_due = transferred.is_none_or(|at| at.elapsed() > TRANSFER_PAUSE);
        if is_due && handle.status.leads() && self.members().len() > 1 {
            handle.proposer.hand_over_leadership().await;
            *transferred = Some(Instant::now());
        }
        let why = match self.request(HEAL_PATH, handle.member(), true).await {
            LeaderResponse::Leader(Decision::Wait(why)) => why,
            LeaderResponse::Leader(Decision::Gone) => {
                "it has been removed from the cluster".to_owned()
            }
            LeaderResponse::NoLeader { is_removed: false } => NO_LEADER.to_owned(),
            LeaderResponse::Leader(_) | LeaderResponse::NoLeader { .. } => {
                let local = self.local.clone();
                let rehearsed = executor::blocking(move || rehearse(&local)).await;
                let Err(error) = rehearsed.unwrap_or_else(|error| Err(error.into())) else {
                    restart("to replace the corrupt member")
                };
                return format!("{CANNOT_HEAL}: {error:#}");
            }
        };
        format!("self-healing cannot replace the corrupt member yet: {why}")
    }

    async fn request(&self, path: &str, member: MemberId, dry_run: bool) -> LeaderResponse {
        let (mut urls, mut others) = (Vec::new(), Vec::new());
        for peer in self.members() {
            if peer.id == self.handle.member().0 { &mut urls } else { &mut others }
                .extend(peer.urls);
        }
        let request = Request { cluster: self.handle.cluster().0, member: member.0, urls, dry_run };
        peers::request(&self.handle.peers, &others, path, &request).await
    }
}

/// Stages the directories that healing needs and removes them again, so that the member does not stop
/// serving for an attempt that must fail.
fn rehearse(local: &Local) -> Result<()> {
    let held = local.dir.try_hold()?.context("another process has locked the data dir")?;
    held.prepare(Repair::Heal).map(drop)
}
