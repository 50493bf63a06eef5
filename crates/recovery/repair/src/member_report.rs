//! A member's report about itself: its Raft state, the members that it knows, and any corruption.

use std::{collections::BTreeMap, fmt, path::Path, sync::Arc};

use api::{
    etcdserverpb::AlarmType,
    ids::{ClusterId, MemberId},
    range::KeyRange,
};
use apply::{OpenError, Shared, StateMachine};
use backend::{Backend, scrub};
use membership::{Member, Membership};
use mvcc::RangeQuery;
use serde::{Deserialize, Serialize};
use vfs::Fs;
use wal::Wal;

use crate::{
    founding::{Confirmation, Service, Stage},
    log::Log,
    record::{self, Recovery},
    rejoin,
    tail::{self, Until},
};

/// The path on the peer port at which a member responds with its [`MemberReport`].
pub const PATH: &str = "/oxetcd/standing";
/// The query that makes the member check first whether it reaches a quorum.
pub const QUORUM_QUERY: &str = "quorum";
/// The size limit of a response, which is enough for 100,000 removed members.
pub const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// The number of backend bytes that are verified before their memory is released.
const SCRUB_BYTES: u64 = 16 << 20;

/// An entry of a Raft log. Positions are ordered as in an election: by term, then by index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    pub term: u64,
    pub index: u64,
}

/// A member's identity, as stored in the membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub id: u64,
    /// Empty until the member has started.
    pub name: String,
    /// The peer URLs.
    pub urls: Vec<String>,
    pub is_learner: bool,
}

impl Peer {
    pub fn is_at(&self, urls: &[String]) -> bool {
        self.urls.iter().any(|url| urls.contains(url))
    }

    /// Returns its name, or its ID while it has none.
    pub fn label(&self) -> String {
        if self.name.is_empty() { MemberId(self.id).to_string() } else { self.name.clone() }
    }
}

impl From<&Member> for Peer {
    fn from(member: &Member) -> Peer {
        let Member { id, name, peer_urls, is_learner, .. } = member.clone();
        Peer { id: id.0, name, urls: peer_urls, is_learner }
    }
}

impl From<&Peer> for Member {
    fn from(peer: &Peer) -> Member {
        let Peer { id, name, urls, is_learner } = peer.clone();
        Member { id: MemberId(id), name, peer_urls: urls, is_learner, ..Member::default() }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// It does not take part in Raft. Its data dir was read, by a tool or by its own process.
    #[default]
    Stopped,
    /// It takes part in Raft.
    Running,
    /// A quorum has just confirmed one of its reads.
    Serving,
}

/// What a member's process is doing instead of, or in addition to, serving.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Activity {
    /// It is about to recover the cluster, unless it finds that another member does.
    Claiming,
    Recovering,
    /// It is corrupt and has asked to be replaced.
    Healing,
    /// Another cluster has replaced its own.
    Fenced,
    /// It has no data, and knows that its cluster already exists.
    Empty,
    /// It is empty, removed or beside an unrelated cluster, and runs with `--auto-membership`.
    Waiting,
    /// No activity, or one that only a later release knows.
    #[default]
    #[serde(other)]
    None,
}

impl fmt::Display for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Activity::Claiming | Activity::Recovering => "recovering the cluster",
            Activity::Healing => "waiting to be replaced",
            Activity::Fenced | Activity::Empty => "waiting to rejoin",
            Activity::Waiting => "waiting for its cluster",
            Activity::None => "starting",
        })
    }
}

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

