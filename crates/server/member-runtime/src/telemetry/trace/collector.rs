//! An in-process OpenTelemetry collector for tests.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use bytes::Bytes;
use config::TracingConfig;
use go_text::hex;
use http::{HeaderMap, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{body::Frame, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::net::TcpListener;

use crate::telemetry::trace::otlp::{self, KeyValue, SpanKind, Value};

/// A span that the collector has received. IDs are in hexadecimal.
#[derive(Clone, Debug)]
pub struct Seen {
    /// `service.name` of the process.
    pub service: String,
    pub name: String,
    pub trace: String,
    pub id: String,
    /// Empty for a root span.
    pub parent: String,
    pub is_server: bool,
    pub attributes: BTreeMap<String, String>,
    /// The names of its events, in order.
    pub events: Vec<String>,
    /// The status message, which is empty unless the span failed.
    pub error: String,
}

#[derive(Debug)]
pub struct Collector {
    seen: Arc<Mutex<Vec<Seen>>>,
    address: String,
}

fn to_strings(attributes: &[KeyValue]) -> BTreeMap<String, String> {
    let to_string =
        |pair: &KeyValue| match pair.value.as_ref().and_then(|value| value.value.as_ref()) {
            Some(Value::Text(text)) => text.clone(),
            Some(Value::Bool(flag)) => flag.to_string(),
            Some(Value::Int(number)) => number.to_string(),
            None => panic!("{} has no value", pair.key),
        };
    attributes.iter().map(|pair| (pair.key.clone(), to_string(pair))).collect()
}

fn read(message: &[u8]) -> Vec<Seen> {
    let mut seen = Vec::new();
    for process in otlp::Export::decode(message).unwrap().resource_spans {
        let about = to_strings(&process.resource.unwrap().attributes);
        for span in process.scope_spans.into_iter().flat_map(|scope| scope.spans) {
            assert!(span.start_time_unix_nano <= span.end_time_unix_nano);
            seen.push(Seen {
                service: about["service.name"].clone(),
                name: span.name,
                trace: hex::encode(&span.trace_id),
                id: hex::encode(&span.span_id),
                parent: hex::encode(&span.parent_span_id),
                is_server: span.kind == SpanKind::Server as i32,
                attributes: to_strings(&span.attributes),
                events: span.events.into_iter().map(|event| event.name).collect(),
                error: span.status.map(|status| status.message).unwrap_or_default(),
            });
        }
    }
    seen
}

impl Collector {
    /// Starts a collector on a free loopback port.
    pub async fn start() -> Collector {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let seen: Arc<Mutex<Vec<Seen>>> = Arc::default();
        let sink = seen.clone();

        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let sink = sink.clone();
                let service = service_fn(move |request: http::Request<hyper::body::Incoming>| {
                    let sink = sink.clone();
                    async move {
                        assert!(request.uri().path().ends_with(".TraceService/Export"));
                        let body = request.into_body().collect().await.unwrap().to_bytes();
                        let length = u32::from_be_bytes(body[1..5].try_into().unwrap()) as usize;
                        assert_eq!((body[0], length), (0, body.len() - 5));
                        sink.lock().extend(read(&body[5..]));

                        let mut trailers = HeaderMap::new();
                        trailers.insert("grpc-status", "0".parse().unwrap());
                        let frames = [
                            Ok::<_, Infallible>(Frame::data(Bytes::from_static(&[0; 5]))),
                            Ok(Frame::trailers(trailers)),
                        ];
                        Ok::<_, Infallible>(Response::new(StreamBody::new(
                            futures_util::stream::iter(frames),
                        )))
                    }
                });

                tokio::spawn(
                    hyper::server::conn::http2::Builder::new(TokioExecutor::new())
                        .serve_connection(TokioIo::new(socket), service),
                );
            }
        });
        Collector { seen, address }
    }

    pub fn seen(&self) -> Vec<Seen> {
        self.seen.lock().clone()
    }

    /// Returns a configuration that sends spans to this collector.
    pub fn config(&self, sampling_rate: i64) -> TracingConfig {
        let address = self.address.clone();
        TracingConfig { enabled: true, address, sampling_rate, ..TracingConfig::default() }
    }
}
