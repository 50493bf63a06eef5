//! The promises of automatic membership, checked against facts that no single pod can know.

use std::collections::{BTreeMap, BTreeSet};

use ::repair::{founding::Service, plan::Plan};
use api::{
    kv::KeyValue,
    raftpb::{ConfChange, ConfChangeType, Entry},
    range::KeyRange,
};
use bytes::Bytes;
use mvcc::RangeQuery;

use super::{
    Installation, ZOMBIE,
    pod::{Pod, Volume},
};
use crate::{
    cluster::member::Live,
    verdict::{Check, Failure, fail},
};

/// Everything that has happened under one cluster ID.
#[derive(Default)]
pub(super) struct Cluster {
    /// The founded cluster from which recoveries have led to this one.
    root: u64,
    log: BTreeMap<u64, Entry>,
    voters: Vec<u64>,
    most_voters: usize,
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

fn voters(pod: &Pod) -> Vec<u64> {
    pod.members().iter().filter(|peer| !peer.is_learner).map(|peer| peer.id).collect()
}

impl Installation {
    fn cluster(&mut self, pod: usize) -> &mut Cluster {
        self.clusters.get_mut(&self.pods[pod].ids().0).expect("it was founded or recovered")
    }

    pub(super) fn root(&self, pod: &Pod) -> Option<u64> {
        self.clusters.get(&pod.ids().0).map(|cluster| cluster.root)
    }

    fn serving(&self) -> impl Iterator<Item = &Pod> {
        self.pods.iter().filter(|pod| pod.service() == Service::Serving)
    }

    pub(super) fn observe_emptiness(&mut self) {
        for founder in [0, ZOMBIE] {
            let mut others = self.pods[..self.pods[founder].process.size].iter().skip(1);
            let are_empty = others.all(|pod| pod.volume.is_none());
            self.pods[founder].process.were_all_empty |= are_empty;
        }
    }

    pub(super) fn observe_start(&mut self, pod: usize) {
        let (size, cluster) = (self.pods[pod].process.size, self.cluster(pod));
        cluster.shortest_list = cluster.shortest_list.min(size);
    }

    pub(super) fn observe_recovery(&mut self, plan: &Plan) {
        let old = &self.clusters[&plan.order.cluster];
        let new = Cluster { root: old.root, ..Cluster::default() };
        self.clusters.insert(plan.order.new_cluster, new);
    }

    pub(super) fn check_founding(&mut self, pod: usize, root: u64) -> Result<(), Failure> {
        let process = &self.pods[pod].process;
        if !process.were_all_empty {
            return fail(Check::Founding, "a cluster is founded although a listed member has data");
        }
        let shortest_list = process.size;
        let is_hidden = |(at, it): (usize, &Pod)| {
            it.volume.is_some() && (at != ZOMBIE || it.process.service == Service::Serving)
        };
        self.has_hidden_data |= self.pods.iter().enumerate().skip(shortest_list).any(is_hidden);
        self.clusters.insert(root, Cluster { root, shortest_list, ..Cluster::default() });
        Ok(())
    }

    /// Unrelated clusters never serve at once, unless the founder of one could not know the other.
    pub(super) fn check_one_serves(&self) -> Result<(), Failure> {
        let roots: BTreeSet<u64> = self.serving().filter_map(|pod| self.root(pod)).collect();
        if roots.len() > 1 && !self.has_hidden_data {
            return fail(Check::OneCluster, format!("the unrelated clusters {roots:x?} serve"));
        }
        Ok(())
    }

    /// However two clusters came about, at most one serves once they have reached each other.
    pub(super) fn check_one_remains(&self) -> Result<(), Failure> {
        let clusters: BTreeSet<u64> = self.serving().map(|pod| pod.ids().0).collect();
        if clusters.len() > 1 {
            return fail(Check::OneCluster, format!("the clusters {clusters:x?} keep serving"));
        }
        Ok(())
    }

