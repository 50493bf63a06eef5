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
//! Each field of [`Shipper`] does one job. The shipper itself only passes results between them:
//! this file handles events, `responses` the results of requests, `round` and `join` the steps that
//! follow each listing, `handover` the snapshots between members, and `report` derives the status.
//!
//! **Invariants**
//! - The restore point, and with it the release of the WAL, advances only over objects that a
//!   listing has shown. The response to an upload does not count. The leader also reads them back,
//!   whereas the other members rely on the listing.
//! - A member continues a timeline only if its own Raft log has the entry that the timeline ends
//!   with, and if its cluster has one of the timeline's peer addresses. It never writes to or
//!   deletes from any other timeline.
//! - A timeline that begins beside another of the same cluster ID begins with an entry that the
//!   other cluster cannot have.
//! - Only the name of a segment identifies an entry. A full backup therefore waits for a segment
//!   that reaches it, and a timeline that ends with a full backup alone is not continued.
//! - An object is deleted when a larger one that was read back covers it, or by
//!   [`crate::retention`].
//! - Each kind of operation has its own requests, deadlines, pauses and error state, so none blocks
//!   or hides another.

mod active;
mod calls;
mod clock;
mod compare;
mod confirm;
mod context;
mod event;
mod full_backup;
mod handover;
mod health;
mod identity;
mod idle;
mod join;
mod listing;
mod markers;
mod member;
mod notes;
mod point;
mod readiness;
mod report;
mod responses;
mod round;
mod safeguards;
mod schedule;
mod settings;
mod status;
mod upkeep;

use std::collections::BTreeMap;

use api::ids::{ClusterId, RaftIndex};

use self::{
    active::ActiveTimeline, compare::Comparisons, context::Context, full_backup::FullBackups,
    identity::Identity, idle::IdleMarkers, member::Drain, notes::Notes, point::RestorePoint,
    safeguards::Safeguards, upkeep::Upkeep,
};
pub use self::{
    event::{Event, LogState, Request, Response, Snapshot, Work},
    readiness::Readiness,
    schedule::{NameRange, Scope},
    settings::Settings,
    status::{Aspect, Doing, Problem, Status},
};
use crate::{buffers::Buffers, lineage::RecoveryPoint, names::Timeline};

/// How long a stopping follower waits for a leader to upload the last entries.
const YIELD_MS: u64 = 2000;

#[derive(Debug, Default)]
pub struct Shipper {
    cx: Context,
    /// Knows which timelines are this cluster's.
    identity: Identity,
    /// Compares listed segments and full backups with the Raft log.
    comparisons: Comparisons,
    /// Remembers the times, revisions and hashes of the entries that are still to be uploaded.
    notes: Notes,
    /// Uploads segments and reads them back, if this member writes a timeline.
    active: Option<ActiveTimeline>,
    idle: IdleMarkers,
    full_backups: FullBackups,
    /// Merges, deletes and verifies.
    upkeep: Upkeep,
    /// Notices a backup that has vanished, has failed a verification or would lose its encryption.
    safeguards: Safeguards,
    point: RestorePoint,
    /// The WAL is retained from this entry on.
    hold: RaftIndex,
    /// The last entry that another cluster may share, while a new timeline waits for a later one.
    shared: Option<RaftIndex>,
}

impl Shipper {
    /// Creates a shipper. It retains the whole WAL until it has listed the backup.
    pub fn new(settings: Settings, cluster: ClusterId) -> Shipper {
        let mut shipper = Shipper::default();
        shipper.cx.settings = settings;
        shipper.identity.cluster = cluster;
        shipper
    }

    /// Sets the last [`Status::timeline`] of this data directory, and the clusters that this one
    /// was recovered from.
    pub fn with_past(mut self, timeline: Option<Timeline>, ancestors: Vec<ClusterId>) -> Shipper {
        self.identity.timeline =
            timeline.filter(|timeline| timeline.cluster == self.identity.cluster);
        self.identity.own.extend(self.identity.timeline);
        self.identity.ancestors = ancestors;
        self
    }

