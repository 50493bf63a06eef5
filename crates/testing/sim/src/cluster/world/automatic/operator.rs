//! The faults, and the actions of the operator and of the chart's hook.

use ::repair::{
    founding::{Caller, Hold, Service, Stage},
    healing,
    member_report::{MemberReport, Peer},
    plan::{self, PlanOptions},
    resize::{self, Step},
};
use api::ids::Term;
use raft_node::Input;
use rand::{Rng, rngs::StdRng};

use super::{
    Installation, PODS, ZOMBIE,
    leader::Route,
    list::ordinal,
    pod::{Pod, Volume},
};
use crate::{
    cluster::{member::Live, world::recovery::refound_copy},
    verdict::Failure,
};

/// The rounds after which `etcdutl resize` fails.
const RESIZE_ROUNDS: u64 = 70;

#[derive(Clone, Copy)]
pub(super) enum Fault {
    Crash,
    LostVolume,
    Partition,
    Scale,
    Reinstall,
    Recover,
    Zombie,
    OldList,
    OldCopy,
    NewAddress,
}

/// A run of `etcdutl resize`, and the change of the StatefulSet that follows it.
#[derive(Clone, Copy)]
pub(super) struct Resize {
    size: usize,
    /// The pod on whose side of a partition it runs.
    beside: usize,
    cluster: u64,
    dry_run: bool,
    needs_leader: bool,
    has_passed: bool,
    /// The leader that has reported that no unlisted member is left.
    done_by: Option<(usize, Term)>,
    /// The round in which it fails or, if it has passed, the StatefulSet changes.
    ends: u64,
}

pub(super) fn draw_size(rng: &mut StdRng) -> usize {
    [1, 1, 2, 3, 3, 3, 3, 4, 5, 5][rng.random_range(0..10_usize)]
}

/// Draws the faults of a run. A kind is left out, or repeated to make it more frequent.
pub(super) fn draw_faults(rng: &mut StdRng) -> Vec<Fault> {
    let most = [
        (Fault::Crash, 3),
        (Fault::LostVolume, 3),
        (Fault::Partition, 3),
        (Fault::Scale, 4),
        (Fault::Reinstall, 2),
        (Fault::Recover, 1),
        (Fault::Zombie, 1),
        (Fault::OldList, 2),
        (Fault::OldCopy, 2),
        (Fault::NewAddress, 1),
    ];
    most.into_iter().flat_map(|(fault, most)| vec![fault; rng.random_range(0..=most)]).collect()
}

impl Installation {
    pub(super) fn inject(&mut self, fault: Fault) -> Result<(), Failure> {
        let (pod, size) = (self.rng.random_range(0..self.size), draw_size(&mut self.rng));
        match fault {
            Fault::Crash => {
                self.note("pods crash", pod);
                self.stop(pod);
            }
            Fault::LostVolume => self.wipe(pod, "pods lose their volume"),
            Fault::Partition => {
                let is_split = self.pods.iter().any(|pod| pod.side != 0);
                let chance = if is_split && self.rng.random_bool(0.7) { 0.0 } else { 0.3 };
                self.pods.iter_mut().for_each(|pod| pod.side = self.rng.random_bool(chance).into());
                let sides = self.pods.each_ref().map(|pod| pod.side);
                self.note("pods change sides", format!("{sides:?}"));
            }
            Fault::Scale => self.begin_resize(pod, size),
            Fault::Reinstall => {
                self.note("pods are reinstalled", size);
                (0..PODS).for_each(|pod| self.stop(pod));
                self.end_resize();
                self.size = size;
            }
            Fault::Recover => self.recover(pod)?,
            // A list of one has nobody to ask, so nothing can protect it from a duplicate.
            Fault::Zombie if self.size.min(self.pods[0].process.list.size) > 1 => {
                self.note("pods are deleted by force", 0);
                self.pods[ZOMBIE] = std::mem::take(&mut self.pods[0]);
            }
            Fault::Zombie => {}
            Fault::OldList => self.forget_new_lists(pod),
            Fault::OldCopy => self.put_copy_back(pod),
            Fault::NewAddress => self.move_away(pod),
        }
        Ok(())
    }

    pub(super) fn end_faults(&mut self) {
        self.journal.push(format!("{}: the faults end", self.round));
        self.pods[ZOMBIE] = Pod::default();
        for pod in &mut self.pods {
            (pod.side, pod.process.due) = (0, 0);
            pod.keeps_first_list = false;
        }
    }

