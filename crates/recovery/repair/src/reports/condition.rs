//! A member's condition. Two types describe its process, and two its data.
//!
//! | Type | Question | Kept |
//! |---|---|---|
//! | [`Activity`] | Does the process take part in Raft, and if not, what does it do? | Reported |
//! | [`Service`] | Does it let clients in? | Reported |
//! | [`Stage`] | Has the cluster of its data finished forming? | Stored and reported |
//! | [`Hold`] | Why must the next start not use the data? | Stored |
//!
//! The last three change only with `--auto-membership`. None follows from another: a new cluster
//! has a quorum before it lets clients in, and a member can be removed at any stage.
//!
//! The steps in `life/step.rs` are private to one start. Each shows itself as an [`Activity`].

use std::fmt;

use serde::{Deserialize, Serialize};

/// What a member's process is doing. It takes part in Raft only in the first two cases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Activity {
    /// It has not been asked for its quorum, or has none.
    Running,
    /// A quorum has just confirmed one of its reads.
    InQuorum,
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
    /// It has no process, is starting, or does something that this release does not know.
    #[default]
    #[serde(other)]
    Stopped,
}

impl fmt::Display for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Activity::Claiming | Activity::Recovering => "recovering the cluster",
            Activity::Healing => "waiting to be replaced",
            Activity::Fenced | Activity::Empty => "waiting to rejoin",
            Activity::Waiting => "waiting for its cluster",
            Activity::Stopped => "starting",
            Activity::Running | Activity::InQuorum => "running",
        })
    }
}

/// Reads and writes the [`Activity`] of a report, in the fields that 0.1.0 has for it.
pub(super) mod state {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Activity;

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "state")]
    enum State {
        Running,
        Serving,
        Stopped { activity: Activity },
    }

    pub(crate) fn serialize<S: Serializer>(activity: &Activity, to: S) -> Result<S::Ok, S::Error> {
        let state = match *activity {
            Activity::Running => State::Running,
            Activity::InQuorum => State::Serving,
            activity => State::Stopped { activity },
        };
        state.serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Activity, D::Error> {
        Ok(match State::deserialize(from)? {
            State::Running => Activity::Running,
            State::Serving => Activity::InQuorum,
            State::Stopped { activity } => activity,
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
