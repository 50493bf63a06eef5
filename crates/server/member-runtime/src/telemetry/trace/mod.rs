//! OpenTelemetry tracing (`--enable-distributed-tracing`), with the span names and attributes of
//! etcd 3.7. Each call has a server span with one child for the member's work, whose events show
//! the steps through Raft.
//!
//! A caller's `traceparent` decides whether its call is recorded, and calls without one are
//! sampled. Only recorded calls have spans. For all others, each tracing point costs one task-local
//! lookup.
//!
//! The `opentelemetry` crates (0.33) are not used, because they would change a member's behaviour.
//! Their SDK and exporter take limits and request headers from `OTEL_*` variables, besides the
//! flags. Their stable batch processor starts a thread of its own, outside the fault domain of an
//! embedded member. The exporter also needs tonic's `channel`, which would be a second gRPC client
//! in the image.

mod attributes;
#[cfg(any(test, feature = "collector"))]
pub mod collector;
mod context;
mod export;
mod otlp;
mod retry;

use std::sync::Arc;

use config::TracingConfig;
use futures_util::future::Either;
use http::HeaderMap;
use parking_lot::Mutex;
use rand::RngExt as _;
use tokio::{
    sync::{mpsc, watch},
    task::futures::TaskLocalFuture,
};

pub use attributes::{
    compaction, deletion, grant, id_only, key_only, range, range_stream, transaction, watcher,
};
use context::Parent;
use export::Scope;
pub use otlp::KeyValue;
use otlp::SpanKind;

use crate::common::clock;

/// The most spans that may wait for export. Further ones are dropped.
const QUEUE_SPANS: usize = 2048;
/// `--distributed-tracing-sampling-rate` is the number of sampled calls out of this many.
const SAMPLING_PER: f64 = 1_000_000.0;
/// The span flags of OTLP.
const SAMPLED: u32 = 0x001;
const PARENT_KNOWN: u32 = 0x100;
const PARENT_REMOTE: u32 = 0x200;

/// Starts spans. It starts none if tracing is disabled.
#[derive(Debug)]
pub struct Tracer(Option<Sampling>);

#[derive(Debug)]
struct Sampling {
    /// Trace ids whose lower 63 bits are below this are sampled.
    bound: u64,
    exporter: Exporter,
}

/// The sending side of the export task's queue.
#[derive(Clone, Debug)]
struct Exporter {
    queue: mpsc::Sender<(Scope, otlp::Span)>,
    /// Set at shutdown, which makes the task send the queued spans and exit.
    closing: Arc<watch::Sender<bool>>,
}

impl Tracer {
    /// Creates the tracer, and starts the export task if tracing is enabled.
    pub(crate) fn start(config: &TracingConfig) -> Tracer {
        if !config.enabled {
            return Tracer(None);
        }
        let (queue, spans) = mpsc::channel(QUEUE_SPANS);
        let closing = Arc::new(watch::Sender::new(false));
        tokio::spawn(export::run(spans, closing.subscribe(), config.clone()));
        tracing::debug!(
            address = config.address,
            "service-name" = config.service_name,
            "service-instance-id" = config.instance_id,
            "sampling-rate" = config.sampling_rate,
            "distributed tracing enabled"
        );
        let exporter = Exporter { queue, closing };
        Tracer(Some(Sampling { bound: bound(config.sampling_rate), exporter }))
    }

    /// Starts the span of a gRPC call, in the caller's trace or in a new one.
    pub fn call(&self, path: &str, headers: &HeaderMap) -> Option<Span> {
        let sampling = self.0.as_ref()?;
        let parent = match Parent::read(headers) {
            Some(parent) if !parent.sampled => return None,
            Some(parent) => parent,
            None => Parent { trace: sampling.new_trace()?, ..Parent::default() },
        };
        let name = path.trim_start_matches('/').to_owned();
        let attributes = attributes::call(&name);
        let above = parent.span.as_ref().map_or(&[][..], |span| &span[..]);
        let begun = otlp::Span {
            flags: SAMPLED | PARENT_KNOWN | PARENT_REMOTE,
            trace_state: parent.state,
            ..begin(name, SpanKind::Server, &parent.trace, above, attributes)
        };
        Some(Span::new(Scope::Grpc, sampling.exporter.clone(), begun))
    }

    /// Starts a root span for work that no client requested.
    pub fn own(&self, name: &str, attributes: Vec<KeyValue>) -> Option<Span> {
        let sampling = self.0.as_ref()?;
        let trace = sampling.new_trace()?;
        let begun = begin(name.to_owned(), SpanKind::Internal, &trace, &[], attributes);
        Some(Span::new(Scope::Etcd, sampling.exporter.clone(), begun))
    }

