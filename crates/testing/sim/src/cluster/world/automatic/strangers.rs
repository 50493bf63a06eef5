//! What a pod does about callers that it does not know, and about signs that its data is outdated.
//! This is the simulator's counterpart of the server's `callers` and `outdated`.

use ::repair::{
    founding::{Caller, LISTEN_MS, Seen},
    log::Log,
    member_report::{MemberReport, Peer, State},
    outdated::{self, Verdict},
};
use api::{
    ids::{ClusterId, MemberId, RaftIndex},
    raftpb::Entry,
};
use membership::Membership;
use raft_node::Input;

use super::{Installation, PODS, ROUND_MS};
use crate::{
    cluster::{member::wal_dir, world::recovery::failed},
    verdict::Failure,
};

impl Installation {
    /// Returns whether the Raft transport of the pod `from` dials the address of the pod `to`.
    pub(super) fn calls_address(&self, from: usize, to: usize) -> bool {
        let pod = &self.pods[from];
        let Some(volume) = pod.volume.as_ref().filter(|_| pod.live().is_some()) else {
            return false;
        };
        let (members, urls) = (pod.members(), self.peer(to).urls);
        let known = if members.is_empty() { &volume.roster } else { &members };
        to < PODS
            && self.reaches(from, to)
            && known.iter().any(|peer| peer.id != volume.member && peer.is_at(&urls))
    }

    /// Returns the pods that call this one without being its peers.
    pub(super) fn callers(&self, pod: usize) -> Vec<Caller> {
        let own = &self.pods[pod];
        let is_peer = |(cluster, member): (u64, u64)| {
            let knows = |members: &Membership| outdated::knows(members, MemberId(member));
            cluster == own.ids().0 && own.live().is_some_and(|it| knows(&it.shared().membership()))
        };
        let others = (0..PODS).filter(|from| *from != pod && !is_peer(self.pods[*from].ids()));
        others
            .filter(|from| self.calls_address(*from, pod))
            .map(|from| Caller { cluster: self.pods[from].ids().0, urls: self.peer(from).urls })
            .collect()
    }

    pub(super) fn has_listened(&self, pod: usize) -> bool {
        (self.round - self.pods[pod].process.began) * ROUND_MS >= LISTEN_MS
    }

    pub(super) fn see(&self, pod: usize, peer: Peer) -> Seen {
        Seen { report: self.ask_at(pod, &peer.urls), peer }
    }

    /// Returns the reports of the unlisted callers that belong to other clusters.
    pub(super) fn ask_callers(&self, pod: usize) -> Vec<Seen> {
        let (own, mut callers) = (&self.pods[pod], self.callers(pod));
        callers.retain(|it| it.cluster != own.ids().0 && !own.process.list.has(&it.urls));
        callers.iter().map(|caller| self.see(pod, caller.peer())).collect()
    }

    /// Every sender runs oxetcd, and has a report for as long as it calls.
    pub(super) fn ignores(&self, pod: usize, sender: u64) -> bool {
        let pod = &self.pods[pod];
        let shared = pod.live().expect("it runs").shared();
        outdated::ignores(
            &shared.membership(),
            MemberId(pod.ids().1),
            pod.leads(),
            MemberId(sender),
        )
    }

    fn members_of(&self, pod: usize) -> Membership {
        self.pods[pod].live().expect("it runs").shared().membership().clone()
    }

    pub(super) fn is_sole_voter(&self, pod: usize) -> bool {
        let pod = &self.pods[pod];
        let shared = pod.live().expect("it runs").shared();
        outdated::is_sole_voter(&shared.membership(), MemberId(pod.ids().1))
    }

    fn ask_listed(&self, pod: usize) -> Vec<MemberReport> {
        let others = self.pods[pod].process.list.peers().into_iter();
        let others = others.filter(|peer| !peer.is_at(&self.peer(pod).urls));
        let reports = others.filter_map(|peer| self.ask_at(pod, &peer.urls));
        reports.map(|it| self.with_quorum(pod, it)).collect()
    }

    /// Turns a report that this pod has received into the response to a quorum query.
    fn with_quorum(&self, pod: usize, mut report: MemberReport) -> MemberReport {
        let leads = |it| it != pod && self.leads(it, report.cluster) && self.reaches(pod, it);
        if report.state == State::Running && (0..PODS).any(leads) {
            report.state = State::Serving;
        }
        report
    }

