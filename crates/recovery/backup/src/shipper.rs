//! The shipper: a pure state machine that copies everything that Raft commits to object storage.
//! The server runs one on a thread of each member, and the simulator runs many against storage that
//! fails.
//!
//! ```text
//! Log, Done, Hash, ...  -> Shipper::handle -> requests: read the WAL, list, put, merge, delete,
//!                                             take a full backup
//!                          Shipper::hold      what must stay in the WAL
//!                          Shipper::status    what operators see
//! ```
//!
//! The leader writes, and the followers watch so that they can take over. Nothing depends on there
//! being only one writer: what two members of a cluster write about an entry is the same.
//!
//! Each listing is followed by the same steps: `join` decides which timeline is this cluster's,
//! `active` finds missing segments, `confirm` reads new ones back and determines the restore point,
//! `full_backup` takes full backups, and `upkeep` merges, deletes and verifies. `safeguards`
//! notices a backup that has vanished, has failed a verification or would lose its encryption.
//!
//! **Invariants**
//! - The restore point, and with it the release of the WAL, advances only over objects that a
//!   listing has shown and that the leader has read back. The response to an upload does not count.
//! - A member continues a timeline only if its own Raft log has the entry that the timeline ends
//!   with, and if its cluster has one of the timeline's peer addresses. It never writes to or
//!   deletes from any other timeline.
//! - An object is deleted when a larger one that was read back covers it, or by
//!   [`crate::retention`].
//! - Each kind of operation has its own requests, deadlines, pauses and error state, so none blocks
//!   or hides another.

mod active;
mod calls;
mod clock;
mod confirm;
mod event;
mod full_backup;
mod health;
mod idle;
mod join;
mod listing;
mod notes;
mod report;
mod safeguards;
mod settings;
mod status;
mod upkeep;

use std::collections::VecDeque;

use api::ids::{ClusterId, RaftIndex};
use mvcc::HashKv;

use self::{
    active::{ActiveTimeline, Put, Stored},
    calls::{Call, Calls},
    clock::Clocks,
    health::{Commits, Errors, Safeguards},
    idle::Idling,
    join::{Identity, Review},
    listing::Listing,
    notes::Notes,
    upkeep::Upkeep,
};
pub use self::{
    event::{Event, LogState, Request, Response, Work},
    settings::Settings,
    status::{Aspect, Doing, Problem, Status},
};
use crate::{buffers::Buffers, names::Timeline};

/// The most hashes that wait for their entry to be shipped.
const HASHES_MAX: usize = 16;
/// A longer interval between two ticks is a stall, during which Raft may not have run either.
const TICK_MAX_MS: u64 = 200;

#[derive(Debug, Default)]
pub struct Shipper {
    settings: Settings,
    cluster: ClusterId,
    identity: Identity,
    state: LogState,
    /// The monotonic time of `state`.
    tick_ms: u64,
    /// How long this member has been running as the leader of its term.
    led_ms: u64,
    /// The WAL is known to have nothing before this entry.
    first: RaftIndex,
    notes: Notes,
    commits: Commits,
    clocks: Clocks,
    hashes: VecDeque<(RaftIndex, HashKv)>,
    calls: Calls,
    errors: Errors,
    listing: Listing,
    /// When the last successful listing began.
    listed_ms: Option<u64>,
    /// When to list next, and when to list the whole prefix.
    list_at_ms: u64,
    audit_at_ms: u64,
    /// A listing that is still being compared with the Raft log.
    review: Option<Review>,
    /// When the listing began that the restore point was last determined from.
    point_listed_ms: u64,
    /// The timeline that this member writes.
    active: Option<ActiveTimeline>,
    puts: Vec<Put>,
    /// Uploaded segments, until a listing must show them.
    stored: VecDeque<Stored>,
    /// The WAL is retained from this entry on.
    hold: RaftIndex,
    /// A full backup was requested, or is needed because something is missing.
    wants_full_backup: bool,
    /// Until this time, the last full backup may not be listed yet.
    full_backup_at_ms: u64,
    upkeep: Upkeep,
    safeguards: Safeguards,
    idling: Option<Idling>,
    drain: Option<Drain>,
    is_stopping: bool,
    status: Status,
}

/// The last entries that a member uploads although it does not lead: those that it committed as the
/// leader or, when it stops, those that no other member is known to upload.
#[derive(Clone, Copy, Debug)]
struct Drain {
    to: RaftIndex,
    until_ms: u64,
    has_led: bool,
}

impl Shipper {
    /// Creates a shipper. It retains the whole WAL until it has listed the backup.
    pub fn new(settings: Settings, cluster: ClusterId) -> Shipper {
        Shipper { settings, cluster, ..Shipper::default() }
    }

