//! What surrounds the member in a pod: the StatefulSet that starts it, DNS, the Raft transport and
//! its clients.

use ::repair::{
    life::{self, Flags, Stop},
    reports::{Hold, MemberReport, Peer, Service},
    rules::{
        admission,
        advice::Remedy,
        healing::{Decision, Request},
        outdated, strangers,
        survey::Caller,
    },
};
use api::{
    etcdserverpb::{InternalRaftRequest, PutRequest},
    ids::{ClusterId, MemberId},
};
use membership::Membership;
use raft_node::Input;
use rand::RngExt;

use super::{
    Installation, PODS, ROUND_MS,
    leader::Route,
    list::{self, ordinal},
    pod::Process,
};
use crate::{
    cluster::{
        member::{Identity, Live},
        world::{
            driver::{self, Change, Program, Site},
            server::{Server, Volume},
        },
    },
    verdict::{Check, RunError, fail},
};

/// The rounds between two writes of a pod's client.
const INTERVAL: u64 = 10;
/// Local actions are many, so only this share of them may be late.
const LOCAL_LATENESS: f64 = 0.03;

impl Installation {
    /// Lets one round pass for a pod.
    pub(super) fn act(&mut self, pod: usize) -> Result<(), RunError> {
        self.feed(pod, Input::Tick)?;
        if self.rng.random_bool(0.2) {
            self.drive(pod, Live::flush_store)?;
        }
        let own = &self.pods[pod];
        match (own.live(), (self.round + pod as u64) % INTERVAL) {
            (Some(_), 1 | 6) => self.mind_membership(pod),
            (Some(_), 3) if own.server.process.service == Service::Serving => self.write(pod)?,
            (None, _) if !own.server.is_up() && pod < self.size && own.starts <= self.round => {
                self.boot(pod);
            }
            _ => {}
        }
        driver::act(self, pod)
    }

    fn boot(&mut self, pod: usize) {
        let current = self.list(self.size);
        let now_ms = self.now_ms();
        let Peer { name, urls, .. } = self.peer(pod);
        let own = &mut self.pods[pod];
        let first = *own.first_list.get_or_insert(current);
        own.process.list = if own.keeps_first_list { first } else { current };
        let list = own.process.list.peers();
        let flags = Flags { name, urls, list, heals: true, auto: true, ..Flags::default() };
        own.server.boot(flags, Program::member, now_ms);
    }

    fn write(&mut self, pod: usize) -> Result<(), RunError> {
        if self.rng.random_bool(0.5) {
            return Ok(());
        }
        let key = format!("k{:x}", self.id()).into();
        let put = Some(PutRequest { key, ..PutRequest::default() });
        self.propose(pod, InternalRaftRequest { put, ..InternalRaftRequest::default() })
    }

    /// Tells a member which peers reject it as removed, and drops an outdated list.
    fn mind_membership(&mut self, pod: usize) {
        let (cluster, id) = self.pods[pod].ids();
        let mut members = self.pods[pod].members();
        let rejects = |peer: &u64| {
            let to = self.connected(pod, (cluster, *peer));
            to.is_some_and(|to| self.pods[to].server.knows_removed(id))
        };
        let rejecting: Vec<u64> =
            members.iter().map(|it| it.id.0).chain([id]).filter(rejects).collect();
        let now_ms = self.now_ms();
        let live = self.pods[pod].server.process.live.as_mut().expect("it runs");
        for peer in rejecting {
            live.consensus.removed((peer != id).then_some(MemberId(peer)), now_ms);
        }
        members.retain(|peer| !peer.is_learner);
        let process = &mut self.pods[pod].process;
        process
            .wanted
            .take_if(|list| life::outdates_list(&list.parsed(), &process.voters, &members));
        process.voters = members;
    }

    pub(super) fn ask(&self, from: usize, to: usize) -> Option<MemberReport> {
        self.reaches(from, to).then(|| self.pods[to].report())
    }

