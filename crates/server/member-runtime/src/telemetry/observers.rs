//! The port for metrics, trace spans, usage, the audit log and the statistics of the v2 API.

use std::{sync::Arc, time::Duration};

use super::{audit::Audit, metrics::Metrics, trace::Tracer, usage::Usage, v2_stats::V2Stats};
use config::Config;
use prometheus::IntCounter;

/// The instrumentation of one member. It only observes: `admission` decides about requests.
pub struct Observers {
    metrics: Metrics,
    tracer: Tracer,
    v2_stats: V2Stats,
    usage: Usage,
    audit: Arc<Audit>,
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

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Returns the tracer, which creates the spans of calls.
    pub fn tracer(&self) -> &Tracer {
        &self.tracer
    }

    /// Returns the accounting of clients and prefixes.
    pub fn usage(&self) -> &Usage {
        &self.usage
    }

    pub fn audit(&self) -> &Arc<Audit> {
        &self.audit
    }

    pub fn v2_stats(&self) -> &V2Stats {
        &self.v2_stats
    }

    /// Returns the duration above which an apply or a read is logged as slow, and the counter of such
    /// warnings.
    pub fn slow_apply(&self) -> (Duration, &IntCounter) {
        (self.slow_apply, &self.metrics.slow_applies)
    }
}
