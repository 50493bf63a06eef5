//! The port that records what happens: metrics, spans and the counts of the v2 API.

use std::time::Duration;

use config::Config;
use diagnostics::trace::Tracer;
use prometheus::IntCounter;

use crate::{metrics::Metrics, v2_stats::V2Stats};

/// The recorders of one member. None of them decides the answer to a request.
pub struct Observers {
    metrics: Metrics,
    tracer: Tracer,
    v2_stats: V2Stats,
    slow_apply: Duration,
}

impl Observers {
    /// Starts the recorders of the member `name`.
    pub(crate) fn start(name: &str, config: &Config, slow_apply: Duration) -> Observers {
        Observers {
            metrics: Metrics::new(config),
            tracer: Tracer::start(config.tracing()),
            v2_stats: V2Stats::new(name, config.enable_v2()),
            slow_apply,
        }
    }

    /// The series of Prometheus.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The spans of calls.
    pub fn tracer(&self) -> &Tracer {
        &self.tracer
    }

    /// Counts of the v2 API.
    pub fn v2_stats(&self) -> &V2Stats {
        &self.v2_stats
    }

    /// The time from which an apply or a read is worth a warning, and the counter of such warnings.
    pub fn slow_apply(&self) -> (Duration, &IntCounter) {
        (self.slow_apply, &self.metrics.slow_applies)
    }
}
