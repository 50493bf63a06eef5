//! What the operator does after the last fault. It completes its own change of the list, and
//! otherwise only follows the remedies that waiting members print.

use ::repair::{
    reports::{Activity, MemberReport, Service},
    rules::{
        advice::{Advice, Remedy},
        plan::{self, PlanOptions},
        survey::Caller,
    },
};
use api::ids::ClusterId;
use rand::RngExt;

use super::{Installation, list::ordinal, pod::Pod};
use crate::{
    allowance::Allowance,
    tally,
    verdict::{Check, RunError, fail},
};

fn advice(pod: &Pod) -> Option<&Advice> {
    pod.server.process.advice.as_ref().filter(|it| it.remedy != Remedy::None)
}

impl Installation {
    /// Takes the first of these steps that changes anything, so that it acts on current advice.
    pub(super) fn visit(&mut self) -> Result<(), RunError> {
        let events = self.journal.len();
        self.drop_forks();
        self.roll_out_list(false);
        if self.journal.len() == events {
            self.follow_all(false)?;
        }
        if self.journal.len() == events {
            self.follow_all(true)?;
        }
        if self.journal.len() == events {
            self.roll_out_list(true);
        }
        self.has_resize_failed = false;
        self.complete_resize()
    }

    /// Fails a run that has not settled. It is the advice's fault if a pod still gives some.
    pub(super) fn fail_unsettled(&self) -> Result<(), RunError> {
        match self.pods[..self.size].iter().find_map(advice) {
            Some(advice) => fail(Check::Advice, format!("following {advice:?} leads nowhere")),
            None => fail(Check::Converges, "the listed members do not become one cluster's voters"),
        }
    }

    /// Takes back the old copies that no member has exposed, because the checks cannot follow a
    /// second history that grows.
    fn drop_forks(&mut self) {
        for pod in 0..self.size {
            let own = &self.pods[pod];
            let is_marked = own.server.data().is_some_and(|it| it.notes.outdated.is_some());
            if own.is_fork() && !is_marked && !own.server.waits_for_witness() {
                tally::excuse(Allowance::UnnoticedCopy);
                self.wipe(pod, "pods with an unnoticed old copy are wiped");
            }
        }
    }

    /// Restarts the pods that have an earlier list, of those that serve or of those that do not.
    fn roll_out_list(&mut self, serving: bool) {
        for pod in 0..self.size {
            let own = &self.pods[pod];
            let serves = own.server.process.service == Service::Serving;
            if own.process.list != self.list(self.size) && serves == serving {
                self.note("pods are restarted for a new list", pod);
                self.stop(pod);
            }
        }
    }

    /// Repeats a resize that has failed or missed a member, or that a reinstallation has bypassed.
    fn complete_resize(&mut self) -> Result<(), RunError> {
        self.remove_moved()?;
        let is_behind = |pod: &Pod| {
            pod.process.wanted.is_some_and(|wanted| wanted != self.list(self.size))
                || (pod.leads() && pod.members().iter().any(|peer| self.is_unlisted(peer)))
        };
        if self.pods.iter().any(is_behind) {
            self.begin_resize(0, self.size);
        }
        Ok(())
    }

    /// Follows the remedies of single members, or the first one that affects a whole cluster.
    fn follow_all(&mut self, is_drastic: bool) -> Result<(), RunError> {
        let events = self.journal.len();
        for pod in 0..self.size {
            match advice(&self.pods[pod]).cloned() {
                Some(advice) if !is_drastic => self.follow(pod, &advice)?,
                Some(advice) if self.journal.len() == events => self.follow_drastic(&advice, pod),
                _ => {}
            }
        }
        Ok(())
    }

    fn follow(&mut self, pod: usize, advice: &Advice) -> Result<(), RunError> {
        tally::ran(Check::Advice);
        let says = |words| advice.reason.contains(words);
        match &advice.remedy {
            Remedy::AsLeaderSays if says("restart it") && self.rng.random_bool(0.5) => {
                self.restart_as_advised(pod);
            }
            // A command that has just failed is not repeated before the other remedies.
            Remedy::StartOrResize(_) if self.has_resize_failed => {}
            Remedy::AsLeaderSays if says("`etcdutl resize`") => self.begin_resize(pod, self.size),
            Remedy::StartOrResize(_) => self.begin_resize(pod, self.size),
            Remedy::ListCallers => self.restart_as_advised(pod),
            Remedy::ChooseCluster(Some(rival)) if self.is_gone_caller(rival) => {
                self.restart_as_advised(pod);
            }
            Remedy::FindWal if self.pods[pod].server.process.lacks_files() => {
                self.restart_as_advised(pod);
            }
            Remedy::DropOutdated { .. }
            | Remedy::JudgeWitness(_)
            | Remedy::DropLeftover
            | Remedy::DropFenced => {
                tally::excuse(Allowance::OldDataWiped);
                self.wipe(pod, "pods with old data are wiped");
            }
            Remedy::ChooseWrites { by, .. } if self.runs(by.0) => {
                tally::excuse(Allowance::OldDataWiped);
                self.wipe(pod, "pods with writes that a recovery lost are wiped");
            }
            Remedy::RestoreQuorum
            | Remedy::ReturnData(_)
            | Remedy::SeparateCopy(_)
            | Remedy::FindWal
            | Remedy::Restore { .. }
            | Remedy::UnsetRestore
            | Remedy::AddAgain
            | Remedy::Rejoin(_) => {
                return fail(Check::Advice, format!("pod {pod} has no cause for {advice:?}"));
            }
            _ => {}
        }
        Ok(())
    }

