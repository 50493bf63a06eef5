//! Large revisions, unread requests and large bodies stay within the memory budget, and refusals
//! are reported.

use std::{future::poll_fn, time::Duration};

use anyhow::{Context as _, Result, ensure};
use api::etcdserverpb as pb;
use bytes::Bytes;
use conformance::{
    PATIENCE,
    client::{Client, decode_one},
    member::Member,
    plain,
    requests::{delete_request, put_request, watch_request},
    tool::{etcdctl, printed},
    watching::{WatchStream, watch_key, watch_prefix},
};
use futures_util::{SinkExt as _, StreamExt as _};
use prost::Message as _;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{Message, protocol::Role},
};
use tonic::{Code, codec::CompressionEncoding};

const BUDGET: usize = 16 << 20;
const FLAG: &str = "--client-memory-bytes=16777216";
/// These keys together are larger than the budget.
const KEYS: usize = 180;
const VALUE_BYTES: usize = 100_000;
const LEASE: i64 = 7;

async fn filled(flags: &[&str]) -> Result<(Member, Client)> {
    let (member, mut client) = Member::with_client(&[&[FLAG], flags].concat()).await;
    client.grant(LEASE, 3600).await?;
    for number in 0..KEYS {
        let put = put_request(&format!("k{number:03}"), vec![b'v'; VALUE_BYTES]);
        client.put_with(pb::PutRequest { lease: LEASE, ..put }).await?;
    }
    Ok((member, client))
}

/// The revision after those of [`filled`].
const NEXT: i64 = KEYS as i64 + 2;

fn with_previous() -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { prev_kv: true, start_revision: NEXT, ..watch_prefix("k") }
}

/// Receives responses until they have the deletions of all keys, and checks their previous values.
async fn deletions(stream: &mut WatchStream) -> Result<Vec<pb::WatchResponse>> {
    let mut responses = Vec::new();
    let mut count = 0;
    while count < KEYS {
        let response = stream.next().await?;
        ensure!(!response.canceled, "{response:?}");
        for event in response.events.iter().take(KEYS - count) {
            let previous = decode_one(event.prev_kv.as_ref().context("no previous value")?);
            assert_eq!(
                (previous.key, previous.value.len()),
                (format!("k{count:03}").into(), VALUE_BYTES)
            );
            count += 1;
        }
        responses.push(response);
    }
    Ok(responses)
}

/// Returns the use of the budget once it is at least `least`.
async fn used(member: &Member, least: usize) -> Result<usize> {
    let poll = async {
        loop {
            match member.metric("oxetcd_client_memory_bytes").await? {
                bytes if bytes >= least => return Ok(bytes),
                _ => sleep(Duration::from_millis(50)).await,
            }
        }
    };
    timeout(PATIENCE, poll).await.context("the memory is not counted")?
}

fn framed(create: pb::WatchCreateRequest) -> Bytes {
    let message = watch_request(create).encode_to_vec();
    [&[0], &(message.len() as u32).to_be_bytes()[..], &message].concat().into()
}

/// Opens an HTTP/2 connection that accepts `window` bytes on each stream.
async fn connect(member: &Member, window: u32) -> Result<h2::client::SendRequest<Bytes>> {
    let socket = tokio::net::TcpStream::connect(&member.address).await?;
    let (sender, connection) =
        h2::client::Builder::new().initial_window_size(window).handshake(socket).await?;
    tokio::spawn(connection);
    Ok(sender.ready().await?)
}

