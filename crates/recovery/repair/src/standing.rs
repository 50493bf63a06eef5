//! The standing of a member: how far its log and store reach, which members it knows, what is damaged.

use std::{path::Path, sync::Arc};

use api::{
    etcdserverpb::AlarmType,
    ids::{ClusterId, MemberId},
    raftpb::Entry,
};
use apply::{OpenError, Shared, StateMachine};
use backend::{Backend, scrub};
use membership::Member;
use serde::{Deserialize, Serialize};
use vfs::Fs;
use wal::Wal;

/// The path on the peer port at which a member answers with its [`Standing`].
pub const PATH: &str = "/oxetcd/standing";
/// The query that has it find out first whether it reaches a quorum.
pub const QUORUM_QUERY: &str = "quorum";
/// The longest answer that is read: room for 100,000 removed members.
pub const ANSWER_BYTES_MAX: usize = 4 << 20;
/// Bytes of a store that are compared with their checksums before their memory is given back.
const SCRUB_BYTES: u64 = 16 << 20;

/// The last entry of a log. The order is that of raft's elections: the term counts first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// Its term.
    pub term: u64,
    /// Its index.
    pub index: u64,
}

/// A member as others know it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Its id.
    pub id: u64,
    /// Its name; empty until it has started.
    pub name: String,
    /// Its peer URLs.
    pub urls: Vec<String>,
    /// Whether it has no vote.
    pub is_learner: bool,
}

impl Peer {
    /// Returns its name, or its id while it has none.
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

/// The state of a member's process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// Its data dir was read.
    #[default]
    Stopped,
    /// It has answered.
    Running,
    /// It has answered, and a quorum has just confirmed a read of it.
    Serving,
}

/// The reason why a member's data cannot found a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Fault {
    /// Some rows of the store are lost. The member runs without them.
    #[error("{0}")]
    Rows(String),
    /// The log or the store is damaged so that the member cannot start.
    #[error("{0}")]
    Files(String),
    /// Its hash has differed from that of other members.
    #[error("it has the CORRUPT alarm")]
    Alarm,
    /// A database lies there that the next start makes the store.
    #[error(
        "its etcd database has not been converted yet: start oxetcd on it once, which does not \
         require quorum"
    )]
    Unopened,
}

/// The standing of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// Its cluster.
    pub cluster: u64,
    /// Its id.
    pub member: u64,
    /// Whether it runs.
    pub state: State,
    /// The end of its log; `None` when that cannot be read.
    pub last: Option<Position>,
    /// The last entry that it knows to be committed.
    pub commit: u64,
    /// The last entry in its store. The fields below are as of that entry.
    pub applied: u64,
    /// The revision of its store; 0 when that cannot be read.
    pub revision: i64,
    /// The members.
    pub members: Vec<Peer>,
    /// The ids of removed members, and of the clusters that this one was recovered from.
    pub removed: Vec<u64>,
    /// The first fault that was found.
    pub fault: Option<Fault>,
}

/// A log, read without a change.
pub struct Log {
    /// The index of its newest snapshot.
    pub first: u64,
    /// The entries after that.
    pub entries: Vec<Entry>,
    /// Its end.
    pub last: Position,
    /// The highest term that its member has heard of.
    pub term: u64,
    pub(crate) commit: u64,
}

impl Log {
    /// Reads what a start would read.
    pub fn read(fs: &dyn Fs, dir: &Path) -> Result<Log, wal::Error> {
        let newest = Wal::newest_snapshots(fs, dir)?.into_iter().max_by_key(|at| at.index);
        let at = newest.ok_or(wal::Error::SnapshotNotFound)?;
        let wal::Recovered { entries, hard_state, .. } = Wal::read_only(fs, dir, &at)?;
        let (term, index) = entries.last().map_or((at.term, at.index), |e| (e.term, e.index));
        let (last, term) = (Position { term, index }, term.max(hard_state.term));
        Ok(Log { first: at.index, entries, last, term, commit: hard_state.commit })
    }
}

impl Standing {
    /// Begins with a stopped member's log. Fails when the system refuses, or no segment names its owner.
    /// Also returns the index that the store must have reached.
    pub fn of_log(fs: &dyn Fs, dir: &Path) -> Result<(Standing, u64), wal::Error> {
        let owner = Wal::owner(fs, dir)?;
        let own =
            Standing { cluster: owner.cluster_id, member: owner.node_id, ..Standing::default() };
        match Log::read(fs, dir) {
            Ok(log) => {
                Ok((Standing { last: Some(log.last), commit: log.commit, ..own }, log.first))
            }
            Err(error @ wal::Error::Io { .. }) => Err(error),
            Err(error) => {
                let fault = Some(Fault::Files(format!("its WAL is corrupt: {error}")));
                Ok((Standing { fault, ..own }, 0))
            }
        }
    }

    /// Adds a stopped member's store, of which every row is read; its log begins after `first`. Fails for
    /// what is no damage, such as a store of a later release.
    pub fn read_store(&mut self, backend: Arc<dyn Backend>, first: u64) -> Result<(), OpenError> {
        let config = apply::Config::new(MemberId(self.member), ClusterId(self.cluster));
        let machine = match StateMachine::open(backend.clone(), config) {
            Ok((machine, _)) => machine,
            Err(OpenError::Storage(error)) if !error.is_damage() => return Err(error.into()),
            Err(error @ OpenError::OlderThanCluster(_)) => return Err(error),
            Err(error) => {
                self.note(Fault::Files(error.to_string()));
                return Ok(());
            }
        };
        let applied = machine.applied().0;
        if applied < first {
            self.note(Fault::Files(format!(
                "its backend is at index {applied}, which is before the start of its WAL"
            )));
        }
        if self.last.take_if(|last| last.index < applied).is_some() {
            self.note(Fault::Files(format!(
                "its WAL ends before index {applied}, which its backend has applied"
            )));
        }
        let (mut next, mut rows) = (Some(scrub::Position::default()), 0);
        while let Some(at) = next {
            (next, rows) = match scrub::step(&*backend, &at, SCRUB_BYTES) {
                Ok(step) => (step.next, rows + step.damaged),
                Err(error) if error.is_damage() => (None, rows + 1),
                Err(error) => return Err(error.into()),
            };
        }
        if rows > 0 {
            self.note(Fault::Rows(format!("{rows} backend rows are corrupt")));
        }
        self.read_state(&machine.shared(), applied);
        Ok(())
    }

    /// Adds the replicated state, which has the entries up to `applied`.
    pub fn read_state(&mut self, shared: &Shared, applied: u64) {
        (self.applied, self.commit) = (applied, self.commit.max(applied));
        self.revision = shared.store().revision();
        let own = self.member;
        if shared.alarms().list(AlarmType::Corrupt as i32).any(|alarm| alarm.member_id == own) {
            self.note(Fault::Alarm);
        }
        let members = shared.membership();
        self.members = members.members().map(Peer::from).collect();
        self.removed = members.removed().map(|id| id.0).collect();
    }

    /// Records a fault, unless there is one already.
    pub fn note(&mut self, fault: Fault) {
        self.fault.get_or_insert(fault);
    }

    /// Returns its own entry among the members; a removed member has none.
    pub fn own(&self) -> Option<&Peer> {
        self.members.iter().find(|peer| peer.id == self.member)
    }

    /// Tells whether its cluster has taken the place of `cluster`, by one recovery or several.
    pub fn supersedes(&self, cluster: u64) -> bool {
        self.cluster != cluster && self.removed.contains(&cluster)
    }
}
