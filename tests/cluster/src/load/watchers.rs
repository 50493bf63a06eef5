//! The watchers of a load. Each member has one watcher of all keys, which always resumes.
//! Short-lived watchers with random options run alongside them.

use std::{sync::Arc, sync::atomic::Ordering, time::Duration};

use crate::{
    history::operations::{
        History,
        watch::{Kind, Record},
    },
    ledger::errors::Needs,
    requests::watch_request,
};
use api::etcdserverpb::{self as pb, watch_request::RequestUnion};
use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tokio::{sync::mpsc, time::Instant};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;

use super::{Shared, convert, failures::status_of};
use crate::connection::Connection;

/// How often a watcher checks whether it should stop.
const POLL: Duration = Duration::from_millis(200);
/// A watcher that receives nothing for this long opens a new stream, because its connection may be
/// dead.
const SILENCE: Duration = Duration::from_secs(6);
/// How long the watchers of all keys wait for the final revision.
const FINAL_WAIT: Duration = Duration::from_secs(60);

/// The reason why a watcher left its stream.
#[derive(PartialEq, Eq)]
enum End {
    /// It has reached the final revision.
    Complete,
    /// The stream failed or was canceled, or its time was up.
    Left,
}

/// Watches all keys through one member, for the whole duration of the load.
pub(super) async fn everything(shared: Arc<Shared>, slot: usize) -> History {
    let mut history = History::default();
    let mut next = shared.plan.origin + 1;
    let mut final_deadline = None;
    loop {
        let prev_kv = slot.is_multiple_of(2);
        let mut record = Record { prev_kv, ..of_everything(&shared, slot, next) };
        let fragment = slot.is_multiple_of(3);
        let end = follow(&shared, slot, &mut record, fragment, None).await;
        next = resume_at(&record, next);
        let complete = end == End::Complete;
        if complete {
            record.complete_to = shared.target.load(Ordering::Relaxed);
        }
        if !record.messages.is_empty() {
            history.watches.push(record);
        }
        if complete {
            return history;
        }
        if shared.target.load(Ordering::Relaxed) > 0 {
            let final_deadline = *final_deadline.get_or_insert_with(|| Instant::now() + FINAL_WAIT);
            if shared.expected.load(Ordering::Relaxed) >> slot & 1 == 0 {
                return history;
            }
            if Instant::now() > final_deadline {
                // An empty record that is marked as complete fails the check.
                let mut overdue = of_everything(&shared, slot, next);
                overdue.name += ", given up";
                overdue.complete_to = shared.target.load(Ordering::Relaxed);
                history.watches.push(overdue);
                return history;
            }
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Returns the empty record of a watcher of all keys from revision `next` on.
fn of_everything(shared: &Shared, slot: usize, next: i64) -> Record {
    Record {
        name: format!("watcher of everything at {}", shared.servers[slot].address),
        key: Bytes::from_static(b"\0"),
        end: Bytes::from_static(b"\0"),
        start_revision: next,
        ..Record::default()
    }
}

/// Returns the start revision for the stream that follows this one.
fn resume_at(record: &Record, from: i64) -> i64 {
    let mut next = from;
    for message in &record.messages {
        match message.kind {
            // If the stream ended after a fragment, that revision must be received again.
            Kind::Events { more } => {
                let last = message.events.last().map_or(0, |watched| watched.event.revision());
                next = next.max(last + i64::from(!more));
            }
            // A deletion at the compacted revision itself is no longer available.
            Kind::Canceled { compacted } if compacted > 0 => next = next.max(compacted + 1),
            Kind::Canceled { .. } | Kind::Created | Kind::Progress => {}
        }
    }
    next
}

/// Repeatedly creates a watcher with random options on a random member, and follows it for a while.
pub(super) async fn short_lived(shared: Arc<Shared>, number: u32) -> History {
    let mut rng = SmallRng::seed_from_u64(shared.plan.seed ^ (4 << 32 | u64::from(number)));
    let mut history = History::default();
    while !shared.stopped() {
        let slot = rng.random_range(0..shared.servers.len());
        let newest = shared.newest.load(Ordering::Relaxed);
        let start_revision = match rng.random_range(0..3) {
            0 => 0,
            1 => newest + rng.random_range(0..20),
            _ => (newest - rng.random_range(0..2000)).max(1),
        };
        let (key, end) = match rng.random_range(0..3) {
            _ if shared.plan.object_clients > 0 && rng.random() => {
                ("/registry/pods/".to_owned(), "/registry/pods0")
            }
            0 => (format!("k/{:05}", rng.random_range(0..10)), ""),
            1 => ("g/".to_owned(), "g0"),
            _ => ("k/00000".to_owned(), "k/00100"),
        };
        let filter = rng.random_range(0..6);
        let mut record = Record {
            name: format!("watcher {number} at {}", shared.servers[slot].address),
            key: key.into(),
            end: Bytes::from_static(end.as_bytes()),
            start_revision,
            no_put: filter == 0,
            no_delete: filter == 1,
            prev_kv: rng.random_bool(0.3),
            ..Record::default()
        };
        let until = Instant::now() + Duration::from_millis(rng.random_range(200..8000));
        follow(&shared, slot, &mut record, rng.random(), Some(until)).await;
        // Without a start revision or a created message, the first expected revision is unknown.
        let begins = start_revision > 0
            || record.messages.first().is_some_and(|first| first.kind == Kind::Created);
        if begins {
            history.watches.push(record);
        }
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..300))).await;
    }
    history
}

