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

use serde::{Deserialize, Deserializer, Serialize};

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
    /// It has no process, is starting, or does something that this build does not know.
    #[default]
    #[serde(other, rename = "None")]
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

/// The two fields in which a report has its [`Activity`].
#[derive(Deserialize)]
pub(super) struct ActivityFields {
    pub(super) state: StateField,
    /// It counts only while the member is stopped.
    #[serde(default)]
    pub(super) activity: Activity,
}

#[derive(Serialize, Deserialize)]
pub(super) enum StateField {
    Stopped,
    Running,
    Serving,
}

impl Activity {
    pub(super) fn to_fields(self) -> ActivityFields {
        let state = match self {
            Activity::Running => StateField::Running,
            Activity::InQuorum => StateField::Serving,
            activity => return ActivityFields { state: StateField::Stopped, activity },
        };
        ActivityFields { state, activity: Activity::Stopped }
    }

    pub(super) fn from_fields<'de, D: Deserializer<'de>>(fields: D) -> Result<Activity, D::Error> {
        let ActivityFields { state, activity } = ActivityFields::deserialize(fields)?;
        Ok(match (state, activity) {
            (StateField::Running, _) => Activity::Running,
            (StateField::Serving, _) => Activity::InQuorum,
            (StateField::Stopped, Activity::Running | Activity::InQuorum) => Activity::Stopped,
            (StateField::Stopped, activity) => activity,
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