/// The report of one member. The cluster and member IDs of a member without data are 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    pub cluster: u64,
    pub member: u64,
    pub state: State,
    /// The end of its Raft log; `None` if the WAL cannot be read.
    pub last: Option<Position>,
    /// The last entry that it knows to be committed.
    pub commit: u64,
    /// The last entry in its backend. The revision, the membership and the alarm of a stopped
    /// member also reflect the later committed entries in its WAL, as far as they can be applied.
    pub applied: u64,
    /// Its revision; 0 if the backend cannot be read.
    pub revision: i64,
    pub members: Vec<Peer>,
    /// The IDs of removed members, and of the clusters that this one was recovered from.
    pub removed: Vec<u64>,
    /// The first fault that was found.
    pub fault: Option<Fault>,
    /// The client URLs of the members that have started in this cluster's history.
    #[serde(default)]
    pub client_urls: BTreeMap<u64, Vec<String>>,
    /// The recoveries that led to its cluster, oldest first.
    #[serde(default)]
    pub recoveries: Vec<Recovery>,
    /// The former members that have not finished rejoining its cluster.
    #[serde(default)]
    pub expected: Vec<Peer>,
    /// Whether it has keys below `/registry/`, where Kubernetes keeps its objects.
    #[serde(default)]
    pub kubernetes: bool,
    /// Whether its process runs with `--self-heal`.
    #[serde(default)]
    pub self_heal: bool,
    #[serde(default)]
    pub activity: Activity,
    /// Why that activity makes no progress; empty if it does.
    #[serde(default)]
    pub waiting_for: String,
    /// Whether its process ignores the `start_revision` of a recovery order, as do exactly those
    /// whose reports lack this field.
    #[serde(default = "true_if_absent")]
    pub ignores_start_revision: bool,
    /// Set while its process runs with `--auto-membership` and has no data.
    #[serde(default)]
    pub empty: Option<Confirmation>,
    #[serde(default)]
    pub stage: Stage,
    #[serde(default)]
    pub service: Service,
    /// The redacted `--restore-from` that a running member's cluster was restored from.
    #[serde(default)]
    pub restored_from: String,
    /// The `--initial-cluster` of a running member, ordered by name.
    #[serde(default)]
    pub list: Vec<Peer>,
    /// The peer URLs in the last list that it has received from `etcdutl resize`.
    #[serde(default)]
    pub admits: Vec<String>,
    /// Whether its process has let clients in. Unlike `service`, this outlasts an election.
    #[serde(default)]
    pub has_served: bool,
}

fn true_if_absent() -> bool {
    true
}

