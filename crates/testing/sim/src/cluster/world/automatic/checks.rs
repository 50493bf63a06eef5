//! The promises of automatic membership, checked against facts that no single pod can know.

use std::collections::{BTreeMap, BTreeSet};

use ::repair::{
    reports::Stage,
    rules::{founding::LISTEN_MS, plan::Order},
};
use api::{
    ids::Term,
    kv::KeyValue,
    raftpb::{ConfChange, ConfChangeType, Entry},
    range::KeyRange,
};
use bytes::Bytes;
use mvcc::RangeQuery;

use super::{Installation, PODS, ZOMBIE, pod::Pod};
use crate::{
    allowance::Allowance,
    cluster::{
        member::Live,
        world::{driver::Site, recovery::is_put, server::Volume},
    },
    tally,
    verdict::{Check, RunError, fail},
};

/// Everything that has happened under one cluster ID.
#[derive(Default)]
pub(super) struct Cluster {
    /// The founded cluster from which recoveries have led to this one.
    pub(super) root: u64,
    /// The roots of the volumes that its founder neither listed nor was called from.
    pub(super) unseen: BTreeSet<u64>,
    /// The recoveries that have led to it, each with the ID of its cluster and the round since
    /// which the old one has done without the survivor.
    pub(super) recoveries: Vec<(u64, u64)>,
    /// The round in which it last committed an entry.
    pub(super) last_commit: u64,
    /// Whether it has committed a put.
    pub(super) is_written: bool,
    /// The round in which it last had a quorum.
    pub(super) last_quorum: u64,
    log: BTreeMap<u64, Entry>,
    pub(super) voters: Vec<u64>,
    pub(super) most_voters: usize,
    /// The shortest list that one of its members has had, or 0 after a recovery.
    shortest_list: usize,
    /// The members that have started on an empty WAL.
    started: BTreeSet<u64>,
    /// The keys of the acknowledged writes.
    acknowledged: BTreeSet<Bytes>,
}

fn keys(pod: &Pod) -> Vec<KeyValue> {
    let query = RangeQuery::new(KeyRange::new("k".into(), "l".into()));
    let store = &pod.live().expect("it runs").workers.env.shared.store;
    let found = store.range(&query).expect("the backend is intact");
    found.kvs.iter().map(|kv| kv.decode().expect("the row is intact")).collect()
}

impl Installation {
    fn cluster(&mut self, pod: usize) -> &mut Cluster {
        self.clusters.get_mut(&self.pods[pod].ids().0).expect("it was founded or recovered")
    }

    pub(super) fn root(&self, pod: &Pod) -> Option<u64> {
        self.clusters.get(&pod.ids().0).map(|cluster| cluster.root)
    }

    pub(super) fn observe_emptiness(&mut self) {
        for founder in [0, ZOMBIE] {
            let mut others = self.pods[..self.pods[founder].process.list.size].iter().skip(1);
            // One that has just joined a cluster has nothing until it has run Raft.
            let is_new = |pod: &Pod| pod.process.has_joined && pod.live().is_none();
            let are_empty = others.all(|pod| pod.server.data().is_none() || is_new(pod));
            let Pod { server, process, .. } = &self.pods[founder];
            let is_unlisted = |other: &usize| !process.list.has(&self.peer(*other).urls);
            let is_uncalled = server.live().is_none()
                && !process.was_uncalled
                && self.now_ms() >= server.process.began_ms + LISTEN_MS
                && !(0..PODS).filter(is_unlisted).any(|other| self.calls_address(other, founder));
            let process = &mut self.pods[founder].process;
            process.were_all_empty |= are_empty;
            process.was_uncalled |= is_uncalled;
        }
    }

    pub(super) fn observe_quorums(&mut self) {
        for pod in 0..self.pods.len() {
            if self.leads_quorum(pod) {
                self.cluster(pod).last_quorum = self.round;
            }
        }
    }