    fn follow_drastic(&mut self, advice: &Advice, pod: usize) {
        match &advice.remedy {
            // The volumes of unlisted pods count as lost.
            Remedy::StartUnlisted => self.recover_as_advised(pod),
            Remedy::Recover => {
                let events = self.journal.len();
                for survivor in 0..self.size {
                    if self.journal.len() == events {
                        self.recover_as_advised(survivor);
                    }
                }
            }
            Remedy::ChooseWrites { by, .. } | Remedy::Overrule(by) if !self.runs(by.0) => {
                self.overrule(pod, by.0);
            }
            Remedy::StartOver { .. } if self.pods.iter().all(|it| it.live().is_none()) => {
                self.keep_only(None, Allowance::StartedOver, "pods start over");
            }
            Remedy::ChooseCluster(_) => {
                let best = self.pods[..self.size].iter().filter(|pod| pod.server.data().is_some());
                let best = best.max_by_key(|pod| (pod.service(), pod.live().is_some()));
                let chosen = best.and_then(|pod| self.root(pod));
                self.keep_only(
                    chosen,
                    Allowance::RivalWiped,
                    "pods of an unrelated cluster are wiped",
                );
            }
            _ => {}
        }
    }

    /// Runs `etcdutl recover`, which orders nothing if it proposes a fenced member. It then refers
    /// the operator to that member, where it prints the same `--overrule` command as the member.
    fn recover_as_advised(&mut self, pod: usize) {
        if !self.restore_without_survivor(pod) && !self.proposes_fenced(pod) {
            self.recover(pod);
        }
    }

    /// Starts over if only removed members have data of this pod's cluster, or of the one that has
    /// replaced it. `etcdutl recover` then finds no survivor, and advises a restore.
    fn restore_without_survivor(&mut self, pod: usize) -> bool {
        let own = self.pods[pod].ids().0;
        let listed = self.pods[..self.size].iter().filter(|it| it.server.data().is_some());
        let (newer, others): (Vec<_>, Vec<_>) = listed.partition(|it| self.has_replaced(it, own));
        let found = if newer.is_empty() { &others } else { &newer };

        let is_lost = !found.is_empty()
            && found.iter().all(|it| self.waits_as_removed(it))
            && others.iter().all(|it| it.ids().0 == own);
        if is_lost {
            self.keep_only(None, Allowance::NoSurvivor, "pods start over, as for a restore");
        }
        is_lost
    }

    /// Returns whether recoveries have led from the cluster `old` to that of this pod.
    fn has_replaced(&self, pod: &Pod, old: u64) -> bool {
        let id = pod.ids().0;
        let cluster = &self.clusters[&id];
        id != old && (cluster.root == old || cluster.recoveries.iter().any(|(it, _)| *it == old))
    }

    /// Returns whether a pod is no voter in its cluster's committed log, and its own data no longer
    /// lists it. A member that has not applied its removal can still be recovered.
    fn waits_as_removed(&self, pod: &Pod) -> bool {
        let (cluster, member) = pod.ids();
        let report = pod.report();
        !self.clusters[&cluster].voters.contains(&member)
            && report.cluster == ClusterId(cluster)
            && report.members.iter().all(|peer| peer.id.0 != member)
    }

    /// Returns whether a fenced member that this pod knows has newer data than all running ones.
    fn proposes_fenced(&self, pod: usize) -> bool {
        let cluster = self.pods[pod].ids().0;
        let ours = || self.pods.iter().filter(|it| it.ids().0 == cluster && !it.is_fork());
        let running: Vec<_> = ours().filter(|it| it.live().is_some()).map(Pod::report).collect();
        let known = plan::members(&running);
        let newest = running.iter().filter_map(|it| it.last).max();
        let is_known = |it: &MemberReport| known.iter().any(|peer| peer.id == it.member);
        let mut found = ours().map(Pod::report).filter(is_known);
        found.any(|it| it.activity == Activity::Fenced && it.last > newest)
    }

    /// Returns whether a rival that is known only as a caller has been scaled away.
    fn is_gone_caller(&self, rival: &str) -> bool {
        Caller::named(rival).is_some_and(|peer| ordinal(&peer.urls) >= self.size)
    }

    fn restart_as_advised(&mut self, pod: usize) {
        self.note("pods are restarted as they advise", pod);
        self.stop(pod);
    }

    fn runs(&self, cluster: u64) -> bool {
        self.pods.iter().any(|pod| pod.live().is_some() && pod.ids().0 == cluster)
    }

    /// Wipes the pods whose data does not stem from the founded cluster `root`, and counts each
    /// as a use of the allowance.
    fn keep_only(&mut self, root: Option<u64>, allowance: Allowance, event: &'static str) {
        for pod in 0..self.size {
            if self.root(&self.pods[pod]).is_some_and(|own| Some(own) != root) {
                tally::excuse(allowance);
                self.wipe(pod, event);
            }
        }
    }

    /// Runs `etcdutl recover --overrule` for the cluster of a fenced pod.
    fn overrule(&mut self, pod: usize, by: u64) {
        if self.restore_without_survivor(pod) {
            return;
        }

        let cluster = self.pods[pod].ids().0;
        let ours =
            self.pods[..self.size].iter().filter(|it| it.ids().0 == cluster && !it.is_fork());
        let found: Vec<_> = ours.map(Pod::report).collect();
        let options = PlanOptions {
            now_ms: self.now_ms(),
            overrule: Some(ClusterId(by)),
            force: true,
            ..PlanOptions::default()
        };
        if let Ok(plan) = plan::plan(&found, options, self.rng.random()) {
            self.order_recovery(ordinal(&plan.order.survivor.urls), plan.order);
        }
    }
}
