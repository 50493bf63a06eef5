//! A client that writes more than a member with the smallest memory budget keeps for one response,
//! and slowly reads it back: as a list, a `RangeStream`, the previous values of a deletion, and
//! watch events. All of that is part of the history, so the checkers find any key that is missing.

use std::{
    sync::{Arc, LazyLock, atomic::Ordering},
    time::Duration,
};

use anyhow::Result;
use api::etcdserverpb as pb;
use bytes::Bytes;
use rand::{RngExt, seq::IndexedRandom};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::{Shared, convert, failures::status_of, join, keys::Client};
use crate::{
    connection::Connection,
    dataset,
    history::operations::{History, Kv, Request, Response, Step, StepResult, watch::Record},
    ledger::errors::Needs,
    measure::noise,
    requests::{delete_request, range_request},
    throttle::{Pace, Throttle},
};

pub(super) const START: &str = "bulk/";
const END: &str = "bulk0";
const KEYS: usize = 400;
const KEYS_PER_TXN: usize = 20;
/// The sizes of the values. Together they have at least 8 MB.
const VALUE_BYTES: std::ops::Range<usize> = 20_000..24_000;
/// How long readers are slow. Periodic compaction can pass their revision in this time.
const SLOW_MS: std::ops::Range<u64> = 1000..15_000;
/// The pause between two rounds.
const REST_MS: std::ops::Range<u64> = 2000..10_000;
const CALL_LIMIT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);

/// Every value is a prefix of this, so values differ by their lengths.
static NOISE: LazyLock<Bytes> = LazyLock::new(|| noise(VALUE_BYTES.end));

#[derive(Clone, Copy)]
enum Call {
    List,
    RangeStream,
    Delete,
}

/// Returns an equal key-value. One of this client then shares its memory with all others, without
/// which a history would grow by 100 MB in each round.
pub(super) fn share_memory(kv: Kv) -> Kv {
    if !(kv.key.starts_with(START.as_bytes()) && NOISE.starts_with(&kv.value)) {
        return kv;
    }
    Kv { key: Bytes::copy_from_slice(&kv.key), value: NOISE.slice(..kv.value.len()), ..kv }
}

/// Returns the number of responses in a history that have returned all keys of this client.
pub(crate) fn whole_responses(history: &History) -> usize {
    let is_ours = |kv: &Kv| kv.key.starts_with(START.as_bytes());
    let is_whole = |result: &&StepResult| match result {
        StepResult::Range(kvs) => kvs.len() == KEYS && kvs.iter().all(is_ours),
        _ => false,
    };
    let responses = history.operations.iter().filter_map(|operation| operation.response());
    responses.flat_map(|response| &response.results).filter(is_whole).count()
}

/// Runs the client until the load stops.
pub(super) async fn run(shared: Arc<Shared>) -> History {
    let mut client = Client::new(shared.clone(), 7, 0);
    while fill(&shared, &mut client).await {
        read_and_delete(&shared, &mut client).await;
        idle(&shared, client.rng.random_range(REST_MS)).await;
        client.move_on().await;
    }
    client.history
}

/// Sleeps for this many milliseconds, or until the load stops.
async fn idle(shared: &Shared, ms: u64) {
    let end = Instant::now() + Duration::from_millis(ms);
    while Instant::now() < end && !shared.stopped() {
        sleep(POLL).await;
    }
}

/// Puts all keys. Returns false if the load has stopped.
async fn fill(shared: &Shared, client: &mut Client) -> bool {
    let mut next = 0;
    while next < KEYS && !shared.stopped() {
        let put = |number| Step::Put {
            key: format!("{START}{number:03}").into(),
            value: NOISE.slice(..client.rng.random_range(VALUE_BYTES)),
            lease: 0,
        };
        let success = (next..next + KEYS_PER_TXN).map(put).collect();
        if client.send(Request { success, ..Request::default() }, false).await.is_some() {
            next += KEYS_PER_TXN;
            sleep(shared.pace()).await;
        } else {
            idle(shared, 500).await;
            client.move_on().await;
        }
    }
    !shared.stopped()
}

