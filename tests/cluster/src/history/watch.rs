//! Checks each watch stream against the log of changes, for etcd's watch guarantees:
//!
//! - **ordered**: events arrive by revision, and within a revision in the order of its changes.
//! - **unique**: no event arrives twice.
//! - **atomic**: the events of one revision arrive in one message, or in its fragments.
//! - **resumable**: a watch from a past revision receives every event since then.
//! - **reliable**: no event is missing between two that have arrived.
//! - **bookmarkable**: a progress notification at revision R follows all events up to R.
//!
//! An event has its previous key-value if the watcher asked for it, unless a compaction at or above
//! the event's revision was requested before the event arrived. Likewise, only a requested
//! compaction excuses the cancellation of a watcher.

use std::collections::BTreeMap;

use crate::history::{
    operations::{
        Compaction, Event, History, Kv, in_range,
        watch::{Kind, Message, Record, Watched},
    },
    serial::ChangeLog,
    verdict::{Verdict, Violation, Violations},
};

#[derive(Clone, Debug, Default)]
pub struct Summary {
    pub streams: usize,
    pub events: usize,
    /// The number of events that could not be checked, because they are past the end of the
    /// log of changes.
    pub beyond: usize,
    /// The number of events whose previous key-value a compaction has removed.
    pub compacted_prevs: usize,
    /// The number of watchers that a compaction has canceled.
    pub compacted_watchers: usize,
    pub violations: Violations,
}

impl Summary {
    pub fn verdict(&self) -> Verdict {
        match self.violations.verdict() {
            Verdict::Ok if self.beyond > 0 => {
                Verdict::Unknown(format!("{} events behind the known changes", self.beyond))
            }
            verdict => verdict,
        }
    }
}

/// Checks every stream of a history.
pub fn check(history: &History, change_log: &ChangeLog) -> Summary {
    let mut summary = Summary::default();
    let prevs = Prevs::new(change_log, history.watches.iter().any(|record| record.prev_kv));
    for record in &history.watches {
        summary.streams += 1;
        let mut stream = Stream {
            record,
            change_log,
            prevs: &prevs,
            compactions: &history.compactions,
            next: record.start_revision,
            last_sent: 0,
            open_fragment: Vec::new(),
            summary: &mut summary,
        };
        stream.run();
    }
    summary
}

/// All events of each key, for looking up the key-value that a change replaced.
struct Prevs<'a>(BTreeMap<&'a [u8], Vec<&'a Event>>);

impl<'a> Prevs<'a> {
    fn new(change_log: &'a ChangeLog, wanted: bool) -> Prevs<'a> {
        let mut of: BTreeMap<&[u8], Vec<&Event>> = BTreeMap::new();
        if wanted {
            for event in change_log.iter().flat_map(|(_, change)| &change.events) {
                of.entry(&event.kv.key).or_default().push(event);
            }
        }
        Prevs(of)
    }

    fn before(&self, event: &Event) -> Option<&'a Kv> {
        let versions = self.0.get(&event.kv.key[..])?;
        let at = versions.partition_point(|other| other.revision() < event.revision());
        let prev = versions[..at].last()?;
        (!prev.deleted).then_some(&prev.kv)
    }
}

struct Stream<'a> {
    record: &'a Record,
    change_log: &'a ChangeLog,
    prevs: &'a Prevs<'a>,
    compactions: &'a [Compaction],
    /// The first revision that has not arrived yet, or 0 while that is unknown.
    next: i64,
    last_sent: i64,
    open_fragment: Vec<Watched>,
    summary: &'a mut Summary,
}