    pub(super) fn observe_start(&mut self, pod: usize) {
        let size = self.pods[pod].process.list.size;
        let cluster = self.cluster(pod);
        cluster.shortest_list = cluster.shortest_list.min(size);
    }

    pub(super) fn observe_recovery(&mut self, order: &Order) {
        let old = &self.clusters[&order.cluster.0];
        let was_removed = !old.voters.contains(&order.survivor.id.0);
        let since = if was_removed { old.last_commit } else { self.round };
        let recoveries = [&old.recoveries[..], &[(order.new_cluster.0, since)]].concat();
        let new = Cluster { root: old.root, recoveries, ..Cluster::default() };
        self.clusters.insert(order.new_cluster.0, new);
    }

    pub(super) fn check_founding(&mut self, pod: usize, root: u64) -> Result<(), RunError> {
        let process = &self.pods[pod].process;
        tally::ran(Check::Founding);
        if !process.were_all_empty {
            return fail(Check::Founding, "a cluster is founded although a listed member has data");
        }
        let list = process.list;
        if !process.was_uncalled {
            return fail(Check::Founding, "a cluster is founded at an address that another calls");
        }
        // Nobody can ask the zombie, but unless its cluster has formed, it needs the listed pods.
        let may_serve =
            |at: &usize| *at != ZOMBIE || self.pods[*at].report().stage == Stage::Formed;
        let kept = (0..=ZOMBIE).filter(may_serve).map(|at| self.pods[at].ids().0);
        let copied = self.copies.iter().flatten().map(|copy| copy.volume.cluster);
        let clusters = kept.chain(copied).filter_map(|id| self.clusters.get(&id));
        let unseen: BTreeSet<u64> = clusters.map(|cluster| cluster.root).collect();
        let shortest_list = list.size;
        self.clusters.insert(root, Cluster { root, unseen, shortest_list, ..Cluster::default() });
        Ok(())
    }

    pub(super) fn check_entry(&mut self, pod: usize, entry: &Entry) -> Result<(), RunError> {
        tally::ran(Check::OneHistory);
        if self.pods[pod].is_fork() {
            if self.cluster(pod).log.get(&entry.index) != Some(entry) {
                tally::excuse(Allowance::CopyDiverges);
            }
            return Ok(());
        }

        let round = self.round;
        let voters = self.pods[pod].server.voters();
        let cluster = self.cluster(pod);
        match cluster.log.insert(entry.index, entry.clone()) {
            Some(known) if known.term != entry.term || known.data != entry.data => {
                return fail(Check::OneHistory, format!("pod {pod} differs at {}", entry.index));
            }
            Some(_) => {}
            None => {
                cluster.most_voters = cluster.most_voters.max(voters.len());
                cluster.voters = voters;
                cluster.last_commit = round;
                cluster.is_written |= is_put(entry);
                self.report.entries += 1;
            }
        }
        Ok(())
    }

    pub(super) fn acknowledge(&mut self, pod: usize, key: Bytes) -> Result<(), RunError> {
        if self.pods[pod].is_fork() {
            self.pods[pod].has_forked_writes = true;
            return Ok(());
        }

        tally::ran(Check::WritesKept);
        let cluster = self.cluster(pod);
        cluster.acknowledged.insert(key);
        if cluster.most_voters < cluster.shortest_list {
            return fail(
                Check::WritesKept,
                "a write is acknowledged before all listed members vote",
            );
        }
        Ok(())
    }

    pub(super) fn check_replacement(&mut self, pod: usize, new: &Volume) -> Result<(), RunError> {
        let cluster = self.clusters.get_mut(&new.cluster).expect("it was founded or recovered");
        if !cluster.started.insert(new.member) {
            let what = format!("member {:x} has forgotten its votes and entries", new.member);
            return fail(Check::OneHistory, what);
        }

        tally::ran(Check::WritesKept);
        if self.pods[pod].has_forked_writes {
            return fail(Check::WritesKept, format!("pod {pod} discards the writes on its copy"));
        }
        self.pods[pod].process.has_joined = true;
        let root = cluster.root;
        let (id, member) = self.pods[pod].ids();
        let is_needed =
            |old: &Cluster| old.root != root || (id == new.cluster && old.voters.contains(&member));
        if self.clusters.get(&id).is_some_and(is_needed) {
            let what = format!("pod {pod} discards the data of a voter or of an unrelated cluster");
            return fail(Check::WritesKept, what);
        }
        Ok(())
    }

