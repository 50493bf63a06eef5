//! Tests that the configured limits allow more than the libraries' defaults, without closing the
//! connection.

#![allow(clippy::disallowed_methods, reason = "a test has one runtime")]

use std::future::poll_fn;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Empty};
use http_stack::base::limits;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

/// Serves a connection. Requests to `/unread` are never read and get no response.
fn serve(io: DuplexStream) {
    tokio::spawn(async move {
        let mut builder = h2::server::Builder::new();
        limits::http2_server(&mut builder);
        let mut connection = builder.handshake::<_, Bytes>(io).await.unwrap();
        let mut unread = Vec::new();
        while let Some(Ok((request, mut respond))) = connection.accept().await {
            if request.uri().path() == "/unread" {
                unread.push((request, respond));
            } else {
                // This fails if the request was canceled.
                let _cancelled = respond.send_response(Response::new(()), true);
            }
        }
    });
}

async fn connect() -> h2::client::SendRequest<Bytes> {
    let (near, far) = duplex(1 << 20);
    serve(far);
    let (sender, connection) = h2::client::handshake(near).await.unwrap();
    tokio::spawn(connection);
    sender.ready().await.unwrap()
}

fn post(path: &str) -> http::request::Builder {
    Request::post(format!("http://localhost{path}"))
}

#[tokio::test]
async fn many_small_unread_messages_do_not_close_the_connection() {
    const MESSAGES: usize = 60_000;
    let mut sender = connect().await;
    let (_response, mut body) =
        sender.send_request(post("/unread").body(()).unwrap(), false).unwrap();
    for _ in 0..MESSAGES {
        body.send_data(Bytes::from_static(b"\0\0\0\0\x0afifteen all"), false).unwrap();
    }
    // Waits until all of them have been sent.
    body.reserve_capacity(1);
    while body.capacity() == 0 {
        poll_fn(|cx| body.poll_capacity(cx)).await.unwrap().unwrap();
    }
    let mut sender = sender.ready().await.unwrap();
    let (response, _) = sender.send_request(post("/").body(()).unwrap(), true).unwrap();
    response.await.unwrap();
}

#[tokio::test]
async fn requests_with_large_headers_are_accepted() {
    let mut sender = connect().await;
    for (count, bytes) in [(1, 20_000), (1, 700_000), (15_000, 1)] {
        let mut request = post("/");
        for number in 0..count {
            request = request.header(format!("x{number}"), "v".repeat(bytes));
        }
        let request = request.body(()).unwrap();
        let (response, _) = sender.send_request(request, true).unwrap();
        let response = response.await.unwrap();
        assert_eq!(response.status(), 200, "{count} of {bytes} bytes");
        sender = sender.ready().await.unwrap();
    }
}

/// Encodes an HTTP/2 frame.
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

#[tokio::test]
async fn calls_canceled_before_they_are_accepted_do_not_close_the_connection() {
    const CALLS: u32 = 5000;
    let headers_frame = 1;
    let reset = 3;
    let settings = 4;
    let go_away = 7;
    // POST / over http, from the static table.
    let headers = [0x83, 0x84, 0x86];
    let (mut near, far) = duplex(4 << 20);
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    bytes.extend(frame(settings, 0, 0, &[]));
    for call in 0..CALLS {
        bytes.extend(frame(headers_frame, 5, 2 * call + 1, &headers));
        bytes.extend(frame(reset, 0, 2 * call + 1, &8_u32.to_be_bytes()));
    }
    let last = 2 * CALLS + 1;
    bytes.extend(frame(headers_frame, 5, last, &headers));
    // Everything is written before the server begins to read.
    near.write_all(&bytes).await.unwrap();
    serve(far);
    loop {
        let mut head = [0; 9];
        near.read_exact(&mut head).await.unwrap();
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let mut payload = vec![0; length];
        near.read_exact(&mut payload).await.unwrap();
        let stream = u32::from_be_bytes(head[5..].try_into().unwrap());
        assert_ne!(head[3], go_away, "{}", String::from_utf8_lossy(&payload));
        if head[3] == headers_frame && stream == last {
            break;
        }
    }
}

#[tokio::test]
async fn a_flood_of_tiny_frames_closes_the_connection_at_the_memory_limit() {
    let data = 0;
    let headers = 1;
    let settings = 4;
    let go_away = 7;
    let allowed = limits::SMALL_FRAMES_MAX_BYTES / (limits::FRAME_BYTES as usize - 1);
    assert!(allowed < limits::STREAM_WINDOW_BYTES as usize, "flow control would allow more");
    let (mut near, far) = duplex(16 << 20);
    serve(far);
    let mut next = async |bytes: &[u8], wanted: &[u8]| {
        near.write_all(bytes).await.unwrap();
        loop {
            let mut head = [0; 9];
            near.read_exact(&mut head).await.unwrap();
            let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
            near.read_exact(&mut payload).await.unwrap();
            if wanted.contains(&head[3]) {
                return (head[3], payload);
            }
        }
    };
    let preface = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(settings, 0, 0, &[])].concat();
    next(&preface, &[settings]).await;
    // The server's windows apply once its settings are acknowledged.
    let unread = [frame(settings, 1, 0, &[]), frame(headers, 4, 1, b"\x83\x86\x04\x07/unread")];
    let tiny = frame(data, 0, 1, &[0]);
    let request = |stream| frame(headers, 5, stream, &[0x83, 0x84, 0x86]);
    let within = [unread.concat(), tiny.repeat(allowed - 100), request(3)].concat();
    assert_eq!(next(&within, &[headers, go_away]).await.0, headers);
    let beyond = [tiny.repeat(200), request(5)].concat();
    let (kind, payload) = next(&beyond, &[headers, go_away]).await;
    assert_eq!(kind, go_away);
    assert_eq!(payload[4..8], u32::from(h2::Reason::ENHANCE_YOUR_CALM).to_be_bytes());
}

#[tokio::test]
async fn unread_responses_do_not_block_others_on_their_connection() {
    const UNREAD: usize = 3;
    const MESSAGES: usize = 30_000;
    let (near, far) = duplex(1 << 20);
    tokio::spawn(async move {
        let mut connection = h2::server::handshake(far).await.unwrap();
        let mut sent = Vec::new();
        while let Some(Ok((request, mut respond))) = connection.accept().await {
            let is_unread = request.uri().path() == "/unread";
            let mut stream = respond.send_response(Response::new(()), !is_unread).unwrap();
            if is_unread {
                for _ in 0..MESSAGES {
                    stream.send_data(Bytes::from_static(&[7; 50]), false).unwrap();
                }
                sent.push(stream);
            }
        }
    });
    let mut builder = http2::Builder::new(TokioExecutor::new());
    limits::http2_client(&mut builder);
    let (mut sender, connection) = builder.handshake(TokioIo::new(near)).await.unwrap();
    tokio::spawn(connection);
    let mut send = async |path: &str| {
        let request = post(path).body(Empty::<Bytes>::new()).unwrap();
        sender.send_request(request).await.unwrap()
    };
    let mut unread = Vec::new();
    for _ in 0..UNREAD {
        unread.push(send("/unread").await.into_body());
    }
    for _ in 0..100 {
        send("/").await;
    }
    for body in &mut unread {
        for _ in 0..MESSAGES {
            let frame = body.frame().await.expect("the stream is open").expect("no error");
            assert_eq!(frame.into_data().unwrap().len(), 50);
        }
    }
}
