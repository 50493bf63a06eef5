//! Decides when to take a full backup, and when to publish it.
//!
//! The name of a full backup has no checksum, and a cluster that was rolled back can reach the same
//! index and term with other entries. A full backup is therefore published once a listed segment
//! reaches it, by whose name the next leader can tell the two apart.

use mutants::{Mutant, is_on};

use super::{
    active::ActiveTimeline,
    calls::Call,
    context::Context,
    event::{Snapshot, Work},
    settings::Settings,
    status::Aspect,
};
use crate::{catalog::Contents, names::Timeline};

#[derive(Debug, Default)]
pub(super) struct FullBackups {
    /// A full backup was requested, or is needed because something is missing.
    pub(super) is_wanted: bool,
    /// Until this time, the last full backup may not be listed yet.
    listed_by_ms: u64,
    waiting: Option<Waiting>,
}

/// A full backup that waits for its segment.
#[derive(Debug)]
struct Waiting {
    snapshot: Box<Snapshot>,
    /// The segment was uploaded, and a listing was requested to show it.
    is_shipped: bool,
}

impl FullBackups {
    /// Notes a gap that only a full backup can close, unless the last one may have done so.
    pub(super) fn note_gap(&mut self, now_ms: u64) {
        self.is_wanted |= self.listed_by_ms <= now_ms;
    }

    pub(super) fn note_new_timeline(&mut self) {
        self.listed_by_ms = 0;
    }

    /// Takes a full backup if one was requested, if there is none, if the last one is old or far
    /// behind, or if a corrupt segment follows it.
    pub(super) fn take(&mut self, cx: &mut Context, timeline: Timeline, has_corruption: bool) {
        let Some(contents) = cx.listing.contents(timeline) else { return };
        let is_needed = has_corruption || is_due(cx, contents);
        if !(self.is_wanted || is_needed && self.listed_by_ms <= cx.now_ms)
            || !cx.member.state.leads
            || cx.member.is_stopping
            || cx.calls.has(Aspect::FullBackup)
            || self.waiting.is_some()
        {
            return;
        }
        if !cx.errors.may_try(Aspect::FullBackup, cx.now_ms) {
            return cx.list_soon();
        }

        self.is_wanted = false;
        let work = Work::FullBackup { timeline, clock_ahead_ms: cx.member.clocks.ahead_ms() };
        let limit_ms =
            cx.settings.full_backup_limit_ms + Settings::transfer_ms(cx.member.state.backend_bytes);
        cx.calls.ask(Call::FullBackup, work, cx.now_ms + limit_ms);
    }

    pub(super) fn uploaded(&mut self, snapshot: Box<Snapshot>) {
        self.waiting = Some(Waiting { snapshot, is_shipped: false });
    }

    /// Abandons a full backup that still waits. Retention deletes its snapshot.
    pub(super) fn leave(&mut self) {
        self.waiting = None;
    }

    /// Publishes the waiting full backup, or has its segment uploaded and listed without delay.
    pub(super) fn publish(&mut self, cx: &mut Context, active: &mut ActiveTimeline) {
        let Some(mut waiting) = self.waiting.take() else { return };
        let index = waiting.snapshot.full_backup.index;

        let is_reached = cx.listing.reaching(active.timeline, index).any(|it| active.knows(it));
        // While the WAL is reported as unreadable, only full backups advance the restore point.
        let is_unreachable = cx.errors.problems(cx.now_ms).any(|it| it.aspect == Aspect::Wal);
        if is_reached || is_unreachable || is_on(Mutant::FullBackupAhead) {
            return cx.ask(Call::FullBackup, Work::Publish(waiting.snapshot));
        }

        active.hurry(cx, index);
        if !waiting.is_shipped && index <= active.shipped() {
            waiting.is_shipped = true;
            cx.list_now();
        }
        self.waiting = Some(waiting);
    }

    pub(super) fn done(&mut self, cx: &mut Context) {
        cx.counters.full_backups += 1;
        self.is_wanted = false;
        self.listed_by_ms = cx.now_ms + cx.settings.late_ms;
        cx.list_now();
    }
}

/// Publishes a full backup whose upload has outlasted its request, if a segment reaches it.
/// Otherwise, frequent elections would leave a large backend without full backups.
pub(super) fn publish_late(cx: &mut Context, snapshot: Box<Snapshot>) {
    if cx.listing.reaching(snapshot.timeline, snapshot.full_backup.index).next().is_some() {
        cx.calls.send(Work::Publish(snapshot), cx.now_ms + cx.settings.request_ms);
    }
}

fn is_due(cx: &Context, contents: &Contents) -> bool {
    let Some((newest, bytes)) = contents.full_backups.last_key_value() else { return true };
    let (chain, _) = contents.chain(newest.index, |_| false);
    let after = chain.iter().filter(|(segment, _)| newest.index < segment.first);
    let bytes_after: u64 = after.map(|(_, bytes)| bytes).sum();

    // A full backup from a clock that was ahead must not postpone all later ones.
    let mut ages_ms =
        contents.full_backups.keys().map(|it| it.time_ms.abs_diff(cx.member.time_ms()));
    bytes_after > cx.settings.full_backup_after_bytes.max(*bytes)
        || ages_ms.all(|age_ms| age_ms >= cx.settings.full_backup_every_ms)
}
