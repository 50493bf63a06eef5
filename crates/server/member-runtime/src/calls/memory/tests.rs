//! Tests of the waits for memory, and of a budget that changes.

use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::time::{Instant, sleep, timeout};

use super::{budget::RETRY, responses::STUCK, *};
use crate::{
    calls::{CallKind, Clients, Ends, Isolation, Record},
    limits::Limits,
};

const MIB: usize = 1 << 20;

fn connections<const N: usize>() -> [Arc<Connection>; N] {
    connections_under(Some(30 * MIB))
}

fn connections_under<const N: usize>(ceiling: Option<usize>) -> [Arc<Connection>; N] {
    let config = config::Config::default();
    let limits = Limits { client_memory_ceiling: ceiling, ..Limits::new(&config) };
    let clients = Arc::new(Clients::new(&config, &limits, 1, Isolation::new(&Default::default())));
    std::array::from_fn(|at| clients.connect(Ends::default(), Some(&at.to_string())))
}

fn response(connection: &Arc<Connection>, method: &'static str) -> LongResponse {
    let mut call = Record::new(connection.clone(), CallKind::Unknown, false);
    call.method = method.into();
    LongResponse::new(connection, &Origin::of(&call), 1)
}

/// Changes the memory limit, and returns the new budget. Other tests use memory of this process
/// too, so the budget is between a sixteenth and three quarters of the limit.
fn resize(connection: &Connection, memory: usize) -> usize {
    connection.clients.budget.limits.set_memory_bytes(memory);
    connection.clients.sweep(0);
    connection.clients.metrics.memory_limit.get() as usize
}

#[tokio::test(start_paused = true)]
async fn a_waiter_continues_when_the_limit_rises_or_when_the_excess_has_drained() {
    for is_raised in [true, false] {
        let [holder, waiter] = connections_under(None);
        resize(&holder, 1024 * MIB);
        let held = holder.try_reserve(20 * MIB, Need::Ordinary).unwrap();
        assert!(resize(&holder, 16 * MIB) <= 12 * MIB);
        let [_oldest, mut later] = [(); 2].map(|()| response(&waiter, "Range"));
        let mut waiting = std::pin::pin!(later.reserve(4 * MIB));
        assert!(timeout(100 * RETRY, &mut waiting).await.is_err());
        if is_raised {
            resize(&holder, 1024 * MIB);
        } else {
            drop(held);
        }
        assert!(timeout(2 * RETRY, &mut waiting).await.is_ok());
    }
}

#[test]
fn the_estimate_of_available_memory_has_a_floor_and_yields_to_the_flag() {
    let mut limits = Limits::new(&config::Config::default());
    let budgets = |limits: &Limits, memory: usize| {
        limits.set_memory_bytes(memory * MIB);
        [0, 1000 * MIB, usize::MAX].map(|free| sweep::size_budget(limits, 50 * MIB, free) / MIB)
    };
    assert_eq!(budgets(&limits, 4000), [128, 700, 2950]);
    assert_eq!(budgets(&limits, 100), [25; 3]);

    limits.request_bytes_max = 100 * MIB;
    assert_eq!(budgets(&limits, 4000), [400, 700, 2950]);

    limits.client_memory_ceiling = Some(2000 * MIB);
    assert_eq!(budgets(&limits, 4000), [2000; 3]);
    assert_eq!(budgets(&limits, 100), [25; 3]);
}

#[test]
fn the_flag_stays_a_ceiling_when_the_limit_changes() {
    let [connection] = connections();
    assert!(resize(&connection, 16 * MIB) <= 12 * MIB);
    assert_eq!(resize(&connection, 1024 * MIB), 30 * MIB);
}

#[tokio::test(start_paused = true)]
async fn the_lane_narrows_with_the_limit() {
    let [greedy, modest] = connections_under(None);
    let limits = &modest.clients.budget.limits;
    // Requests need the lane, because more than half of the budget is in use.
    modest.clients.budget.limit.store(1024 * MIB, Relaxed);
    let _held = greedy.hold(600 * MIB);
    modest.clients.budget.measured_at.store(1024 * MIB, Relaxed);
    let admitted_under = |memory| {
        limits.set_memory_bytes(memory);
        let receive = || modest.clone().wait_to_receive(MIB).now_or_never();
        std::iter::from_fn(receive).map(Result::unwrap).collect::<Vec<_>>().len()
    };
    assert_eq!(admitted_under(256 * MIB), 12);
    assert_eq!(admitted_under(128 * MIB), 6);
    assert_eq!(admitted_under(512 * MIB), 24);
}