    pub(super) fn check_abandoned(&mut self, pod: usize) -> Result<(), RunError> {
        tally::ran(Check::WritesKept);
        let held = keys(&self.pods[pod]);
        let member = self.pods[pod].ids().1;
        let cluster = self.cluster(pod);
        if cluster.voters.contains(&member)
            && held.iter().any(|kv| cluster.acknowledged.contains(&kv.key))
        {
            return fail(Check::WritesKept, format!("voter {pod} abandons acknowledged writes"));
        }
        Ok(())
    }

    /// The voters that a leader reaches remain a quorum after the change that it proposes.
    pub(super) fn check_change(&self, pod: usize, change: &ConfChange) -> Result<(), RunError> {
        let cluster = self.pods[pod].ids().0;
        let before = self.pods[pod].server.voters();
        let mut after = before.clone();
        after.retain(|id| *id != change.node_id);
        if change.r#type() == ConfChangeType::ConfChangeAddNode {
            after.push(change.node_id);
        }
        let has_quorum = |voters: &[u64]| {
            let running = voters.iter().filter_map(|id| self.connected(pod, (cluster, *id)));
            running.filter(|pod| *pod != ZOMBIE).count() > voters.len() / 2
        };
        tally::ran(Check::Scaling);
        if has_quorum(&before) && !has_quorum(&after) {
            let what = format!("the change from {before:x?} to {after:x?} costs the quorum");
            return fail(Check::Scaling, what);
        }
        Ok(())
    }

    /// No unlisted voter is left after the leader `done_by` has reported that in its term.
    pub(super) fn check_no_surplus(
        &self,
        cluster: u64,
        done_by: (usize, Term),
    ) -> Result<(), RunError> {
        for leader in (0..PODS).filter(|at| self.leads(*at, cluster)) {
            tally::ran(Check::Scaling);
            let pod = &self.pods[leader];
            if pod.members().iter().all(|it| it.is_learner || !self.is_unlisted(it)) {
                continue;
            }
            if pod.live().is_some_and(|live| (leader, live.term()) == done_by) {
                return fail(Check::Scaling, "a voter's pod is deleted after a resize has passed");
            }
            tally::excuse(Allowance::ResizeMissed);
        }
        Ok(())
    }

    /// Returns whether the pods are the voters of one cluster, and each has served a write.
    pub(super) fn is_settled(&self) -> bool {
        let place = |pod: &Pod| (pod.ids().0, pod.live().map(Live::applied));
        self.resize.is_none()
            && self.pods[..self.size].iter().all(|pod| {
                pod.process.written > self.faulty_rounds
                    && !pod.is_fork()
                    && place(pod) == place(&self.pods[0])
                    && pod.members().len() == self.size
                    && pod.server.voters().contains(&pod.ids().1)
            })
    }

    pub(super) fn check_keys(&mut self) -> Result<(), RunError> {
        let first = keys(&self.pods[0]);
        if let Some(pod) = self.pods[..self.size].iter().position(|pod| keys(pod) != first) {
            return fail(Check::OneHistory, format!("pods 0 and {pod} have different keys"));
        }
        tally::ran(Check::WritesKept);
        let held: BTreeSet<Bytes> = first.into_iter().map(|kv| kv.key).collect();
        match self.cluster(0).acknowledged.difference(&held).next() {
            Some(key) => fail(Check::WritesKept, format!("the write of {key:?} is lost")),
            None => Ok(()),
        }
    }
}
