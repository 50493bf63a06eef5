//! Plants faults into a recorded history, to test that the checkers detect them.

use crate::history::{
    History,
    operations::{Consistency, Operation, Outcome, Response, StepResult, lease, watch},
};
use rand::{RngExt, rngs::SmallRng};

/// A server bug, as it would appear in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Planted {
    /// A read returns an outdated version.
    StaleRead,
    /// No watcher sees an acknowledged write.
    LostWrite,
    /// A write reports the wrong revision.
    WrongRevision,
    /// A transaction whose comparison held reports that it failed.
    WrongBranch,
    /// A read returns a value that was never written.
    Corruption,
    LostEvent,
    RepeatedEvent,
    SwappedMessages,
    /// The events of one revision are split over two messages.
    TornRevision,
    /// A progress notification overtakes events.
    EarlyBookmark,
    /// The keys of a lease are deleted before it expires.
    EarlyExpiry,
}

/// Plants a fault at a random place. Returns false if the history has no suitable place.
pub fn plant(what: Planted, history: &mut History, rng: &mut SmallRng) -> bool {
    match what {
        Planted::StaleRead => stale_read(history, rng),
        Planted::LostWrite => lost_write(history, rng),
        Planted::WrongRevision => modify_response(history, rng, |request_writes, response| {
            response.revision += 1;
            request_writes
        }),
        Planted::WrongBranch => wrong_branch(history, rng),
        Planted::Corruption => modify_response(history, rng, |_, response| {
            let kv = response.results.iter_mut().find_map(|result| match result {
                StepResult::Range(kvs) => kvs.first_mut(),
                _ => None,
            });
            kv.map(|kv| kv.value = "never written".into()).is_some()
        }),
        Planted::EarlyExpiry => early_expiry(history, rng),
        _ => stream(what, history, rng),
    }
}

/// Modifies the first response that `change` accepts, searching from a random position.
fn modify_response(
    history: &mut History,
    rng: &mut SmallRng,
    change: impl Fn(bool, &mut Response) -> bool,
) -> bool {
    let count = history.operations.len();
    let from = rng.random_range(0..count.max(1));
    (0..count).map(|i| (from + i) % count).any(|i| {
        let Outcome::Done(response) = &mut history.operations[i].outcome else { return false };
        let mut changed = response.clone();
        let wrote = changed.wrote();
        let done = change(wrote, &mut changed);
        if done {
            *response = changed;
        }
        done
    })
}

/// Replaces the response to a read by that of an earlier read of the same key, although a write was
/// acknowledged between the two.
fn stale_read(history: &mut History, rng: &mut SmallRng) -> bool {
    let from = rng.random_range(0..history.operations.len().max(1));
    let later = from..history.operations.len();
    for new in later.chain(0..from) {
        let operation = &history.operations[new];
        let Some(response) = operation.response() else { continue };
        let [StepResult::Range(kvs)] = &response.results[..] else { continue };
        let [kv] = &kvs[..] else { continue };
        // A read may miss a write that is still in flight.
        let is_earlier_write = |other: &Operation| {
            let is_write = |write: &Response| write.wrote() && write.revision >= kv.mod_revision;
            other.returned < operation.invoked && other.response().is_some_and(is_write)
        };
        let is_linearizable = operation.request.consistency == Consistency::Linearizable;
        if operation.request.may_write()
            || !is_linearizable
            || !history.operations.iter().any(is_earlier_write)
        {
            continue;
        }
        let older = history.operations.iter().find(|other| {
            let same = other.request == operation.request && other.returned < operation.invoked;
            let reads = other.response().map(|response| &response.results[..]);
            let Some([StepResult::Range(others)]) = reads else { return false };
            same && others.first().is_some_and(|other| other.mod_revision < kv.mod_revision)
        });
        if let Some(stale) = older.map(|older| older.outcome.clone()) {
            history.operations[new].outcome = stale;
            return true;
        }
    }
    false
}