    /// Sets how much of each ancestor's Raft log the recoveries that led to this cluster have kept.
    pub fn with_recovery_points(mut self, points: BTreeMap<ClusterId, RecoveryPoint>) -> Shipper {
        self.identity.points = points;
        self
    }

    /// Restores the timeline to which this data directory was last backed up at this backup URL.
    pub fn with_backed_up(mut self, timeline: Option<Timeline>) -> Shipper {
        self.safeguards.backed_up =
            timeline.filter(|timeline| timeline.cluster == self.identity.cluster);
        self
    }

    /// Sets the last [`Status::encrypted`] of this data directory.
    pub fn with_encrypted(mut self, timeline: Option<Timeline>) -> Shipper {
        self.safeguards.encrypted = timeline;
        self
    }

    /// Sizes the next segments for a member that may use this much memory.
    pub fn fit_memory(&mut self, memory_bytes: usize) {
        self.cx.settings.segment_bytes = Buffers::within(memory_bytes).segment_bytes;
    }

    /// Handles an event, and adds the resulting requests to `out`. `now_ms` is a monotonic clock.
    pub fn handle(&mut self, event: Event, now_ms: u64, out: &mut Vec<Request>) {
        self.cx.now_ms = now_ms;
        match event {
            Event::Log(state) => self.log(state),
            Event::Appended(appends) => return self.notes.appended(appends),
            Event::Addresses(addresses) => {
                if self.identity.addresses != addresses && self.cx.member.state.leads {
                    self.cx.list_now();
                }
                self.identity.addresses = addresses;
                return;
            }
            Event::SnapshotReceived { index, timeline } => self.snapshot_received(index, timeline),
            Event::SnapshotInstalled(index) => self.snapshot_installed(index),
            Event::Idle(confirmed) => self.idle.confirm(&self.cx, confirmed),
            Event::Done { number, response } => {
                if let Some(call) = self.cx.calls.end(number) {
                    self.handle_response(call, response);
                } else if let Response::Snapshot(snapshot) = response
                    && !self.identity.is_foreign(&snapshot.timeline)
                {
                    full_backup::publish_late(&mut self.cx, snapshot);
                }
            }
            Event::Hash { index, hash } => self.notes.hashed(index, hash),
            Event::StorageTime(time_ms) => self.cx.member.clocks.note_storage(time_ms, now_ms),
            Event::Key(Ok(key)) => {
                self.cx.errors.clear(Aspect::Key);
                if std::mem::replace(&mut self.identity.key, key) != key {
                    self.leave();
                }
            }
            Event::Key(Err(error)) => self.cx.errors.failed(Aspect::Key, error, now_ms, (0, 0)),
            Event::Location(risk) => self.safeguards.location_risk = risk,
            Event::AllowUnencrypted => {
                self.safeguards.allows_unencrypted = self.cx.member.state.leads
            }
            Event::TakeFullBackup { accept } => self.request_full_backup(accept),
            Event::Stop => self.stop(),
        }

        if self.cx.member.state.time_ms > 0 {
            self.review();
            if let Some(active) = &mut self.active {
                self.full_backups.publish(&mut self.cx, active);
            }
            self.list();
            if let Some(active) = &mut self.active {
                active.ship(&mut self.cx, &self.point.commits);
                self.idle.upload(&mut self.cx, active);
            }
            self.end_drain();
            self.note_ahead();
            let problems = self.safeguards.problems(&self.cx, &self.identity).len();
            self.point.steadiness.note_problems(&self.cx, problems + self.identity.rivals.len());
        }
        out.append(&mut self.cx.calls.new);
    }

    /// The first entry that must stay in the WAL; `None` if the WAL is too large to be retained.
    pub fn hold(&self) -> Option<RaftIndex> {
        (self.cx.member.state.log_bytes <= self.cx.settings.log_bytes_max).then_some(self.hold)
    }

    /// Whether a stopping member has nothing left that it could upload.
    pub fn is_drained(&self) -> bool {
        match self.active {
            Some(_) => !self.owes_entries() && !IdleMarkers::is_uploading(&self.cx),
            // Raft has stopped, so the first entry of the new timeline will not come.
            None if self.shared.is_some() && self.cx.member.state.leads => true,
            None => !self.cx.member.writes() || self.cx.errors.get(Aspect::List).is_some(),
        }
    }