    fn verdict(
        &self,
        pod: usize,
        members: &Membership,
        others: &[MemberReport],
    ) -> Option<Verdict> {
        let (cluster, own) = self.pods[pod].ids();
        outdated::judge(ClusterId(cluster), MemberId(own), members, others)
    }

    /// Returns what stops a pod that runs Raft.
    fn running_verdict(&self, pod: usize, others: &[MemberReport]) -> Option<Verdict> {
        let verdict = self.verdict(pod, &self.members_of(pod), others)?;
        let may_wait = self.is_sole_voter(pod) && !self.pods[pod].report().has_served;
        (may_wait || matches!(verdict, Verdict::Outdated(_))).then_some(verdict)
    }

    fn obey(&mut self, pod: usize, verdict: Option<Verdict>) -> Result<(), Failure> {
        match verdict {
            Some(Verdict::Outdated(evidence)) => self.mark_outdated(pod, &evidence)?,
            Some(Verdict::Doubtful(doubt)) => {
                self.note("pods wait for a witness", format!("{pod}: {}", doubt.evidence));
                self.check_outdated(pod)?;
                self.pods[pod].restart();
                self.pods[pod].process.witness = Some(doubt.witness);
            }
            None => {}
        }
        Ok(())
    }

    /// Starts a waiting pod again once its witness has a quorum or is gone.
    pub(super) fn await_witness(&mut self, pod: usize, witness: &Peer) {
        let cluster = ClusterId(self.pods[pod].ids().0);
        let report = self.ask_at(pod, &witness.urls).map(|it| self.with_quorum(pod, it));
        if !report.is_some_and(|it| outdated::upholds_doubt(cluster, &it)) {
            self.pods[pod].restart();
        }
    }

    /// Has a sole voter that has opened its data ask the listed members before it campaigns.
    pub(super) fn check_before_raft(&mut self, pod: usize) -> Result<(), Failure> {
        let live = self.pods[pod].live().expect("it has opened its data");
        let log = Log::read(&live.workers.env.disk.fs, &wal_dir()).map_err(failed)?;
        let applied = live.applied().0;
        let entries: Result<Vec<Entry>, _> = log.entries(applied).collect();
        let members =
            outdated::at_end_of_log(&self.members_of(pod), applied, &entries.map_err(failed)?);
        if !outdated::is_sole_voter(&members, MemberId(self.pods[pod].ids().1)) {
            return Ok(());
        }
        self.obey(pod, self.verdict(pod, &members, &self.ask_listed(pod)))
    }

    /// Asks the members that may run another history, and confirms a read if one of them seems to.
    pub(super) fn look_for_other_history(&mut self, pod: usize) -> Result<(), Failure> {
        let (is_alone, own) = (self.is_sole_voter(pod), &self.pods[pod]);
        if !is_alone && !own.leads() {
            return Ok(());
        }
        let cluster = own.ids().0;
        let callers = self.callers(pod).into_iter().filter(|it| it.cluster == cluster);
        let reports = callers.filter_map(|it| self.ask_at(pod, &it.urls));
        let mut others: Vec<_> = reports.map(|it| self.with_quorum(pod, it)).collect();
        if is_alone {
            others.extend(self.ask_listed(pod));
        }
        if self.running_verdict(pod, &others).is_none() {
            return Ok(());
        }
        let id = self.id();
        self.pods[pod].process.suspicion = Some((id, others));
        self.feed(pod, Input::ReadIndex { id })
    }

    /// Continues [`Installation::look_for_other_history`] after Raft has confirmed the read `id`.
    pub(super) fn judge_suspicion(
        &mut self,
        pod: usize,
        id: u64,
        index: RaftIndex,
    ) -> Result<(), Failure> {
        let own = &mut self.pods[pod];
        let is_applied = own.live().is_some_and(|live| live.applied() >= index);
        let suspicion = own.process.suspicion.take_if(|(read, _)| *read == id && is_applied);
        let Some((_, others)) = suspicion else { return Ok(()) };
        self.obey(pod, self.running_verdict(pod, &others))
    }

    pub(super) fn mark_outdated(&mut self, pod: usize, evidence: &str) -> Result<(), Failure> {
        self.note("pods find their data outdated", format!("{pod}: {evidence}"));
        self.check_outdated(pod)?;
        self.pods[pod].restart();
        self.pods[pod].volume().is_outdated = true;
        Ok(())
    }
}
