//! Counts the responses of a watch stream in batches. Reading the clock and updating shared
//! counters for each response would add 10% to its cost.

use std::time::Instant;

use prometheus::local::LocalHistogram;

use super::Metrics;

/// The most responses that can be missing from the metrics while a client is stalled.
const BATCH_MAX: u32 = 64;

/// The event responses of one stream that have not been added to the metrics yet.
pub struct SentEvents {
    began: Option<Instant>,
    responses: u32,
    events: u64,
    per_response: LocalHistogram,
    per_event: LocalHistogram,
}

impl SentEvents {
    pub fn new(metrics: &Metrics) -> SentEvents {
        let per_response = metrics.sends.events.local();
        let per_event = metrics.sends.event.local();
        SentEvents { began: None, responses: 0, events: 0, per_response, per_event }
    }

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
        for _ in 0..self.responses {
            self.per_response.observe(seconds / f64::from(self.responses));
            self.per_event.observe(seconds / self.events.max(1) as f64);
        }
        self.per_response.flush();
        self.per_event.flush();
        metrics.watch_events.inc_by(self.events);
        metrics.events_taken.inc_by(self.events);
        self.responses = 0;
        self.events = 0;
    }
}