    pub(super) fn stop(&mut self, pod: usize) {
        self.pods[pod].stop(Some(self.rng.random()));
        let most = if self.is_faulty() && self.rng.random_bool(0.15) { 250 } else { 15 };
        self.pods[pod].process.due = self.round + self.rng.random_range(0..most);
    }

    pub(super) fn wipe(&mut self, pod: usize, event: &'static str) {
        self.note(event, pod);
        self.stop(pod);
        self.pods[pod].volume = None;
    }

    pub(super) fn begin_resize(&mut self, beside: usize, size: usize) {
        if self.resize.is_some() {
            return;
        }
        let reports = (0..PODS).filter_map(|to| self.ask(beside, to));
        let mut reports: Vec<MemberReport> = reports.filter(|it| !it.members.is_empty()).collect();
        let best = reports.iter().max_by_key(|it| it.service);
        let cluster = best.map_or(0, |best| best.cluster);
        reports.retain(|it| it.cluster == cluster);
        let dry_run = !resize::surplus(&self.list(size).parsed(), &reports).is_empty();
        self.note("pods are to be resized", size);
        self.resize = Some(Resize {
            size,
            beside,
            cluster,
            dry_run,
            needs_leader: dry_run,
            has_passed: false,
            done_by: None,
            ends: self.round + RESIZE_ROUNDS,
        });
    }

    pub(super) fn continue_resize(&mut self) -> Result<(), Failure> {
        let Some(resize) = self.resize else { return Ok(()) };
        let Resize { size, beside, cluster, dry_run, has_passed, .. } = resize;
        if resize.ends <= self.round {
            self.end_resize();
            return if has_passed { self.scale(resize) } else { Ok(()) };
        }
        if has_passed || self.calls.iter().any(|call| matches!(call.route, Route::Resize { .. })) {
            return Ok(());
        }
        for to in 0..PODS {
            if !dry_run && self.connected(beside, (cluster, self.pods[to].ids().1)) == Some(to) {
                self.pods[to].process.wanted = Some(self.list(size));
            }
        }
        let call = self.call(beside, Route::Resize { size, dry_run }, cluster, 0);
        if call.is_none() && !resize.needs_leader {
            self.resize = Some(Resize { has_passed: true, ends: self.soon(), ..resize });
        }
        Ok(())
    }

    pub(super) fn take_resize_step(&mut self, leader: usize, step: Step) -> Result<(), Failure> {
        let resize = self.resize.as_mut().expect("its requests end with it");
        resize.needs_leader = true;
        match step {
            Step::Wait(why) => self.pods[leader].process.waiting_for = why,
            _ if resize.dry_run => resize.dry_run = false,
            Step::Done => {
                resize.done_by = self.pods[leader].live().map(|live| (leader, live.term()));
                (resize.has_passed, resize.ends) =
                    (true, self.round + self.rng.random_range(0..50));
            }
            Step::Transfer(to) => self.feed(leader, Input::TransferLeader(to))?,
            Step::Remove(id) => {
                self.dismissed.insert(id.0);
                self.change(leader, healing::removal(id))?;
            }
        }
        Ok(())
    }

    fn end_resize(&mut self) {
        self.resize = None;
        self.calls.retain(|call| !matches!(call.route, Route::Resize { .. }));
    }

    /// Changes the StatefulSet. The pods that stay keep their lists until they restart.
    fn scale(&mut self, resize: Resize) -> Result<(), Failure> {
        let shrinks = resize.size < self.size;
        self.size = resize.size;
        self.note(if shrinks { "pods are scaled down" } else { "pods are scaled up" }, self.size);
        // The list is kept only in memory, so another leader may not know it.
        if let Some((leader, term)) = resize.done_by
            && self.leads(leader, resize.cluster)
            && self.pods[leader].live().map(Live::term) == Some(term)
        {
            self.check_no_surplus(leader)?;
        }
        (self.size..PODS).for_each(|pod| self.stop(pod));
        Ok(())
    }