    /// Whether this member has to upload entries that the backup is not known to have.
    pub fn owes_entries(&self) -> bool {
        let to = self.cx.member.drain.map_or(self.cx.member.state.committed, |drain| drain.to);
        self.cx.member.writes() && self.shipped().unwrap_or(self.hold) < to
    }

    fn shipped(&self) -> Option<RaftIndex> {
        self.active.as_ref().map(ActiveTimeline::shipped)
    }

    fn log(&mut self, state: LogState) {
        let before = self.cx.member.tick(state, self.cx.now_ms);
        self.notes.distrust_clock(self.cx.member.has_wrong_clock());
        self.notes.note(&state);
        self.point.commits.note(state.committed, self.cx.now_ms);

        if before.term != state.term && self.point.full_backup_time_ms == 0 {
            // The new leader may be about to take the first full backup.
            self.point.steadiness.steady_since_ms = self.cx.now_ms;
            let pause_ms = self.point.steadiness.follow_ms(&self.cx);
            self.cx.schedule.list_by(self.cx.now_ms + pause_ms);
        }
        if state.leads && (!before.leads || before.term != state.term) {
            // This member's knowledge of the end of the timeline is out of date.
            self.cx.member.drain = None;
            self.cx.member.led_ms = 0;
            self.comparisons.doubts.clear();
            self.leave();
        } else if before.leads && !state.leads {
            self.identity.accepts = false;
            self.safeguards.allows_unencrypted = false;
            // A copy of a successor's entries would lack exact timestamps, and could displace the
            // original.
            let to = self.notes.end_of(before.term).unwrap_or(state.committed);
            self.begin_drain(to.min(state.committed), true);
            self.determine_point(false);
        }

        for call in self.cx.calls.expired(self.cx.now_ms) {
            self.failed(call, "the request timed out".to_owned());
        }
    }

    fn request_full_backup(&mut self, accept: bool) {
        self.safeguards.acknowledge_vanishing(&self.cx, &self.identity);
        for aspect in [Aspect::List, Aspect::Segment, Aspect::Read, Aspect::FullBackup] {
            self.cx.errors.hurry(aspect);
        }
        self.full_backups.is_wanted = true;
        self.cx.list_now();
        if accept && self.cx.member.state.leads {
            self.identity.accepts = true;
            self.renew();
        }
    }

    fn stop(&mut self) {
        self.cx.member.is_stopping = true;
        self.cx.errors.hurry(Aspect::Segment);
        if !self.cx.member.writes() && self.hold < self.cx.member.state.committed {
            self.begin_drain(self.cx.member.state.committed, false);
        }
    }

    fn begin_drain(&mut self, to: RaftIndex, has_led: bool) {
        let until_ms = self.cx.now_ms + self.cx.settings.request_ms;
        let yields_until_ms = if has_led { 0 } else { self.cx.now_ms + YIELD_MS };
        self.cx.member.drain =
            Some(Drain { to, until_ms, has_led, yields_until_ms, is_yielding: false });
        if self.active.is_none() {
            self.cx.list_now();
        }
    }

    fn end_drain(&mut self) {
        let Some(drain) = self.cx.member.drain else { return };
        let is_done = self.shipped().is_some_and(|shipped| drain.to <= shipped)
            && !IdleMarkers::is_uploading(&self.cx);
        if !is_done && self.cx.now_ms < drain.until_ms {
            return;
        }

        self.cx.member.drain = None;
        self.leave();
        self.cx.errors.stop_writing();
        // A former leader is also a follower, whose leader may never upload the later entries.
        let committed = self.cx.member.state.committed;
        if self.cx.member.is_stopping && drain.to < committed {
            self.begin_drain(committed, false);
        }
    }

    /// Stops writing the timeline, and lists the backup to find out how to continue.
    fn leave(&mut self) {
        self.active = None;
        self.shared = None;
        self.comparisons.review = None;
        self.cx.list_now();
        self.cx.schedule.changed = None;
        self.full_backups.leave();
        self.upkeep.leave();
        self.cx.calls.forget_active();
    }
}

#[cfg(test)]
mod tests;
