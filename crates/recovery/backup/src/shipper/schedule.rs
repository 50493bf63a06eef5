//! Decides when the backup is listed, and how much of it.
//!
//! In a versioned bucket, a listing has to pass over every deleted name in its range, and a busy
//! timeline has a million of them. Between audits, listings therefore skip the part of the timeline
//! that no longer changes.

use api::ids::RaftIndex;

use super::context::Context;
use crate::names::{Object, ROOT, Timeline};

#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// When the last successful listing began.
    pub(super) listed_ms: Option<u64>,
    /// When to list next, and when to list the whole prefix.
    pub(super) list_at_ms: u64,
    pub(super) audit_at_ms: u64,
    /// See [`Schedule::include`].
    pub(super) changed: Option<RaftIndex>,
    /// Whether this member has stored an idle marker since the last listing.
    pub(super) has_idled: bool,
}

impl Schedule {
    pub(super) fn list_by(&mut self, latest_ms: u64) {
        self.list_at_ms = self.list_at_ms.min(latest_ms);
    }

    /// Makes the next listing include the segments from an entry on.
    pub(super) fn include(&mut self, from: RaftIndex) {
        self.changed = Some(self.changed.unwrap_or(from).min(from));
    }
}

/// The names that one listing covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    /// These do not overlap, and must be listed in this order.
    pub ranges: Vec<NameRange>,
    /// If earlier segments are skipped, the timeline and the entry at which the listed ones begin.
    pub tail: Option<(Timeline, RaftIndex)>,
}

/// The names that begin with `prefix` and sort after `after`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameRange {
    pub prefix: String,
    pub after: String,
}

impl Scope {
    /// The whole backup.
    pub fn all() -> Scope {
        Scope::after(String::new())
    }

    /// A timeline and all newer ones, which have later names.
    pub(super) fn since(timeline: Timeline) -> Scope {
        Scope::after(timeline.prefix())
    }

    fn after(after: String) -> Scope {
        Scope { ranges: vec![NameRange { prefix: ROOT.to_owned(), after }], tail: None }
    }

    /// What can be new in a timeline: its full backups, this member's idle markers, its newest
    /// segments, and everything that sorts after those.
    pub(super) fn routine(cx: &mut Context, timeline: Timeline) -> Scope {
        let changed = cx.schedule.changed.take();
        let has_idled = std::mem::take(&mut cx.schedule.has_idled);
        let Some(settled) = settled(cx, timeline) else { return Scope::since(timeline) };
        let from = changed.unwrap_or(settled).min(settled);

        let mut ranges =
            vec![NameRange { prefix: timeline.full_backup_prefix(), after: String::new() }];
        if has_idled {
            let oldest = cx.listing.contents(timeline).and_then(|it| it.idle.first());
            let mut after = match oldest {
                Some(idle) => Object::Idle(timeline, *idle).to_string(),
                None => format!("{}{:016x}-", timeline.idle_prefix(), from.0),
            };
            // A name sorts after its own beginning.
            after.pop();
            ranges.push(NameRange { prefix: timeline.idle_prefix(), after });
        }
        let after = format!("{}{:016x}", timeline.log_prefix(), from.0);
        ranges.push(NameRange { prefix: ROOT.to_owned(), after });
        Scope { ranges, tail: Some((timeline, from)) }
    }

    pub fn contains(&self, name: &str) -> bool {
        self.ranges.iter().any(|range| name.starts_with(&range.prefix) && *name > *range.after)
    }
}

/// The entry before which no new segment is expected to begin, if the timeline has segments and a
/// full backup.
fn settled(cx: &Context, timeline: Timeline) -> Option<RaftIndex> {
    let contents = cx.listing.contents(timeline)?;
    let restorable = contents.reach(cx.listing.newest_full_backup(timeline)?.index);

    // Nothing is merged across a final segment.
    let outer = cx.listing.layers(timeline).outer;
    let last = (1..outer.len()).rfind(|at| cx.settings.merge.is_final(&outer, *at));
    let merged = last.map_or(outer.first()?.0.first, |at| outer[at].0.last);

    // A gap may still be filled.
    let open = cx.open_end(timeline, contents).map_or(restorable, |end| end.last);
    Some(merged.min(restorable).min(open))
}
