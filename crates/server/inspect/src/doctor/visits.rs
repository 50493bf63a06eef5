//! Everything that the doctor has learned about a cluster.

use std::collections::{BTreeMap, BTreeSet};

use api::{
    error::Error as Etcd,
    etcdserverpb::{AlarmType, Member},
    oxetcdpb::Replication,
    status::Condition,
};

use super::{
    finding::list,
    remedy::Commands,
    visit::{FailedVisit, Visit},
};

/// Why the data of a member was not compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Skipped {
    /// `--skip-hashes` was given.
    OnRequest,
    /// Hashes require the root role.
    Denied,
    /// It is a learner that does not compute hashes for clients.
    Learner,
    /// It does not keep up with the leader.
    Behind,
    /// It is the only member, and hashing its data takes longer than the timeout.
    Slow,
    /// The member found a corrupt row, which another finding reports.
    Corrupt,
    /// The attempt failed for this reason.
    Failed(String),
}

/// The result of comparing the members' data.
#[derive(Debug, Default)]
pub struct Comparison {
    /// If the data differs: the sets of members with equal data, each with a description of that
    /// data.
    pub groups: Vec<(Vec<u64>, String)>,
    /// The revision at which the hashes of two or more members were equal.
    pub equal_at: Option<i64>,
    /// The members that were left out.
    pub skipped: Vec<(u64, Skipped)>,
}

/// The responses of all members.
#[derive(Debug, Default)]
pub struct Visits {
    /// One for each process that responded, in descending order of applied index.
    pub responded: Vec<Visit>,
    /// The endpoints that did not respond.
    pub failed: Vec<FailedVisit>,
    /// Each endpoint that responded, with the ID of its member.
    pub reached: Vec<(String, u64)>,
    /// Whether a member gathered the responses through the peer URLs, as it does for the web
    /// console.
    pub is_from_peers: bool,
    /// The members that responded on a peer URL, but run a version that reports nothing there.
    pub unreported: Vec<u64>,
    pub comparison: Comparison,
    /// Builds the commands in remedies.
    pub commands: Commands,
}

impl Visits {
    /// Returns the responses of a member.
    pub fn of(&self, id: u64) -> Option<&Visit> {
        self.responded.iter().find(|visit| visit.id == id)
    }

    /// Returns the responses of the current members, which excludes removed ones.
    pub fn of_members(&self) -> impl Iterator<Item = &Visit> + Clone {
        self.responded.iter().filter(|visit| self.member(visit.id).is_some())
    }

    /// Groups the members that have responded by the program and version that they run.
    pub(super) fn programs(&self) -> BTreeMap<String, BTreeSet<u64>> {
        let known = self.of_members().map(|visit| (visit.program(), visit.id));
        let others = self.unreported.iter().map(|id| ("etcd".to_owned(), *id));
        let mut programs = BTreeMap::<String, BTreeSet<u64>>::new();
        for (program, id) in known.chain(others) {
            programs.entry(program).or_default().insert(id);
        }
        programs
    }

    /// Returns the members, as the most up-to-date one lists them.
    pub fn members(&self) -> &[Member] {
        let mut lists = self.responded.iter().map(|visit| &visit.inspection.members[..]);
        lists.find(|list| !list.is_empty()).unwrap_or_default()
    }

    pub fn member(&self, id: u64) -> Option<&Member> {
        self.members().iter().find(|member| member.id == id)
    }

    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members().iter().filter(|member| !member.is_learner)
    }

    /// Returns the number of voting members in a quorum.
    pub fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    /// Returns whether any member served a linearizable read.
    pub fn serves(&self) -> bool {
        self.of_members().any(|visit| visit.serves)
    }

    /// Returns the ID of the leader with the highest term. The leader itself may not have been
    /// visited, but a member that serves reads has just heard from it.
    pub fn leader_id(&self) -> Option<u64> {
        let knows = |visit: &&Visit| {
            visit.status.leader == visit.id
                || visit.serves && self.member(visit.status.leader).is_some()
        };
        let latest = self.of_members().filter(knows).max_by_key(|visit| visit.status.raft_term);
        latest.map(|visit| visit.status.leader)
    }

    /// Returns the responses of the leader, if it has reported that it leads.
    pub fn leader(&self) -> Option<&Visit> {
        self.of(self.leader_id()?).filter(|visit| visit.status.leader == visit.id)
    }

    /// Returns whether a member responds without reporting, and the others' reads do not prove that
    /// it serves requests, as they do for the leader.
    pub fn may_not_serve(&self, id: u64) -> bool {
        self.unreported.contains(&id) && self.leader_id() != Some(id)
    }

    /// Returns the leader's replication status for a member.
    pub fn replication(&self, id: u64) -> Option<&Replication> {
        self.leader()?.inspection.replication.iter().find(|replication| replication.id == id)
    }

    /// Returns why a member's client URL failed.
    pub fn failure(&self, member: &Member) -> Option<&FailedVisit> {
        self.failed.iter().find(|failure| member.client_urls.contains(&failure.endpoint))
    }

    /// Returns why a member could not be examined, if a server runs at one of its client URLs.
    pub(super) fn rejection(&self, member: &Member) -> Option<&FailedVisit> {
        self.failed.iter().find(|it| member.client_urls.contains(&it.endpoint) && it.is_running())
    }

    /// Returns whether a member rejected the login because it is a learner, which proves that it
    /// runs.
    pub fn rejects_logins(&self, member: &Member) -> bool {
        self.failure(member).is_some_and(|failure| failure.error.is(Etcd::NotSupportedForLearner))
    }

    /// Returns whether a member has responded in any way.
    pub fn responds(&self, member: &Member) -> bool {
        self.of(member.id).is_some()
            || self.rejects_logins(member)
            || self.unreported.contains(&member.id)
    }

    /// Returns a member's name and ID, for use in a sentence.
    pub fn name(&self, id: u64) -> String {
        let mut known = self.responded.iter().flat_map(|visit| &visit.inspection.members);
        match known.find(|member| member.id == id && !member.name.is_empty()) {
            Some(member) => format!("{} ({id:x})", member.name),
            None => format!("{id:x}"),
        }
    }

    /// Returns the names and IDs of several members.
    pub fn names(&self, ids: impl IntoIterator<Item = u64>) -> String {
        list(ids.into_iter().map(|id| self.name(id)))
    }

    /// Returns the names of the members that have an alarm, if any has. This needs no quorum.
    pub fn alarmed(&self, alarm: AlarmType) -> Option<String> {
        let name = |error: &String| match Condition::parse(error)? {
            Condition::Alarm(raised, id) if raised == alarm => {
                Some(id.map_or("the cluster".to_owned(), |id| self.name(id)))
            }
            _ => None,
        };
        let errors = &self.responded.first()?.status.errors;
        Some(list(errors.iter().filter_map(name))).filter(|names| !names.is_empty())
    }
}
