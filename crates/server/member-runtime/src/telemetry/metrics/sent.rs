//! Counts the responses of a watch stream in batches. Reading the clock and updating shared
//! counters for each response would add 10% to its cost.

use std::time::Instant;

use prometheus::Histogram;

use super::Metrics;

/// The most responses that can be missing from the metrics while a client is stalled.
const BATCH_MAX: u32 = 64;

/// The event responses of one stream that have not been added to the metrics yet.
#[derive(Default)]
pub struct SentEvents {
    began: Option<Instant>,
    responses: u32,
    events: u64,
}

impl SentEvents {
    /// Adds a response that is about to be encoded.
    pub fn add(&mut self, events: usize, metrics: &Metrics) {
        if self.responses == BATCH_MAX {
            self.publish(metrics);
        }
        self.began.get_or_insert_with(Instant::now);
        self.responses += 1;
        self.events += events as u64;
    }

    /// Adds the batch to the metrics, before the stream waits. Its duration is divided equally
    /// among its responses and, as in etcd, includes time spent waiting for the client.
    pub fn publish(&mut self, metrics: &Metrics) {
        let Some(began) = self.began.take() else { return };
        let seconds = began.elapsed().as_secs_f64();
        observe(&metrics.sends.events, seconds / f64::from(self.responses), self.responses);
        observe(&metrics.sends.event, seconds / self.events.max(1) as f64, self.responses);
        metrics.watch_events.inc_by(self.events);
        metrics.events_taken.inc_by(self.events);
        self.responses = 0;
        self.events = 0;
    }
}

/// Observes a value several times, with one update of the shared counters.
fn observe(histogram: &Histogram, value: f64, times: u32) {
    if times == 1 {
        return histogram.observe(value);
    }
    let local = histogram.local();
    (0..times).for_each(|_| local.observe(value));
    local.flush();
}
