//! Counts the bytes of large responses that a client receives ahead of an urgent message.

use bytes::Bytes;
use http::Response;
use http_body_util::Full;
use tokio::io::{AsyncWriteExt as _, DuplexStream};
use tonic::body::Body;

use super::*;
use crate::{
    h2::{
        exchange,
        frames::{DATA, HEADERS},
    },
    testing::{frame, greeting, read_frame},
};

const STREAMS: u32 = 200;
const RESPONSE_BYTES: usize = 1 << 20;
const WINDOW_MAX: u32 = (1 << 31) - 1;

/// Responds to `GET /` with a large body, and to `POST /` with an urgent one.
fn serve() -> DuplexStream {
    let (near, far) = tokio::io::duplex(64 << 10);
    tokio::spawn(async move {
        let mut connection = h2::server::Builder::new().handshake(far).await.unwrap();
        let outbound = Outbound::new();
        let large = Bytes::from(vec![7; RESPONSE_BYTES]);
        while let Some(Ok((request, respond))) = connection.accept().await {
            let is_urgent = request.method() == http::Method::POST;
            let body = if is_urgent { large.slice(..10) } else { large.clone() };
            let mut response = Response::new(Body::new(Full::new(body)));
            if is_urgent {
                response.extensions_mut().insert(Urgent);
            }
            let outbound = outbound.clone();
            tokio::spawn(async move { exchange::send(respond, response, None, &outbound).await });
        }
    });
    near
}

fn request(stream: u32, is_urgent: bool) -> Vec<u8> {
    // The method, the path and the scheme, from the static table.
    frame(HEADERS, 5, stream, &[if is_urgent { 0x83 } else { 0x82 }, 0x84, 0x86])
}

fn grant(stream: u32, bytes: u32) -> Vec<u8> {
    frame(8, 0, stream, &bytes.to_be_bytes())
}

/// Opens many large responses with these windows, and lets the server send what it can.
async fn busy(stream_window: u32, connection_window: u32) -> DuplexStream {
    let mut client = serve();
    let mut bytes = greeting();
    bytes.extend(frame(4, 0, 0, &[&[0, 4], &stream_window.to_be_bytes()[..]].concat()));
    bytes.extend(grant(0, connection_window - 65_535));
    bytes.extend((0..STREAMS).flat_map(|number| request(2 * number + 1, false)));
    client.write_all(&bytes).await.unwrap();
    tokio::time::sleep(Duration::from_millis(1)).await;
    client
}

/// Reads until `stream` has had `bytes`, and returns the bytes of the other streams. With `grants`,
/// it gives the connection's window back.
async fn read_until(client: &mut DuplexStream, stream: u32, bytes: usize, grants: bool) -> usize {
    let mut own = 0;
    let mut others = 0;
    while own < bytes {
        let next = tokio::time::timeout(10 * ASIDE_MAX, read_frame(client)).await;
        let (head, _) = next.expect("the server sends on").unwrap();
        if head.kind == DATA && head.length > 0 {
            *(if head.stream == stream { &mut own } else { &mut others }) += head.length;
            if grants {
                client.write_all(&grant(0, head.length as u32)).await.unwrap();
            }
        }
    }
    others
}

#[tokio::test(start_paused = true)]
async fn an_urgent_message_overtakes_large_responses_that_wait_for_the_socket_or_the_window() {
    for connection_window in [WINDOW_MAX, 4 << 20, 1 << 16] {
        let mut client = busy(WINDOW_MAX, connection_window).await;
        let urgent = 2 * STREAMS + 1;
        client.write_all(&request(urgent, true)).await.unwrap();
        let ahead = read_until(&mut client, urgent, 10, true).await;
        assert!(ahead <= 2 * QUEUED_BYTES, "{ahead} bytes with a window of {connection_window}");
    }
}

#[tokio::test(start_paused = true)]
async fn streams_that_are_not_read_delay_no_other_for_good() {
    let mut client = busy(0, WINDOW_MAX).await;
    client.write_all(&request(2 * STREAMS + 1, true)).await.unwrap();
    tokio::time::sleep(Duration::from_millis(1)).await;
    client.write_all(&grant(STREAMS + 1, RESPONSE_BYTES as u32)).await.unwrap();
    assert_eq!(read_until(&mut client, STREAMS + 1, RESPONSE_BYTES, false).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_served_after_the_client_has_lowered_the_window_of_the_others() {
    let mut client = busy(WINDOW_MAX, WINDOW_MAX).await;
    let last = 2 * STREAMS - 1;
    let mut bytes = frame(4, 0, 0, &[0, 4, 0, 0, 0, 0]);
    bytes.extend(grant(last, RESPONSE_BYTES as u32));
    client.write_all(&bytes).await.unwrap();
    read_until(&mut client, last, RESPONSE_BYTES, false).await;
}
