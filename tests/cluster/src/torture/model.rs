//! Tracks the expected key space across recoveries and restores.
//!
//! An *epoch* is the life of a cluster up to a recovery or restore that may drop writes or skip
//! revisions. The checkers need one history without gaps. The changes that an epoch inherits are
//! therefore prepended to its history as synthetic writes, and its revisions are renumbered without
//! the skipped ones.

use crate::age::{Age, Written};
use crate::history::{
    History,
    operations::{
        Compaction, Consistency, Event, Kv, Operation, Outcome, Request, Response, Step,
        StepResult, Target, show, watch,
    },
    serial::ChangeLog,
    store::Store,
};
use anyhow::{Result, bail, ensure};
use bytes::Bytes;

/// The precision that a point-in-time restore promises, in nanoseconds.
const TIME_PRECISION: u64 = 10_000_000;

/// Every change that the cluster is known to have. Arguments are revisions as the cluster reports
/// them.
#[derive(Debug, Default)]
pub(super) struct Model {
    /// The changes from revision 2 on, renumbered.
    changes: Vec<Vec<Event>>,
    /// For each jump, the revision before and the one after it.
    jumps: Vec<(i64, i64)>,
    /// The highest revision that earlier epochs may have compacted, renumbered.
    compacted: i64,
    /// The last revision of the old versions, or 0 if there are none.
    pub(super) aged_until: i64,
}

/// The key space that a restore or a recovery produced.
#[derive(Clone, Debug)]
pub(super) struct Observed {
    /// The revision that the command reported.
    pub(super) revision: i64,
    pub(super) keys: Vec<Kv>,
    /// The target of a point-in-time restore, on the clock of the history.
    pub(super) moment: Option<u64>,
}

impl Model {
    /// Returns the model of a new store that has applied exactly these transactions.
    pub(super) fn aged(age: Age, all: &[Written]) -> Result<Model> {
        let mut store = Store::default();
        let mut changes = Vec::new();
        for &written in all {
            let plan = store.plan(&age.request_of(written));
            let is_next = plan.response.succeeded && plan.response.revision == written.revision;
            ensure!(is_next, "{written:?} does not follow the transaction before it");
            store.commit(written.revision, &plan.events);
            changes.push(plan.events);
        }
        Ok(Model { changes, aged_until: all.len() as i64 + 1, ..Model::default() })
    }

    fn renumbered(&self, revision: i64) -> i64 {
        let skipped = self.jumps.iter().map(|&(from, to)| (revision.min(to) - from).max(0));
        revision - skipped.sum::<i64>()
    }

    fn renumber(&self, kv: &mut Kv) {
        kv.create_revision = self.renumbered(kv.create_revision);
        kv.mod_revision = self.renumbered(kv.mod_revision);
    }

    /// Turns the record of an epoch into a history that begins with an empty key space.
    pub(super) fn complete(&self, history: &mut History) {
        history.compactions.iter_mut().for_each(|it| it.revision = self.renumbered(it.revision));
        history.compactions.push(Compaction { invoked: 0, revision: self.compacted });
        history.operations.iter_mut().for_each(|operation| self.renumber_operation(operation));
        history.watches.iter_mut().for_each(|record| self.renumber_watch(record));
        let inherited = (2..).zip(&self.changes).map(|(revision, events)| write(revision, events));
        history.operations.extend(inherited);
        history.aged_until = self.aged_until;
    }

    fn renumber_operation(&self, operation: &mut Operation) {
        if let Consistency::At(revision) = &mut operation.request.consistency {
            *revision = self.renumbered(*revision);
        }
        for compare in &mut operation.request.compares {
            if let Target::Create(revision) | Target::Mod(revision) = &mut compare.target {
                *revision = self.renumbered(*revision);
            }
        }
        let Outcome::Done(response) = &mut operation.outcome else { return };
        response.revision = self.renumbered(response.revision);
        for result in &mut response.results {
            match result {
                StepResult::Range(kvs) => kvs.iter_mut().for_each(|kv| self.renumber(kv)),
                StepResult::Put { prev: Some(Some(kv)) } => self.renumber(kv),
                StepResult::Put { .. } | StepResult::Delete { .. } => {}
            }
        }
    }

