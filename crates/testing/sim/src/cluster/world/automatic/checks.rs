//! The promises of automatic membership, checked against facts that no single pod can know.

use std::collections::{BTreeMap, BTreeSet};

use ::repair::{
    reports::{Peer, Service, Stage},
    rules::{founding::LISTEN_MS, plan::Order},
};
use api::{
    kv::KeyValue,
    raftpb::{ConfChange, ConfChangeType, Entry},
    range::KeyRange,
};
use bytes::Bytes;
use mvcc::RangeQuery;

use super::{Installation, PODS, ZOMBIE, pod::Pod};
use crate::{
    cluster::{member::Live, world::server::Volume},
    verdict::{Check, Failure, fail},
};

/// The rounds within which one of two histories stops serving once they reach each other.
const PARTING_ROUNDS: u64 = 50;

/// Everything that has happened under one cluster ID.
#[derive(Default)]
pub(super) struct Cluster {
    /// The founded cluster from which recoveries have led to this one.
    root: u64,
    /// The roots of the volumes that its founder neither listed nor was called from.
    unseen: BTreeSet<u64>,
    /// The recoveries that have led to it, each with the ID of its cluster and the round since
    /// which the old one has done without the survivor.
    recoveries: Vec<(u64, u64)>,
    /// The round in which it last committed an entry.
    last_commit: u64,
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
    pod.members().iter().filter(|peer| !peer.is_learner).map(|peer| peer.id.0).collect()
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