/// Removes the events of an acknowledged write from all watch streams.
fn lost_write(history: &mut History, rng: &mut SmallRng) -> bool {
    let Some((_, _, revision)) = pick_event(history, rng) else { return false };
    // Nothing else would reveal an expiry, or a write without a response.
    let mut responses = history.operations.iter().filter_map(Operation::response);
    if !responses.any(|response| response.wrote() && response.revision == revision) {
        return false;
    }
    for record in &mut history.watches {
        for message in &mut record.messages {
            message.events.retain(|watched| watched.event.revision() != revision);
        }
        record.messages.retain(|message| {
            !(message.events.is_empty() && matches!(message.kind, watch::Kind::Events { .. }))
        });
    }
    true
}

fn wrong_branch(history: &mut History, rng: &mut SmallRng) -> bool {
    let from = rng.random_range(0..history.operations.len().max(1));
    let count = history.operations.len();
    for i in (0..count).map(|i| (from + i) % count) {
        let operation = &mut history.operations[i];
        if operation.request.compares.is_empty() {
            continue;
        }
        let Outcome::Done(response) = &mut operation.outcome else { continue };
        if response.succeeded && response.wrote() {
            response.succeeded = false;
            response.revision -= 1;
            response.results = vec![StepResult::Range(Vec::new())];
            return true;
        }
    }
    false
}

/// Picks a random event, and returns the indexes of its record and message, and its revision.
fn pick_event(history: &History, rng: &mut SmallRng) -> Option<(usize, usize, i64)> {
    let mut places = Vec::new();
    for (r, record) in history.watches.iter().enumerate() {
        for (m, message) in record.messages.iter().enumerate() {
            // The fault needs messages before and after it.
            if m > 2 && m + 3 < record.messages.len() && !message.events.is_empty() {
                places.push((r, m, message.events[0].event.revision()));
            }
        }
    }
    (!places.is_empty()).then(|| places[rng.random_range(0..places.len())])
}

fn stream(what: Planted, history: &mut History, rng: &mut SmallRng) -> bool {
    for _ in 0..1000 {
        let Some((r, m, revision)) = pick_event(history, rng) else { return false };
        let messages = &mut history.watches[r].messages;
        let message = messages[m].clone();
        match what {
            Planted::LostEvent => {
                messages[m].events.remove(0);
                if messages[m].events.is_empty() {
                    messages.remove(m);
                }
            }
            Planted::RepeatedEvent => messages.insert(m + 1, message),
            Planted::SwappedMessages => {
                if messages[m + 1].events.is_empty() {
                    continue;
                }
                messages.swap(m, m + 1);
            }
            Planted::TornRevision => {
                let torn =
                    message.events.len() > 1 && message.events[1].event.revision() == revision;
                if !torn {
                    continue;
                }
                let rest = messages[m].events.split_off(1);
                messages.insert(m + 1, watch::Message { events: rest, ..message });
            }
            _ => {
                let progress = watch::Message {
                    at: message.at,
                    revision: message.revision,
                    kind: watch::Kind::Progress,
                    events: Vec::new(),
                };
                messages.insert(m, progress);
            }
        }
        return true;
    }
    false
}

/// Records a lease renewal shortly before the keys of the lease were deleted.
fn early_expiry(history: &mut History, rng: &mut SmallRng) -> bool {
    let serial = crate::history::serial::check(history);
    let expiries = &serial.expiries;
    for _ in 0..expiries.len() * 2 {
        let expiry = &expiries[rng.random_range(0..expiries.len())];
        let record = history.leases.iter_mut().find(|record| record.id == expiry.lease);
        let Some(record) = record else { continue };
        if record.actions.iter().any(|action| action.kind == lease::Kind::Revoked) {
            continue;
        }
        let invoked = expiry.seen - 500_000_000;
        let returned = expiry.seen - 400_000_000;
        let kind = lease::Kind::Lives { ttl: 2_000_000_000 };
        record.actions.push(lease::Action { invoked, returned, kind });
        return true;
    }
    false
}
