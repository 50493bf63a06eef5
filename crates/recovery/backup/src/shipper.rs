//! The shipper: brings everything that raft commits into a bucket, as a pure machine. The server runs one on a
//! thread of each member, the simulator runs many against a bucket that fails.
//!
//! ```text
//! Log, Done, Hash, ...  -> Shipper::handle -> requests: read the log, list, put, merge, delete, make a base
//!                          Shipper::hold      what must stay in the log
//!                          Shipper::status    what operators see
//! ```
//!
//! Only the leader writes; others look on, so that they can take over. Nothing rests on there being one
//! leader: what two of them write about an entry is the same.
//!
//! **Invariants**
//! - The log is held from the last entry on that a *listing* of the bucket has shown to be there. What a bucket
//!   says when it is given an object does not count.
//! - A history is continued only by a member whose own log has the entry that it ends with: index, term and
//!   checksum. Otherwise a new one begins, with a new base.
//! - An object goes when a larger one that was read back covers it, or by [`crate::retention`].
//! - Every request has a deadline, and its answer counts only before it. What failed is tried again after
//!   growing pauses.

mod calls;
mod event;
mod line;
mod notes;
mod settings;
mod status;
mod upkeep;
mod verify;

use std::collections::VecDeque;

use api::ids::{ClusterId, RaftIndex};
use mvcc::HashKv;

use self::{
    calls::{Call, Calls, Pause},
    line::{Line, Put, Stored},
    notes::Notes,
    upkeep::Upkeep,
    verify::Verify,
};
pub use self::{
    event::{Answer, Event, LogState, Request, Work},
    settings::Settings,
    status::{Doing, Status},
};
use crate::{catalog::Catalog, names};

/// Hashes that wait for their entry to be shipped.
const HASHES_MAX: usize = 16;

/// The shipper of one member.
#[derive(Debug)]
pub struct Shipper {
    settings: Settings,
    cluster: ClusterId,
    state: LogState,
    /// The log is known to have nothing before this entry.
    first: RaftIndex,
    notes: Notes,
    hashes: VecDeque<(RaftIndex, HashKv)>,
    calls: Calls,
    /// The bucket, as it was listed last.
    catalog: Catalog,
    /// When to list next, and when everything.
    list_at_ms: u64,
    audit_at_ms: u64,
    /// The last committed entry at the last listing.
    listed_at: RaftIndex,
    /// What is being written; only a leader has it.
    line: Option<Line>,
    /// Segments that are on their way.
    puts: Vec<Put>,
    /// Segments that the bucket says to have, until a listing must show them.
    stored: VecDeque<Stored>,
    /// The log is held from here on.
    hold: RaftIndex,
    /// A base was asked for, or is needed because something is missing.
    wants_base: bool,
    /// A base that was just made may not be listed yet.
    base_at_ms: u64,
    upkeep: Upkeep,
    verify: Verify,
    /// The history that the own log was last seen to join.
    joined: Option<names::History>,
    is_stopping: bool,
    list_pause: Pause,
    put_pause: Pause,
    base_pause: Pause,
    status: Status,
}

impl Shipper {
    /// A shipper that has not seen anything yet. Until it has, all of the log is held.
    pub fn new(settings: Settings, cluster: ClusterId) -> Shipper {
        Shipper {
            settings,
            cluster,
            state: LogState::default(),
            first: RaftIndex(0),
            notes: Notes::default(),
            hashes: VecDeque::new(),
            calls: Calls::default(),
            catalog: Catalog::default(),
            list_at_ms: 0,
            audit_at_ms: 0,
            listed_at: RaftIndex(0),
            line: None,
            puts: Vec::new(),
            stored: VecDeque::new(),
            hold: RaftIndex(0),
            wants_base: false,
            base_at_ms: 0,
            upkeep: Upkeep::default(),
            verify: Verify::default(),
            joined: None,
            is_stopping: false,
            list_pause: Pause::default(),
            put_pause: Pause::default(),
            base_pause: Pause::default(),
            status: Status::default(),
        }
    }

    /// Takes an event in; what is to be done now is added to `out`. `now_ms` is a monotonic clock.
    pub fn handle(&mut self, event: Event, now_ms: u64, out: &mut Vec<Request>) {
        match event {
            Event::Log(state) => self.log(state, now_ms),
            Event::Appended(appends) => return self.notes.appended(appends),
            Event::Done { number, answer } => {
                if let Some(call) = self.calls.end(number) {
                    self.answered(call, answer, now_ms, out);
                }
            }
            Event::Hash { index, hash } => {
                self.hashes.push_back((index, hash));
                if self.hashes.len() > HASHES_MAX {
                    self.hashes.pop_front();
                }
            }
            Event::MakeBase => (self.wants_base, self.list_at_ms) = (true, now_ms),
            Event::Stop => self.is_stopping = true,
        }
        if self.state.time_ms > 0 {
            self.list(now_ms, out);
            self.ship(now_ms, out);
            self.next_errand(now_ms, out);
        }
    }

    /// The first entry that must stay in the log on the disk; `None` if the log is too large to be kept
    /// for the backup.
    pub fn hold(&self) -> Option<RaftIndex> {
        (self.state.log_bytes <= self.settings.log_bytes_max).then_some(self.hold)
    }