    /// Sets the last [`Status::timeline`] of this data directory, and the clusters that this one
    /// was recovered from.
    pub fn with_past(mut self, timeline: Option<Timeline>, ancestors: Vec<ClusterId>) -> Shipper {
        self.status.timeline = timeline.filter(|timeline| timeline.cluster == self.cluster);
        self.identity.own.extend(self.status.timeline);
        self.identity.ancestors = ancestors;
        self
    }

    /// Handles an event, and adds the resulting requests to `out`. `now_ms` is a monotonic clock.
    pub fn handle(&mut self, event: Event, now_ms: u64, out: &mut Vec<Request>) {
        match event {
            Event::Log(state) => self.log(state, now_ms),
            Event::Appended(appends) => return self.notes.appended(appends),
            Event::Addresses(addresses) => {
                if self.identity.addresses != addresses && self.state.leads {
                    self.list_at_ms = now_ms;
                }
                self.identity.addresses = addresses;
                return;
            }
            Event::Idle(confirmed) => self.confirmed_idle(confirmed),
            Event::Done { number, response } => {
                if let Some(call) = self.calls.end(number) {
                    self.handle_response(call, response, now_ms, out);
                }
            }
            Event::Hash { index, hash } => {
                self.hashes.push_back((index, hash));
                if self.hashes.len() > HASHES_MAX {
                    self.hashes.pop_front();
                }
            }
            Event::StorageTime(time_ms) => self.clocks.note_storage(time_ms, now_ms),
            Event::Key(Ok(key)) => {
                self.errors.clear(Aspect::Key);
                if std::mem::replace(&mut self.identity.key, key) != key {
                    self.leave(now_ms);
                }
            }
            Event::Key(Err(error)) => self.errors.failed(Aspect::Key, error, now_ms, (0, 0)),
            Event::Location(risk) => self.safeguards.location_risk = risk,
            Event::AllowUnencrypted => self.safeguards.allows_unencrypted = self.state.leads,
            Event::TakeFullBackup { accept } => {
                self.acknowledge_vanishing();
                for aspect in [Aspect::List, Aspect::Segment, Aspect::Read, Aspect::FullBackup] {
                    self.errors.hurry(aspect);
                }
                self.wants_full_backup = true;
                self.list_at_ms = now_ms;
                if accept && self.state.leads {
                    self.identity.accepts = true;
                    self.renew(now_ms);
                }
            }
            Event::Stop => self.stop(now_ms),
        }
        if self.state.time_ms > 0 {
            self.review(now_ms, out);
            self.list(now_ms, out);
            self.ship(now_ms, out);
            self.mark_idle(now_ms, out);
            self.end_drain(now_ms);
            self.note_resolved_problems();
        }
    }

    /// The first entry that must stay in the WAL; `None` if the WAL is too large to be retained.
    pub fn hold(&self) -> Option<RaftIndex> {
        (self.state.log_bytes <= self.settings.log_bytes_max).then_some(self.hold)
    }

    /// Whether a stopping member has nothing left that it could upload.
    pub fn is_drained(&self) -> bool {
        let to = self.drain.map_or(self.state.committed, |drain| drain.to);
        match self.shipped() {
            Some(shipped) => to <= shipped && !self.is_marking_idle(),
            None => !self.writes() || self.errors.get(Aspect::List).is_some(),
        }
    }

    fn writes(&self) -> bool {
        self.state.leads || self.drain.is_some()
    }

    /// The wall clock, or the storage's clock if they disagree.
    fn time_ms(&self) -> u64 {
        self.state.time_ms.saturating_add_signed(self.clocks.ahead_ms().saturating_neg())
    }

    fn log(&mut self, mut state: LogState, now_ms: u64) {
        state.first = state.first.max(self.first);
        let before = std::mem::replace(&mut self.state, state);
        let passed_ms = now_ms.saturating_sub(std::mem::replace(&mut self.tick_ms, now_ms));
        self.led_ms += passed_ms.min(TICK_MAX_MS);
        self.clocks.note_wall(state.time_ms, now_ms);
        self.notes.distrust_clock(self.clocks.ahead_ms() != 0);
        self.notes.note(&state);
        self.commits.note(state.committed, now_ms);
        if before.term != state.term && self.status.full_backup_time_ms == 0 {
            // The new leader may be about to take the first full backup.
            self.safeguards.steady_since_ms = now_ms;
            self.list_at_ms = self.list_at_ms.min(now_ms + self.follow_ms());
        }
        if state.leads && (!before.leads || before.term != state.term) {
            // This member's knowledge of the end of the timeline is out of date.
            self.drain = None;
            self.led_ms = 0;
            self.identity.doubts.clear();
            self.leave(now_ms);
        } else if before.leads && !state.leads {
            self.identity.accepts = false;
            self.safeguards.allows_unencrypted = false;
            // A copy of a successor's entries would lack exact timestamps, and could displace the
            // original.
            let to = self.notes.end_of(before.term).unwrap_or(state.committed);
            self.begin_drain(to.min(state.committed), true, now_ms);
            self.determine_point(false);
        }
        for call in self.calls.expired(now_ms) {
            self.failed(call, "the request timed out".to_owned(), now_ms);
        }
    }