impl MemberReport {
    /// Reads a stopped member's WAL, and also returns its Raft log unless that is corrupt. Fails on
    /// an I/O error, or if no segment has the member's ID.
    pub fn of_log<'a>(
        fs: &'a dyn Fs,
        dir: &Path,
    ) -> Result<(MemberReport, Option<Log<'a>>), wal::Error> {
        let owner = Wal::owner(fs, dir)?;
        let own = MemberReport {
            cluster: owner.cluster_id,
            member: owner.node_id,
            ..MemberReport::default()
        };
        match Log::read(fs, dir) {
            Ok(log) => {
                Ok((MemberReport { last: Some(log.last), commit: log.commit, ..own }, Some(log)))
            }
            Err(error @ wal::Error::Io { .. }) => Err(error),
            Err(error) => {
                let fault = Some(Fault::Files(format!("its WAL is corrupt: {error}")));
                Ok((MemberReport { fault, ..own }, None))
            }
        }
    }

    /// Reads every row of a stopped member's backend. Fails for errors other than corruption, such
    /// as a backend of a later release.
    pub fn read_backend(
        &mut self,
        backend: Arc<dyn Backend>,
        log: Option<&Log>,
    ) -> Result<(), OpenError> {
        let config = apply::Config::new(MemberId(self.member), ClusterId(self.cluster));
        let mut machine = match StateMachine::open(backend.clone(), config) {
            Ok((machine, _)) => machine,
            Err(OpenError::Storage(error)) if !error.is_corruption() => return Err(error.into()),
            Err(error @ OpenError::OlderThanCluster(_)) => return Err(error),
            Err(error) => {
                self.note(Fault::Files(error.to_string()));
                return Ok(());
            }
        };

        let applied = machine.applied().0;
        self.compare_with_log(applied, log);
        let rows = count_corrupt_rows(&*backend)?;
        if rows > 0 {
            self.note(Fault::Rows(format!("{rows} backend rows are corrupt")));
        }

        self.read_state(&machine.shared(), applied);
        match self.read_recoveries(&*backend, &machine.shared()) {
            Err(error) if !error.is_corruption() => return Err(error.into()),
            _ => {}
        }

        let Some(log) = log else { return Ok(()) };
        let members = tail::membership(&machine.shared().membership(), applied, log);
        self.read_members(&members);
        self.expected = rejoin::expected(&self.recoveries, &members);
        // An entry cannot be applied if its result depends on a corrupt row.
        if matches!(self.fault, None | Some(Fault::Alarm)) {
            self.read_tail(&mut machine, log);
        }
        Ok(())
    }

    /// Notes a fault unless the backend's last entry is within the WAL.
    fn compare_with_log(&mut self, applied: u64, log: Option<&Log>) {
        if log.is_some_and(|log| applied < log.first) {
            self.note(Fault::Files(format!(
                "its backend is at index {applied}, which is before the start of its WAL"
            )));
        }
        if self.last.take_if(|last| last.index < applied).is_some() {
            self.note(Fault::Files(format!(
                "its WAL ends before index {applied}, which its backend has applied"
            )));
        }
    }

    /// Applies, in memory only, the entries that a crash has kept from reaching the backend. An
    /// entry that cannot be applied ends this early, and is reported by the recovery or the start
    /// that needs it.
    fn read_tail(&mut self, machine: &mut StateMachine, log: &Log) {
        let shared = machine.shared();
        let _ = tail::apply(machine, log, Until::Committed, None);
        self.revision = shared.store.revision();
        self.fault = has_corrupt_alarm(&shared, self.member).then_some(Fault::Alarm);
        let _ = tail::apply(machine, log, Until::Index(log.last.index), None);
        self.kubernetes |= has_kubernetes_keys(&shared);
    }

    /// Adds the recoveries that the backend has recorded, and the members that they still expect.
    pub fn read_recoveries(
        &mut self,
        backend: &dyn Backend,
        shared: &Shared,
    ) -> Result<(), backend::Error> {
        self.recoveries = record::load(&*backend.read()?, self.cluster)?;
        self.expected = rejoin::expected(&self.recoveries, &shared.membership());
        Ok(())
    }

    /// Adds the replicated state, which has the entries up to `applied`.
    pub fn read_state(&mut self, shared: &Shared, applied: u64) {
        self.applied = applied;
        self.commit = self.commit.max(applied);
        self.revision = shared.store.revision();
        if has_corrupt_alarm(shared, self.member) {
            self.note(Fault::Alarm);
        }
        self.kubernetes = has_kubernetes_keys(shared);
        self.read_members(&shared.membership());
    }

    fn read_members(&mut self, members: &Membership) {
        let started = members.members().filter(|member| !member.client_urls.is_empty());
        self.client_urls =
            started.map(|member| (member.id.0, member.client_urls.clone())).collect();
        self.members = members.members().map(Peer::from).collect();
        self.removed = members.removed().map(|id| id.0).collect();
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

    /// Returns whether its cluster has replaced `cluster`, by one recovery or several.
    pub fn supersedes(&self, cluster: u64) -> bool {
        self.cluster != cluster && self.removed.contains(&cluster)
    }
}

/// Verifies every row. An unreadable page ends the scan, and counts as one row.
fn count_corrupt_rows(backend: &dyn Backend) -> Result<u64, backend::Error> {
    let mut rows = 0;
    let mut next = Some(scrub::Position::default());
    while let Some(at) = next {
        let step = match scrub::step(backend, &at, SCRUB_BYTES) {
            Err(error) if error.is_corruption() => return Ok(rows + 1),
            step => step?,
        };
        rows += step.corrupt;
        next = step.next;
    }
    Ok(rows)
}

fn has_corrupt_alarm(shared: &Shared, member: u64) -> bool {
    shared.alarms().list(AlarmType::Corrupt as i32).any(|alarm| alarm.member_id == member)
}

fn has_kubernetes_keys(shared: &Shared) -> bool {
    let range = KeyRange::new("/registry/".into(), "/registry0".into());
    let query = RangeQuery { limit: 1, uncounted: true, keys_only: true, ..RangeQuery::new(range) };
    shared.store.range(&query).is_ok_and(|found| !found.kvs.is_empty())
}
