//! The operator's mistakes: lists that were never updated, old copies of volumes, leftovers of a
//! recovery, and machines that are replaced at a new address.
//!
//! No rule can make up for a voter that forgets an entry which a quorum depended on. A copy is
//! therefore put back only if it had no other members, or if the others have everything.

use ::repair::{
    reports::{MemberReport, Peer, Service},
    rules::healing,
};
use rand::RngExt;

use super::{Installation, PODS, list::ordinal, operator::Fault, pod::Pod};
use crate::{
    allowance::Allowance,
    cluster::world::server::{Copied, Volume},
    tally::{self, Strike, struck},
    verdict::{Check, RunError, fail},
};

/// One seed in this many begins with [`Installation::grow_from_one`], and has more of [`FAULTS`].
pub(super) const EVERY: u64 = 10;
/// One seed in this many begins with [`Installation::leave_recovery_behind`].
pub(super) const LEFTOVER_EVERY: u64 = 20;
pub(super) const FAULTS: [Fault; 6] = [
    Fault::OldList,
    Fault::OldList,
    Fault::OldCopy,
    Fault::OldCopy,
    Fault::Partition,
    Fault::Partition,
];
/// The rounds that a cluster gets to be founded, and then to grow.
const GROWTH_ROUNDS: u64 = 60;
/// The chance that the operator looks for a volume to copy in a round.
const COPY_CHANCE: f64 = 0.1;

pub(super) struct OldCopy {
    pub(super) volume: Volume,
    /// The member's report at that time.
    report: MemberReport,
}

fn has_applied_all(report: &MemberReport) -> bool {
    report.last.is_some_and(|last| last.index == report.applied)
}

impl Installation {
    /// Begins with one member and adds others, which makes its first list and its copy dangerous.
    pub(super) fn grow_from_one(&mut self) -> Result<(), RunError> {
        self.size = 1;
        self.faulty_rounds = self.faulty_rounds / 2 + 3 * GROWTH_ROUNDS;
        self.wait(GROWTH_ROUNDS)?;
        let size = self.rng.random_range(2..=PODS);
        self.begin_resize(0, size);
        self.wait(2 * GROWTH_ROUNDS)
    }

    /// Recovers a cluster twice, and starts a member of the first recovery beside the second one.
    /// That member is either alone in its cluster, or lacks the other voter.
    pub(super) fn leave_recovery_behind(&mut self) -> Result<(), RunError> {
        let lateness = std::mem::replace(&mut self.lateness, 0.0);
        let failure_chance = std::mem::replace(&mut self.failure_chance, 0.0);
        self.size = PODS;
        self.faulty_rounds = self.faulty_rounds / 2 + 6 * GROWTH_ROUNDS;
        self.wait(2 * GROWTH_ROUNDS)?;

        let sides = [0, 0, 2, 3, self.rng.random_range(3..=4)];
        self.pods.iter_mut().zip(sides).for_each(|(pod, side)| pod.side = side);
        self.wait(GROWTH_ROUNDS)?;
        self.recover(3);
        self.wait(1)?;
        self.recover(0);
        self.wait(GROWTH_ROUNDS)?;

        let first = self.pods[3].report();
        let second = self.pods[0].report();
        let is_leftover = !first.recoveries.is_empty()
            && first.voters().count() == first.members.len()
            && second.service == Service::Serving
            && second.voters().count() > 1;
        self.stop(3);
        self.pods[3].side = 0;
        self.pods[3].starts = 0;
        self.wait(2 * GROWTH_ROUNDS)?;
        self.lateness = lateness;
        self.failure_chance = failure_chance;

        if !is_leftover {
            return Ok(());
        }
        self.note("pods return from an earlier recovery", 3);
        tally::ran(Check::QuorumServes);
        if self.pods[0].ids().0 != second.cluster.0 || self.pods[0].service() != Service::Serving {
            return fail(Check::QuorumServes, "the leftover of a recovery stops a serving cluster");
        }
        Ok(())
    }

    fn wait(&mut self, rounds: u64) -> Result<(), RunError> {
        (0..rounds).try_for_each(|_| self.step())
    }

