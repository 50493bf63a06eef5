//! The modest client, which makes 200 puts and 200 linearizable gets a second whether or not the
//! server keeps up. It has its own thread, because a greedy client saturates the generator's.

use super::greedy::{Counts, put};
use crate::grpc::{Channel, Endpoint, Keep, Method, framed};
use anyhow::{Context as _, Result};
use api::etcdserverpb::RangeRequest;
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};
use tokio::{sync::oneshot, task::JoinSet, time::timeout};

/// The time between two requests, which are puts and gets in turn.
const INTERVAL: Duration = Duration::from_micros(2500);
/// The time after which a request counts as failed.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The measurements of the modest client. The lists are sorted.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub(super) puts: Vec<Duration>,
    pub(super) gets: Vec<Duration>,
    /// For each put, the number of greedy requests that completed while it was in flight.
    pub(super) passed: Vec<u64>,
    pub(super) failed: usize,
}

/// Returns the value below which `percent` of a sorted list lie.
pub(super) fn percentile<T: Copy + Default>(sorted: &[T], percent: usize) -> T {
    sorted
        .get((sorted.len() * percent).div_ceil(100).saturating_sub(1))
        .copied()
        .unwrap_or_default()
}

/// Starts sending requests for `duration`. The future resolves when all of them have completed.
pub(super) fn start(
    endpoint: Endpoint,
    duration: Duration,
    greedy: Arc<Counts>,
) -> impl Future<Output = Result<Seen>> {
    let (sender, seen) = oneshot::channel();
    std::thread::spawn(move || {
        sender.send(crate::block_on(run(endpoint, duration, greedy))).is_ok()
    });
    async { seen.await.context("the modest client panicked")?? }
}

async fn run(endpoint: Endpoint, duration: Duration, greedy: Arc<Counts>) -> Result<Seen> {
    let channel = Channel::plain(endpoint).await?;
    let get = RangeRequest { key: "m/key".into(), ..RangeRequest::default() };
    let requests =
        [(Method::Put, framed(&put("m/key".into(), 256))), (Method::Range, framed(&get))];
    let mut ticks = tokio::time::interval(INTERVAL);
    let mut calls = JoinSet::new();
    let count = (duration.as_micros() / INTERVAL.as_micros()) as usize;
    for (method, request) in requests.into_iter().cycle().take(count) {
        ticks.tick().await;
        let mut channel = channel.clone();
        let greedy = greedy.clone();
        calls.spawn_local(async move {
            let began = Instant::now();
            let before = greedy.done.load(Relaxed);
            let outcome = timeout(TIMEOUT, channel.unary(method, request, Keep::Nothing)).await;
            (
                method,
                began.elapsed(),
                greedy.done.load(Relaxed) - before,
                matches!(outcome, Ok(Ok(_))),
            )
        });
    }
    let mut seen = Seen::default();
    for (method, took, passed, succeeded) in calls.join_all().await {
        seen.failed += usize::from(!succeeded);
        if method == Method::Put {
            seen.puts.push(took);
            seen.passed.push(passed);
        } else {
            seen.gets.push(took);
        }
    }
    seen.puts.sort();
    seen.gets.sort();
    seen.passed.sort_unstable();
    Ok(seen)
}