    pub(super) fn check_entry(&mut self, pod: usize, entry: &Entry) -> Result<(), Failure> {
        let (voters, cluster) = (voters(&self.pods[pod]), self.cluster(pod));
        match cluster.log.insert(entry.index, entry.clone()) {
            Some(known) if known.term != entry.term || known.data != entry.data => {
                return fail(Check::OneHistory, format!("pod {pod} differs at {}", entry.index));
            }
            Some(_) => {}
            None => {
                cluster.most_voters = cluster.most_voters.max(voters.len());
                cluster.voters = voters;
                self.report.entries += 1;
            }
        }
        Ok(())
    }

    pub(super) fn acknowledge(&mut self, pod: usize, key: Bytes) -> Result<(), Failure> {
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

    pub(super) fn check_replacement(&mut self, pod: usize, new: &Volume) -> Result<(), Failure> {
        let cluster = self.clusters.get_mut(&new.cluster).expect("it was founded or recovered");
        if !cluster.started.insert(new.member) {
            let what = format!("member {:x} has forgotten its votes and entries", new.member);
            return fail(Check::OneHistory, what);
        }
        let (root, (id, member)) = (cluster.root, self.pods[pod].ids());
        let is_needed =
            |old: &Cluster| old.root != root || (id == new.cluster && old.voters.contains(&member));
        if self.clusters.get(&id).is_some_and(is_needed) {
            let what = format!("pod {pod} discards the data of a voter or of an unrelated cluster");
            return fail(Check::WritesKept, what);
        }
        Ok(())
    }

    pub(super) fn check_abandoned(&mut self, pod: usize) -> Result<(), Failure> {
        let (held, member) = (keys(&self.pods[pod]), self.pods[pod].ids().1);
        let cluster = self.cluster(pod);
        if cluster.voters.contains(&member)
            && held.iter().any(|kv| cluster.acknowledged.contains(&kv.key))
        {
            return fail(Check::WritesKept, format!("voter {pod} abandons acknowledged writes"));
        }
        Ok(())
    }

    /// The voters that a leader reaches remain a quorum after the change that it proposes.
    pub(super) fn check_change(&self, pod: usize, change: &ConfChange) -> Result<(), Failure> {
        let (cluster, before) = (self.pods[pod].ids().0, voters(&self.pods[pod]));
        let mut after = before.clone();
        after.retain(|id| *id != change.node_id);
        if change.r#type() == ConfChangeType::ConfChangeAddNode {
            after.push(change.node_id);
        }
        let has_quorum = |voters: &[u64]| {
            let running = voters.iter().filter_map(|id| self.connected(pod, (cluster, *id)));
            running.filter(|pod| *pod != ZOMBIE).count() > voters.len() / 2
        };
        if has_quorum(&before) && !has_quorum(&after) {
            let what = format!("the change from {before:x?} to {after:x?} costs the quorum");
            return fail(Check::Scaling, what);
        }
        Ok(())
    }

    pub(super) fn check_no_surplus(&self, leader: usize) -> Result<(), Failure> {
        if self.pods[leader].members().iter().any(|it| !it.is_learner && self.is_unlisted(it)) {
            return fail(Check::Scaling, "the pod of a voter is deleted after a resize has passed");
        }
        Ok(())
    }

    /// Returns whether the pods are the voters of one cluster, and each has served a write.
    pub(super) fn is_settled(&self) -> bool {
        let place = |pod: &Pod| (pod.ids().0, pod.live().map(Live::applied));
        self.resize.is_none()
            && self.pods[..self.size].iter().all(|pod| {
                pod.process.written > self.faulty_rounds
                    && place(pod) == place(&self.pods[0])
                    && pod.members().len() == self.size
                    && voters(pod).contains(&pod.ids().1)
            })
    }

    pub(super) fn check_keys(&mut self) -> Result<(), Failure> {
        let first = keys(&self.pods[0]);
        if let Some(pod) = self.pods[..self.size].iter().position(|pod| keys(pod) != first) {
            return fail(Check::OneHistory, format!("pods 0 and {pod} have different keys"));
        }
        let held: BTreeSet<Bytes> = first.into_iter().map(|kv| kv.key).collect();
        match self.cluster(0).acknowledged.difference(&held).next() {
            Some(key) => fail(Check::WritesKept, format!("the write of {key:?} is lost")),
            None => Ok(()),
        }
    }
}
