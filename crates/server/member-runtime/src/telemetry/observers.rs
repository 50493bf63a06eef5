//! The port for metrics, trace spans, usage, the audit log and the statistics of the v2 API.

use std::{sync::Arc, time::Duration};

use super::{audit::Audit, metrics::Metrics, trace::Tracer, usage::Usage, v2_stats::V2Stats};
use config::Config;
use prometheus::IntCounter;

/// The instrumentation of one member. It only observes: `admission` decides about requests.
pub struct Observers {
    pub metrics: Metrics,
    /// The tracer, which creates the spans of calls.
    pub tracer: Tracer,
    pub v2_stats: V2Stats,
    /// The accounting of clients and prefixes.
    pub usage: Usage,
    pub audit: Arc<Audit>,
    slow_apply: Duration,
}

impl Observers {
    /// Starts the instrumentation of the member `name`.
    pub(crate) fn start(name: &str, config: &Config, slow_apply: Duration) -> Observers {
        Observers {
            metrics: Metrics::from_config(config),
            tracer: Tracer::start(config.tracing()),
            v2_stats: V2Stats::new(name, config.enable_v2()),
            usage: Usage::new(config),
            audit: Arc::new(Audit::new(name)),
            slow_apply,
        }
    }

    /// Returns the duration above which an apply or a read is logged as slow, and the counter of such
    /// warnings.
    pub fn slow_apply(&self) -> (Duration, &IntCounter) {
        (self.slow_apply, &self.metrics.slow_applies)
    }
}