    fn stop(&mut self, now_ms: u64) {
        self.is_stopping = true;
        self.errors.hurry(Aspect::Segment);
        if !self.writes() && self.hold < self.state.committed {
            self.begin_drain(self.state.committed, false, now_ms);
        }
    }

    fn begin_drain(&mut self, to: RaftIndex, has_led: bool, now_ms: u64) {
        let until_ms = now_ms + self.settings.request_ms;
        self.drain = Some(Drain { to, until_ms, has_led });
        if self.active.is_none() {
            self.list_at_ms = now_ms;
        }
    }

    fn end_drain(&mut self, now_ms: u64) {
        let Some(drain) = self.drain else { return };
        if drain.until_ms <= now_ms || self.shipped().is_some_and(|shipped| drain.to <= shipped) {
            self.drain = None;
            self.leave(now_ms);
            self.errors.stop_writing();
        }
    }

    /// Stops writing the timeline, and lists the backup to find out how to continue.
    fn leave(&mut self, now_ms: u64) {
        self.active = None;
        self.review = None;
        self.list_at_ms = now_ms;
        self.puts.clear();
        self.stored.clear();
        self.upkeep.leave();
        self.calls.forget_active();
    }

    /// Sizes the next segments for a member that may use this much memory.
    pub fn fit_memory(&mut self, memory_bytes: usize) {
        self.settings.segment_bytes = Buffers::within(memory_bytes).segment_bytes;
    }

    fn list(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        let is_audit = self.audit_at_ms <= now_ms;
        let has_news = self.writes()
            || self.state.committed > self.status.index.min(self.hold)
            || self.errors.get(Aspect::List).is_some()
            || self.is_suspect();
        if self.list_at_ms > now_ms
            || !(has_news || is_audit)
            || !self.errors.may_try(Aspect::List, now_ms)
            || self.review.is_some()
            || self.calls.any(|call| matches!(call, Call::List { .. } | Call::Begin { .. }))
            || self.combine(now_ms, out)
        {
            return;
        }
        let is_placed =
            self.active.as_ref().map_or(!self.writes(), |active| self.has_full_backup(active));
        // Newer timelines have later names, so a listing that starts at this cluster's shows them
        // too.
        let own = self.status.timeline.filter(|_| is_placed && !is_audit);
        let after = own.map(|own| self.list_from(own)).unwrap_or_default();
        let limit_ms = if own.is_some() {
            self.settings.request_ms
        } else {
            self.settings.full_backup_limit_ms
        };
        let work = Work::List { after: after.clone() };
        self.calls.ask(Call::List { began_ms: now_ms, after }, work, now_ms + limit_ms, out);
        self.list_at_ms = now_ms + self.follow_ms();
    }

    /// The name after which the next listing of a timeline starts.
    fn list_from(&mut self, timeline: Timeline) -> String {
        let count = self.listing.catalog.timelines.get(&timeline).map(|it| it.segments.len());
        let changed = self.upkeep.changed.take();
        // The marker of a successful verification is stored with its full backup.
        let needs_full_backups =
            changed == Some(RaftIndex(0)) || self.safeguards.failed_ms.is_some();
        if count.unwrap_or(0) <= self.settings.listed_max || needs_full_backups {
            return timeline.prefix();
        }
        // Nothing is merged across a final segment.
        let outer = self.listing.layers(timeline).outer;
        let last = (0..outer.len()).rfind(|at| self.settings.merge.is_final(&outer, *at));
        let from = last.map_or(RaftIndex(0), |at| outer[at].0.last);
        format!("{}{:016x}", timeline.log_prefix(), changed.unwrap_or(from).min(from).0)
    }

    fn listed(&mut self, after: &str, objects: Vec<(String, u64)>, began_ms: u64, now_ms: u64) {
        let gaps = |shipper: &Shipper| {
            let own = shipper.status.timeline.filter(|own| after > own.prefix().as_str())?;
            Some(shipper.listing.catalog.timelines.get(&own)?.ends().len())
        };
        let before = gaps(self);
        self.listing.update(after, objects);
        if gaps(self) > before {
            // The missing entries may have been merged into an object before the listed part.
            self.audit_at_ms = now_ms;
            self.list_at_ms = now_ms;
            return;
        }
        if after.is_empty() {
            self.audit_at_ms = now_ms + self.settings.audit_ms;
            self.upkeep.is_audited = true;
        }
        self.find_vanished();
        self.listed_ms = Some(began_ms);
        self.review = Some(Review::new(began_ms, after.is_empty()));
    }