    /// Runs `etcdutl recover` for the cluster of this pod, if no leader is within reach.
    fn recover(&mut self, pod: usize) -> Result<(), Failure> {
        let near = || (0..PODS).filter(|to| self.reaches(pod, *to)).map(|to| &self.pods[to]);
        let cluster = self.pods[pod].ids().0;
        let ours =
            near().filter(|it| it.live().is_some() && it.ids().0 == cluster && !it.is_fork());
        let found: Vec<MemberReport> = ours.map(Pod::report).collect();
        if near().any(Pod::leads) {
            return Ok(());
        }
        let options = PlanOptions { now_ms: self.now_ms(), ..PlanOptions::default() };
        let Ok(plan) = plan::plan(&found, options, self.rng.random()) else { return Ok(()) };
        let (pod, order) = (ordinal(&plan.order.survivor.urls), &plan.order);
        let (cluster, member) = (order.new_cluster, order.new_member);
        self.note("pods recover", format!("{pod} as {cluster:x}"));
        self.observe_recovery(&plan);
        self.pods[pod].restart();
        let old = self.pods[pod].volume().disk.take().expect("it has stopped");
        let disk = Some(refound_copy(order, &old, &self.tuning)?.1);
        self.pods[pod].volume = Some(Volume { cluster, member, disk, ..Volume::default() });
        Ok(())
    }

    pub(super) fn is_unlisted(&self, peer: &Peer) -> bool {
        !self.list(self.size).has(&peer.urls)
    }

    /// Resolves the situations that need an operator, and no others.
    pub(super) fn visit(&mut self) -> Result<(), Failure> {
        let (size, events) = (self.size, self.journal.len());
        let list = self.list(size);
        for pod in 0..size {
            if self.pods[pod].is_fork() || self.pods[pod].volume.iter().any(|it| it.is_outdated) {
                self.wipe(pod, "pods with an old copy are wiped");
            }
        }
        let is_kept = |pod: &Pod| pod.volume.as_ref().is_some_and(|it| it.stage != Stage::Forming);
        let kept = self.pods[..size].iter().filter(|pod| is_kept(pod));
        let chosen = kept.max_by_key(|pod| pod.service()).and_then(|pod| self.root(pod));
        let is_member = |pod: &Pod| pod.members().iter().any(|peer| peer.id == pod.ids().1);
        let has_members = self.pods.iter().any(is_member);
        for pod in 0..size {
            let own = &self.pods[pod];
            let was_member = own.volume.as_ref().is_some_and(|it| {
                it.hold == Some(Hold::Removed) || it.fence.is_some() || own.knows_removed(it.member)
            });
            let mut known = own.volume.iter().flat_map(|it| &it.roster);
            let needs_unlisted = known.any(|peer| !peer.is_learner && self.is_unlisted(peer));
            let has_entries = own.report().last.is_some_and(|last| last.index > 0);
            let is_leftover = was_member || needs_unlisted || (is_kept(own) && has_entries);
            let mark = own.volume.as_ref().and_then(|it| it.fence.as_ref());
            let is_gone = |cluster| self.pods[..size].iter().all(|it| it.ids().0 != cluster);
            let is_orphan = mark.is_some_and(|mark| is_gone(mark.by));
            let hold = own.volume.as_ref().and_then(|it| it.hold.as_ref());
            let has_caller = matches!(hold, Some(Hold::Rival(it)) if Caller::named(it).is_some());
            if own.process.list != list && own.process.service != Service::Serving {
                self.note("pods are restarted for a new list", pod);
                self.stop(pod);
            } else if self.has_unseen_data() && is_kept(own) && self.root(own) != chosen {
                self.wipe(pod, "pods of an unrelated cluster are wiped");
            } else if has_caller {
                self.note("pods are restarted after a caller has stopped them", pod);
                self.stop(pod);
            } else if own.process.has_refused {
                self.wipe(pod, "pods with writes that a recovery lost are wiped");
            } else if is_orphan || (!has_members && is_leftover) {
                self.wipe(pod, "pods whose cluster has no member left are wiped");
            } else if self.journal.len() == events && (is_kept(own) || needs_unlisted) {
                self.recover(pod)?;
            }
        }
        self.remove_moved()?;
        // A resize has failed or missed a member, or a reinstallation has bypassed it.
        let needs_resize = |pod: &Pod| {
            pod.process.wanted.is_some_and(|wanted| wanted != list)
                || (pod.process.had_served && self.dismissed.contains(&pod.ids().1))
                || (pod.leads() && pod.members().iter().any(|peer| self.is_unlisted(peer)))
        };
        if self.pods.iter().any(needs_resize) {
            self.begin_resize(0, size);
        }
        Ok(())
    }
}