fn watch_call() -> http::Request<()> {
    let request = http::Request::post("http://localhost/etcdserverpb.Watch/Watch");
    request.header("content-type", "application/grpc").body(()).expect("the request is valid")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revision_above_the_budget_is_sent_whole_within_the_budget() -> Result<()> {
    let (mut member, mut client) = filled(&["--quota-backend-bytes=30000000"]).await?;
    let (mut live, _) = WatchStream::create(&client, with_previous()).await?;
    let (response, mut requests) =
        connect(&member, 1000).await?.send_request(watch_call(), false)?;
    requests.send_data(framed(with_previous()), false)?;
    let mut stalled = response.await?.into_body();
    client.revoke(LEASE).await?;
    client.put("k-later", "v").await?;
    assert_eq!(deletions(&mut live).await?.len(), 1);
    assert_eq!(live.next().await?.events.len(), 1);
    let bytes = used(&member, 256 << 10).await?;
    assert!(bytes < BUDGET / 4, "a stalled watcher holds {bytes} bytes");

    // A compaction does not affect a watcher that continues to read.
    let (response, mut requests) =
        connect(&member, 100_000).await?.send_request(watch_call(), false)?;
    requests.send_data(framed(with_previous()), false)?;
    let mut slow = response.await?.into_body();
    let mut received = 0;
    let mut read_to = async |bytes: usize| {
        while received < bytes {
            let data = slow.data().await.context("the stream ended")??;
            slow.flow_control().release_capacity(data.len())?;
            received += data.len();
        }
        anyhow::Ok(())
    };
    read_to(VALUE_BYTES).await?;
    client.kv.compact(pb::CompactionRequest { revision: NEXT + 1, physical: false }).await?;
    read_to(KEYS * VALUE_BYTES).await?;

    // The stalled watcher delays the compaction only until the backend fills up.
    assert!(!member.log().contains("finished scheduled compaction"));
    while !member.log().contains("the backend is filling up") {
        client.put("other", vec![b'v'; VALUE_BYTES]).await?;
    }
    member.log_with("finished scheduled compaction").await;
    while let Ok(data) = stalled.data().await.context("the stream ended without a reset")? {
        stalled.flow_control().release_capacity(data.len())?;
    }
    member.log_with(r#""limit":"stalled""#).await;
    member.assert_no_crash();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_resume_at_a_large_revision() -> Result<()> {
    let (mut member, mut client) = filled(&[]).await?;
    client.kv.delete_range(delete_request("k", "l")).await?;
    client.put("k-later", "v").await?;
    member.terminate().await?;
    member.restart().await?;
    let mut client = member.client().await;
    let (mut stream, _) = WatchStream::create(&client, with_previous()).await?;
    assert_eq!(deletions(&mut stream).await?.len(), 1);

    let fragmented = pb::WatchCreateRequest { fragment: true, ..with_previous() };
    client.watch = client
        .watch
        .send_compressed(CompressionEncoding::Gzip)
        .accept_compressed(CompressionEncoding::Gzip);
    let (mut stream, _) = WatchStream::create(&client, fragmented).await?;
    let fragments = deletions(&mut stream).await?;
    assert_eq!(fragments.iter().position(|it| !it.fragment), Some(fragments.len() - 1));

    // A message that is not in memory is sent uncompressed.
    let (mut stream, _) = WatchStream::create(&client, with_previous()).await?;
    assert_eq!(deletions(&mut stream).await?.len(), 1);
    assert_eq!(stream.next().await?.events.len(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gateway_sends_a_large_revision_as_one_line_or_message() -> Result<()> {
    let (member, mut client) = filled(&[]).await?;
    client.revoke(LEASE).await?;
    client.put("k-later", "v").await?;
    let create =
        json!({"key": "aw==", "range_end": "bA==", "prev_kv": true, "start_revision": NEXT});
    let request = json!({ "create_request": create }).to_string();
    let events = |line: &str| {
        let response: Value = serde_json::from_str(line).expect("each line is JSON");
        response["result"]["events"].as_array().map_or(0, Vec::len)
    };
    let mut exchange = plain::open(&member, "POST /v3/watch", &[], Some(&request)).await?;
    exchange.head().await?;
    let mut text = String::new();
    let mut lines = 0;
    while lines < 3 {
        let chunk = exchange.chunk().await?;
        assert!((1..BUDGET / 16).contains(&chunk.len()), "a chunk has {} bytes", chunk.len());
        lines += usize::from(chunk.ends_with('\n'));
        text += &chunk;
    }
    assert_eq!(text.lines().map(events).collect::<Vec<_>>(), [0, KEYS, 1]);

    let mut exchange =
        plain::open(&member, "GET /v3/watch", &plain::WEBSOCKET_UPGRADE, Some("")).await?;
    assert_eq!(exchange.head().await?.status, 101);
    let mut socket =
        WebSocketStream::from_raw_socket(exchange.into_stream(), Role::Client, None).await;
    socket.send(Message::text(request)).await?;
    for line in text.lines() {
        let message = timeout(PATIENCE, socket.next()).await?.context("the socket closed")??;
        assert!(message.to_text()? == line);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn previous_values_of_many_small_revisions_arrive_in_short_responses() -> Result<()> {
    let (_member, mut client) = filled(&[]).await?;
    for number in 0..KEYS {
        client.delete(format!("k{number:03}")).await?;
    }
    let (mut stream, _) = WatchStream::create(&client, with_previous()).await?;
    let responses = deletions(&mut stream).await?;
    assert!(responses.iter().all(|response| response.encoded_len() < BUDGET / 8));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_watcher_gets_every_event_and_previous_value_despite_compactions() -> Result<()> {
    let (member, mut client) = filled(&[]).await?;
    let (mut paused, _) = WatchStream::create(&member.client().await, with_previous()).await?;
    for number in 0..KEYS {
        client.delete(format!("k{number:03}")).await?;
        let revision = NEXT + number as i64;
        client.kv.compact(pb::CompactionRequest { revision, physical: false }).await?;
    }
    let (mut late, _) = WatchStream::create(&client, with_previous()).await?;
    assert_eq!(late.next().await?.compact_revision, NEXT + KEYS as i64 - 1);
    deletions(&mut paused).await?;
    client.put("last", "v").await?;
    client.compact(NEXT + KEYS as i64).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_of_writes_of_six_times_the_budget_waits() -> Result<()> {
    let (_member, client) = Member::with_client(&[FLAG]).await;
    let puts = (0..96).map(|number| {
        let mut kv = client.kv.clone();
        if number % 2 == 0 {
            kv = kv
                .send_compressed(CompressionEncoding::Gzip)
                .accept_compressed(CompressionEncoding::Gzip);
        }
        async move { kv.put(put_request(&format!("k{number}"), vec![b'v'; BUDGET / 16])).await }
    });
    futures_util::future::try_join_all(puts).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_stream_requests_are_counted_and_then_stopped() -> Result<()> {
    const STREAMS: usize = 1000;
    const STREAM_BYTES: usize = 96 << 10;
    let member = Member::under_test(&["--client-memory-bytes=67108864"]).await;
    let mut sender = connect(&member, 0).await?;
    // The member stops reading a stream once its replies to these are not read.
    let refused =
        framed(pb::WatchCreateRequest { range_end: "a".into(), ..watch_key("k") }).repeat(500);
    let filler = framed(watch_key(vec![b'k'; 16_000])).repeat(STREAM_BYTES / 16_000);
    let refused = Bytes::from(refused);
    let filler = Bytes::from(filler);
    let mut streams = Vec::new();
    for _ in 0..STREAMS {
        let (response, mut requests) = sender.send_request(watch_call(), false)?;
        requests.send_data(refused.clone(), false)?;
        streams.push((response.await?, requests));
    }
    for (_, requests) in &mut streams {
        requests.send_data(filler.clone(), false)?;
    }
    used(&member, 24 << 20).await?;
    member.client().await.put("other", "v").await?;
    let mut unsent = 0;
    for (_, requests) in &mut streams[..32] {
        // A stream gets capacity only after everything that is queued on it.
        requests.reserve_capacity(1);
        let capacity =
            timeout(Duration::from_millis(20), poll_fn(|cx| requests.poll_capacity(cx))).await;
        ensure!(!matches!(capacity, Ok(None | Some(Err(_)))), "{capacity:?}: {}", member.log());
        unsent += usize::from(requests.capacity() == 0);
    }
    assert!(unsent > 0, "flow control has allowed more than the budget");
    assert!(used(&member, 0).await? < 64 << 20);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_never_fits_names_the_flag_and_reaches_the_operator() -> Result<()> {
    let member = Member::under_test(&[FLAG, "--max-request-bytes=104857600", "--enable-v2"]).await;
    member.log_with("--max-request-bytes allows writes that do not fit").await;
    let mut client = member.client().await;
    client.put("fits", vec![b'v'; 6_000_000]).await?;
    for bytes in [7_000_000, 14_000_000] {
        let refusal = client.put("never", vec![b'v'; bytes]).await.unwrap_err();
        assert_eq!(refusal.code(), Code::ResourceExhausted, "{refusal}");
        assert!(refusal.message().contains(FLAG), "{refusal}");
    }
    // Each field of a form takes far more memory than its text.
    let form = [("Content-Type", "application/x-www-form-urlencoded")];
    let refusal = plain::ask(&member, "PUT /v2/keys/k", &form, &"a&".repeat(100_000)).await?;
    assert_eq!((refusal.status, refusal.body.contains(FLAG)), (413, true), "{refusal:?}");

    let log = member.log_with("a limit refused a client's request").await;
    assert!(log.contains(r#""client":"addr:127.0.0.1""#), "{log}");
    let page = plain::ask(&member, "GET /metrics", &[], "").await?.body;
    let series = r#"oxetcd_client_recent_refusals{client="addr:127.0.0.1",limit="too-large"} 3"#;
    assert!(page.contains(series), "{page}");
    for command in ["doctor", "top"] {
        let text = printed(&etcdctl(&member, &[command], b"")?);
        let names_both = |line: &str| line.contains("addr:127.0.0.1") && line.contains("too-large");
        assert!(text.lines().any(names_both), "{text}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_audited_although_its_client_does_not_read_the_response() -> Result<()> {
    let (member, _) = filled(&["--audit-log-path=/dev/stderr"]).await?;
    let request = json!({"key": "aw==", "range_end": "bA==", "prev_kv": true}).to_string();
    let _unread = plain::open(&member, "POST /v3/kv/deleterange", &[], Some(&request)).await?;
    let log = member.log_with(&format!(r#""deleted":{KEYS}"#)).await;
    assert!(!log.contains("uncertain"), "{log}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_backend_is_reported_for_both_apis_and_audited_as_the_refused_write() -> Result<()> {
    let flags = ["--quota-backend-bytes=100000", "--enable-v2", "--audit-log-path=/dev/stderr"];
    let member = Member::under_test(&flags).await;
    member.client().await.put("refused", vec![b'v'; 200_000]).await.unwrap_err();
    let log = member.log_with(r#""method":"KV/Put""#).await;
    let record = log.lines().find(|line| line.contains(r#""method":"KV/Put""#)).unwrap();
    assert!(record.contains("refused") && !record.contains("ACTIVATE"), "{record}");

    let form = [("Content-Type", "application/x-www-form-urlencoded")];
    let value = format!("value={}", "v".repeat(200_000));
    assert!(plain::ask(&member, "PUT /v2/keys/k", &form, &value).await?.status >= 400);
    let page = plain::ask(&member, "GET /metrics", &[], "").await?.body;
    let series = r#"oxetcd_client_recent_refusals{client="addr:127.0.0.1",limit="quota"} 2"#;
    assert!(page.contains(series), "{page}");
    Ok(())
}
