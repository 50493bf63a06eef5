//! Tests of sampling, and of the spans that arrive at a collector.

use std::time::Duration;

use super::{collector::Collector, *};

fn parent(flags: &str) -> HeaderMap {
    let text = format!("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-{flags}");
    let mut headers = HeaderMap::new();
    headers.insert("traceparent", text.parse().unwrap());
    headers
}

#[test]
fn rates_per_million_bound_trace_ids() {
    assert_eq!(bound(0), 0);
    assert_eq!(bound(-1), 0);
    assert_eq!(bound(1_000_000), 1 << 63);
    assert_eq!(bound(500_000), 1 << 62);
}

#[tokio::test]
async fn the_callers_decision_comes_before_the_rate() {
    let nowhere = |sampling_rate| TracingConfig {
        enabled: true,
        address: "127.0.0.1:1".to_owned(),
        sampling_rate,
        ..TracingConfig::default()
    };
    let never = Tracer::start(&nowhere(0));
    let always = Tracer::start(&nowhere(1_000_000));
    let off = Tracer::start(&TracingConfig::default());
    let none = HeaderMap::new();
    let begins = |tracer: &Tracer, headers: &HeaderMap| tracer.call("/s/m", headers).is_some();
    assert!(!begins(&never, &none) && begins(&never, &parent("01")));
    assert!(begins(&always, &none) && !begins(&always, &parent("00")));
    assert!(!begins(&off, &none) && !begins(&off, &parent("01")));
    // A member's own work has no caller.
    let owns = |tracer: &Tracer| tracer.own("range", Vec::new()).is_some();
    assert!(!owns(&never) && owns(&always) && !owns(&off));
}

#[tokio::test]
async fn spans_arrive_with_their_place_in_the_trace() {
    let collector = Collector::start().await;
    let tracer = Tracer::start(&collector.config(0));
    let call = tracer.call("/etcdserverpb.KV/Put", &parent("01")).unwrap();
    call.received_at("127.0.0.1:2379".parse().unwrap());
    within(Some(call.clone()), async {
        let put = child("put", || key_only(b"a\xff"));
        let work = async {
            event("Send raft proposal");
            failed("etcdserver: request timed out");
        };
        within(put, work).await;
    })
    .await;
    assert!(current().is_none() && child("put", Vec::new).is_none());
    call.ended(14, Some("etcdserver: request timed out"));
    drop(call);
    tokio::time::timeout(Duration::from_secs(30), tracer.close()).await.expect("it closes");

    let seen = collector.seen();
    let [put, call] = &seen[..] else { panic!("two spans: {seen:?}") };
    assert_eq!((&*put.name, &*call.name), ("put", "etcdserverpb.KV/Put"));
    assert_eq!((put.is_server, call.is_server), (false, true));
    assert_eq!(call.trace, "0af7651916cd43dd8448eb211c80319c");
    assert_eq!((&call.parent, &put.trace), (&"b7ad6b7169203331".to_owned(), &call.trace));
    assert_eq!(put.parent, call.id);
    assert_eq!(put.attributes["key"], "a\u{fffd}");
    assert_eq!(put.events, ["Send raft proposal", "exception"]);
    let attributes: Vec<(&str, &str)> =
        call.attributes.iter().map(|(key, value)| (&**key, &**value)).collect();
    assert_eq!(
        attributes,
        [
            ("rpc.method", "etcdserverpb.KV/Put"),
            ("rpc.response.status_code", "UNAVAILABLE"),
            ("rpc.system.name", "grpc"),
            ("server.address", "127.0.0.1"),
            ("server.port", "2379"),
        ]
    );
    assert_eq!((&*call.error, &*call.service), ("etcdserver: request timed out", "etcd"));
}
