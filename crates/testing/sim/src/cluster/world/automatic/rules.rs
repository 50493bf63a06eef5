//! What a pod does on its own. This is the simulator's counterpart of the server's start, gate and
//! monitor.

use ::repair::{
    fence::{self, Fence},
    founding::{self, Caller, Confirmation, Hold, Review, Seen, Service, Stage, Start},
    healing::Decision,
    loss::{self, Summary},
    member_report::{Activity, MemberReport, Peer},
    outdated, rivals,
};
use api::{
    etcdserverpb::{InternalRaftRequest, PutRequest},
    ids::{ClusterId, MemberId},
    membershippb::{Attributes, ClusterMemberAttrSetRequest},
};
use membership::Member;
use raft_node::Input;
use rand::Rng;

use super::{
    Installation, PODS,
    leader::{CALL_ROUNDS, Route},
    list::{self, ordinal},
    pod::{Pod, Task, Volume},
};
use crate::{
    cluster::{
        disk::Disk,
        member::{Identity, Live, wal_dir},
        world::recovery::{failed, read_report},
    },
    verdict::Failure,
};

/// The rounds between two periodic checks of a member.
const INTERVAL: u64 = 10;

impl Installation {
    pub(super) fn act(&mut self, pod: usize) -> Result<(), Failure> {
        self.feed(pod, Input::Tick)?;
        if self.rng.random_bool(0.2) {
            self.drive(pod, Live::flush_store)?;
        }
        if self.pods[pod].live().is_some() {
            self.serve(pod)?;
        }
        let (due, is_up) = (self.soon(), self.pods[pod].is_up());
        let current = self.list(self.size);
        let Pod { process, first_list, keeps_first_list, .. } = &mut self.pods[pod];
        if process.due > self.round || (!is_up && pod >= self.size) {
            return Ok(());
        }
        process.due = due;
        if !is_up {
            let first = *first_list.get_or_insert(current);
            process.list = if *keeps_first_list { first } else { current };
            return Ok(());
        }
        match std::mem::replace(&mut process.task, Task::Idle) {
            Task::Examine => self.examine(pod)?,
            Task::Idle => self.begin_survey(pod),
            Task::Survey { own, pending, mut seen } if pending.is_empty() => {
                seen.sort_by(|one, other| one.peer.name.cmp(&other.peer.name));
                self.decide(pod, &own, &seen)?;
            }
            Task::Survey { own, mut pending, mut seen } => {
                let replying: Vec<usize> = pending.extract_if(.., |_| !self.is_late()).collect();
                for to in replying {
                    seen.push(self.see(pod, self.pods[pod].process.list.peer(to)));
                }
                self.pods[pod].process.task = Task::Survey { own, pending, seen };
            }
            Task::Apply { target, stage, response, .. } => {
                self.follow(pod, target, stage, response)?;
            }
        }
        Ok(())
    }

    pub(super) fn ask(&self, from: usize, to: usize) -> Option<MemberReport> {
        self.reaches(from, to).then(|| self.pods[to].report())
    }

    /// Asks at an address, which its pod may have left.
    pub(super) fn ask_at(&self, from: usize, urls: &[String]) -> Option<MemberReport> {
        self.ask(from, ordinal(urls)).filter(|_| self.list(PODS).has(urls))
    }

    /// Returns the name and the address of a pod.
    pub(super) fn peer(&self, pod: usize) -> Peer {
        match pod < PODS {
            true => list::peer(pod, self.moves[pod]),
            false => self.pods[pod].process.list.peer(pod),
        }
    }