    /// How the backup is.
    pub fn status(&self) -> Status {
        let index = self.shipped().unwrap_or(self.hold);
        let waits_since = self.notes.first_after(index).unwrap_or(self.state.time_ms);
        let entries_behind = self.state.committed.0.saturating_sub(index.0);
        let is_behind = entries_behind > 0;
        let behind_ms = if is_behind { self.state.time_ms.saturating_sub(waits_since) } else { 0 };
        Status { doing: self.doing(), index, entries_behind, behind_ms, ..self.status.clone() }
    }

    fn doing(&self) -> Doing {
        match &self.line {
            _ if self.hold().is_none() => Doing::Overflowing,
            _ if self.listed_at == RaftIndex(0) => Doing::Starting,
            None if self.state.leads => Doing::Joining,
            None => Doing::Following,
            Some(line) if !self.has_base(line) => Doing::Beginning,
            Some(_) => Doing::Shipping,
        }
    }

    fn log(&mut self, mut state: LogState, now_ms: u64) {
        state.first = state.first.max(self.first);
        let led = std::mem::replace(&mut self.state, state).leads;
        self.notes.note(&state);
        if led != state.leads {
            // Whoever leads now writes. What this member knew of the end may be old when it leads again.
            self.leave();
            self.list_at_ms = now_ms;
        }
        for call in self.calls.expired(now_ms) {
            self.failed(call, "the request timed out".to_owned(), now_ms);
        }
    }

    /// Writes no history any more.
    fn leave(&mut self) {
        self.line = None;
        self.puts.clear();
        self.stored.clear();
        self.upkeep = Upkeep::default();
        self.calls.forget_line();
    }

    /// Looks at the bucket, if it is time.
    fn list(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        let is_due = self.list_at_ms <= now_ms && self.list_pause.is_over(now_ms);
        let has_news =
            self.state.leads || self.state.committed > self.hold || self.audit_at_ms <= now_ms;
        if !is_due || !has_news || self.calls.any(|call| matches!(call, Call::List { .. })) {
            return;
        }
        // Newer histories have later names.
        let known = self.newest().filter(|_| self.audit_at_ms > now_ms);
        let (after, is_whole) = (known.map(|known| known.prefix()), known.is_none());
        let after = after.unwrap_or_default();
        let call = Call::List { began_ms: now_ms, is_whole };
        let deadline_ms = now_ms + self.settings.request_ms;
        self.calls.ask(call, Work::List { after }, deadline_ms, out);
    }

    fn answered(&mut self, call: Call, answer: Answer, now_ms: u64, out: &mut Vec<Request>) {
        match (call, answer) {
            (call, Answer::Failed(error)) => self.failed(call, error, now_ms),
            (Call::List { began_ms, is_whole }, Answer::Listing(listing)) => {
                self.list_pause.over();
                self.status.failures_in_a_row = 0;
                self.listed(listing, is_whole, began_ms, now_ms, out);
            }
            (Call::Prove { history, end }, Answer::Entries(entries)) => match entries.first() {
                Some(entry) => self.proven(history, end, entry, now_ms, out),
                None => self.list_at_ms = now_ms + self.settings.cut_ms,
            },
            (Call::Begin { history }, Answer::Entries(entries)) => match entries.first() {
                Some(entry) => self.begun(history, entry),
                None => self.list_at_ms = now_ms + self.settings.cut_ms,
            },
            (Call::Read, Answer::Entries(entries)) => self.cut(&entries, now_ms, out),
            (Call::Prove { end: names::Segment { last, .. }, .. }, Answer::Gone) => {
                self.gone(last, now_ms);
            }
            (Call::Begin { .. }, Answer::Gone) => self.list_at_ms = now_ms + self.settings.cut_ms,
            (Call::Read, Answer::Gone) => {
                let next = self.line.as_ref().map(Line::next);
                self.gone(next.unwrap_or_default(), now_ms);
            }
            (Call::Put(segment), Answer::Done) => self.put_done(segment, now_ms),
            (Call::Base, Answer::Base(base)) => self.base_done(base, now_ms),
            (
                Call::Upkeep(errand),
                answer @ (Answer::Done | Answer::Damaged(..) | Answer::Deleted { .. }),
            ) => {
                self.errand_done(errand, answer, now_ms);
            }
            (call, answer) => {
                let kind = std::mem::discriminant(&answer);
                self.failed(call, format!("unexpected type of response: {kind:?}"), now_ms);
            }
        }
    }

    fn failed(&mut self, call: Call, error: String, now_ms: u64) {
        self.status.failures += 1;
        self.status.failures_in_a_row += 1;
        self.status.last_error = error;
        let pauses = self.settings.pause_ms;
        match call {
            Call::List { .. } => self.list_pause.failed(now_ms, pauses),
            // The next listing tries again.
            Call::Prove { .. } | Call::Begin { .. } => self.list_pause.failed(now_ms, pauses),
            Call::Read => self.put_pause.failed(now_ms, pauses),
            Call::Put(segment) => {
                self.put_pause.failed(now_ms, pauses);
                for put in self.puts.iter_mut().filter(|put| put.name == segment) {
                    put.is_sent = false;
                }
            }
            Call::Base => {
                self.base_pause.failed(now_ms, pauses);
                self.wants_base = true;
            }
            Call::Upkeep(errand) => self.errand_failed(&errand, now_ms),
        }
    }
}

#[cfg(test)]
mod tests;
