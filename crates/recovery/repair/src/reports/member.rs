//! A member's report about itself: its Raft state, the members that it knows, and any corruption.

use std::collections::BTreeMap;

use api::ids::{ClusterId, MemberId, RaftIndex};
use serde::{Deserialize, Serialize};

use super::{Activity, Peer, Position, Recovery, Service, Stage, condition::state};

/// The path on the peer port at which a member responds with its [`MemberReport`].
pub const PATH: &str = "/oxetcd/standing";
/// The query that makes the member check first whether it reaches a quorum.
pub const QUORUM_QUERY: &str = "quorum";
/// The size limit of a response, which is enough for 100,000 removed members.
pub const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The reason why a member's data cannot be used as it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Fault {
    /// Some rows of the backend are corrupt. The member runs without them.
    #[error("{0}")]
    Rows(String),
    /// The WAL or the backend is so corrupt that the member cannot start.
    #[error("{0}")]
    Files(String),
    /// The member's hash differs from that of other members.
    #[error("it has the CORRUPT alarm")]
    Alarm,
    #[error(
        "its etcd database has not been converted yet: start oxetcd on it once, which does not \
         require quorum"
    )]
    Unopened,
    #[error(
        "its backend is missing: start oxetcd on it once, which rebuilds the backend from the WAL \
         and does not require quorum"
    )]
    NoBackend,
}

/// The statement of a process that it has no data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmation {
    /// A random number, which is drawn again whenever the process may have had data.
    pub nonce: u64,
    pub name: String,
    /// The listed members, ordered by name. Their IDs are 0.
    pub list: Vec<Peer>,
}

/// The report of one member. The cluster and member IDs of a member without data are 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    pub cluster: ClusterId,
    pub member: MemberId,
    /// The end of its Raft log; `None` if the WAL cannot be read.
    pub last: Option<Position>,
    /// The last entry that it knows to be committed.
    pub commit: RaftIndex,
    /// The last entry in its backend. The revision, the membership and the alarm of a stopped
    /// member also reflect the later committed entries in its WAL, as far as they can be applied.
    pub applied: RaftIndex,
    /// Its revision; 0 if the backend cannot be read.
    pub revision: i64,
    pub members: Vec<Peer>,
    /// The IDs of removed members, and of the clusters that this one was recovered from.
    pub removed: Vec<MemberId>,
    /// The first fault that was found.
    pub fault: Option<Fault>,
    /// The client URLs of the members that have started in this cluster's history.
    pub client_urls: BTreeMap<MemberId, Vec<String>>,
    /// The recoveries that led to its cluster, oldest first.
    pub recoveries: Vec<Recovery>,
    /// The former members that have not finished rejoining its cluster.
    pub expected: Vec<Peer>,
    /// Whether it has keys below `/registry/`, where Kubernetes keeps its objects.
    pub kubernetes: bool,
    /// Whether its process runs with `--self-heal`.
    pub self_heal: bool,
    #[serde(flatten, with = "state")]
    pub activity: Activity,
    /// Why that activity makes no progress; empty if it does.
    pub waiting_for: String,
    /// Always false. It is sent because the `etcdutl recover` of 0.1.0 takes its absence for true.
    #[serde(skip_deserializing)]
    pub ignores_start_revision: bool,
    /// Set while its process runs with `--auto-membership` and has no data.
    pub empty: Option<Confirmation>,
    pub stage: Stage,
    pub service: Service,
    /// The redacted `--restore-from` that a running member's cluster was restored from.
    pub restored_from: String,
    /// The `--initial-cluster` of a running member, ordered by name.
    pub list: Vec<Peer>,
    /// The peer URLs in the last list that it has received from `etcdutl resize`.
    pub admits: Vec<String>,
    /// Whether its process has let clients in. Unlike `service`, this outlasts an election.
    pub has_served: bool,
    /// Whether a leader has shown it commits that it lacks, so that `members` may be a past state.
    #[serde(default)]
    pub is_replaying: bool,
}

impl MemberReport {
    pub fn has_data(&self) -> bool {
        self.cluster != ClusterId(0)
    }

    /// Returns whether it takes part in Raft.
    pub fn is_running(&self) -> bool {
        matches!(self.activity, Activity::Running | Activity::InQuorum)
    }

    /// Only the response to a [`QUORUM_QUERY`] can show a quorum.
    pub fn has_quorum(&self) -> bool {
        self.activity == Activity::InQuorum
    }

    pub fn note(&mut self, fault: Fault) {
        self.fault.get_or_insert(fault);
    }

    /// Returns the member's own entry in `members`. A removed member has none.
    pub fn own(&self) -> Option<&Peer> {
        self.members.iter().find(|peer| peer.id == self.member)
    }

    /// Returns whether its cluster evidently has a leader. A learner holds no elections, so it
    /// never finds out that its leader is gone.
    pub(crate) fn shows_leader(&self) -> bool {
        self.service != Service::None && self.own().is_some_and(|own| !own.is_learner)
    }

    pub fn voters(&self) -> impl Iterator<Item = &Peer> {
        self.members.iter().filter(|peer| !peer.is_learner)
    }

    /// Returns the recovery that has made it a survivor, if it has never served since. Its first
    /// election adds an entry to the snapshot with which the recovery begins the Raft log.
    pub fn unused_recovery(&self) -> Option<&Recovery> {
        let last = self.last.map_or(self.applied, |last| last.index);
        self.recoveries.last().filter(|it| !self.is_running() && last == it.point.index.next())
    }

    /// Returns whether its revision is still the one at which its recovered cluster started.
    pub(crate) fn is_at_start_revision(&self) -> bool {
        self.recoveries.last().is_some_and(|it| it.start_revision == Some(self.revision))
    }

    /// Returns whether its cluster has replaced `cluster`, by one recovery or several.
    pub fn supersedes(&self, cluster: ClusterId) -> bool {
        self.cluster != cluster && self.removed.contains(&MemberId(cluster.0))
    }
}