    /// Asks at an address, which its pod may have left.
    pub(super) fn ask_at(&self, from: usize, urls: &[String]) -> Option<MemberReport> {
        let to = ordinal(urls);
        self.ask(from, to).filter(|_| self.pods[to].server.responds_at(&urls[0]))
    }

    /// Returns the name and the address of a pod.
    pub(super) fn peer(&self, pod: usize) -> Peer {
        match pod < PODS {
            true => list::peer(pod, self.moves[pod]),
            false => self.pods[pod].process.list.peer(pod),
        }
    }

    /// Returns whether the Raft transport of the pod `from` dials the address of the pod `to`.
    pub(super) fn calls_address(&self, from: usize, to: usize) -> bool {
        let pod = &self.pods[from];
        let Some(volume) = pod.server.data().filter(|_| pod.live().is_some()) else {
            return false;
        };
        let members = pod.members();
        let urls = self.peer(to).urls;
        let known = if members.is_empty() { &volume.roster } else { &members };
        to < PODS
            && self.reaches(from, to)
            && known.iter().any(|peer| peer.id != MemberId(volume.member) && peer.is_at(&urls))
    }

    /// Every sender runs oxetcd, and has a report for as long as it calls.
    pub(super) fn ignores(&self, pod: usize, sender: u64) -> bool {
        let pod = &self.pods[pod];
        let shared = pod.live().expect("it runs").shared();
        let sender = strangers::Sender { id: MemberId(sender), reports: true };
        strangers::ignores(&shared.membership(), pod.server.receiver(), sender)
    }

    fn observe_join(&mut self, pod: usize, new: &Volume) -> Result<(), RunError> {
        let event = match self.pods[pod].server.data() {
            None => "pods join empty",
            Some(old) if old.notes.standing.hold.is_some() => "pods join after their removal",
            Some(_) => "pods join after a recovery",
        };
        self.note(event, format!("{pod} as {:x}, {:?}", new.member, new.notes.standing.stage));
        self.check_replacement(pod, new)
    }

    fn observe_stop(&mut self, pod: usize, stop: &Stop) -> Result<(), RunError> {
        let hold = if let Stop::Leave(standing) = stop { standing.hold.as_ref() } else { None };
        let (event, checked) = match (stop, hold) {
            (_, Some(Hold::Abandoned)) => ("pods abandon their data", self.check_abandoned(pod)),
            (_, Some(Hold::Removed)) => ("pods are removed", Ok(())),
            (_, Some(Hold::Rival(name))) => ("pods yield to a rival", self.check_yield(pod, name)),
            (Stop::Outdated(_), _) => ("pods find their data outdated", self.check_outdated(pod)),
            (Stop::Reconsider(_), _) => ("pods check their data again", self.check_outdated(pod)),
            _ => ("pods are fenced", Ok(())),
        };
        self.note(event, pod);
        self.pods[pod].restart();
        checked
    }
}

impl Site for Installation {
    fn now_ms(&self) -> u64 {
        Installation::now_ms(self)
    }

    fn id(&mut self) -> u64 {
        Installation::id(self)
    }

    fn server(&self, at: usize) -> &Server {
        &self.pods[at].server
    }

    fn server_mut(&mut self, at: usize) -> &mut Server {
        &mut self.pods[at].server
    }

    fn identity(&self, _: usize) -> Identity {
        Identity {
            member: MemberId(0),
            cluster: ClusterId(0),
            founders: Vec::new(),
            tuning: self.tuning.clone(),
            quota_bytes: None,
        }
    }