    /// Makes the next listing follow the last one within the leader's interval.
    fn list_soon(&mut self) {
        let began_ms = self.calls.listing_since().or(self.listed_ms).unwrap_or(0);
        self.list_at_ms = self.list_at_ms.min(began_ms + self.settings.list_ms);
    }

    fn handle_response(
        &mut self,
        call: Call,
        response: Response,
        now_ms: u64,
        out: &mut Vec<Request>,
    ) {
        if let Call::Idle(marker) = call {
            if let (Some(marker), Response::Done) = (marker, response) {
                self.marked_idle(marker, now_ms, out);
            }
            return;
        }
        if let Response::Failed(error) = response {
            return self.failed(call, error, now_ms);
        }
        self.errors.clear(call.aspect());
        match (call, response) {
            (Call::List { began_ms, after }, Response::Listing(objects)) => {
                self.listed(&after, objects, began_ms, now_ms);
            }
            (Call::Compare { timeline, end }, Response::Entries(entries))
                if !entries.is_empty() =>
            {
                self.compared(timeline, end, &entries[0]);
            }
            (Call::Compare { end, .. }, Response::Gone) => self.purged(end.last),
            (Call::Begin { timeline, origins }, Response::Entries(entries))
                if !entries.is_empty() =>
            {
                self.begun(timeline, &origins, &entries[0], now_ms, out);
            }
            (Call::Compare { .. } | Call::Begin { .. }, Response::Entries(_) | Response::Gone) => {
                self.review = None;
                self.retry_review(now_ms);
            }
            (Call::Read, Response::Entries(entries)) => self.cut(&entries, now_ms),
            (Call::Read, Response::Gone) => self.gone(now_ms),
            (Call::Put(segment), Response::Stored(pack)) => self.put_done(segment, pack, now_ms),
            (Call::Mark, Response::Done) => {
                if !self.calls.has(Aspect::Marker) {
                    self.list_at_ms = now_ms;
                }
            }
            (Call::FullBackup, Response::FullBackup(_)) => self.full_backup_done(now_ms),
            (Call::MergeNewest(parts) | Call::MergeStored(parts), Response::Done) => {
                self.merged(&parts, now_ms, out);
            }
            (Call::Confirm(segments) | Call::ReadMerged(segments), Response::Done) => {
                self.read_back(segments, now_ms, out);
            }
            (
                Call::Confirm(_) | Call::ReadMerged(_) | Call::MergeStored(_),
                Response::Corrupt(segment, why),
            ) => {
                self.found_corrupt(segment, why, now_ms);
            }
            (Call::Verify, Response::Done) => self.verified(true, now_ms),
            (Call::Delete(names), Response::Deleted { refused }) => {
                self.deleted(&names, refused, now_ms, out);
            }
            (call, response) => {
                let kind = std::mem::discriminant(&response);
                self.failed(call, format!("unexpected type of response: {kind:?}"), now_ms);
            }
        }
    }

    fn failed(&mut self, call: Call, error: String, now_ms: u64) {
        if matches!(call, Call::Idle(_)) {
            return;
        }
        self.status.failures += 1;
        self.status.last_error.clone_from(&error);
        let aspect = call.aspect();
        let mut pauses = self.settings.pause_ms;
        match call {
            Call::List { .. } => {
                self.upkeep.changed = Some(RaftIndex(0));
                self.list_at_ms = now_ms;
            }
            Call::Compare { .. } | Call::Begin { .. } => self.review = None,
            Call::Put(segment) => {
                let failed = self.puts.iter_mut().filter(|put| put.name == segment);
                failed.for_each(|put| put.is_sent = false);
            }
            Call::FullBackup => {
                // Each attempt may upload the whole backend.
                pauses.1 *= 10;
                self.wants_full_backup = true;
            }
            Call::MergeNewest(_) => self.list_at_ms = now_ms,
            Call::Verify => {
                pauses = (self.settings.verify_first_ms, self.settings.verify_every_ms);
                self.verified(false, now_ms);
            }
            Call::Delete(_) => self.upkeep.covered.clear(),
            Call::Read
            | Call::Mark
            | Call::Idle(_)
            | Call::Confirm(_)
            | Call::ReadMerged(_)
            | Call::MergeStored(_) => {}
        }
        self.errors.failed(aspect, error, now_ms, pauses);
        self.list_soon();
    }

    /// Counts objects that the storage had accepted and that are now missing or corrupt.
    fn lost(&mut self, what: String) {
        self.status.lost += 1;
        self.status.last_error.clone_from(&what);
        self.status.last_loss = what;
    }
}

#[cfg(test)]
mod tests;