/// Records one stream until it closes. With `until`, it also stops at that time or when the load
/// stops. Without it, it stops at the final revision.
async fn follow(
    shared: &Shared,
    slot: usize,
    record: &mut Record,
    fragment: bool,
    until: Option<Instant>,
) -> End {
    let Ok(connection) = Connection::to(&shared.servers[slot], shared.plan.timeout) else {
        return End::Left;
    };
    let (requests, receiver) = mpsc::unbounded_channel();
    let _ = requests.send(create(record, fragment));
    let mut watch = connection.watch.clone();
    let call = watch.watch(UnboundedReceiverStream::new(receiver));
    let invoked = shared.clock.now();
    let fail = |status: Status| {
        // A stream that has outlived a fault is not excused by it later.
        let waited_since =
            invoked.max(shared.clock.now().saturating_sub(SILENCE.as_nanos() as u64));
        shared.failed(slot, Needs::Nothing, waited_since, &status);
        End::Left
    };
    let mut stream = match tokio::time::timeout(shared.plan.timeout, call).await {
        Ok(Ok(opened)) => opened.into_inner(),
        Ok(Err(status)) => return fail(status),
        Err(_) => return fail(Status::deadline_exceeded("no response")),
    };

    let mut last_heard = Instant::now();
    let mut last_revision = record.start_revision - 1;
    let mut final_deadline = None;
    let mut awaits_fragment = false;
    loop {
        let target = shared.target.load(Ordering::Relaxed);
        if until.is_none() && target > 0 && last_revision >= target && !awaits_fragment {
            return End::Complete;
        }
        let over = until.is_some_and(|until| Instant::now() > until || shared.stopped());
        // Progress notifications alone must not keep a stream open that lacks the last events.
        let is_overdue = target > 0
            && Instant::now() > *final_deadline.get_or_insert_with(|| Instant::now() + FINAL_WAIT);
        if over || is_overdue {
            return End::Left;
        }
        if last_heard.elapsed() > SILENCE {
            return fail(Status::deadline_exceeded("no progress notification"));
        }

        let response = match tokio::time::timeout(POLL, stream.message()).await {
            Err(_) => {
                // A progress request tests the progress guarantee, and detects a dead stream.
                let ask = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
                let _ = requests.send(pb::WatchRequest { request_union: Some(ask) });
                continue;
            }
            Ok(Ok(Some(response))) => response,
            Ok(Ok(None)) => return fail(Status::unavailable("the stream has ended")),
            Ok(Err(status)) => return fail(status),
        };
        last_heard = Instant::now();
        let message = match convert::watch_message(shared.clock.now(), &response) {
            Ok(message) => message,
            Err(error) => return fail(status_of(error)),
        };

        for watched in &message.events {
            last_revision = last_revision.max(watched.event.revision());
            shared.observe_revision(last_revision);
            if until.is_none() {
                shared.watched.fetch_max(last_revision, Ordering::Relaxed);
            }
        }
        awaits_fragment = response.fragment;
        let canceled = matches!(message.kind, Kind::Canceled { .. });
        record.messages.push(message);
        if canceled {
            return End::Left;
        }
    }
}

fn create(record: &Record, fragment: bool) -> pb::WatchRequest {
    use pb::watch_create_request::FilterType;
    let mut filters = Vec::new();
    if record.no_put {
        filters.push(FilterType::Noput as i32);
    }
    if record.no_delete {
        filters.push(FilterType::Nodelete as i32);
    }
    let create = pb::WatchCreateRequest {
        key: record.key.clone(),
        range_end: record.end.clone(),
        start_revision: record.start_revision,
        progress_notify: true,
        filters,
        prev_kv: record.prev_kv,
        fragment,
        watch_id: 0,
    };
    watch_request(create)
}