    /// Sometimes leaves a pod alone until the next partition, so that nobody can warn it.
    fn perhaps_cut_off(&mut self, pod: usize) {
        if self.rng.random_bool(0.4) {
            self.note("pods are cut off", pod);
            self.pods[pod].side = 2;
        }
    }

    /// Copies the volume of a serving pod, unless there is a copy already.
    pub(super) fn copy_volumes(&mut self) {
        if !self.is_faulty() || !self.rng.random_bool(COPY_CHANCE) {
            return;
        }
        for at in 0..PODS {
            let pod = &self.pods[at];
            let Some(volume) = pod.server.data() else { continue };
            let is_wanted = self.copies[at].is_none() && volume.copied.is_none();
            if !is_wanted || pod.service() != Service::Serving {
                continue;
            }
            let report = pod.report();
            let copied = match (report.members.len(), report.voters().count()) {
                _ if !has_applied_all(&report) || report.own().is_none() => continue,
                (1, _) => Copied::Alone,
                (_, 1) => continue,
                _ => Copied::Member,
            };
            let volume =
                Volume { copied: Some(copied), ..pod.server.copy_volume(self.rng.random()) };
            self.copies[at] = Some(OldCopy { volume, report });
        }
    }

    /// Replaces the volume of this pod, or of the first one, with its copy.
    pub(super) fn put_copy_back(&mut self, pod: usize) {
        let pod = if self.rng.random_bool(0.5) { 0 } else { pod };
        let Some(copy) = self.copies[pod].take() else { return };
        let event = match copy.volume.copied {
            Some(Copied::Alone) => "pods return on a copy from when they were alone",
            _ if self.may_forget(pod, &copy.report) => "pods return on a copy of a shorter log",
            _ => return tally::excuse(Allowance::CopyWithheld),
        };
        self.wipe(pod, event);
        struck(Strike::OldVolume);
        self.pods[pod].server.volume = Some(copy.volume);
        self.perhaps_cut_off(pod);
    }

    /// Returns whether the membership is still that of the copy, and all members have the same log.
    fn may_forget(&self, pod: usize, then: &MemberReport) -> bool {
        let own = &self.pods[pod];
        let now = self.pods[pod].report();
        let state = |pod: &Pod| pod.live().map(|live| (live.term(), live.applied()));
        let has_all = |peer: &Peer| {
            let other = &self.pods[ordinal(&peer.urls)];
            other.ids() == (now.cluster.0, peer.id.0)
                && other.service() == Service::Serving
                && state(other) == state(own)
                && has_applied_all(&other.report())
        };
        own.ids() == (then.cluster.0, then.member.0)
            && (&now.members, &now.removed) == (&then.members, &then.removed)
            && now.members.iter().all(has_all)
    }

    /// Has this pod, or the first one, start with its first list from now on, perhaps without data.
    pub(super) fn forget_new_lists(&mut self, pod: usize) {
        let pod = if self.rng.random_bool(0.7) { 0 } else { pod };
        self.pods[pod].keeps_first_list = true;
        if self.rng.random_bool(0.6) {
            self.wipe(pod, "pods lose their volume and have an old list");
        } else {
            self.note("pods restart with an old list", pod);
            self.stop(pod);
        }
        self.perhaps_cut_off(pod);
    }

    /// Replaces a pod with an empty one of the same name at a new address.
    pub(super) fn move_away(&mut self, pod: usize) {
        if self.resize.is_none() {
            self.wipe(pod, "pods are replaced at a new address");
            self.moves[pod] += 1;
            self.copies[pod] = None;
            self.pods[pod].first_list = None;
        }
    }

    /// Runs `etcdctl member remove` for a member at a former address, as `etcdutl resize` advises.
    pub(super) fn remove_moved(&mut self) -> Result<(), RunError> {
        for leader in 0..self.size {
            let pod = &self.pods[leader];
            if !self.leads(leader, pod.ids().0) || pod.process.locked_until > self.round {
                continue;
            }
            let has_moved = |it: &Peer| ordinal(&it.urls) < self.size && self.is_unlisted(it);
            if let Some(moved) = pod.members().into_iter().find(has_moved) {
                self.note("pods at a former address are removed", ordinal(&moved.urls));
                self.change(leader, healing::removal(moved.id))?;
            }
        }
        Ok(())
    }
}
