//! Tests the transport against etcd, by replying to its messages like a follower.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use crate::harness::reference::{Etcd, binary, minor_version};
use crate::harness::{Member, TIMEOUT, body_of, plain, until};
use api::{
    ids::{ClusterId, MemberId},
    raftpb::{Message, MessageType, Snapshot, SnapshotMetadata},
};
use rafthttp::Timing;
use tokio::task::JoinHandle;

const TOKEN: &str = "etcd-cluster";
/// The magic number that follows the header of a bbolt file's first page.
const BBOLT_MAGIC: [u8; 4] = 0xED0C_DAED_u32.to_le_bytes();

fn reply_to(message: &Message) -> Option<Message> {
    use MessageType::*;
    let last = message.entries.last().map_or(message.index, |entry| entry.index);
    let (kind, index) = match message.r#type() {
        MsgPreVote => (MsgPreVoteResp, 0),
        MsgVote => (MsgVoteResp, 0),
        MsgApp => (MsgAppResp, last),
        MsgHeartbeat => (MsgHeartbeatResp, 0),
        MsgSnap => (MsgAppResp, message.snapshot.as_ref()?.metadata.as_ref()?.index),
        _ => return None,
    };
    let to = message.from;
    let from = message.to;
    let term = message.term;
    let context = message.context.clone();
    let r#type = kind as i32;
    Some(Message { r#type, to, from, term, index, context, ..Message::default() })
}

/// Replies like a follower that lacks the entries before `first`, and so rejects appends that
/// precede it.
fn reject_before(message: &Message, first: u64) -> Option<Message> {
    let is_append = message.r#type() == MessageType::MsgApp;
    let mut response = reply_to(message)?;
    if is_append && message.index < first {
        response.reject = true;
        response.reject_hint = 0;
        response.index = message.index;
    }
    Some(response)
}

/// Spawns a task that replies to each received message with `reply`.
fn follow(
    member: &Arc<Member>,
    reply: impl Fn(&Message) -> Option<Message> + Send + 'static,
) -> JoinHandle<()> {
    let member = member.clone();
    tokio::spawn(async move {
        let mut handled = 0;
        loop {
            let arrived: Vec<Message> = member.sink.messages.lock()[handled..].to_vec();
            handled += arrived.len();
            member.transport.send(arrived.iter().filter_map(&reply).collect());
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
}

async fn fake(id: MemberId, cluster: ClusterId, bind: SocketAddr) -> Arc<Member> {
    let dial = (plain(), None);
    let timing = Timing { stalled: TIMEOUT, post: TIMEOUT, ..Timing::default() };
    Arc::new(Member::start_with(id, cluster, bind, timing, dial).await)
}

fn has_entry(messages: &[Message], data: &[u8]) -> bool {
    let holds = |bytes: &[u8]| bytes.windows(data.len()).any(|window| window == data);
    messages.iter().any(|message| message.entries.iter().any(|entry| holds(&entry.data)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_real_etcd_leads_a_cluster_of_itself_and_us() {
    let binary = binary();
    let address = test_ports::reserve().unwrap();
    let url = format!("http://{address}");
    let etcd = Etcd::start(&binary, &[("fake", url.clone())], &[]);
    let real_urls = [format!("http://{}", etcd.peer)];
    let real = membership::member_id(&real_urls, TOKEN, None);
    let ours = membership::member_id(&[url], TOKEN, None);
    let cluster = membership::cluster_id([real, ours]);

    let member = fake(ours, cluster, address).await;
    member.transport.add_peer(real, &real_urls).unwrap();
    let follower = follow(&member, reply_to);
    until("streams", || member.transport.has_streams(real)).await;
    etcd.call("/v3/kv/put", r#"{"key":"a2V5","value":"dmFsdWUtb2YtYS1wdXQ="}"#).await;
    assert!(has_entry(&member.received(), b"value-of-a-put"));
    let came = |kind| member.received().iter().any(|message| message.r#type() == kind);
    assert!(came(MessageType::MsgVote));
    until("heartbeats", || came(MessageType::MsgHeartbeat)).await;

    // Large values are shared rather than copied into the msgappv2 buffers.
    let large = "A".repeat(1_200_000);
    etcd.call("/v3/kv/put", &format!(r#"{{"key":"a2V5","value":"{large}"}}"#)).await;
    for count in 0..50 {
        let json = format!(r#"{{"key":"a2V5","value":"{}"}}"#, "QUJD".repeat(count));
        etcd.call("/v3/kv/put", &json).await;
    }

    // etcd saves a snapshot from a member that is not the leader, and Raft then ignores it.
    let term = member.received().last().unwrap().term;
    let metadata = SnapshotMetadata { index: 1, term: 1, conf_state: None };
    let snapshot = Some(Snapshot { metadata: Some(metadata), ..Snapshot::default() });
    let r#type = MessageType::MsgSnap as i32;
    let message =
        Message { r#type, from: ours.0, to: real.0, term, snapshot, ..Message::default() };
    let body = body_of(&[7; 3_000_000]);
    member.transport.send_snapshot(message, 3_000_000, body);
    until("the end of the transfer", || !member.sink.statuses.lock().is_empty()).await;
    assert_eq!(*member.sink.statuses.lock(), [(real, true)]);
    assert!(etcd.log().contains("received and saved database snapshot"));
    assert!(member.sink.unreachable.lock().is_empty());
    assert!(member.transport.active_since(real).is_some());
    follower.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_real_etcd_sends_its_database() {
    let binary = binary();
    let is_new = minor_version(&binary) >= Some(6);
    let catch_up = if is_new {
        "--snapshot-catchup-entries"
    } else {
        "--experimental-snapshot-catchup-entries"
    };
    let etcd = Etcd::start(&binary, &[], &["--snapshot-count", "10", catch_up, "2"]);
    for _ in 0..if is_new { 130 } else { 40 } {
        etcd.call("/v3/kv/put", r#"{"key":"a2V5","value":"dmFsdWU="}"#).await;
    }
    let address = test_ports::reserve().unwrap();
    let json = format!(r#"{{"peerURLs":["http://{address}"],"isLearner":true}}"#);
    let added = etcd.call("/v3/cluster/member/add", &json).await;
    let id = |value: &serde_json::Value| value.as_str().unwrap().parse::<u64>().unwrap();
    let ours = id(&added["member"]["ID"]);
    let cluster = id(&added["header"]["cluster_id"]);
    let real = MemberId(id(&added["header"]["member_id"]));

    let member = fake(MemberId(ours), ClusterId(cluster), address).await;
    member.transport.add_peer(real, &[format!("http://{}", etcd.peer)]).unwrap();
    let saved = member.sink.saved.clone();
    let follower = follow(&member, move |message| {
        let first = saved.lock().first().map_or(u64::MAX, |(index, _)| index.0);
        reject_before(message, first)
    });
    until("the database", || !member.sink.saved.lock().is_empty()).await;
    etcd.call("/v3/kv/put", r#"{"key":"a2V5","value":"YWZ0ZXItdGhlLXNuYXBzaG90"}"#).await;
    until("the entry after", || has_entry(&member.received(), b"after-the-snapshot")).await;

    let (index, database) = member.sink.saved.lock()[0].clone();
    assert!(database.len() >= 8192 && database[16..20] == BBOLT_MAGIC);
    let received = member.received();
    let snapshot = received.iter().find_map(|message| message.snapshot.clone()).unwrap();
    assert_eq!(snapshot.metadata.as_ref().unwrap().index, index.0);
    assert!(snapshot.metadata.unwrap().conf_state.unwrap().learners == [ours]);
    assert!(String::from_utf8_lossy(&snapshot.data).contains(&address.to_string()));
    until("its log", || etcd.log().contains("sent database snapshot")).await;
    follower.abort();
}