    fn renumber_watch(&self, record: &mut watch::Record) {
        // A start inside a jump moves behind it, unless the jump's compaction has refused it.
        let first = record.messages.iter().find(|it| it.kind != watch::Kind::Created);
        let is_refused = first.is_some_and(|it| matches!(it.kind, watch::Kind::Canceled { .. }));
        record.start_revision = if is_refused {
            self.renumbered(record.start_revision)
        } else {
            self.renumbered(record.start_revision - 1) + 1
        };

        record.complete_to = self.renumbered(record.complete_to);
        for message in &mut record.messages {
            message.revision = self.renumbered(message.revision);
            if let watch::Kind::Canceled { compacted } = &mut message.kind {
                *compacted = self.renumbered(*compacted);
            }
            for watched in &mut message.events {
                self.renumber(&mut watched.event.kv);
                watched.prev.iter_mut().for_each(|kv| self.renumber(kv));
            }
        }
    }

    /// Takes over the changes and compactions of a completed history that the checkers have
    /// accepted.
    pub(super) fn learn(&mut self, history: &History, change_log: &ChangeLog) {
        self.compacted = history.compactions.iter().map(|it| it.revision).max().unwrap_or(0);
        self.changes = change_log.iter().map(|(_, change)| change.events.clone()).collect();
    }

    /// Drops the changes after `revision`. The next change has the revision after `start`.
    pub(super) fn rewind(&mut self, revision: i64, start: i64) {
        let last = self.renumbered(revision);
        self.changes.truncate((last - 1) as usize);
        self.aged_until = self.aged_until.min(last);
        // A revision bump compacts everything before it.
        self.compacted = if start > revision { last } else { self.compacted.min(last) };
        self.jumps.retain(|&(_, to)| to <= revision);
        self.jumps.push((revision, start));
    }

    /// Fails unless these are exactly the keys of the model at that revision, with all their
    /// metadata.
    pub(super) fn check(&self, observed: &Observed) -> Result<()> {
        let revision = observed.revision;
        let count = usize::try_from(self.renumbered(revision) - 1).unwrap_or(usize::MAX);
        ensure!(count <= self.changes.len(), "the cluster never had revision {revision}");
        let mut store = Store::default();
        (2..).zip(&self.changes[..count]).for_each(|(at, events)| store.commit(at, events));
        for found in &observed.keys {
            let mut kv = found.clone();
            self.renumber(&mut kv);
            match store.get(&kv.key) {
                Some(expected) if *expected == kv => {}
                Some(expected) => bail!(
                    "revision {revision} has {}, but the model has {} (revisions without jumps)",
                    brief(&kv),
                    brief(expected)
                ),
                None => bail!("revision {revision} has {}, but the model does not", brief(&kv)),
            }
            store.commit(0, &[Event::delete(kv.key, 0)]);
        }
        let all = Request::of(Step::Range { key: "\0".into(), end: "\0".into() });
        match &store.plan(&all).response.results[..] {
            [StepResult::Range(rest)] if !rest.is_empty() => {
                bail!("revision {revision} lacks {} keys, such as {}", rest.len(), brief(&rest[0]))
            }
            _ => Ok(()),
        }
    }

    /// Fails unless a point-in-time restore has every write of a completed history that was
    /// acknowledged before its target, and none that was sent after it.
    pub(super) fn check_moment(&self, observed: &Observed, history: &History) -> Result<()> {
        let Some(moment) = observed.moment else { return Ok(()) };
        let revision = self.renumbered(observed.revision);
        for write in &history.operations {
            let Some(response) = write.response().filter(|it| it.wrote()) else { continue };
            let at = response.revision;
            let is_included = response.revision <= revision;
            if !is_included && write.returned + TIME_PRECISION < moment {
                let early = (moment - write.returned) / 1_000_000;
                bail!(
                    "it lacks revision {at}, which was acknowledged {early} ms before the target"
                );
            }
            if is_included && write.invoked > moment + TIME_PRECISION {
                let late = (write.invoked - moment) / 1_000_000;
                bail!("it has revision {at}, which was sent {late} ms after the target");
            }
        }
        Ok(())
    }
}

