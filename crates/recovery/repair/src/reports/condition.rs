//! A member's condition.

use std::fmt;

use serde::{Deserialize, Serialize};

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

/// How close a running member is to serving clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Service {
    /// It has no leader, has not finished starting, or lacks `--auto-membership`.
    #[default]
    None,
    /// It serves unless its next review objects. It reports this before it asks the others, so
    /// that of two rivals at least one sees the other.
    Imminent,
    Serving,
}

/// How far a member knows its cluster to have formed. It is stored before it is reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stage {
    /// No client has been served, so the member may abandon its data.
    Forming,
    /// The member keeps its data, because another one may have begun to serve.
    Sealed,
    #[default]
    Formed,
}

/// The reason why a member does not start on its data. It is stored with that data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hold {
    /// The data has no write of a client, and its cluster cannot continue. The member is empty.
    Abandoned,
    /// The member was removed. It keeps the data until its cluster admits it again.
    Removed,
    /// The member with this name has served an unrelated cluster. A caller is named by its
    /// URLs.
    Rival(String),
}