    /// Any leader agrees to a dry run, so the request that follows must be safe by itself.
    fn send(
        &mut self,
        at: usize,
        _: &[String],
        route: admission::Route,
        request: Request,
    ) -> Result<Option<u64>, RunError> {
        if matches!(route, admission::Route::Heal | admission::Route::Rejoin) {
            return fail(Check::Assertion, format!("intact pod {at} asks to {route:?}"));
        }
        if !request.dry_run {
            return Ok(self.call(at, Route::Admit(route), request.cluster.0, request.member.0));
        }
        let has_leader = self.reachable(at).into_iter().any(|to| self.leads(to, request.cluster.0));
        let call = has_leader.then(|| self.id());
        if let Some(call) = call {
            self.pods[at].server.respond(call, Some(Decision::Proceed), 0);
        }
        Ok(call)
    }

    fn feed(&mut self, at: usize, input: Input) -> Result<(), RunError> {
        Installation::feed(self, at, input)
    }

    fn observe(&mut self, at: usize, change: Change) -> Result<(), RunError> {
        match change {
            Change::Confirms => {
                self.pods[at].restart();
                self.observe_emptiness();
            }
            Change::Founds(new) => {
                let detail = format!("{at} as {:x} of {:x}", new.member, new.cluster);
                self.note("pods found a cluster", detail);
                self.check_founding(at, new.cluster)?;
                self.check_replacement(at, new)?;
            }
            Change::Joins(new) => self.observe_join(at, new)?,
            Change::Recovers(order) => {
                self.note("pods recover", format!("{at} as {}", order.new_cluster));
                self.observe_recovery(order);
            }
            Change::Declines => self.note("pods withdraw a recovery", at),
            Change::Waits(Remedy::JudgeWitness(_)) => {
                self.note("pods wait for a witness", at);
                self.check_outdated(at)?;
            }
            Change::Waits(_) => {}
            Change::Fails => {
                self.pods[at].process = Process::default();
                self.pods[at].starts = self.soon();
            }
            Change::StartsRaft => self.observe_start(at),
            Change::Advances(stage) => self.note("pods advance", format!("{at} to {stage:?}")),
            Change::Stops(stop) => self.observe_stop(at, stop)?,
            Change::Exits(why) => return fail(Check::Advice, format!("pod {at} exits: {why:?}")),
        }
        Ok(())
    }

    fn count(&mut self, event: &'static str) {
        self.note(event, "");
    }

    fn draw_failure(&mut self) -> bool {
        self.is_faulty() && self.rng.random_bool(self.failure_chance)
    }

    fn has_certificates(&self) -> bool {
        self.has_certificates
    }

    fn due_ms(&mut self, at: usize, is_remote: bool) -> u64 {
        let may_be_late = is_remote || self.rng.random_bool(LOCAL_LATENESS);
        let due = if may_be_late { self.soon().min(self.faulty_rounds) } else { 0 };
        if due > self.round {
            let process = &mut self.pods[at].process;
            process.late_until = process.late_until.max(due);
        }
        due * ROUND_MS
    }

    /// The zombie has no DNS name.
    fn reachable(&self, from: usize) -> Vec<usize> {
        (0..PODS).filter(|to| self.reaches(from, *to)).collect()
    }

    fn is_connected(&self, at: usize, member: u64) -> bool {
        let (cluster, own) = self.pods[at].ids();
        let to = self.connected(at, (cluster, member));
        to.is_some_and(|to| !self.pods[to].server.knows_removed(own))
    }

    /// Returns the pods that call this one without being its peers.
    fn callers(&self, at: usize) -> Vec<Caller> {
        let own = &self.pods[at];
        let is_peer = |(cluster, member): (u64, u64)| {
            let knows = |members: &Membership| outdated::knows(members, MemberId(member));
            cluster == own.ids().0 && own.live().is_some_and(|it| knows(&it.shared().membership()))
        };
        let others = (0..PODS).filter(|from| *from != at && !is_peer(self.pods[*from].ids()));
        others
            .filter(|from| self.calls_address(*from, at))
            .map(|from| Caller {
                cluster: ClusterId(self.pods[from].ids().0),
                urls: self.peer(from).urls,
            })
            .collect()
    }

    fn report(&self, at: usize) -> MemberReport {
        self.pods[at].report()
    }
}