/// Returns a write that makes these changes, in the first nanoseconds of the history.
fn write(revision: i64, events: &[Event]) -> Operation {
    let step = |Event { kv, deleted }: &Event| match (kv.key.clone(), *deleted) {
        (key, true) => (Step::Delete { key, end: Bytes::new() }, StepResult::Delete { deleted: 1 }),
        (key, false) => (
            Step::Put { key, value: kv.value.clone(), lease: kv.lease },
            StepResult::Put { prev: None },
        ),
    };
    let (success, results) = events.iter().map(step).unzip();
    Operation {
        client: u32::MAX,
        invoked: 2 * revision as u64,
        returned: 2 * revision as u64 + 1,
        request: Request { success, ..Request::default() },
        outcome: Outcome::Done(Response { revision, succeeded: true, results }),
    }
}

fn brief(kv: &Kv) -> String {
    let Kv { key, value, create_revision, mod_revision, version, lease } = kv;
    format!(
        "{:.80}={:.20} ({} bytes, created {create_revision}, modified {mod_revision}, \
         version {version}, lease {lease:x})",
        show(key),
        show(value),
        value.len()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Options;

    const MS: u64 = 1_000_000;

    fn kv(key: &'static str, create_revision: i64, mod_revision: i64, version: i64) -> Kv {
        Kv { key: key.into(), value: "v".into(), create_revision, mod_revision, version, lease: 0 }
    }

    /// Returns a put that takes 1 ms.
    fn put(key: &'static str, revision: i64, ms: u64) -> Operation {
        let put = write(revision, &[Event::put(kv(key, 0, 0, 0))]);
        Operation { invoked: ms * MS, returned: (ms + 1) * MS, ..put }
    }

    fn close(model: &mut Model, operations: Vec<Operation>) -> Option<History> {
        let mut history = History { operations, ..History::default() };
        model.complete(&mut history);
        let report = crate::history::check(&mut history, Options::default());
        report.is_ok().then(|| model.learn(&history, &report.serial.change_log)).map(|()| history)
    }

    /// Writes `a`, `b` and `c`, goes back to before `c`, and jumps to revision 1000.
    fn restored() -> Model {
        let mut model = Model::default();
        close(&mut model, vec![put("a", 2, 100), put("b", 3, 200), put("c", 4, 300)]).unwrap();
        model.rewind(3, 1000);
        model
    }

    #[test]
    fn only_the_exact_state_of_a_revision_passes() {
        let mut model = restored();
        close(&mut model, vec![put("a", 1001, 400)]).unwrap();
        let check = |revision, keys: &[Kv]| {
            model.check(&Observed { revision, keys: keys.to_vec(), moment: None }).is_ok()
        };
        let old = kv("a", 2, 2, 1);
        let new = kv("a", 2, 1001, 2);
        let b = kv("b", 3, 3, 1);
        assert!(check(1000, &[old.clone(), b.clone()]) && check(1001, &[new.clone(), b.clone()]));
        assert!(!check(1001, &[old, b.clone()]), "a stale key");
        assert!(!check(1001, std::slice::from_ref(&new)), "a missing key");
        assert!(!check(1001, &[new.clone(), b.clone(), kv("c", 4, 4, 1)]), "a dropped write");
        assert!(!check(1002, &[new, b]), "a revision that never existed");
    }

    #[test]
    fn reads_of_a_later_epoch_are_compared_with_what_it_inherited() {
        let read = |key, found: Vec<Kv>| {
            let results = vec![StepResult::Range(found)];
            let outcome = Outcome::Done(Response { revision: 1000, succeeded: true, results });
            let read = Operation { request: Request::get(key), outcome, ..put(key, 0, 400) };
            close(&mut restored(), vec![read]).is_some()
        };
        assert!(read("b", vec![kv("b", 3, 3, 1)]) && read("c", vec![]));
        assert!(!read("b", vec![]) && !read("c", vec![kv("c", 4, 4, 1)]));
    }

    #[test]
    fn the_old_versions_of_a_store_are_checked_like_all_others() {
        let age = Age { versions: 1, kept: "a/", deleted: "b/" };
        let all = age.in_turns();
        let read = |key, consistency, found: &[Kv]| {
            let results = vec![StepResult::Range(found.to_vec())];
            let outcome = Outcome::Done(Response { revision: 65, succeeded: true, results });
            let request = Request { consistency, ..Request::get(key) };
            let read = Operation { request, outcome, ..put(key, 0, 400) };
            close(&mut Model::aged(age, &all).unwrap(), vec![read]).is_some()
        };

        let key = "b/000000/00";
        let first = [Kv { value: "old 0/0".into(), ..kv(key, 2, 2, 1) }];
        assert!(read(key, Consistency::At(2), &first) && !read(key, Consistency::At(2), &[]));
        assert!(read(key, Consistency::Linearizable, &[]));
        assert!(!read(key, Consistency::Linearizable, &first), "a deleted key has returned");
        assert!(!read("a/common", Consistency::Linearizable, &[]), "a key is lost");
        assert!(Model::aged(age, &all[1..]).is_err(), "a revision is skipped");
        let early = vec![put("c", 65, 400)];
        assert!(close(&mut Model::aged(age, &all).unwrap(), early).is_none(), "one is reused");
    }

    #[test]
    fn an_epoch_inherits_only_the_compactions_of_the_revisions_that_survive() {
        let inherited = |compacted, (revision, start)| {
            let mut model = Model { compacted, ..Model::default() };
            close(&mut model, vec![put("a", 2, 100), put("b", 3, 200), put("c", 4, 300)]).unwrap();
            model.rewind(revision, start);
            close(&mut model, Vec::new()).unwrap().compactions[0].revision
        };
        assert_eq!(inherited(2, (4, 4)), 2);
        assert_eq!(inherited(4, (3, 3)), 3);
        assert_eq!(inherited(2, (3, 1000)), 3);
    }

    #[test]
    fn a_jump_excuses_the_cancellation_of_only_the_watchers_that_start_before_its_end() {
        for (start_revision, excused) in [(2, 1), (500, 1), (1001, 0)] {
            let kind = watch::Kind::Canceled { compacted: 1000 };
            let messages = vec![watch::Message { at: MS, revision: 0, kind, events: Vec::new() }];
            let record = watch::Record { start_revision, messages, ..watch::Record::default() };
            let mut history = History { watches: vec![record], ..History::default() };
            restored().complete(&mut history);

            let report = crate::history::check(&mut history, Options::default());
            assert_eq!(report.watch.compacted_watchers, excused, "from {start_revision}");
        }
    }

    #[test]
    fn a_compaction_after_a_jump_is_renumbered() {
        let compactions = vec![Compaction { invoked: MS, revision: 1001 }];
        let mut history = History { compactions, ..History::default() };
        restored().complete(&mut history);
        assert_eq!(history.compactions[0], Compaction { invoked: MS, revision: 4 });
    }

    #[test]
    fn a_point_in_time_has_the_earlier_writes_and_no_later_one() {
        let mut model = Model::default();
        let history = close(&mut model, vec![put("a", 2, 100), put("b", 3, 200)]).unwrap();
        let fits = |revision| {
            let observed = Observed { revision, keys: Vec::new(), moment: Some(150 * MS) };
            model.check_moment(&observed, &history).is_ok()
        };
        assert_eq!([1, 2, 3].map(fits), [false, true, false]);
    }
}
