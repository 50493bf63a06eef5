//! The metrics of fair queuing and of the clients' memory budget. No label names a client, so their
//! number is fixed.

use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry,
    exponential_buckets,
};

use super::{counter, gauge, labelled, register};

/// The names of the queues, in the order of [`Queue`](crate::calls::Queue).
const QUEUES: [&str; 3] = ["write", "long_write", "long_read"];

/// The series. Clones share them.
#[derive(Clone)]
pub(crate) struct Isolation {
    pub(crate) waiting: [IntGauge; 3],
    pub(crate) waits: [Histogram; 3],
    pub(crate) memory_used: IntGauge,
    pub(crate) memory_limit: IntGauge,
    pub(crate) refused_exhausted: IntCounter,
    pub(crate) refused_too_large: IntCounter,
    pub(crate) closed: IntCounter,
}

impl Isolation {
    pub(crate) fn new(r: &Registry) -> Isolation {
        let help = "Requests that wait in a fair queue: write, long_write or long_read.";
        let waiting = labelled(r, "oxetcd_client_queue_length", help, "queue");
        let help = "Time spent in a fair queue by the requests that had to wait.";
        let options = HistogramOpts::new("oxetcd_client_queue_wait_seconds", help)
            .buckets(exponential_buckets(0.001, 4.0, 8).expect("valid buckets"));
        let waits = register(r, HistogramVec::new(options, &["queue"]).expect("a valid metric"));
        let help = "Requests refused for lack of memory, because the budget was exhausted or the \
                    response was too_large.";
        let options = Opts::new("oxetcd_client_memory_refusals_total", help);
        let refused =
            register(r, IntCounterVec::new(options, &["reason"]).expect("a valid metric"));
        Isolation {
            waiting: QUEUES.map(|queue| waiting.with_label_values(&[queue])),
            waits: QUEUES.map(|queue| waits.with_label_values(&[queue])),
            memory_used: gauge(
                r,
                "oxetcd_client_memory_bytes",
                "Memory reserved for the requests, responses and watch backlogs of all clients.",
            ),
            memory_limit: gauge(
                r,
                "oxetcd_client_memory_limit_bytes",
                "The memory budget of all clients, from --client-memory-bytes or its default.",
            ),
            refused_exhausted: refused.with_label_values(&["exhausted"]),
            refused_too_large: refused.with_label_values(&["too_large"]),
            closed: counter(
                r,
                "oxetcd_client_stalled_connections_closed_total",
                "Connections closed because they had stalled while holding memory that others needed.",
            ),
        }
    }
}