    /// Starts Raft on the volume, or begins to wait.
    fn examine(&mut self, pod: usize) -> Result<(), Failure> {
        let nonce = self.id();
        let peer = self.peer(pod);
        let own = &mut self.pods[pod];
        let process = &mut own.process;
        (process.nonce, process.were_all_empty) = (nonce, false);
        process.began = self.round;
        let Some(volume) = &mut own.volume else {
            let empty = Some(Confirmation { nonce, name: peer.name, list: process.list.peers() });
            process.standby =
                MemberReport { empty, activity: Activity::Waiting, ..MemberReport::default() };
            return Ok(());
        };
        let disk = volume.disk.take().expect("Raft does not run");
        let is_suspect = volume.is_outdated || process.witness.is_some();
        let waits = volume.hold.is_some() || is_suspect;
        if waits || volume.fence.is_some() {
            let activity = if waits { Activity::Waiting } else { Activity::Fenced };
            process.standby = MemberReport { activity, ..read_report(&disk)? };
            if is_suspect {
                process.standby.note(outdated::fault());
            }
            volume.disk = Some(disk);
            return Ok(());
        }
        let id = MemberId(volume.member);
        let context = membership::member_to_json(&Member { id, ..Member::from(&peer) });
        let identity = Identity {
            member: id,
            cluster: ClusterId(volume.cluster),
            founders: if volume.is_founder { vec![(id, context.into())] } else { Vec::new() },
            tuning: self.tuning.clone(),
            quota_bytes: None,
        };
        process.live = Some(Box::new(Live::start(identity, disk, self.rng.random())?));
        self.observe_start(pod);
        self.check_before_raft(pod)?;
        self.drive(pod, Live::settle)?;
        self.monitor(pod)
    }

    fn begin_survey(&mut self, pod: usize) {
        let own = self.pods[pod].report();
        let list = self.pods[pod].process.list;
        let mut pending: Vec<usize> = (0..list.size).filter(|to| *to != pod % PODS).collect();
        if self.pods[pod].live().is_some() && own.stage == Stage::Formed {
            let mut absent = pending.clone();
            for peer in own.members.iter().filter(|peer| self.is_active(pod, peer.id)) {
                absent.retain(|to| !list.peer(*to).is_at(&peer.urls));
            }
            if own.has_served || absent.is_empty() && self.ask_callers(pod).is_empty() {
                pending = absent;
            }
        }
        self.pods[pod].process.task =
            Task::Survey { own: Box::new(own), pending, seen: Vec::new() };
    }

    /// Returns whether the pod has a connection to this member of its cluster.
    fn is_active(&self, pod: usize, member: u64) -> bool {
        let (cluster, own) = self.pods[pod].ids();
        self.connected(pod, (cluster, member)).is_some_and(|to| !self.pods[to].knows_removed(own))
    }

    fn decide(&mut self, pod: usize, own: &MemberReport, seen: &[Seen]) -> Result<(), Failure> {
        if self.pods[pod].live().is_some() {
            return self.review(pod, own, seen);
        }
        if self.pods[pod].volume.iter().any(|volume| volume.is_outdated) {
            return Ok(());
        }
        if let Some(witness) = self.pods[pod].process.witness.clone() {
            self.await_witness(pod, &witness);
            return Ok(());
        }
        let confirmed = std::mem::take(&mut self.pods[pod].process.confirmed);
        let hold = self.pods[pod].volume.as_ref().and_then(|volume| volume.hold.clone());
        let urls = self.peer(pod).urls;
        let start = match (&own.empty, hold) {
            (Some(empty), _) => match founding::start_empty(empty, &urls, seen, &confirmed) {
                Start::Found if !self.has_listened(pod) => return Ok(()),
                Start::Found => {
                    founding::called_by(empty, &self.callers(pod)).map_or(Start::Found, Start::Wait)
                }
                start => start,
            },
            (_, Some(Hold::Rival(name))) => {
                let caller = Caller::named(&name).filter(|_| self.pods[pod].process.has_restarted);
                let mut seen = seen.to_vec();
                seen.extend(caller.map(|caller| self.see(pod, caller)));
                let Some(why) = rivals::held_by(own, &name, &seen) else {
                    self.pods[pod].volume().hold = None;
                    self.pods[pod].restart();
                    return Ok(());
                };
                Start::Wait(why)
            }
            (_, Some(_)) => founding::start_removed(own, &urls, seen),
            (_, None) => return self.rejoin(pod, own),
        };
        let process = &mut self.pods[pod].process;
        match start {
            Start::Wait(why) => process.waiting_for = why,
            Start::Confirm(nonces) => process.confirmed = nonces,
            Start::Join(other, stage) => {
                let route = Route::Join { was_removed: process.had_served };
                self.apply(pod, route, Fence::of(other), stage);
            }
            Start::Found => {
                let (cluster, member, stage) = (self.id(), self.id(), Stage::Forming);
                self.note("pods found a cluster", format!("{pod} as {member:x} of {cluster:x}"));
                self.check_founding(pod, cluster)?;
                let new = Volume { cluster, member, stage, is_founder: true, ..Volume::default() };
                self.replace(pod, new)?;
            }
        }
        Ok(())
    }

