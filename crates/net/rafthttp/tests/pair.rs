//! Tests messages, snapshots and failures between two members over loopback.

use std::{io, net::SocketAddr, sync::atomic::Ordering::Relaxed};

use crate::harness::{
    CLUSTER, Member, TIMEOUT, append, body_of, chunks, message, nowhere, pair, serve, until,
};
use api::{
    ids::{ClusterId, MemberId, RaftIndex},
    raftpb::{Message, MessageType, Snapshot, SnapshotMetadata},
};
use bytes::Bytes;
use http_stack::base::Io;
use rafthttp::{
    SnapshotBody, Timing,
    config::{STREAM_MESSAGES_MAX, UNKNOWN_SENDER_SNAPSHOTS_MAX},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_carry_everything_in_order() {
    let (a, b) = pair().await;
    let mut appends = Vec::new();
    for index in 0..3000 {
        appends.push(append(&a, &b, index, Bytes::from(vec![index as u8; index as usize % 300])));
    }
    for batch in appends.chunks(100) {
        let mut batch = batch.to_vec();
        batch.push(message(MessageType::MsgHeartbeat, &a, &b, 0));
        a.transport.send(batch);
        tokio::task::yield_now().await;
    }
    until("all messages", || b.received().len() == 3030).await;
    let received = b.received();
    let (got, heartbeats): (Vec<Message>, Vec<Message>) =
        received.into_iter().partition(|message| message.r#type() == MessageType::MsgApp);
    assert_eq!(got, appends);
    assert_eq!(heartbeats.len(), 30);
    assert!(a.sink.unreachable.lock().is_empty());
    assert!(a.transport.active_since(b.id).is_some() && a.transport.active_peers() == 1);
    let sent = || a.transport.stats().peer(b.id).sent_bytes.get();
    until("equal counts", || b.transport.stats().peer(a.id).received_bytes.get() == sent()).await;
    assert!(sent() >= 3000 * 150, "{}", sent());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_entries_arrive_whole() {
    let (a, b) = pair().await;
    let sizes = [3_000_000, 16 * 1024, 16 * 1024 - 1, 0, 700_000];
    let messages: Vec<Message> = (0..)
        .zip(sizes)
        .map(|(index, size)| append(&a, &b, index, Bytes::from(vec![index as u8; size])))
        .collect();
    a.transport.send(messages.clone());
    until("all entries", || b.received().len() == sizes.len()).await;
    assert_eq!(b.received(), messages);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_does_not_know_the_sender_gets_posts_and_can_reply() {
    let a = Member::start(1).await;
    let b = Member::start(2).await;
    a.knows(&b);
    a.transport.send(vec![message(MessageType::MsgHeartbeat, &a, &b, 5)]);
    until("the post", || b.received().len() == 1).await;
    assert_eq!(b.transport.peer_ids(), []);
    b.transport.send(vec![message(MessageType::MsgHeartbeatResp, &b, &a, 6)]);
    until("the reply", || a.received().len() == 1).await;
    assert_eq!(a.received()[0].index, 6);
    assert!(!a.transport.has_streams(b.id));
    assert_eq!(b.transport.active_since(a.id), None, "a remote is no peer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_refuses_streams_but_accepts_posts_does_not_flap() {
    let a = Member::start(1).await;
    let b = Member::start(2).await;
    a.knows(&b);
    let stats = a.transport.stats().peer(b.id);
    for index in 1..=5 {
        let sent = stats.sent_bytes.get();
        a.transport.send(vec![message(MessageType::MsgHeartbeat, &a, &b, index)]);
        until("the post", || stats.sent_bytes.get() > sent).await;
        until("a refused stream", || a.transport.active_since(b.id).is_none()).await;
    }
    // The first post may finish before the first stream is refused.
    assert!(stats.disconnected.get() <= 1);
    b.knows(&a);
    until("an active peer", || a.transport.active_since(b.id).is_some()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_error_of_each_direction_is_kept_until_it_works() {
    let a = Member::start(1).await;
    let b = Member::start(2).await;
    let reports = async |member: &Member, expected: &[&str]| {
        let waiting = async {
            while !member.transport.peer_errors().await.iter().map(|it| &it.error).eq(expected) {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, waiting).await.expect("the expected errors");
    };

    a.transport.note_failed_handshake([127, 0, 0, 1].into(), &tls::Error::Closed);
    a.knows(&b);
    reports(&a, &["peer 2 failed to find local node 1"]).await;
    reports(&b, &["error sender not found"]).await;
    for member in [&a, &b] {
        let errors = member.transport.peer_errors().await;
        assert_eq!(errors[0].code(), api::oxetcdpb::peer_error::Code::UnknownCaller);
    }

    b.knows(&a);
    reports(&a, &[]).await;
    reports(&b, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_peer_is_reconnected() {
    let (a, mut b) = pair().await;
    b.transport.remove_peer(a.id);
    b.stop_listening().await;
    until("loss", || a.transport.active_since(b.id).is_none()).await;
    assert_eq!(a.transport.stats().peer(b.id).active.get(), 0);
    until("unreachable", || {
        a.transport.send(vec![append(&a, &b, 0, Bytes::from_static(b"lost"))]);
        !a.sink.unreachable.lock().is_empty()
    })
    .await;
    b.listen_again().await;
    b.knows(&a);
    until("streams", || a.transport.has_streams(b.id) && b.transport.has_streams(a.id)).await;
    let found = append(&a, &b, 1, Bytes::from_static(b"found"));
    a.transport.send(vec![found.clone()]);
    until("delivery", || b.received().contains(&found)).await;
    assert!(a.transport.stats().peer(b.id).disconnected.get() >= 1);
}

/// Requests the message stream as member 2.
async fn stream_to_two<S: Io>(mut stream: S) -> S {
    let request = "GET /raft/stream/message/2 HTTP/1.1\r\nHost: a\r\nX-Server-Version: 3.5.0\r\n\
         X-Etcd-Cluster-ID: c1\r\nX-Raft-To: 1\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut head = [0; 15];
    stream.read_exact(&mut head).await.unwrap();
    assert_eq!(&head, b"HTTP/1.1 200 OK");
    stream
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_does_not_read_costs_a_bounded_queue_and_is_cut_off() {
    let a = Member::start(1).await;
    a.transport.add_peer(MemberId(2), &nowhere()).unwrap();
    let (near, far) = tokio::io::duplex(64 << 10);
    tokio::spawn(serve(a.transport.clone(), far, Timing::default().stalled));
    let mut stuck = stream_to_two(near).await;

    let payload = Bytes::from(vec![0; 32 * 1024]);
    let stats = a.transport.stats().peer(MemberId(2));
    let pushed = 3 * STREAM_MESSAGES_MAX;
    for index in 0..pushed as u64 {
        let to_two = Message { to: 2, ..append(&a, &a, index, payload.clone()) };
        a.transport.send(vec![to_two]);
    }
    let dropped = stats.sent_failures.get() as usize;
    assert!(dropped > STREAM_MESSAGES_MAX, "{dropped}");
    assert_eq!(a.sink.unreachable.lock().len(), dropped);
    // After the write timeout, the connection is closed and its queue is dropped.
    until("the cut", || stats.sent_failures.get() as usize > dropped).await;
    assert!(stats.sent_bytes.get() < 2 << 20, "encoded ahead: {}", stats.sent_bytes.get());
    stuck.read_to_end(&mut Vec::new()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_newer_stream_replaces_the_older() {
    let (a, b) = pair().await;
    let mut taken = stream_to_two(TcpStream::connect(a.address).await.unwrap()).await;
    // `b` sees its stream close, reconnects, and so replaces this one.
    let mut rest = Vec::new();
    taken.read_to_end(&mut rest).await.unwrap();
    until("streams", || a.transport.has_streams(b.id)).await;
    a.transport.send(vec![message(MessageType::MsgHeartbeat, &a, &b, 5)]);
    until("delivery", || b.received().len() == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_is_rejected_on_streams_and_posts() {
    let a = Member::start(1).await;
    let b = Member::start(2).await;
    b.sink.removed.lock().insert(a.id);
    a.knows(&b);
    until("410 to the stream", || a.sink.removed_calls.load(Relaxed) >= 2).await;
    assert!(a.sink.unreachable.lock().is_empty(), "nothing was posted yet");
    a.transport.send(vec![message(MessageType::MsgHeartbeat, &a, &b, 0)]);
    until("500 to the post", || !a.sink.unreachable.lock().is_empty()).await;
    assert!(b.received().is_empty());
    assert!(b.transport.stats().peers().is_empty(), "it has counters or a remote again");
}

#[tokio::test]
async fn removed_members_leave_no_counters_and_no_remotes() {
    let a = Member::start(1).await;
    let counted = || Vec::from_iter(a.transport.stats().peers().iter().map(|(id, _)| id.0));
    a.transport.add_peer(MemberId(2), &nowhere()).unwrap();

    for number in 0..=rafthttp::config::REMOTES_MAX as u64 {
        let [peer, remote] = [100 + number, 200 + number].map(MemberId);
        a.transport.add_peer(peer, &nowhere()).unwrap();
        a.transport.add_remote(remote, &nowhere()).unwrap();
        assert_eq!(counted(), [2, peer.0, remote.0]);

        a.sink.removed.lock().extend([peer, remote]);
        a.transport.remove_peer(peer);
        assert_eq!(counted(), [2]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_other_clusters_are_rejected() {
    let a = Member::start(1).await;
    let b = Member::start_in(2, ClusterId(0xc2)).await;
    a.knows(&b);
    b.knows(&a);
    a.transport.send(vec![message(MessageType::MsgHeartbeat, &a, &b, 0)]);
    until("refusal", || !a.sink.unreachable.lock().is_empty()).await;
    assert!(b.received().is_empty() && !a.transport.has_streams(b.id));
    assert_eq!(a.sink.removed_calls.load(Relaxed), 0);
}

// With one thread, a message has been dropped by the time that its bytes are seen to be counted.
#[tokio::test]
async fn a_paused_peer_is_silent_until_resumed() {
    let (a, b) = pair().await;
    a.transport.pause(b.id);
    a.transport.send(vec![message(MessageType::MsgHeartbeat, &a, &b, 1)]);
    b.transport.send(vec![message(MessageType::MsgHeartbeat, &b, &a, 2)]);
    let stats = a.transport.stats().peer(b.id);
    until("arrival", || stats.received_bytes.get() > 0).await;
    a.transport.resume(b.id);
    a.transport.send(vec![message(MessageType::MsgHeartbeat, &a, &b, 3)]);
    b.transport.send(vec![message(MessageType::MsgHeartbeat, &b, &a, 4)]);
    until("delivery", || b.received().len() == 1 && a.received().len() == 1).await;
    assert_eq!((b.received()[0].index, a.received()[0].index), (3, 4));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_can_be_removed_added_and_updated() {
    let (a, b) = pair().await;
    a.transport.remove_peer(b.id);
    a.transport.remove_peer(b.id);
    until("loss", || !b.transport.has_streams(a.id)).await;
    a.transport.send(vec![message(MessageType::MsgHeartbeat, &a, &b, 1)]);
    a.transport.add_peer(b.id, &nowhere()).unwrap();
    assert!(a.transport.add_peer(b.id, &["nonsense".to_owned()]).is_err());
    a.transport.update_peer(b.id, &b.urls()).unwrap();
    until("streams", || a.transport.has_streams(b.id) && b.transport.has_streams(a.id)).await;
    a.transport.stop();
    a.transport.add_peer(b.id, &b.urls()).unwrap();
    assert_eq!(a.transport.peer_ids(), []);
    until("loss", || b.transport.active_since(a.id).is_none()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_corrects_a_url_that_was_invalid_or_cannot_be_dialed() {
    let (a, b) = pair().await;
    for (url, is_valid) in [("nonsense", false), ("http://127.0.0.1:223800", true)] {
        a.transport.remove_peer(b.id);
        assert_eq!(a.transport.add_peer(b.id, &[url.to_owned()]).is_ok(), is_valid);
        a.transport.update_peer(b.id, &b.urls()).unwrap();
        until("streams", || a.transport.has_streams(b.id)).await;
    }
}

fn snapshot_message(from: &Member, to: &Member, index: u64) -> Message {
    let metadata = SnapshotMetadata { index, term: 1, conf_state: None };
    let data = Bytes::from_static(b"{\"members\":{}}");
    let snapshot = Some(Snapshot { data, metadata: Some(metadata) });
    Message { snapshot, ..message(MessageType::MsgSnap, from, to, 0) }
}

/// Returns `size` bytes in which no two chunks are equal.
fn database(size: usize) -> Vec<u8> {
    (0..size).map(|at| (at / 7 + at / 4096) as u8).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_arrives_whole_before_its_message() {
    let (a, b) = pair().await;
    let bytes = database(5_000_001);
    let body = body_of(&bytes);
    let sent = snapshot_message(&a, &b, 99);
    a.transport.send_snapshot(sent.clone(), bytes.len() as u64, body);
    until("status", || *a.sink.statuses.lock() == [(b.id, true)]).await;
    assert_eq!(b.received(), [sent]);
    assert!(*b.sink.saved.lock() == [(RaftIndex(99), bytes)]);
    let sender = a.transport.stats().peer(b.id);
    let receiver = b.transport.stats().peer(a.id);
    assert_eq!((sender.snapshot_send_success.get(), sender.snapshot_send_inflight.get()), (1, 0));
    assert_eq!(receiver.snapshot_receive_success.get(), 1);
    assert_eq!(receiver.snapshot_receive_inflight.get(), 0);
    assert_eq!(receiver.snapshot_receive_took.read().count, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_names_the_backup_timeline_of_its_sender() {
    assert_eq!(rafthttp::headers::BACKUP_TIMELINE, "x-oxetcd-backup-timeline");
    let (a, b) = pair().await;
    for (index, timeline) in [(1, None), (2, Some("timeline".to_owned()))] {
        *a.sink.timeline.lock() = timeline;
        a.transport.send_snapshot(snapshot_message(&a, &b, index), 10, body_of(&database(10)));
        until("status", || a.sink.statuses.lock().len() as u64 == index).await;
    }
    let expected = [(RaftIndex(1), String::new()), (RaftIndex(2), "timeline".to_owned())];
    assert_eq!(*b.sink.named.lock(), expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_snapshot_is_discarded() {
    let (a, b) = pair().await;
    let mut chunks = chunks(&database(1_000_000));
    chunks.push(Err(io::Error::other("the store went away")));
    let body = SnapshotBody::new(tokio_stream::iter(chunks));
    a.transport.send_snapshot(snapshot_message(&a, &b, 7), 2_000_000, body);
    until("status", || *a.sink.statuses.lock() == [(b.id, false)]).await;
    until("discard", || b.sink.discarded.load(Relaxed) == 1).await;
    assert!(b.received().is_empty() && b.sink.saved.lock().is_empty());
    assert_eq!(*a.sink.unreachable.lock(), [b.id]);
    assert_eq!(a.transport.stats().peer(b.id).snapshot_send_failures.get(), 1);
    until("count", || b.transport.stats().peer(a.id).snapshot_receive_failures.get() == 1).await;
    b.transport.send(vec![message(MessageType::MsgHeartbeatResp, &b, &a, 0)]);
    until("an active peer", || a.transport.active_since(b.id).is_some()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_that_is_shorter_than_announced_is_not_saved() {
    let (a, b) = pair().await;
    a.transport.send_snapshot(snapshot_message(&a, &b, 7), 1001, body_of(&database(1000)));
    until("status", || !a.sink.statuses.lock().is_empty()).await;
    assert_eq!(*a.sink.statuses.lock(), [(b.id, false)]);
    assert!(b.received().is_empty() && b.sink.saved.lock().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_is_reported_to_the_sender() {
    let (a, b) = pair().await;
    *b.sink.disk_fails_after.lock() = Some(100_000);
    let body = body_of(&database(400_000));
    a.transport.send_snapshot(snapshot_message(&a, &b, 7), 400_000, body);
    until("status", || *a.sink.statuses.lock() == [(b.id, false)]).await;
    assert!(b.received().is_empty() && b.sink.discarded.load(Relaxed) == 1);
    assert_eq!(b.transport.stats().peer(a.id).snapshot_receive_inflight.get(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_transfer_reports_its_end() {
    let (a, b) = pair().await;
    let body = || SnapshotBody::new(tokio_stream::pending());
    a.transport.send_snapshot(snapshot_message(&a, &b, 7), 0, body());
    a.transport.remove_peer(b.id);
    until("the end by removal", || *a.sink.statuses.lock() == [(b.id, false)]).await;
    a.transport.send_snapshot(snapshot_message(&a, &b, 7), 0, body());
    assert_eq!(*a.sink.statuses.lock(), [(b.id, false); 2], "an unknown peer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_works_over_tls() {
    let dir = tempfile::tempdir().unwrap();
    let hosts = ["127.0.0.1".to_owned()];
    let files = tls::self_signed::open(dir.path(), &hosts, 1).unwrap();
    let start = |id| {
        let server = tls::ServerOptions::new(&files.cert, &files.key);
        let client =
            tls::ClientOptions { insecure_skip_verify: true, ..crate::harness::client_options() };
        let dial = std::sync::Arc::new(tls::Connector::new(client).unwrap());
        let acceptor = tls::Acceptor::tls(server).unwrap();
        let bind = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
        let with = (dial as std::sync::Arc<dyn rafthttp::Dial>, Some(acceptor));
        Member::start_with(
            MemberId(id),
            crate::harness::CLUSTER,
            bind,
            crate::harness::timing(),
            with,
        )
    };
    let a = start(1).await;
    let b = start(2).await;
    a.knows(&b);
    b.knows(&a);
    until("streams", || a.transport.has_streams(b.id) && b.transport.has_streams(a.id)).await;
    let messages: Vec<Message> = (0..)
        .zip([1, 100_000, 2_000_000, 10])
        .map(|(index, size)| append(&a, &b, index, Bytes::from(database(size))))
        .collect();
    a.transport.send(messages.clone());
    let body = body_of(&database(900_000));
    until("all entries", || b.received().len() == 4).await;
    assert_eq!(b.received(), messages);
    a.transport.send_snapshot(snapshot_message(&a, &b, 5), 900_000, body);
    until("status", || *a.sink.statuses.lock() == [(b.id, true)]).await;
    assert!(*b.sink.saved.lock() == [(RaftIndex(5), database(900_000))]);
    until("probes", || a.transport.stats().peer(b.id).round_trip.read().count > 1).await;

    let plain = Member::start(3).await;
    plain.transport.add_peer(b.id, &[format!("http://{}", b.address)]).unwrap();
    plain.transport.send(vec![message(MessageType::MsgHeartbeat, &plain, &b, 0)]);
    until("refusal", || !plain.sink.unreachable.lock().is_empty()).await;
    assert_eq!(b.received().len(), 5);
}

/// Opens connections from unknown senders that start a snapshot request and never send its body.
async fn hold_slots(address: SocketAddr, count: usize) -> Vec<TcpStream> {
    let mut held = Vec::new();
    for _ in 0..count {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let head = format!(
            "POST /raft/snapshot HTTP/1.1\r\nHost: a\r\nX-Etcd-Cluster-ID: {CLUSTER}\r\n\
             X-Server-Version: 3.5.0\r\nX-Min-Cluster-Version: 3.0.0\r\n\
             Content-Length: 1000000\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        held.push(stream);
    }
    held
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_senders_cannot_block_a_snapshot_from_a_member() {
    let (a, b) = pair().await;
    let failures = &b.transport.stats().unknown_snapshot_failures;
    let held = hold_slots(b.address, UNKNOWN_SENDER_SNAPSHOTS_MAX + 1).await;
    until("the last of them is refused", || failures.get() == 1).await;
    let body = body_of(&database(1000));
    a.transport.send_snapshot(snapshot_message(&a, &b, 9), 1000, body);
    until("status", || *a.sink.statuses.lock() == [(b.id, true)]).await;
    assert!(*b.sink.saved.lock() == [(RaftIndex(9), database(1000))]);
    drop(held);
}
