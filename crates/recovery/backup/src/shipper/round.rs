//! A round of the shipper: it lists the backup, and passes the listing from one job to the next.
//!
//! 1. `list` requests the listing. Usually that covers only what can be new (`schedule.rs`). An
//!    *audit* lists the whole backup, as does a member that has yet to find its place in it.
//! 2. `listed` updates the cached listing. If one that skipped segments shows a new gap among the
//!    known ones, or no longer leads to the restore point, the round starts again as an audit.
//! 3. `review` (`join.rs`) compares the listed timelines with the Raft log, and joins or begins
//!    one. A member that writes none takes its restore point from the listing, and is done.
//! 4. `find_missing` has the leader upload again what the listing should have shown by now.
//! 5. `settle` reads new segments back, determines the restore point and what the WAL must keep,
//!    and starts full backups and upkeep. It runs again after each read of segments.
//!
//! For example, a leader's timeline has a full backup, and is confirmed up to entry 100:
//!
//! ```text
//!                                              restore point   WAL kept from
//! 101-110 and 111-120 are uploaded             100             100
//! they are combined, and 101-120 is listed     100             100
//! 101-120 is read back                         120             120
//! ```
//!
//! Entry 120 itself stays in the WAL, because a leader recognizes its timeline by that entry. The
//! restore point is derived in every round, so it moves back if an object that it needs is lost.

use api::ids::RaftIndex;
use mutants::{Mutant, is_on};

use super::{Aspect, Scope, Shipper, Work, calls::Call, compare::Review, confirm};
use crate::{
    catalog::{Catalog, Contents},
    names::{FullBackup, Segment},
};

/// A former leader's last upload is awaited for this many request timeouts.
const LATE_UPLOAD_REQUESTS: u64 = 3;

impl Shipper {
    /// Requests a listing if one is due.
    pub(super) fn list(&mut self) {
        let is_audit = self.cx.schedule.audit_at_ms <= self.cx.now_ms;
        let has_news = self.cx.member.writes()
            || self.cx.member.state.committed > self.point.index.min(self.hold)
            || self.cx.errors.get(Aspect::List).is_some()
            || self.is_suspect();
        if self.cx.schedule.list_at_ms > self.cx.now_ms
            || !(has_news || is_audit)
            || !self.cx.errors.may_try(Aspect::List, self.cx.now_ms)
            || self.comparisons.review.is_some()
            || self.cx.calls.any(|call| matches!(call, Call::List { .. } | Call::Begin { .. }))
        {
            return;
        }
        if let Some(active) = &mut self.active
            && self.cx.member.state.leads
            && active.confirmations.combine(&mut self.cx)
        {
            return;
        }

        let is_placed = self.active.as_ref().map_or(!self.cx.member.writes(), |active| {
            self.cx.listing.newest_full_backup(active.timeline).is_some()
        });
        let own = self.identity.timeline.filter(|_| is_placed && !is_audit);
        let mut scope = own.map_or_else(Scope::all, |own| Scope::routine(&mut self.cx, own));

        // A former leader may still upload the entries that show an older timeline to be this
        // cluster's. It soon gives up, and the audit finds anything later.
        if let Some(rival) = self.identity.undecided_rival(&self.cx.listing.catalog)
            && own.is_some_and(|own| rival <= own)
            && self.cx.member.state.leads
            && self.cx.member.led_ms < LATE_UPLOAD_REQUESTS * self.cx.settings.request_ms
            && !is_on(Mutant::LateUploadUnlisted)
        {
            scope = Scope::since(rival);
        }

        let limit_ms = if own.is_some() {
            self.cx.settings.request_ms
        } else {
            self.cx.settings.full_backup_limit_ms
        };
        let work = Work::List { scope: scope.clone() };
        self.cx.calls.ask(
            Call::List { began_ms: self.cx.now_ms, scope },
            work,
            self.cx.now_ms + limit_ms,
        );
        self.cx.schedule.list_at_ms = self.cx.now_ms + self.point.steadiness.follow_ms(&self.cx);
    }

    pub(super) fn listed(&mut self, scope: &Scope, objects: Vec<(String, u64)>, began_ms: u64) {
        let ends = |shipper: &Shipper| {
            let contents = scope.tail.and_then(|(own, _)| shipper.cx.listing.contents(own));
            contents.map(Contents::ends).unwrap_or_default()
        };
        let before = ends(self);
        let full_backup = self.written_full_backup();
        self.cx.listing.update(scope, objects);
        if self.written_full_backup() < full_backup
            && let Some(active) = &mut self.active
        {
            // A restore now needs earlier segments, which no leader may have read back.
            let presumed = &mut active.confirmations.presumed;
            *presumed = confirm::presumed(&self.cx.listing, active.timeline).min(*presumed);
        }

        let has_point = self.has_point_in(&self.cx.listing.catalog);
        if let Some((_, from)) = scope.tail
            && (!has_point || has_new_gap(&before, &ends(self), from))
        {
            // The missing entries may have been merged into an object before the listed part.
            self.cx.schedule.audit_at_ms = self.cx.now_ms;
            self.cx.list_now();
            return;
        }

        let is_complete = *scope == Scope::all();
        if is_complete {
            self.cx.schedule.audit_at_ms = self.cx.now_ms + self.cx.settings.audit_ms;
            self.upkeep.is_audited = true;
        }
        self.safeguards.find_vanished(&mut self.cx, self.active.is_some());
        self.cx.schedule.listed_ms = Some(began_ms);
        self.comparisons.begin(Review { began_ms, is_complete });

        // A review can be inconclusive or interrupted, so a loss does not wait for it.
        if !has_point || self.written_full_backup() < full_backup {
            self.determine_point(false);
        }
    }