    fn rejoin(&mut self, pod: usize, own: &MemberReport) -> Result<(), Failure> {
        let others = (0..PODS).filter(|to| *to != pod);
        let reports: Vec<MemberReport> = others.filter_map(|to| self.ask(pod, to)).collect();
        let volume = self.pods[pod].volume();
        let mark = fence::refreshed(own, volume.fence.take().expect("it is fenced"), &reports);
        volume.fence = Some(mark.clone());
        let disk = volume.disk.as_ref().expect("Raft does not run");
        let summary = Summary::read(&disk.fs, &wal_dir()).map_err(failed)?;
        let is_lossless = loss::assess(own, Some(&summary), &mark.recoveries).is_none();
        self.pods[pod].process.has_refused = !is_lossless;
        if is_lossless {
            self.apply(pod, Route::Join { was_removed: false }, mark, own.stage.max(Stage::Sealed));
        }
        Ok(())
    }

    fn apply(&mut self, pod: usize, route: Route, target: Fence, stage: Stage) {
        if let Some(call) = self.call(pod, route, target.by, self.pods[pod].process.nonce) {
            let process = &mut self.pods[pod].process;
            process.task = Task::Apply { call, target, stage, response: None };
            process.due = self.round + CALL_ROUNDS;
        }
    }

    /// Acts on the leader's response to an application.
    fn follow(
        &mut self,
        pod: usize,
        target: Fence,
        stage: Stage,
        response: Option<Decision>,
    ) -> Result<(), Failure> {
        let own = &mut self.pods[pod];
        match response {
            Some(Decision::Join { new_id: member, members: roster }) => {
                let event = match &own.volume {
                    None => "pods join empty",
                    Some(old) if old.hold.is_some() => "pods join after their removal",
                    Some(_) => "pods join after a recovery",
                };
                self.note(event, format!("{pod} as {member:x}, {stage:?}"));
                let (cluster, origin) = (target.by, target.recoveries);
                let new = Volume { cluster, member, stage, roster, origin, ..Volume::default() };
                self.replace(pod, new)?;
            }
            Some(Decision::Gone) => {
                (own.process.task, own.process.standby) = Default::default();
            }
            Some(Decision::Wait(why)) => own.process.waiting_for = why,
            Some(Decision::Proceed) | None => {}
        }
        Ok(())
    }

    /// Makes the pod a new member with an empty WAL.
    fn replace(&mut self, pod: usize, new: Volume) -> Result<(), Failure> {
        self.check_replacement(pod, &new)?;
        self.pods[pod].restart();
        self.pods[pod].volume = Some(Volume { disk: Some(Disk::in_memory()), ..new });
        Ok(())
    }

    fn review(&mut self, pod: usize, own: &MemberReport, seen: &[Seen]) -> Result<(), Failure> {
        let (name, callers) = (self.peer(pod).name, self.ask_callers(pod));
        let review = founding::review(own, &name, &self.pods[pod].volume().roster, seen, &callers);
        if let Review::Leave(Hold::Rival(rival)) = &review {
            let rival = seen.iter().chain(&callers).find(|it| it.peer.name == *rival);
            self.check_yield(own, rival.and_then(|it| it.report.as_ref()).expect("it responded"))?;
        }
        let last = self.pods[pod].report().last;
        let must_listen = self.is_sole_voter(pod) && !self.has_listened(pod);
        let process = &mut self.pods[pod].process;
        match review {
            Review::Serve if own.service == Service::None || must_listen => {}
            Review::Serve => {
                (process.service, process.due) = (Service::Serving, self.round + INTERVAL);
                process.waiting_for.clear();
            }
            Review::Wait(why) => process.waiting_for = why,
            Review::Advance(stage) => {
                self.pods[pod].volume().stage = stage;
                self.note("pods advance", format!("{pod} to {stage:?}"));
            }
            Review::Leave(Hold::Abandoned) if last != own.last => {}
            Review::Leave(hold) => self.leave(pod, hold)?,
            Review::Fence(mark) => self.fence(pod, mark),
        }
        Ok(())
    }

