//! The errors of planning a restore, with the nearest restore points as alternatives.

use std::fmt;

use api::ids::RaftIndex;

use super::Target;
use crate::names::{FullBackup, Timeline};

/// A state that can be restored. Its timeline and index identify it exactly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    pub timeline: Timeline,
    /// The last entry that the state contains.
    pub index: RaftIndex,
    /// Its revision, or a lower bound if only object names were read.
    pub revision: i64,
    /// The latest time at which it is known to have been current, in Unix milliseconds.
    pub time_ms: u64,
}

impl Point {
    pub fn of_full_backup(timeline: Timeline, full_backup: &FullBackup) -> Point {
        Point {
            timeline,
            index: full_backup.index,
            revision: full_backup.revision,
            time_ms: full_backup.time_ms,
        }
    }
}

/// Shows the flags that restore the point, and what they restore. The alternate form shows the
/// value of `--restore-from` instead.
impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Point { timeline, index, revision, time_ms } = self;
        let time = Moment(*time_ms);
        match f.alternate() {
            true => write!(f, "index:{index}@{timeline}")?,
            false => write!(f, "--timeline {timeline} --index {index}")?,
        }
        write!(f, "  (revision {revision}, {time})")
    }
}

/// The restore points on either side of a target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Nearest {
    /// The last point before the target. It may lack writes that the target has.
    pub before: Option<Point>,
    /// The first point after the target. It may have writes that the target lacks.
    pub after: Option<Point>,
}

impl fmt::Display for Nearest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match f.alternate() {
            true => "To accept a nearby restore point, set --restore-from to it:",
            false => "To accept a nearby restore point, pass its flags instead of the target:",
        })?;
        for (label, point) in [("earlier:", self.before), ("later:  ", self.after)] {
            let Some(point) = point else { continue };
            write!(f, "\n  {label} ")?;
            fmt::Display::fmt(&point, f)?;
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("it is before the earliest restore point")]
    TooEarly,
    /// Entries are missing at the target, or before the last entries.
    #[error("the backup has a gap, because segments are missing or have expired")]
    Gap,
    /// The target is after the last entry or timestamp.
    #[error("the backup ends before it")]
    TooLate,
    #[error("that time is in the future (a time without a zone is read as UTC)")]
    Future,
    /// The entries around the target have no exact timestamps.
    #[error(
        "the writes around that time have no exact timestamps, because the leader changed or \
         restarted before it uploaded them, or its clock was wrong"
    )]
    NoTimestamps,
    /// A timestamp next to the target contradicts the current time or another timeline.
    #[error(
        "the leader's clock was ahead or went back, so the timestamps around that time are \
         unreliable"
    )]
    ClockJumped,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlanError {
    /// There is no complete full backup, or none in the requested timeline.
    Nothing,
    Unreachable {
        target: Target,
        reason: Reason,
        nearest: Box<Nearest>,
    },
    Ambiguous {
        target: Target,
        why: &'static str,
        /// A line for each timeline, which begins with its name.
        choices: Vec<String>,
    },
}

impl std::error::Error for PlanError {}

/// The alternate form advises values of `--restore-from` instead of the tools' flags.
impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PlanError::Nothing => {
                f.write_str("no backup found: there is no complete full backup to restore from")
            }
            PlanError::Unreachable { target, reason, nearest } => {
                write!(f, "cannot restore {target}: {reason}. ")?;
                fmt::Display::fmt(nearest, f)
            }
            PlanError::Ambiguous { target, why, choices } => {
                let (advice, prefix) = match f.alternate() {
                    true => ("End the target in --restore-from, before any @URL,", "@"),
                    false => ("Select a timeline", "--timeline "),
                };
                write!(f, "cannot restore {target}: it is ambiguous, because {why}. ")?;
                write!(f, "{advice} with one of:")?;
                choices.iter().try_for_each(|choice| write!(f, "\n  {prefix}{choice}"))
            }
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Latest => f.write_str("the latest state"),
            Target::Time(time_ms) => write!(f, "the state as of {}", Moment(*time_ms)),
            Target::Revision(revision) => write!(f, "revision {revision}"),
            Target::Index(index) => write!(f, "the state after entry {index}"),
        }
    }
}

/// Shows a time in Unix milliseconds in the format of RFC 3339.
#[derive(Clone, Copy, Debug)]
pub struct Moment(pub u64);

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unix_ns = i64::try_from(self.0).unwrap_or(i64::MAX).saturating_mul(1_000_000);
        f.write_str(&go_text::moment::format(unix_ns))
    }
}