/// Deletes the keys under a reader and a watcher, through the member that took the last put.
async fn read_and_delete(shared: &Shared, client: &mut Client) {
    let slot = client.endpoint;
    let server = &shared.servers[slot];
    let rng = &mut client.rng;
    let paces = [Pace::Prompt, Pace::BytesPerSecond(500_000), Pace::Paused];
    let paces = [(); 3].map(|()| *paces.choose(rng).expect("there are paces"));
    let throttles = paces.map(Throttle::new);
    let [reader, deleter, watcher] = throttles.each_ref().map(|throttle| {
        Connection::throttled(server, CALL_LIMIT, throttle)
            .expect("an endpoint of a network is a valid one")
    });
    // A member may disconnect only a client that reads slowly.
    let [read_needs, delete_needs, watch_needs] =
        paces.map(|pace| if pace == Pace::Prompt { Needs::Retention } else { Needs::Memory });

    let read = if rng.random() { Call::List } else { Call::RangeStream };
    let mut record = Record {
        name: format!("slow watcher at {}", server.address),
        key: START.into(),
        end: END.into(),
        start_revision: shared.newest.load(Ordering::Relaxed) + 1,
        prev_kv: true,
        ..Record::default()
    };
    let watch = timeout(CALL_LIMIT, follow(shared, watcher, &mut record, rng.random()));
    let delete = async {
        let deadline = Instant::now() + shared.plan.timeout;
        while !throttles[0].has_begun() && Instant::now() < deadline {
            sleep(POLL).await;
        }
        send(shared, slot, deleter, Call::Delete, delete_needs).await
    };
    let release = async {
        idle(shared, rng.random_range(SLOW_MS)).await;
        let slow = throttles.iter().zip(paces).filter(|(_, pace)| *pace != Pace::Prompt);
        let outcomes = slow.map(|(throttle, _)| throttle.release().is_ok());
        shared.slow_clients.lock().expect("no client panics").extend(outcomes);
    };

    let invoked = shared.clock.now();
    let (read, deleted, watched, ()) =
        tokio::join!(send(shared, slot, reader, read, read_needs), delete, watch, release);
    if let Ok(Err(error)) = watched
        && let Some(status) = error.downcast_ref()
    {
        shared.failed(slot, watch_needs, invoked, status);
    }

    let paged = whole_responses(&read) + whole_responses(&deleted);
    shared.paged.fetch_add(paged as u64, Ordering::Relaxed);
    join(&mut client.history, read);
    join(&mut client.history, deleted);
    client.history.watches.push(record);
}

/// Makes and records one call. A deletion with previous values is recorded as the equivalent
/// transaction, which reads the keys and then deletes them.
async fn send(
    shared: &Shared,
    slot: usize,
    connection: Connection,
    call: Call,
    needs: Needs,
) -> History {
    let mut request = Request::of(Step::Range { key: START.into(), end: END.into() });
    if let Call::Delete = call {
        request.success.push(Step::Delete { key: START.into(), end: END.into() });
    }
    let client = shared.next_client.fetch_add(1, Ordering::Relaxed) as u32;
    let invoked = shared.clock.now();
    let mut history = History::default();
    let result = match timeout(CALL_LIMIT, response(connection, call)).await {
        Ok(result) => result.map_err(status_of),
        Err(_) => Err(Status::deadline_exceeded("no response")),
    };

    if let Err(status) = &result {
        shared.failed(slot, needs, invoked, status);
    }
    shared.record_outcome(&mut history, client, invoked, request, result);
    history
}

async fn response(mut connection: Connection, call: Call) -> Result<Response> {
    let range = range_request(START, END);
    match call {
        Call::List => convert::range_response(connection.kv.range(range).await?.into_inner()),
        Call::RangeStream => convert::range_response(connection.range_stream(range).await?),
        Call::Delete => {
            let request = pb::DeleteRangeRequest { prev_kv: true, ..delete_request(START, END) };
            let pb::DeleteRangeResponse { header, deleted, prev_kvs: kvs } =
                connection.kv.delete_range(request).await?.into_inner();
            let mut response =
                convert::range_response(pb::RangeResponse { header, kvs, ..Default::default() })?;
            response.results.push(StepResult::Delete { deleted });
            Ok(response)
        }
    }
}

/// Records a watcher until it has received a deletion or is canceled.
async fn follow(
    shared: &Shared,
    connection: Connection,
    record: &mut Record,
    fragment: bool,
) -> Result<()> {
    let create = pb::WatchCreateRequest {
        key: record.key.clone(),
        range_end: record.end.clone(),
        start_revision: record.start_revision,
        prev_kv: record.prev_kv,
        fragment,
        ..Default::default()
    };
    let mut stream = dataset::watch(&connection, create, 1).await?;
    while let Some(response) = stream.message().await? {
        let message = convert::watch_message(shared.clock.now(), &response).map_err(status_of)?;
        let is_last = !response.fragment && message.events.iter().any(|it| it.event.deleted);
        record.messages.push(message);
        if is_last || response.canceled {
            break;
        }
    }
    Ok(())
}