    pub(super) fn leave(&mut self, pod: usize, hold: Hold) -> Result<(), Failure> {
        if hold == Hold::Abandoned {
            self.note("pods abandon their data", pod);
            self.check_abandoned(pod)?;
            self.pods[pod].restart();
            self.pods[pod].volume = None;
            return Ok(());
        }
        let is_removed = hold == Hold::Removed;
        self.note(if is_removed { "pods are removed" } else { "pods yield to a rival" }, pod);
        let own = &mut self.pods[pod];
        let had_served = own.process.service == Service::Serving && own.process.was_voter;
        own.restart();
        own.process.had_served = had_served;
        own.volume().hold = Some(hold);
        Ok(())
    }

    /// Does one of the periodic tasks of a running member.
    fn serve(&mut self, pod: usize) -> Result<(), Failure> {
        let mut request = InternalRaftRequest::default();
        match ((self.round + pod as u64) % INTERVAL, self.pods[pod].process.service) {
            (0, _) => self.monitor(pod)?,
            (1 | 6, _) => self.mind_membership(pod),
            (2 | 7, Service::None) => {
                let own = self.peer(pod);
                request.cluster_member_attr_set = Some(ClusterMemberAttrSetRequest {
                    member_id: self.pods[pod].ids().1,
                    member_attributes: Some(Attributes { name: own.name, client_urls: own.urls }),
                });
                self.propose(pod, request)?;
            }
            (3, Service::Serving) if self.rng.random_bool(0.5) => {
                let key = format!("k{:x}", self.id()).into();
                request.put = Some(PutRequest { key, ..PutRequest::default() });
                self.propose(pod, request)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Notices the member's removal or an outdated list, and asks for its promotion.
    fn mind_membership(&mut self, pod: usize) {
        let ((cluster, id), members) = (self.pods[pod].ids(), self.pods[pod].members());
        let rejects = |peer: &u64| {
            self.connected(pod, (cluster, *peer)).is_some_and(|to| self.pods[to].knows_removed(id))
        };
        let rejecting: Vec<u64> =
            members.iter().map(|it| it.id).chain([id]).filter(rejects).collect();
        let now_ms = self.now_ms();
        let live = self.pods[pod].process.live.as_mut().expect("it runs");
        for peer in rejecting {
            live.consensus.removed((peer != id).then_some(MemberId(peer)), now_ms);
        }
        let Some(own) = members.iter().find(|peer| peer.id == id) else { return };
        let process = &mut self.pods[pod].process;
        process.was_voter |= !own.is_learner;
        let voters = members.iter().filter(|peer| !peer.is_learner);
        let mut new = voters.clone().filter(|voter| !process.voters.contains(&voter.id));
        process.wanted.take_if(|list| new.any(|voter| !list.has(&voter.urls)));
        process.voters = voters.map(|voter| voter.id).collect();
        if own.is_learner {
            self.call(pod, Route::Promote, cluster, id);
        }
        self.pods[pod].volume().roster = members;
    }

    /// Looks for a cluster or a history that has replaced this member's, while it runs.
    fn monitor(&mut self, pod: usize) -> Result<(), Failure> {
        if self.pods[pod].live().is_some() {
            self.stop_if_fenced(pod);
        }
        match self.pods[pod].live() {
            Some(_) => self.look_for_other_history(pod),
            None => Ok(()),
        }
    }

    /// Asks the absent members which cluster they belong to, and fences this member or them.
    fn stop_if_fenced(&mut self, pod: usize) {
        let (own, roster) = (self.pods[pod].report(), self.pods[pod].volume().roster.clone());
        for url in fence::absent(&own, &roster, |id| self.is_active(pod, id)) {
            let urls = [url];
            let Some(other) = self.ask_at(pod, &urls) else { continue };
            let to = ordinal(&urls);
            if fence::yields_to(&own, &other) {
                return self.fence(pod, Fence::of(&other));
            }
            if self.pods[to].live().is_some() && fence::yields_to(&other, &own) {
                self.fence(to, Fence::of(&own));
            }
        }
    }

    fn fence(&mut self, pod: usize, mark: Fence) {
        self.note("pods are fenced", format!("{pod} by {:x}", mark.by));
        self.pods[pod].restart();
        self.pods[pod].volume().fence = Some(mark);
    }
}
