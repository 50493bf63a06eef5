//! Tests the rate limit, and that each kind of rejection reaches the log.

use std::{io, sync::Arc};

use httlib_hpack::Encoder;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tracing::{Event, Subscriber, field::Field};
use tracing_subscriber::{Layer, layer::Context, prelude::*};

use super::*;
use crate::{
    Versions,
    h2::frames::{CONTINUATION, END_HEADERS, END_STREAM, HEADERS, PAYLOAD_MAX_BYTES},
    testing::{frame, greeting, serve},
};

#[test]
fn lines_are_limited_by_client_and_cause_and_in_total() {
    let mut limit = Limit { recent: Vec::new(), suppressed: 0 };
    let now = Instant::now();
    let ip = |number| Some(IpAddr::from([192, 0, 2, number]));
    assert_eq!(limit.admit(now, ip(0), "a"), Some(0));
    assert_eq!(limit.admit(now, ip(0), "a"), None);
    assert_eq!(limit.admit(now, ip(0), "b"), Some(1));
    let admitted = (1..=100).filter_map(|number| limit.admit(now, ip(number), "a")).count();
    assert_eq!(admitted, LINES_MAX - 2);
    assert_eq!(limit.admit(now + PERIOD, ip(0), "a"), Some(100 - admitted as u64));
}

/// Collects the fields of each warning as one line.
struct Warnings(Arc<Mutex<Vec<String>>>);

impl<S: Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() == tracing::Level::WARN {
            let mut line = String::new();
            event.record(&mut |field: &Field, value: &dyn std::fmt::Debug| {
                line += &format!("{field}={value:?} ");
            });
            self.0.lock().push(line);
        }
    }
}

/// The frames of a POST to `path` with one more header.
fn post(stream: u32, flags: u8, path: &str, name: &str, value: &str) -> Vec<u8> {
    let mut block = vec![0x83, 0x86];
    for (name, value) in [(":path", path), (name, value)] {
        let field = (name.as_bytes().to_vec(), value.as_bytes().to_vec(), 0);
        Encoder::default().encode(field, &mut block).unwrap();
    }
    let last = (block.len() - 1) / PAYLOAD_MAX_BYTES;
    let frames = block.chunks(PAYLOAD_MAX_BYTES).enumerate().flat_map(|(number, piece)| {
        let (kind, flags) = if number == 0 { (HEADERS, flags) } else { (CONTINUATION, 0) };
        frame(kind, flags | (END_HEADERS * u8::from(number == last)), stream, piece)
    });
    frames.collect()
}

#[tokio::test(start_paused = true)]
async fn each_rejection_is_logged_once_with_its_client_and_cause() {
    // The subscriber is global because tracing caches for all threads whether a line is wanted.
    let lines = Arc::new(Mutex::new(Vec::new()));
    let subscriber = tracing_subscriber::registry().with(Warnings(lines.clone()));
    tracing::subscriber::set_global_default(subscriber).unwrap();

    let http2 = |frames: &[Vec<u8>]| [greeting(), frames.concat()].concat();
    let large = "v".repeat(crate::base::limits::HEADERS_MAX_BYTES as usize);
    let malformed = |stream| post(stream, 0, "/", "connection", "close");
    let unread = |stream| post(stream, 0, "/unread", "a", "b");
    let get = |header: &str| format!("GET / HTTP/1.1\r\na: {header}\r\n\r\n").into_bytes();
    let cases = [
        (Versions::All, http2(&[post(1, END_STREAM, "/", ":authority", "/")]), None),
        (Versions::All, http2(&[post(1, 0, "/", "content-type", "application/grpc")]), None),
        (Versions::All, get("b"), None),
        (Versions::Http2, Vec::new(), None),
        (Versions::All, http2(&[malformed(1), malformed(3)]), Some("is not valid HTTP/2")),
        (Versions::All, http2(&[unread(1), unread(3), unread(5)]), Some("too many open streams")),
        (Versions::All, http2(&[post(1, 0, "/", "a", &large)]), Some("headers are too large")),
        (Versions::All, http2(&[post(1, END_STREAM, "/", "a", &large)]), Some("are too large")),
        (Versions::All, http2(&[post(1, 0, "/", "Upper", "b")]), Some("violated the HTTP/2")),
        (Versions::Http2, get("a value that fills the preface"), Some("HTTP/2 preface")),
        (Versions::Http1, greeting(), Some("serves only HTTP/1")),
        (Versions::All, b"\x16\x03\x01\x02\x00\x01".to_vec(), Some("uses TLS")),
        (Versions::All, get(&large.repeat(3)), Some("URL or headers are too large")),
    ];
    for (number, (versions, bytes, cause)) in (1..).zip(cases) {
        let remote = SocketAddr::from(([192, 0, 2, number], 4000));
        let (mut connection, server) = serve(versions, Some(remote), 4 << 20);
        connection.write_all(&bytes).await.unwrap();
        // The clock is paused, so this returns once the server has nothing left to do.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let _closed: io::Result<()> = connection.shutdown().await;
        connection.read_to_end(&mut Vec::new()).await.unwrap();
        let _ended = server.await.unwrap();
        let address = format!("remote-addr=\"{remote}\"");
        let logged: Vec<String> = lines.lock().extract_if(.., |l| l.contains(&address)).collect();
        assert_eq!(logged.len(), usize::from(cause.is_some()), "case {number}: {logged:?}");
        assert!(cause.is_none_or(|cause| logged[0].contains(cause)), "case {number}: {logged:?}");
    }
}
