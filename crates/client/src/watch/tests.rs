//! Tests of watches against scripted servers.

use api::{etcdserverpb::WatchRequest, kv::KeyValue};

use super::*;
use crate::fake::{Fake, Received, Step, send};

const METHOD: &str = "Watch/Watch";

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}

fn created(revision: i64) -> Step {
    send(&Message { header: header(revision), created: true, ..Message::default() })
}

fn event(revision: i64) -> Event {
    let kv = KeyValue { key: "k".into(), mod_revision: revision, ..KeyValue::default() };
    Event { kv: Some(kv.to_raw()), ..Event::default() }
}

fn events(revisions: &[i64], fragment: bool) -> Step {
    send(&Message {
        header: header(*revisions.last().unwrap()),
        events: revisions.iter().copied().map(event).collect(),
        fragment,
        ..Message::default()
    })
}

/// Returns the start revision of a create request.
fn start(received: &Received) -> i64 {
    match received.decode::<WatchRequest>().request_union {
        Some(RequestUnion::CreateRequest(create)) => create.start_revision,
        other => panic!("not a request to create: {other:?}"),
    }
}

fn revisions(response: &WatchResponse) -> Vec<i64> {
    let decode = |event: &Event| event.kv.as_ref().unwrap().decode().unwrap().mod_revision;
    response.events.iter().map(decode).collect()
}

#[tokio::test]
async fn a_lost_watch_begins_after_what_was_delivered() {
    let server = Fake::start(|received| match received.before {
        0 => vec![created(5), Step::Break],
        1 => vec![created(5), events(&[6, 7], false), Step::Break],
        2 => vec![created(9), events(&[8, 8], true), Step::Break],
        _ => vec![created(9), events(&[8, 8], true), events(&[8, 9], false)],
    })
    .await;
    let mut watcher = server.client().await.watch(WatchCreateRequest::default()).await;
    assert_eq!(revisions(&watcher.next().await.unwrap()), [6, 7]);
    // A partial revision is neither delivered nor repeated.
    assert_eq!(revisions(&watcher.next().await.unwrap()), [8, 8, 8, 9]);
    let starts: Vec<_> = server.received(METHOD).iter().map(start).collect();
    assert_eq!(starts, [0, 6, 8, 8]);
}

#[tokio::test]
async fn a_given_revision_is_kept_until_events_pass_it() {
    let server = Fake::start(|received| match received.before {
        0 => vec![created(20), Step::Break],
        1 => vec![created(20), events(&[3], false), Step::Break],
        _ => vec![created(20)],
    })
    .await;
    let request = WatchCreateRequest { start_revision: 3, ..WatchCreateRequest::default() };
    let mut watcher = server.client().await.watch(request).await;
    assert_eq!(revisions(&watcher.next().await.unwrap()), [3]);
    let waiting = tokio::spawn(async move { watcher.next().await.is_none() });
    while server.received(METHOD).len() < 3 {
        tokio::task::yield_now().await;
    }
    waiting.abort();
    let starts: Vec<_> = server.received(METHOD).iter().map(start).collect();
    assert_eq!(starts, [3, 3, 4]);
}

#[tokio::test]
async fn a_progress_notification_advances_the_start_revision() {
    let server = Fake::start(|received| match received.before {
        0 => vec![created(5)],
        1 => vec![
            send(&Message { header: header(12), watch_id: NO_WATCH, ..Message::default() }),
            Step::Break,
        ],
        _ => vec![created(12)],
    })
    .await;
    let mut watcher = server.client().await.watch(WatchCreateRequest::default()).await;
    watcher.progress_handle().request().await;
    let progress = watcher.next().await.unwrap();
    assert!(progress.is_progress() && progress.header.revision == 12);
    let waiting = tokio::spawn(async move { watcher.next().await.is_none() });
    while server.received(METHOD).len() < 3 {
        tokio::task::yield_now().await;
    }
    waiting.abort();
    assert_eq!(start(&server.received(METHOD)[2]), 13);
}

#[tokio::test]
async fn the_end_of_a_watch_has_its_reason() {
    let refused = |reason: &str| {
        send(&Message {
            created: true,
            canceled: true,
            watch_id: NO_WATCH,
            cancel_reason: reason.to_owned(),
            ..Message::default()
        })
    };
    let denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    let server = Fake::start(move |received| match received.before {
        0 => vec![refused(denied)],
        1 => vec![refused("etcdserver: mvcc: required revision has been compacted")],
        2 => vec![
            created(9),
            send(&Message { compact_revision: 7, canceled: true, ..Message::default() }),
        ],
        3 => vec![created(9), send(&Message { canceled: true, ..Message::default() })],
        4 => crate::fake::fail(api::error::Error::NoLeader),
        _ => vec![Step::Status(12, "unknown service")],
    })
    .await;
    let client = server.client().await;
    let mut ends = Vec::new();
    for _ in 0..6 {
        let mut watcher = client.watch(WatchCreateRequest::default()).await;
        let response = watcher.next().await;
        assert!(response.as_ref().is_none_or(|response| response.canceled));
        ends.push(response.and_then(|response| response.error()).map(|error| error.to_string()));
        assert!(watcher.next().await.is_none());
    }
    let texts: Vec<_> = ends.iter().map(|end| end.as_deref().unwrap_or("-")).collect();
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    let unknown = "rpc error: code = Unimplemented desc = unknown service";
    assert_eq!(texts, [denied, compacted, compacted, "-", "etcdserver: no leader", unknown]);
}

#[tokio::test]
async fn an_unread_watch_does_not_break_the_connection() {
    // This is more than the HTTP/2 library buffers by default.
    const EVENTS: i64 = 40_000;
    let server = Fake::start(|received| match &received.method[..] {
        METHOD => {
            std::iter::once(created(1)).chain((2..EVENTS).map(|r| events(&[r], false))).collect()
        }
        _ => crate::fake::reply(&api::etcdserverpb::RangeResponse::default()),
    })
    .await;
    let client = server.client().await;
    let mut watchers = Vec::new();
    for _ in 0..3 {
        watchers.push(client.watch(WatchCreateRequest::default()).await);
        for _ in 0..20 {
            client.range(crate::kv::get("k")).await.expect("the connection lives");
        }
    }
    for watcher in &mut watchers {
        for revision in 2..EVENTS {
            assert_eq!(revisions(&watcher.next().await.unwrap()), [revision]);
        }
    }
    assert_eq!(server.connections(), 1);
}
