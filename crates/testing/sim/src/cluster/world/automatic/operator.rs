//! The faults, and the actions of the operator and of the chart's hook.

use ::repair::{
    reports::{Hold, MemberReport, Peer},
    rules::{
        healing,
        plan::{self, Order, PlanOptions},
        resize::{self, Step},
    },
};
use api::ids::{ClusterId, Term};
use raft_node::Input;
use rand::{RngExt, rngs::StdRng};

use super::{
    Installation, PODS, ZOMBIE,
    leader::Route,
    list::ordinal,
    pod::{Pod, Process},
};
use crate::{
    allowance::Allowance,
    tally::{self, Strike, struck},
    verdict::RunError,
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
    pub(super) fn inject(&mut self, fault: Fault) -> Result<(), RunError> {
        let pod = self.rng.random_range(0..self.size);
        let size = draw_size(&mut self.rng);
        match fault {
            Fault::Crash => {
                self.note("pods crash", pod);
                self.stop(pod);
            }
            Fault::LostVolume => {
                if self.pods[pod].server.data().is_some() {
                    struck(Strike::LostVolume);
                }
                self.wipe(pod, "pods lose their volume");
            }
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
            Fault::Recover => self.recover(pod),
            // A list of one has nobody to ask, so nothing can protect it from a duplicate.
            Fault::Zombie if self.size.min(self.pods[0].process.list.size) > 1 => {
                self.note("pods are deleted by force", 0);
                self.pods[ZOMBIE] = std::mem::take(&mut self.pods[0]);
            }
            Fault::Zombie => tally::excuse(Allowance::LonePodKept),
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
            pod.side = 0;
            pod.starts = 0;
            pod.keeps_first_list = false;
        }
    }

    pub(super) fn stop(&mut self, pod: usize) {
        self.pods[pod].server.stop(Some(self.rng.random()));
        self.pods[pod].process = Process::default();
        let most = if self.is_faulty() && self.rng.random_bool(0.15) { 250 } else { 15 };
        self.pods[pod].starts = self.round + self.rng.random_range(0..most);
    }

    pub(super) fn wipe(&mut self, pod: usize, event: &'static str) {
        self.note(event, pod);
        self.stop(pod);
        self.pods[pod].server.volume = None;
        self.pods[pod].has_forked_writes = false;
    }

    pub(super) fn begin_resize(&mut self, beside: usize, size: usize) {
        if self.resize.is_some() {
            return;
        }
        let reports = (0..PODS).filter_map(|to| self.ask(beside, to));
        let mut reports: Vec<MemberReport> = reports.filter(|it| !it.members.is_empty()).collect();
        // As the command does, it prefers a member that runs Raft to one that only has data.
        let best = reports.iter().max_by_key(|it| (it.service, it.is_running()));
        let cluster = best.map_or(0, |best| best.cluster.0);
        reports.retain(|it| it.cluster == ClusterId(cluster));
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

    pub(super) fn continue_resize(&mut self) -> Result<(), RunError> {
        let Some(resize) = self.resize else { return Ok(()) };
        let Resize { size, beside, cluster, dry_run, has_passed, .. } = resize;
        if resize.ends <= self.round {
            self.end_resize();
            self.has_resize_failed = !has_passed;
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

    pub(super) fn take_resize_step(&mut self, leader: usize, step: Step) -> Result<(), RunError> {
        let resize = self.resize.as_mut().expect("its requests end with it");
        resize.needs_leader = true;
        match step {
            Step::Wait(_) => {}
            _ if resize.dry_run => resize.dry_run = false,
            Step::Done => {
                resize.done_by = self.pods[leader].live().map(|live| (leader, live.term()));
                resize.has_passed = true;
                resize.ends = self.round + self.rng.random_range(0..50);
            }
            Step::Transfer(to) => self.feed(leader, Input::TransferLeader(to))?,
            Step::Remove(id) => self.change(leader, healing::removal(id))?,
        }
        Ok(())
    }

    fn end_resize(&mut self) {
        self.resize = None;
        self.calls.retain(|call| !matches!(call.route, Route::Resize { .. }));
    }

    /// Changes the StatefulSet. The pods that stay keep their lists until they restart.
    fn scale(&mut self, resize: Resize) -> Result<(), RunError> {
        let shrinks = resize.size < self.size;
        self.size = resize.size;
        self.note(if shrinks { "pods are scaled down" } else { "pods are scaled up" }, self.size);
        if let Some(done_by) = resize.done_by {
            self.check_no_surplus(resize.cluster, done_by)?;
        }
        (self.size..PODS).for_each(|pod| self.stop(pod));
        Ok(())
    }

    /// Runs `etcdutl recover` for the cluster of this pod, unless a related leader is within reach.
    pub(super) fn recover(&mut self, pod: usize) {
        let near = || (0..PODS).filter(|to| self.reaches(pod, *to)).map(|to| &self.pods[to]);
        let cluster = self.pods[pod].ids().0;
        // A removed member that waits may have the newest data.
        let is_removed = |it: &Pod| {
            it.server.data().is_some_and(|it| it.notes.standing.hold == Some(Hold::Removed))
        };
        let ours = || near().filter(|it| it.ids().0 == cluster && !it.is_fork());
        let mut found: Vec<MemberReport> =
            ours().filter(|it| it.live().is_some()).map(Pod::report).collect();
        let newest = found.iter().map(|it| it.last).max();
        let removed = ours().filter(|it| is_removed(it)).map(Pod::report);
        found.extend(removed.filter(|it| newest.is_some_and(|newest| it.last > newest)));
        let root = self.root(&self.pods[pod]);
        if near().any(|it| it.leads() && self.root(it) == root) {
            return;
        }
        let options = PlanOptions { now_ms: self.now_ms(), ..PlanOptions::default() };
        if let Ok(plan) = plan::plan(&found, options, self.rng.random()) {
            self.order_recovery(ordinal(&plan.order.survivor.urls), plan.order);
        }
    }

    pub(super) fn order_recovery(&mut self, pod: usize, order: Order) {
        self.note("pods are told to recover", pod);
        let now_ms = self.now_ms();
        self.pods[pod].server.order_recovery(order, now_ms);
        self.pods[pod].restart();
    }

    pub(super) fn is_unlisted(&self, peer: &Peer) -> bool {
        !self.list(self.size).has(&peer.urls)
    }
}