    fn written_full_backup(&self) -> Option<FullBackup> {
        self.cx.listing.newest_full_backup(self.active.as_ref()?.timeline)
    }

    /// Whether the objects in a catalog lead to the restore point.
    fn has_point_in(&self, catalog: &Catalog) -> bool {
        let reach = self.identity.own_lineage(catalog).iter().rev().find_map(|timeline| {
            let contents = catalog.timelines.get(timeline)?;
            Some(contents.reach(contents.full_backups.keys().next_back()?.index))
        });
        self.point.index <= reach.unwrap_or_default()
    }

    /// Uploads the markers that the listing lacks, and returns whether it had all.
    pub(super) fn put_markers(&mut self) -> bool {
        let Some(active) = &mut self.active else { return false };
        active.markers.add(self.safeguards.facts());
        let addresses = self.identity.addresses_to_mark(&self.cx.listing.catalog);
        let is_marked = active.markers.upload(&mut self.cx, &addresses);
        if is_marked {
            self.identity.proven = Some(active.timeline);
        }
        is_marked
    }

    /// Replaces the markers and entries that a listing should have shown.
    pub(super) fn find_missing(&mut self, began_ms: u64) {
        self.upkeep.is_marked = self.put_markers();
        let Some(active) = &mut self.active else { return };
        if active.find_missing(&mut self.cx, began_ms, self.hold) {
            self.full_backups.note_gap(self.cx.now_ms);
        }
    }

    /// Starts the work that follows from a listing, or from segments that were read back since.
    pub(super) fn settle(&mut self) {
        let Some(active) = &self.active else { return };
        let timeline = active.timeline;
        let layers = self.cx.listing.layers(timeline);
        let is_current = active.confirmations.read_back(&mut self.cx, &layers);

        // Without a confirmed segment, other members could not join the timeline, and a full backup
        // would probably fail when it is read back.
        if let Some(end) = self.determine_point(is_current) {
            // The next leader must find the entry that the timeline ends with in its WAL.
            if self.cx.listing.newest_full_backup(timeline).is_some() {
                let is_eager = is_on(Mutant::LogReleasedUnseen);
                self.hold = if is_eager { self.hold.max(end) } else { end };
                self.notes.forget_before(end);
            }
            let has_corruption = self.point.blocking_corruption(&self.cx, Some(timeline)).is_some();
            self.full_backups.take(&mut self.cx, timeline, has_corruption);
        }

        let hold = self.hold();
        if let Some(active) = &self.active {
            let addresses = self.identity.addresses_to_mark(&self.cx.listing.catalog);
            self.upkeep.start(&mut self.cx, active, &layers, &addresses, hold);
        }
    }

    /// Determines the restore point; `is_current` if nothing in the last listing remains to be
    /// read. Returns the first entry in the WAL at which the confirmed segments of the written
    /// timeline end.
    pub(super) fn determine_point(&mut self, is_current: bool) -> Option<RaftIndex> {
        let keeps_point =
            is_on(Mutant::LostPointReported) && !self.has_point_in(&self.cx.listing.unfiltered());
        let Shipper { cx, point, safeguards, .. } = self;
        let active = self.active.as_ref();
        let contents = active.and_then(|active| active.confirmations.contents(&cx.listing));
        let confirmed = active.map(|active| active.timeline).zip(contents.as_ref());

        // Only a leader reads segments back. Other members, including a former leader, rely on the
        // listing.
        let leads = cx.member.state.leads;
        let own = self.identity.own_lineage(&cx.listing.catalog);
        if !keeps_point {
            point.determine(cx, &own, confirmed.filter(|_| leads));
        }
        point.commits.forget_through(point.index.min(self.hold));
        if is_current {
            point.current_ms = cx.schedule.listed_ms.unwrap_or(0);
        }

        // After a failed test restore, the leader takes a full backup, which depends on no stored
        // object.
        let failed_ms = safeguards.find_failed_restore(cx, point.timeline);
        self.full_backups.is_wanted |= leads && failed_ms > Some(point.full_backup_time_ms);
        if let Some(timeline) = point.timeline {
            let is_marked = active.is_none_or(|active| active.markers.are_in(&cx.listing.catalog));
            safeguards.note_backed_up(timeline, is_marked);
        }

        let (timeline, contents) = confirmed?;
        cx.open_end(timeline, contents).map(|end| end.last)
    }
}

/// Whether a listing that began with the entry `from` has a new gap there, or among the segments
/// that were known. The arguments are the results of [`Contents::ends`]. A later gap is an upload
/// that the next one has overtaken.
fn has_new_gap(before: &[Segment], after: &[Segment], from: RaftIndex) -> bool {
    let known = before.last().map_or(from, |end| end.last).max(from.next());
    let gaps = |ends: &[Segment]| ends.iter().rev().skip(1).filter(|end| end.last < known).count();
    gaps(after) > gaps(before)
}