    pub(super) fn check_founding(&mut self, pod: usize, root: u64) -> Result<(), Failure> {
        let process = &self.pods[pod].process;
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

    /// Returns each pair of serving pods of different clusters, in both orders.
    fn serving_pairs(&self) -> impl Iterator<Item = (&Pod, &Pod)> {
        let pairs = self.serving().flat_map(|one| self.serving().map(move |other| (one, other)));
        pairs.filter(|(one, other)| one.ids().0 != other.ids().0)
    }

    /// A founder starts no second cluster beside one that it lists or that calls it.
    pub(super) fn check_one_serves(&self) -> Result<(), Failure> {
        for (one, other) in self.serving_pairs() {
            let [one, other] = [one, other].map(|pod| self.root(pod).expect("it has data"));
            let missed = |root, unseen| self.clusters[&root].unseen.contains(&unseen);
            if one != other && !missed(one, other) && !missed(other, one) {
                let what = format!("the unrelated clusters {one:x} and {other:x} serve");
                return fail(Check::OneCluster, what);
            }
        }
        Ok(())
    }

    /// Two clusters do not both keep serving if they list each other, or if the larger one has a
    /// member at the address of the other, and is listed by it or has the addresses of all its
    /// voters.
    pub(super) fn check_rivals_part(&mut self) -> Result<(), Failure> {
        let are_rivals = |(one, other): (&Pod, &Pod)| {
            let are_unrelated = self.root(one) != self.root(other);
            let one = one.report();
            let other = other.report();
            let (Some(ours), Some(theirs)) = (one.own(), other.own()) else { return false };
            let is_listed = other.list.iter().any(|it| it.is_at(&ours.urls));
            let list_each_other = is_listed && one.list.iter().any(|it| it.is_at(&theirs.urls));
            let has = |at: &Peer| one.voters().any(|it| it.is_at(&at.urls) && !it.name.is_empty());
            let has_address = has(theirs) && (is_listed || other.voters().all(has));
            let is_larger = one.voters().count() > other.voters().count();
            are_unrelated && (list_each_other || has_address && is_larger)
        };
        let have_met = !self.is_faulty() && self.serving_pairs().any(are_rivals);
        self.rival_rounds = if have_met { self.rival_rounds + 1 } else { 0 };
        if self.rival_rounds > PARTING_ROUNDS {
            return fail(
                Check::OneCluster,
                "two unrelated clusters keep serving after they have met",
            );
        }
        Ok(())
    }

    /// Of the clusters that recoveries have made from one, at most one serves once they have met.
    pub(super) fn check_one_remains(&self) -> Result<(), Failure> {
        let are_related = |(one, other): &(&Pod, &Pod)| {
            self.root(one) == self.root(other) && !one.is_fork() && !other.is_fork()
        };
        if let Some((one, other)) = self.serving_pairs().find(are_related) {
            let what =
                format!("the clusters {:x} and {:x} keep serving", one.ids().0, other.ids().0);
            return fail(Check::OneCluster, what);
        }
        Ok(())
    }

    /// A member that has served stops only for a cluster that has had as many voters as its own.
    pub(super) fn check_yield(&self, pod: usize, rival: &str) -> Result<(), Failure> {
        let (own, seen) = self.pods[pod].server.process.survey.as_ref().expect("it has asked");
        let rival = seen.iter().find(|it| it.peer.name == rival);
        let to = rival.and_then(|it| it.report.as_ref()).expect("the rival has responded");
        let ours = own.voters().count();
        let theirs = self.clusters[&to.cluster.0].most_voters;
        if own.has_served && theirs < ours {
            let what = format!("a serving cluster of {ours} voters stops for one of {theirs}");
            return fail(Check::QuorumServes, what);
        }
        Ok(())
    }

    /// Only an old copy stops as outdated, or a lone survivor that has not started Raft and whose
    /// relatives have continued without it.
    pub(super) fn check_outdated(&self, pod: usize) -> Result<(), Failure> {
        let server = &self.pods[pod].server;
        let id = self.pods[pod].ids().0;
        let own = &self.clusters[&id];
        let has_continued = |(other_id, other): (&u64, &Cluster)| {
            let mut dropped = own.recoveries.iter().filter(|it| !other.recoveries.contains(it));
            let is_later = dropped.any(|(_, round)| *round <= other.last_commit);
            *other_id != id && other.root == own.root && other.most_voters > 1 && is_later
        };
        let is_leftover = server.live().is_none()
            && own.voters.len() <= 1
            && self.clusters.iter().any(has_continued);
        if !is_leftover && server.data().is_some_and(|it| it.copied.is_none()) {
            return fail(Check::QuorumServes, format!("pod {pod} stops, but its data is current"));
        }
        Ok(())
    }

    /// An old copy does not keep serving beside a leader of its cluster that it lists or is called
    /// by.
    pub(super) fn check_forks_stop(&mut self) -> Result<(), Failure> {
        for at in 0..PODS {
            let fork = &self.pods[at];
            let meets = |leader: usize| {
                let is_listed = fork.process.list.has(&self.peer(leader).urls);
                self.leads(leader, fork.ids().0)
                    && self.pods[leader].service() == Service::Serving
                    && (is_listed && self.reaches(at, leader) || self.calls_address(leader, at))
            };
            let has_met =
                fork.is_fork() && fork.service() == Service::Serving && (0..PODS).any(meets);
            let is_prompt = fork.process.late_until < self.round;
            let rounds = &mut self.pods[at].process.forked_rounds;
            *rounds = if has_met { *rounds + u64::from(is_prompt) } else { 0 };
            if *rounds > PARTING_ROUNDS {
                let what = format!("pod {at} keeps serving an old copy beside its cluster");
                return fail(Check::OneHistory, what);
            }
        }
        Ok(())
    }

    pub(super) fn check_entry(&mut self, pod: usize, entry: &Entry) -> Result<(), Failure> {
        if self.pods[pod].is_fork() {
            return Ok(());
        }
        let round = self.round;
        let voters = voters(&self.pods[pod]);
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
                self.report.entries += 1;
            }
        }
        Ok(())
    }

    pub(super) fn acknowledge(&mut self, pod: usize, key: Bytes) -> Result<(), Failure> {
        if self.pods[pod].is_fork() {
            return Ok(());
        }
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

    pub(super) fn check_abandoned(&mut self, pod: usize) -> Result<(), Failure> {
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
    pub(super) fn check_change(&self, pod: usize, change: &ConfChange) -> Result<(), Failure> {
        let cluster = self.pods[pod].ids().0;
        let before = voters(&self.pods[pod]);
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
                    && !pod.is_fork()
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