impl Stream<'_> {
    fn run(&mut self) {
        let record = self.record;
        let mut start = record.start_revision;
        for message in &record.messages {
            match message.kind {
                Kind::Created => {
                    if self.next == 0 {
                        self.next = message.revision + 1;
                        start = self.next;
                    }
                }
                Kind::Events { more } => self.events(message, more),
                Kind::Progress => {
                    self.nothing_missing(message.revision + 1, "bookmarkable", message.at);
                    self.next = self.next.max(message.revision + 1);
                }
                Kind::Canceled { compacted } => return self.canceled(start, compacted, message.at),
            }
        }
        if record.complete_to > 0 && self.next > 0 {
            let at = record.messages.last().map_or(0, |message| message.at);
            self.nothing_missing(record.complete_to + 1, "reliable", at);
        }
    }

    /// Checks that a compaction explains the cancellation of a watcher that began at `start`.
    fn canceled(&mut self, start: i64, claimed: i64, at: u64) {
        // Progress notifications do not count, because they do not advance a watcher in etcd.
        let next = start.max(self.last_sent + 1);
        // If a compaction overtakes a large revision, oxetcd names the revision after that one.
        let needed = next.max(claimed - 1);

        let explains = |it: &Compaction| it.invoked <= at && it.revision >= needed;
        if claimed > 0 && self.compactions.iter().any(explains) {
            self.summary.compacted_watchers += 1;
        } else {
            let message = format!(
                "no compaction explains a cancellation at {next} with compact_revision {claimed}"
            );
            self.fail("resumable", at, message);
        }
    }

    fn events(&mut self, message: &Message, more: bool) {
        self.summary.events += message.events.len();
        let mut all = std::mem::take(&mut self.open_fragment);
        all.extend_from_slice(&message.events);
        let last = all.last().map_or(0, |watched| watched.event.revision());
        if message.revision < last {
            let revision = message.revision;
            self.fail("ordered", message.at, format!("header {revision}, event at {last}"));
        }
        for group in all.chunk_by(|a, b| a.event.revision() == b.event.revision()) {
            let revision = group[0].event.revision();
            if more && revision == last {
                self.open_fragment = group.to_vec();
                return;
            }
            self.revision(revision, group, message.at);
        }
    }

    /// Checks the events of one revision, which have arrived together.
    fn revision(&mut self, revision: i64, group: &[Watched], at: u64) {
        if revision > self.change_log.last() {
            self.summary.beyond += group.len();
            return;
        }
        let change_log = self.change_log;
        let expected: Vec<&Event> =
            change_log.at(revision).iter().filter(|event| self.wants(event)).collect();
        if revision == self.last_sent {
            self.fail("atomic or unique", at, format!("revision {revision} came again"));
            return;
        }
        if revision < self.next || revision < self.last_sent {
            let next = self.next;
            let last = self.last_sent;
            let message = format!("revision {revision} came after {last}, {next} was due");
            self.fail("ordered", at, message);
            return;
        }
        let rule = if self.last_sent == 0 { "resumable" } else { "reliable" };
        self.nothing_missing(revision, rule, at);
        let came: Vec<&Event> = group.iter().map(|watched| &watched.event).collect();
        if came != expected {
            let rule = if came.len() < expected.len() { "atomic" } else { "true to the store" };
            self.fail(rule, at, format!("came {came:?}, the changes were {expected:?}"));
        }
        if self.record.prev_kv {
            group.iter().for_each(|watched| self.prev(watched, at));
        }
        self.next = revision + 1;
        self.last_sent = revision;
    }

    fn prev(&mut self, watched: &Watched, at: u64) {
        let expected = self.prevs.before(&watched.event);
        if watched.prev.as_ref() == expected {
            return;
        }

        let removes = |it: &Compaction| it.invoked <= at && it.revision >= watched.event.revision();
        if watched.prev.is_none() && self.compactions.iter().any(removes) {
            self.summary.compacted_prevs += 1;
        } else {
            let message = format!("{:?} came as before {:?}", watched.prev, watched.event);
            self.fail("true to the store", at, message);
        }
    }

    /// Checks that the watcher needed no event from the revisions `self.next..until`, which it
    /// skipped.
    fn nothing_missing(&mut self, until: i64, rule: &'static str, at: u64) {
        let until = until.min(self.change_log.last() + 1);
        let missing = (self.next.max(2)..until)
            .find(|&revision| self.change_log.at(revision).iter().any(|event| self.wants(event)));
        if let Some(missing) = missing {
            let message = format!("revision {missing} was left out before {until}");
            self.fail(rule, at, message);
        }
    }

    fn wants(&self, event: &Event) -> bool {
        let record = self.record;
        let filtered = if event.deleted { record.no_delete } else { record.no_put };
        !filtered && in_range(&event.kv.key, &record.key, &record.end)
    }

    fn fail(&mut self, rule: &'static str, at: u64, message: String) {
        let message = format!("{}: {message}", self.record.name);
        self.summary.violations.push(Violation::new(rule, at, message));
    }
}
