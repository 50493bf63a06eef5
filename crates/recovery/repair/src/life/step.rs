//! The steps that a member takes before it opens its data.

use super::{Notes, Standing};
use crate::{
    readers::summary::Summary,
    reports::{Fault, MemberReport},
    rules::{advice::Advice, fence::Fence},
};

/// The end of a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opening {
    /// Whether the member starts with corrupt rows, because it cannot heal yet.
    pub is_corrupt: bool,
}

#[derive(Debug)]
pub(super) enum StartStep {
    /// It completes a swap or carries out a recovery order, and reads its notes.
    Examining,
    /// It looks at which files it has.
    Inspecting(Notes),
    /// It reads all of its data.
    Verifying(Notes),
    /// It waits for an operator to change its data dir. Without a report, it shows a brief one.
    Held(Option<MemberReport>, Advice),
    /// It has no data, and lacks `--auto-membership`.
    Empty,
    /// It has no data, and founds or joins a cluster.
    Entering,
    /// It was removed, and joins its cluster again.
    Returning(MemberReport, Standing),
    /// It waits until the member with this name no longer belongs to an unrelated cluster.
    Outwaiting(MemberReport, String),
    /// It is corrupt, and asks to be replaced.
    Healing(MemberReport, Fault),
    /// It is fenced, and asks the recovered cluster to add it.
    Rejoining(MemberReport, Box<Fence>, Option<Summary>),
    Opening(Opening),
}

pub(super) const OPEN: StartStep = StartStep::Opening(Opening { is_corrupt: false });
