//! The metrics of `/proxy/metrics`.

use prometheus::{
    Encoder as _, IntCounter, IntCounterVec, IntGauge, Opts, Registry, TextEncoder, core::Collector,
};

pub(crate) struct Metrics {
    registry: Registry,
    pub(crate) cache_hits: IntGauge,
    pub(crate) cache_misses: IntGauge,
    pub(crate) cache_keys: IntGauge,
    pub(crate) events_coalescing: IntCounter,
    pub(crate) watchers_coalescing: IntGauge,
    pub(crate) started: IntCounterVec,
    pub(crate) handled: IntCounterVec,
}

fn add<C: Collector + Clone + 'static>(registry: &Registry, collector: C) -> C {
    registry.register(Box::new(collector.clone())).expect("each series is registered once");
    collector
}

impl Metrics {
    pub(crate) fn new() -> Metrics {
        let registry = Registry::new();
        let gauge = |name: &str, help: &str| {
            let name = format!("etcd_grpc_proxy_{name}");
            add(&registry, IntGauge::new(name, help).expect("a valid metric"))
        };
        let calls = |name: &str, help: &str, labels: &[&str]| {
            let calls = IntCounterVec::new(Opts::new(name, help), labels);
            add(&registry, calls.expect("a valid metric"))
        };
        let labels = ["grpc_type", "grpc_service", "grpc_method"];
        let with_code = ["grpc_type", "grpc_service", "grpc_method", "grpc_code"];
        let events = "etcd_grpc_proxy_events_coalescing_total";
        let events = IntCounter::new(
            events,
            "Total number of watch responses saved by sharing upstream watches.",
        )
        .expect("a valid metric");
        Metrics {
            cache_hits: gauge(
                "cache_hits_total",
                "Total number of range requests served from the cache.",
            ),
            cache_misses: gauge(
                "cache_misses_total",
                "Total number of range requests not found in the cache.",
            ),
            cache_keys: gauge("cache_keys_total", "Number of range responses in the cache."),
            events_coalescing: add(&registry, events),
            watchers_coalescing: gauge(
                "watchers_coalescing_total",
                "Number of watchers that share another watcher's upstream watch.",
            ),
            started: calls(
                "grpc_server_started_total",
                "Total number of RPCs started on the proxy.",
                &labels,
            ),
            handled: calls(
                "grpc_server_handled_total",
                "Total number of RPCs completed on the proxy, by status code.",
                &with_code,
            ),
            registry,
        }
    }

    /// Encodes the metrics in Prometheus' text format.
    pub(crate) fn text(&self) -> Vec<u8> {
        let mut text = Vec::new();
        TextEncoder::new()
            .encode(&self.registry.gather(), &mut text)
            .expect("writing to a vector cannot fail");
        text
    }
}