#[test]
fn only_a_stalled_connection_is_closed_and_only_when_memory_is_short() {
    let [stalled, slow, other] = connections();
    let mut held = (stalled.hold_unsent(10 * MIB), slow.hold_unsent(15 * MIB));
    let is_evicted = |connection: &Connection| connection.evicted().now_or_never().is_some();
    let lack = |connection: &Arc<Connection>, at| {
        assert!(connection.try_reserve(10 * MIB, Need::Ordinary).is_none());
        other.clients.sweep(at);
    };
    lack(&stalled, 0);
    lack(&stalled, 5000);
    lack(&other, 20_000);
    lack(&other, 23_000);
    other.clients.sweep(24_000);
    assert!(!is_evicted(&stalled));
    held.1.resize(13 * MIB);
    lack(&other, 24_100);
    assert_eq!([&stalled, &slow, &other].map(|open| is_evicted(open)), [true, false, false]);
    drop(held);
    assert_eq!((bytes(&other.clients.budget.used), stalled.held()), (0, 0));
    assert_eq!(stalled.account.unsent.load(Relaxed), 0);
}

#[test]
fn a_connection_is_not_closed_for_a_response_that_it_has_only_just_got() {
    let [reader, other] = connections();
    let _held = other.hold(20 * MIB);
    let is_evicted_at = |at| {
        assert!(other.try_reserve(10 * MIB, Need::Ordinary).is_none());
        other.clients.sweep(at);
        reader.evicted().now_or_never().is_some()
    };
    assert!(!is_evicted_at(0));
    let _unsent = reader.hold_unsent(MIB);
    assert!(!is_evicted_at(4000));
    assert!(is_evicted_at(8000));
}

#[test]
fn small_calls_of_a_modest_client_are_served_after_others_have_exceeded_the_budget() {
    let [greedy, modest] = connections();
    let _held = (greedy.hold(40 * MIB), modest.hold(100 * CALL_BYTES));
    assert!(modest.hold(0).grow_to(CALL_BYTES, Need::Ordinary).is_ok());
    assert!(greedy.hold(0).grow_to(CALL_BYTES, Need::Ordinary).is_err());
}

#[tokio::test(start_paused = true)]
async fn requests_wait_while_others_finish_and_are_refused_when_none_does() {
    let [greedy, modest] = connections();
    let mut burst = tokio::task::JoinSet::new();
    let began = Instant::now();
    for greedy in std::iter::repeat_n(greedy.clone(), 500) {
        burst.spawn(async move {
            let _memory = greedy.clone().wait_to_receive(MIB).await.unwrap();
            assert!(greedy.held() < 20 * MIB);
            sleep(Duration::from_millis(500)).await;
        });
    }
    sleep(RETRY).await;
    modest.clone().wait_to_receive(MIB).await.unwrap();
    assert!(began.elapsed() < Duration::from_secs(1), "it waited behind the whole burst");
    burst.join_all().await;

    let _stuck = (greedy.hold(26 * MIB), greedy.clone().wait_to_receive(4 * MIB).await.unwrap());
    let refusal = greedy.wait_to_receive(MIB).await.err().unwrap();
    assert!(refusal.message().ends_with("short of memory"), "{refusal:?}");
}

#[tokio::test(start_paused = true)]
async fn the_oldest_response_of_each_method_passes_a_full_budget_within_the_lane() {
    let [first, second] = connections();
    let _held = (first.hold(20 * MIB), second.hold(20 * MIB));
    let passes = |response: &mut LongResponse| response.reserve(MIB).now_or_never().is_some();
    let [mut oldest, mut later] = [(); 2].map(|()| response(&first, "Range"));
    let mut stream = response(&first, "RangeStream");
    let mut other = response(&second, "Range");
    assert!(!passes(&mut later));
    assert!(passes(&mut oldest) && passes(&mut oldest) && passes(&mut stream));
    assert!(!passes(&mut other), "the lane is full");
    drop(oldest);
    assert!(passes(&mut later));
    drop(stream);
    assert!(other.reserve(8 * MIB).now_or_never().is_none(), "it is wider than the lane");
    assert!(passes(&mut other));
}

#[tokio::test(start_paused = true)]
async fn a_waiting_response_fails_only_when_no_other_on_its_connection_moves() {
    let [connection] = connections();
    let _held = connection.hold(40 * MIB);
    let [mut oldest, mut later] = [(); 2].map(|()| response(&connection, "Range"));
    let mut waiting = std::pin::pin!(later.reserve(MIB));
    for _ in 0..3 {
        assert!(timeout(STUCK / 4 * 3, &mut waiting).await.is_err());
        oldest.reserve(MIB).await.unwrap();
    }
    let refusal = timeout(2 * STUCK, waiting).await.unwrap().err().unwrap();
    assert!(refusal.message().contains("has advanced for a minute"), "{refusal:?}");
    assert_eq!(tonic::Status::from(refusal).code(), tonic::Code::ResourceExhausted);
}

#[test]
fn sweeps_are_frequent_only_while_clients_hold_memory_that_could_become_short() {
    for (ceiling, held, is_frequent) in
        [(4096, 0, false), (4096, 1, false), (4096, 3500, true), (512, 0, false), (512, 1, true)]
    {
        let [connection] = connections_under(Some(ceiling * MIB));
        connection.clients.budget.limits.set_memory_bytes(64 << 30);
        let _held = connection.hold(held * MIB);
        assert_eq!(connection.clients.sweep(0), is_frequent, "{held} of {ceiling} MiB");
    }
}
