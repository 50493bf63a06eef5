//! The rules for copies, checked against what the operator has done.
//!
//! 1. A member stops only for a [`Cause`] that the operator has given it. A copy elsewhere is none,
//!    and neither is a fork for one of several voters.
//! 2. Without `--auto-membership`, no member stores that its data is outdated. A sole voter waits
//!    only while the cluster that expects it has a quorum.

use ::repair::{
    life::{Standing, Stop},
    reports::Hold,
    rules::advice::Remedy,
};
use api::{
    etcdserverpb::InternalRaftRequest,
    raftpb::{Entry, EntryType},
};
use prost::Message;

use super::{Fleet, HOSTS, History, Mode};
use crate::{
    allowance::Allowance,
    cluster::world::driver::Site,
    tally,
    verdict::{Check, RunError, fail},
};

/// The rounds for which a sole voter may wait after its cluster has lost the quorum. They are five
/// seconds for a restart of the others, and the time for two queries.
const RELEASE_ROUNDS: u64 = 80;

/// What the operator has done to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// It has data from when it was alone, at an address that the original still expects.
    OldData,
    /// A peer was started with `--force-new-cluster` at its own address.
    Forced,
    /// A peer has recovered its cluster.
    Recovered,
    /// It is the survivor of a recovery that nobody has written to, while its old cluster serves.
    Abandoned,
    Corrupted,
    /// It is empty among peers that were restored with data, or was restored from other data.
    OtherData,
}

impl Fleet {
    /// Checks that a member has a cause for this stop or, without one, for exiting.
    pub(super) fn check_stop(&self, at: usize, stop: Option<&Stop>) -> Result<(), RunError> {
        tally::ran(Check::QuorumKept);
        let voters = self.server(at).voters().len();
        let is_removal =
            matches!(stop, None | Some(Stop::Leave(Standing { hold: Some(Hold::Removed), .. })));
        let has_cause = match (self.hosts[at].cause, stop) {
            (Some(Cause::OldData), Some(Stop::Reconsider(_) | Stop::Outdated(_))) => voters <= 1,
            (Some(Cause::Recovered), None | Some(Stop::Fenced { .. } | Stop::Marked)) => true,
            (Some(Cause::Abandoned), Some(Stop::Outdated(_))) => self.mode == Mode::Automatic,
            (Some(Cause::Corrupted), None | Some(Stop::Corrupt)) => true,
            (Some(Cause::OtherData), None | Some(Stop::Outdated(_))) => true,
            (Some(Cause::Forced), _) if is_removal => {
                tally::excuse(Allowance::ForcedRemoval);
                true
            }
            _ => false,
        };

        if !has_cause {
            let is_fenced = matches!(stop, Some(Stop::Fenced { .. } | Stop::Marked));
            let has_leftover = self.hosts.iter().any(|it| it.cause == Some(Cause::Abandoned));
            let check =
                if is_fenced && has_leftover { Check::SurvivorWaits } else { Check::QuorumKept };
            let what = format!("host {at}, which has {voters} voters, stops without a cause");
            return fail(check, what);
        }
        Ok(())
    }

    pub(super) fn check_host(&mut self, at: usize) -> Result<(), RunError> {
        let host = &self.hosts[at];
        let forks = &host.server.process.forks;
        if self.hosts.iter().any(|it| it.history == host.history && it.peer.is_at(forks)) {
            return fail(Check::ForksApart, format!("host {at} reports its own history as a fork"));
        }

        if host.cause == Some(Cause::OtherData) && host.serves() {
            return fail(
                Check::EmptyFounder,
                format!("host {at} serves with other data than its peers"),
            );
        }
        if host.cause == Some(Cause::OldData) {
            return self.check_old_data(at);
        }
        if host.cause == Some(Cause::Abandoned) {
            return self.check_no_fence();
        }
        let asks_for_decision = matches!(host.server.remedy(), Some(Remedy::JudgeRecovery { .. }));
        if asks_for_decision {
            return fail(Check::ProcedureEnds, format!("survivor {at} waits without a cause"));
        }
        if host.server.waits_for_witness() {
            return fail(Check::QuorumKept, format!("host {at} waits, but its data is current"));
        }
        Ok(())
    }

    fn check_no_fence(&self) -> Result<(), RunError> {
        match (0..HOSTS).find(|at| self.server(*at).volume.iter().any(|it| it.fence.is_some())) {
            Some(at) => {
                fail(Check::SurvivorWaits, format!("an abandoned recovery fences host {at}"))
            }
            None => Ok(()),
        }
    }

    fn check_old_data(&mut self, at: usize) -> Result<(), RunError> {
        let mut originals = (0..HOSTS).filter(|it| self.hosts[*it].history == History::Original);
        if originals.any(|it| self.reaches(at, it) && self.leads_quorum(it)) {
            self.witnessed = Some(self.round);
        }

        tally::ran(Check::NoVerdict);
        let server = self.server(at);
        let is_automatic = self.mode == Mode::Automatic;
        let is_marked = server.volume.iter().any(|it| it.notes.outdated.is_some());
        if is_marked && !(is_automatic && self.witnessed.is_some()) {
            return fail(Check::NoVerdict, format!("host {at} stores that its data is outdated"));
        }

        let is_over = self.witnessed.is_none_or(|round| round + RELEASE_ROUNDS < self.round);
        if server.waits_for_witness() && is_over && !is_automatic {
            return fail(Check::NoVerdict, format!("host {at} waits, but nobody has a quorum"));
        }
        Ok(())
    }

    /// A member with a leader lets no Raft message of another history in.
    pub(super) fn check_message(&self, from: usize, to: usize) -> Result<(), RunError> {
        let server = self.server(to);
        let is_foreign = self.hosts[from].history != self.hosts[to].history;
        if is_foreign && server.has_leader() && !server.runs_etcd {
            return fail(Check::ForksApart, format!("host {to} accepts a message of host {from}"));
        }
        Ok(())
    }

    /// The members of a history apply the same entries, and the original applies none of a copy.
    pub(super) fn check_entry(&mut self, at: usize, entry: Entry) -> Result<(), RunError> {
        tally::ran(Check::ForksApart);
        let host = &mut self.hosts[at];
        let known = self.logs.entry((host.history, entry.index)).or_insert_with(|| entry.clone());
        if *known != entry {
            return fail(Check::ForksApart, format!("host {at} differs at {}", entry.index));
        }
        if entry.r#type != EntryType::EntryNormal as i32 {
            return Ok(());
        }

        let request = InternalRaftRequest::decode(entry.data).unwrap_or_default();
        if request.put.is_some_and(|put| put.key[0] > host.history as u8) {
            return fail(Check::ForksApart, format!("host {at} applies a write of a copy"));
        }
        if request.header.is_some_and(|header| header.id == host.ticket) {
            host.written = self.round;
            host.ticket = 0;
        }
        Ok(())
    }

    /// Returns whether a host reports a fork, if a running one has called its process.
    pub(super) fn reports_callers(&self, at: usize) -> bool {
        let host = &self.hosts[at];
        let callers = host.callers.keys().map(|from| &self.hosts[*from]);
        let mut forks = callers.filter(|it| it.history != host.history && !it.server.runs_etcd);
        host.server.runs_etcd || forks.all(|it| it.peer.is_at(&host.server.process.forks))
    }
}
