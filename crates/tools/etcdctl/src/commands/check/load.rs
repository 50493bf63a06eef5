//! Generates puts from many concurrent clients, and measures their latency.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use api::etcdserverpb::PutRequest;
use bytes::Bytes;
use client::client::Client;
use tokio::sync::{Mutex, mpsc};

use crate::progress::{Progress, Unit};

pub(super) struct Load {
    pub(super) prefix: String,
    /// The length of a key after its prefix.
    pub(super) key_bytes: usize,
    pub(super) value_bytes: usize,
    /// The total number of puts, or `None` for no limit.
    pub(super) puts: Option<u64>,
    /// Puts per second, or `None` for as many as possible.
    pub(super) rate: Option<u64>,
    pub(super) duration: Option<Duration>,
}

#[derive(Debug, Default)]
pub(super) struct Report {
    /// The latency of each successful put in seconds, in ascending order.
    pub(super) latencies: Vec<f64>,
    /// The number of failed puts for each error message.
    pub(super) errors: BTreeMap<String, u64>,
    /// The time from the start of the first put to the end of the last.
    pub(super) total: Duration,
}

impl Report {
    /// Returns the successful puts per second.
    pub(super) fn rate(&self) -> f64 {
        self.latencies.len() as f64 / self.total.as_secs_f64()
    }

    /// Returns the highest latency in seconds.
    pub(super) fn slowest(&self) -> f64 {
        self.latencies.last().copied().unwrap_or(0.0)
    }

    /// Returns the standard deviation of the latency in seconds.
    pub(super) fn deviation(&self) -> f64 {
        let count = self.latencies.len() as f64;
        let mean = self.latencies.iter().sum::<f64>() / count;
        let square = |latency: &f64| (latency - mean) * (latency - mean);
        (self.latencies.iter().map(square).sum::<f64>() / count).sqrt()
    }
}

/// Runs a load until it is finished, or until `stop` completes.
pub(super) async fn run(
    clients: Vec<Client>,
    load: Load,
    stop: impl Future<Output = ()>,
) -> Report {
    let (sender, puts) = mpsc::channel(clients.len().max(1));
    let puts = Arc::new(Mutex::new(puts));
    let done = Arc::new(AtomicU64::new(0));
    let start = Instant::now();
    let workers: Vec<_> = clients
        .into_iter()
        .map(|client| tokio::spawn(work(client, puts.clone(), done.clone())))
        .collect();
    // Only the workers may hold the receiver, or `feed` would block forever after they have exited.
    drop(puts);
    let progress = tokio::spawn(show(done, load.puts, load.duration));
    tokio::select! {
        () = feed(load, sender) => {}
        () = stop => {}
    }
    let mut report = Report::default();
    for worker in workers {
        let (latencies, errors) = worker.await.expect("a worker does not panic");
        report.latencies.extend(latencies);
        for (error, count) in errors {
            *report.errors.entry(error).or_default() += count;
        }
    }
    report.total = start.elapsed();
    progress.abort();
    // Wait until the task has cleared its progress line.
    let _ = progress.await;
    report.latencies.sort_by(f64::total_cmp);
    report
}

type Measured = (Vec<f64>, BTreeMap<String, u64>);

async fn work(
    client: Client,
    puts: Arc<Mutex<mpsc::Receiver<PutRequest>>>,
    done: Arc<AtomicU64>,
) -> Measured {
    let mut latencies = Vec::new();
    let mut errors = BTreeMap::<String, u64>::new();
    loop {
        let next = puts.lock().await.recv().await;
        let Some(put) = next else { return (latencies, errors) };
        let start = Instant::now();
        match client.put(put).await {
            Ok(_) => latencies.push(start.elapsed().as_secs_f64()),
            Err(error) => *errors.entry(error.to_string()).or_default() += 1,
        }
        done.fetch_add(1, Ordering::Relaxed);
    }
}

/// Queues puts at the load's rate until its count or duration is reached.
async fn feed(load: Load, sender: mpsc::Sender<PutRequest>) {
    let start = Instant::now();
    let value = Bytes::from(vec![0; load.value_bytes]);
    for count in 0_u64.. {
        if load.puts.is_some_and(|puts| count >= puts) {
            return;
        }
        if let Some(rate) = load.rate {
            let due = start + Duration::from_secs_f64(count as f64 / rate as f64);
            tokio::time::sleep_until(due.into()).await;
        }
        if load.duration.is_some_and(|duration| start.elapsed() >= duration) {
            return;
        }
        let mut key = load.prefix.clone().into_bytes();
        let end = key.len() + load.key_bytes;
        key.extend_from_slice(&rand::random::<u64>().to_be_bytes());
        key.resize(end, 0);
        let put = PutRequest { key: key.into(), value: value.clone(), ..PutRequest::default() };
        if sender.send(put).await.is_err() {
            return;
        }
    }
}

/// Shows the progress on a terminal, in puts or in seconds.
async fn show(done: Arc<AtomicU64>, puts: Option<u64>, duration: Option<Duration>) {
    let start = Instant::now();
    let unit = if puts.is_some() { Unit::Items("puts") } else { Unit::Seconds };
    let mut progress = Progress::new("writing", unit);
    loop {
        match puts {
            Some(puts) => progress.show(done.load(Ordering::Relaxed), Some(puts)),
            None => progress.show(start.elapsed().as_secs(), duration.map(|all| all.as_secs())),
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_computes_rate_and_latency_statistics() {
        let report = Report {
            latencies: vec![0.1, 0.2, 0.3],
            errors: BTreeMap::new(),
            total: Duration::from_secs(2),
        };
        assert!((report.rate() - 1.5).abs() < 1e-9);
        assert!((report.slowest() - 0.3).abs() < 1e-9);
        assert!((report.deviation() - 0.081_649_658).abs() < 1e-6);
    }
}
