//! Passes the result of each request to the job that made it.

use api::raftpb::Entry;
use bytes::Bytes;
use mutants::{Mutant, is_on};

use super::{
    Aspect, Response, Shipper,
    active::{ActiveTimeline, CutError},
    calls::Call,
};
use crate::names::Segment;

impl Shipper {
    pub(super) fn handle_response(&mut self, call: Call, response: Response) {
        if let Call::Idle(marker) = call {
            if let (Some(marker), Response::Done) = (marker, response) {
                self.idle.uploaded(&mut self.cx, marker);
            }
            return;
        }
        if let Response::Failed(error) = response {
            return self.failed(call, error);
        }
        if let Response::Snapshot(snapshot) = response {
            // An earlier error, and with it the growing pause, lasts until this is published.
            return self.full_backups.uploaded(snapshot);
        }

        self.cx.errors.clear(call.aspect());
        match (call, response) {
            (Call::List { began_ms, scope }, Response::Listing(objects)) => {
                self.listed(&scope, objects, began_ms);
            }
            (Call::Compare { timeline, end }, Response::Entries(entries))
                if !entries.is_empty() =>
            {
                self.comparisons.compared(&mut self.identity, timeline, end, &entries[0]);
            }
            (Call::Compare { end, .. }, Response::Gone) => self.cx.member.purged(end.last),
            (Call::Begin { timeline, origins }, Response::Entries(entries))
                if !entries.is_empty() =>
            {
                self.begun(timeline, &origins, &entries[0]);
            }
            (Call::Compare { .. } | Call::Begin { .. }, Response::Entries(_) | Response::Gone) => {
                self.comparisons.review = None;
                self.retry_review();
            }

            (Call::Read, Response::Entries(entries)) => self.cut(&entries),
            (Call::Read, Response::Gone) => self.gone(),
            (Call::Put(segment), Response::Stored(pack)) => self.put_done(segment, pack),
            (Call::Mark, Response::Done) => {
                if !self.cx.calls.has(Aspect::Marker) {
                    self.cx.list_now();
                }
            }
            (Call::FullBackup, Response::FullBackup(_)) => self.full_backups.done(&mut self.cx),

            (Call::MergeNewest(parts) | Call::MergeStored(parts), Response::Done) => {
                if let Some(active) = &self.active {
                    self.upkeep.merged(&mut self.cx, active.timeline, &parts);
                }
            }
            (Call::Confirm(segments) | Call::ReadMerged(segments), Response::Done) => {
                if let Some(active) = &mut self.active {
                    active.confirmations.read.extend(segments);
                }
                self.settle();
            }
            (
                Call::Confirm(_) | Call::ReadMerged(_) | Call::MergeStored(_),
                Response::Corrupt(segment, why),
            ) => {
                self.found_corrupt(segment, why);
            }
            (Call::Verify, Response::Done) => self.upkeep.verified(&mut self.cx, true),
            (Call::Delete(names), Response::Deleted { refused }) => {
                self.upkeep.deleted(&mut self.cx, &names, refused);
            }

            (call, response) => {
                let kind = std::mem::discriminant(&response);
                self.failed(call, format!("unexpected type of response: {kind:?}"));
            }
        }
    }

    pub(super) fn failed(&mut self, call: Call, error: String) {
        if matches!(call, Call::Idle(_)) {
            return;
        }
        self.cx.counters.failures += 1;
        self.cx.counters.last_error.clone_from(&error);

        let aspect = call.aspect();
        let mut pauses = self.cx.settings.pause_ms;
        match call {
            Call::List { scope, .. } => {
                if let Some((_, from)) = scope.tail {
                    self.cx.schedule.include(from);
                }
                self.cx.list_now();
            }
            Call::Compare { .. } | Call::Begin { .. } => self.comparisons.review = None,
            Call::Put(segment) => {
                if let Some(active) = &mut self.active {
                    active.put_failed(segment);
                }
            }
            Call::FullBackup => {
                // Each attempt may upload the whole backend.
                pauses.1 *= 10;
                self.full_backups.is_wanted = true;
            }
            Call::MergeNewest(_) => self.cx.list_now(),
            Call::Verify => {
                pauses = (self.cx.settings.verify_first_ms, self.cx.settings.verify_every_ms);
                self.upkeep.verified(&mut self.cx, false);
                // Only a complete listing shows that an old segment is lost.
                self.cx.schedule.audit_at_ms = self.cx.now_ms;
                // A new full backup depends on nothing that is stored.
                self.full_backups.is_wanted = true;
            }
            Call::Delete(_) => self.upkeep.covered.clear(),
            Call::Read
            | Call::Mark
            | Call::Idle(_)
            | Call::Confirm(_)
            | Call::ReadMerged(_)
            | Call::MergeStored(_) => {}
        }

        self.cx.errors.failed(aspect, error, self.cx.now_ms, pauses);
        self.cx.list_soon();
    }

    fn cut(&mut self, entries: &[Entry]) {
        let Some(active) = &mut self.active else { return };
        match active.cut(&self.cx, &mut self.notes, entries) {
            Ok(()) => {}
            Err(CutError::ClockWentBack) => self.renew(),
            Err(CutError::NotContiguous(at)) => {
                self.leave();
                self.failed(Call::Read, format!("the Raft log is not contiguous at index {at}"));
            }
        }
    }

    /// Handles a WAL that no longer has the next entry. Unless another member has uploaded it, a
    /// new timeline starts.
    fn gone(&mut self) {
        let index = self.active.as_ref().map(ActiveTimeline::next).unwrap_or_default();
        self.cx.member.purged(index);
        self.cx.counters.last_error = format!("entry {index} is no longer in the WAL");
        self.leave();
    }

    fn put_done(&mut self, segment: Segment, pack: Bytes) {
        let Some(active) = &mut self.active else { return };
        active.put_done(&mut self.cx, segment, pack);
        if is_on(Mutant::LogReleasedUnseen) {
            self.hold = self.hold.max(segment.last);
        }
        if is_on(Mutant::RestorePointUnconfirmed) {
            self.point.index = self.point.index.max(segment.last);
        }
    }

    /// Records a corrupt segment, and schedules its entries to be uploaded again.
    fn found_corrupt(&mut self, segment: Segment, why: String) {
        let Some(active) = &mut self.active else { return };
        if !self.cx.listing.found_corrupt(active.timeline, segment, &why) {
            return;
        }

        active.due = active.due.max(segment.last);
        self.upkeep.condemn(&self.cx, active.timeline, segment);
        self.cx.list_now();
        self.cx.counters.failures += 1;
        self.cx.counters.note_loss(why);
        self.determine_point(false);
    }
}