    /// Exports the queued spans, for a few seconds at most, and stops the export task.
    pub async fn close(&self) {
        let Some(Sampling { exporter, .. }) = &self.0 else { return };
        exporter.closing.send_replace(true);
        // The task drops its receiver once it has sent or given up on every span.
        exporter.closing.closed().await;
    }
}

impl Sampling {
    /// Returns a new trace ID, or `None` if the trace is not sampled.
    fn new_trace(&self) -> Option<[u8; 16]> {
        let trace: [u8; 16] = rand::rng().random();
        let low = u64::from_be_bytes(trace[8..].try_into().expect("eight bytes")) >> 1;
        (low < self.bound).then_some(trace)
    }
}

/// Converts a rate per million to the bound on trace IDs.
fn bound(rate: i64) -> u64 {
    match rate as f64 / SAMPLING_PER {
        rate if rate <= 0.0 => 0,
        rate if rate >= 1.0 => 1 << 63,
        rate => (rate * (1_u64 << 63) as f64) as u64,
    }
}

fn begin(
    name: String,
    kind: SpanKind,
    trace: &[u8],
    parent: &[u8],
    attributes: Vec<KeyValue>,
) -> otlp::Span {
    let span: [u8; 8] = rand::rng().random();
    otlp::Span {
        trace_id: trace.to_vec(),
        span_id: span.to_vec(),
        parent_span_id: parent.to_vec(),
        name,
        kind: kind as i32,
        start_time_unix_nano: unix_nanos(),
        attributes,
        status: Some(otlp::Status::default()),
        flags: SAMPLED | PARENT_KNOWN,
        ..otlp::Span::default()
    }
}

fn unix_nanos() -> u64 {
    clock::unix_ns().unsigned_abs()
}

/// An open span. It ends when its last clone is dropped.
#[derive(Clone, Debug)]
pub struct Span(Arc<Live>);

#[derive(Debug)]
struct Live {
    scope: Scope,
    exporter: Exporter,
    span: Mutex<otlp::Span>,
}

impl Drop for Live {
    fn drop(&mut self) {
        let mut span = std::mem::take(self.span.get_mut());
        span.end_time_unix_nano = unix_nanos();
        // If the queue is full, the span is dropped, so that no request waits for the collector.
        let _lost = self.exporter.queue.try_send((self.scope, span));
    }
}

impl Span {
    fn new(scope: Scope, exporter: Exporter, span: otlp::Span) -> Span {
        Span(Arc::new(Live { scope, exporter, span: Mutex::new(span) }))
    }

    fn child(&self, name: &str, attributes: Vec<KeyValue>) -> Span {
        let parent = self.0.span.lock();
        let mut begun = begin(
            name.to_owned(),
            SpanKind::Internal,
            &parent.trace_id,
            &parent.span_id,
            attributes,
        );
        begun.trace_state = parent.trace_state.clone();
        Span::new(Scope::Etcd, self.0.exporter.clone(), begun)
    }

    /// Records the local address on which the call arrived.
    pub fn received_at(&self, address: std::net::SocketAddr) {
        self.0.span.lock().attributes.extend(attributes::server(address));
    }

    /// Records the status code of a call, and the message if it is a server error.
    pub fn ended(&self, code: usize, message: Option<&str>) {
        let mut span = self.0.span.lock();
        span.attributes.push(attributes::status(code));
        if attributes::is_fault(code) {
            let message = message.unwrap_or_default().to_owned();
            span.status = Some(otlp::Status { message, code: otlp::STATUS_ERROR });
        }
    }

    fn event(&self, name: &str, attributes: Vec<KeyValue>) {
        let event = otlp::Event { time_unix_nano: unix_nanos(), name: name.to_owned(), attributes };
        self.0.span.lock().events.push(event);
    }
}

tokio::task_local! {
    /// The current span of the task.
    static CURRENT: Span;
}

/// Returns the current span, so that it can be passed to another task.
pub fn current() -> Option<Span> {
    CURRENT.try_with(Span::clone).ok()
}

/// Begins a span below the current one, if there is one.
pub fn child(name: &str, attributes: impl FnOnce() -> Vec<KeyValue>) -> Option<Span> {
    CURRENT.try_with(|parent| parent.child(name, attributes())).ok()
}

/// Runs `work` with `span` as the current span.
///
/// This is not an `async fn`, whose future would hold several copies of `work`.
pub fn within<F: Future>(span: Option<Span>, work: F) -> Either<F, TaskLocalFuture<Span, F>> {
    match span {
        None => Either::Left(work),
        Some(span) => Either::Right(CURRENT.scope(span, work)),
    }
}

/// Adds an event to the current span.
pub fn event(name: &str) {
    let _no_span = CURRENT.try_with(|span| span.event(name, Vec::new()));
}

/// Adds an exception event to the current span.
pub fn failed(message: &str) {
    let _no_span = CURRENT.try_with(|span| span.event("exception", attributes::error(message)));
}

#[cfg(test)]
mod tests;
