//! Limits of the HTTP libraries that the other side of a connection can reach, decided once for
//! members, proxies and the client library.
//!
//! Rule: a connection that is used as etcd's clients use theirs is never ended by a limit. Who sends
//! more than is read has to wait, by flow control; budgets of a library that end a connection instead
//! lie beyond what flow control lets through. etcd's gRPC library works the same way.
//!
//! These limits close a connection that abuses the protocol:
//!
//! | abuse | limit for each connection |
//! |---|---|
//! | very many tiny DATA frames that are not read | [`SMALL_FRAMES_MAX_BYTES`], about a million frames |
//! | calls that are cancelled as soon as they start | [`CANCELLED_MAX`] that the server has not yet seen |
//! | a header block that never ends | about 1.25 times [`HEADERS_MAX_BYTES`] |
//!
//! Some limits cannot be set, and stay as the libraries have them:
//!
//! | limit | value | why that does |
//! |---|---|---|
//! | h2: empty DATA frames of a connection that do not end their stream | 100 | no gRPC or HTTP client sends any: a message has five bytes at least |
//! | http: headers of a message by number | 24,576 | fewer fit into [`HEADERS_MAX_BYTES`] |
//! | http: bytes of a path with its query | 65,534 | etcd's own listener takes 4 KiB |
//! | rustls: bytes of a handshake message | 65,535 | as in Go's library, but for certificates, which have some kilobytes |
//!
//! Left at their defaults on purpose: the largest frame (16 KiB: a long message shares the connection
//! with short ones), the table of compressed headers (4 KiB, as everywhere), TLS sessions (256 are
//! kept, and tickets are of use to clients that come back at once).

use std::time::Duration;

use hyper::{client::conn::http2 as client, server::conn::http1};

/// Received bytes that may wait on one stream of a server: the largest usual request comes without a
/// pause.
pub const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// Bytes that a client may send on one connection before the server has agreed to hold more. In etcd's
/// gRPC library a call that is not read holds up no other one. A server here achieves that by enlarging the
/// window by what is unread, for as long as its memory allows.
pub const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// The most by which a server enlarges the window of a connection.
pub const UNREAD_MAX_BYTES: u32 = 512 << 20;
/// Memory that the HTTP/2 library may spend on the overhead of small unread DATA frames, for each
/// connection of a server. Flow control counts payload alone, so without this limit one-byte frames could
/// take 256 times the connection window. Beyond it the connection is closed with ENHANCE_YOUR_CALM.
pub const SMALL_FRAMES_MAX_BYTES: usize = 256 << 20;
/// The library charges each unread frame this size less its payload.
pub const FRAME_BYTES: u32 = 256;
/// The smallest message of gRPC.
const MESSAGE_MIN_BYTES: u32 = 5;
// A stream full of the smallest messages waits, and its connection goes on.
const _: () = assert!(
    STREAM_WINDOW_BYTES / MESSAGE_MIN_BYTES * (FRAME_BYTES - MESSAGE_MIN_BYTES)
        <= SMALL_FRAMES_MAX_BYTES as u32
);

/// Received bytes that may wait on one stream of a client: a watch that is read slowly, a snapshot.
pub const CLIENT_STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// Received bytes that may wait on one connection of a client: the most that there is. Watches that
/// nobody reads must not hold up the renewals of leases beside them.
pub const CLIENT_CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;

/// Bytes of the headers of one request, or of one answer, as HTTP/2 counts them. Tokens and what tracing
/// adds can have tens of kilobytes; Go's HTTP server takes 1 MiB.
pub const HEADERS_MAX_BYTES: u32 = 768 << 10;
/// What HTTP/2 counts for the smallest header.
const HEADER_MIN_BYTES: u32 = 33;
/// Headers that the library's map has room for; it panics when one more is added.
const HEADERS_ROOM: u32 = 24_576;
// A request that is full of headers leaves room for those that a server adds.
const _: () = assert!(HEADERS_MAX_BYTES / HEADER_MIN_BYTES + 500 < HEADERS_ROOM);

/// Headers of one request over HTTP/1. Go's server counts bytes alone; reverse proxies add some dozens.
pub const HEADERS_MAX: usize = 1000;
/// Bytes of a connection over HTTP/1 that may wait: the headers of a request have to fit in.
const HTTP1_BUFFER_BYTES: usize = HEADERS_MAX_BYTES as usize + 4096;

/// Bytes that may wait to be sent on a stream before its service is asked for no more.
pub const SEND_MAX_BYTES: usize = 400 << 10;

/// Bytes that a server reads of one connection before it looks at what came.
pub const TURN_BYTES: usize = 1 << 20;
/// The shortest request that is cancelled at once: frames of headers, data and reset.
const CANCELLED_MIN_BYTES: usize = 9 + 4 + 13;
/// Calls that may have been cancelled before a server looks at them: all that it reads in one turn. A
/// server that stood still for longer than its clients wait finds thousands.
pub const CANCELLED_MAX: usize = 2 * TURN_BYTES / CANCELLED_MIN_BYTES;

/// Streams that were given up on this side and are remembered, since frames of them may be on their
/// way. Frames of a stream that is forgotten count as mistakes of the other side.
pub const GIVEN_UP_MAX: usize = 10_000;
/// How long they are remembered: longer than any frame is on its way.
pub const GIVEN_UP_FOR: Duration = Duration::from_secs(30);
/// Streams that may be reset for mistakes of the other side. The library counts them over the whole
/// life of a connection, which may be months; what was asked on such a stream is dropped, so it costs
/// no more than one that is answered.
const MISTAKES_MAX: Option<usize> = None;

/// How long a client that has its answer may go on to send its request over HTTP/2. Resetting its stream
/// at once is allowed, and some clients take that for a failure, whatever answer has come. As long as Go's
/// server waits for them over HTTP/1.
pub const REST_PATIENCE: Duration = Duration::from_millis(500);
/// How much of such a request is read and thrown away: as much as Go's server does over HTTP/1.
pub const REST_MAX_BYTES: usize = 256 << 10;

/// How long a connection may be silent before its first request: the time that etcd gives headers.
pub const SILENCE: Duration = Duration::from_secs(300);

/// Sets the limits of a server that speaks HTTP/2 through the library itself.
pub fn http2_server(builder: &mut h2::server::Builder) {
    builder
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_header_list_size(HEADERS_MAX_BYTES)
        .data_frame_budget(SMALL_FRAMES_MAX_BYTES)
        .max_send_buffer_size(SEND_MAX_BYTES)
        .max_pending_accept_reset_streams(CANCELLED_MAX)
        .max_concurrent_reset_streams(GIVEN_UP_MAX)
        .reset_stream_duration(GIVEN_UP_FOR)
        .max_local_error_reset_streams(MISTAKES_MAX);
}

/// Sets the limits of a server that speaks HTTP/1 alone. It needs a timer.
pub fn http1_server(builder: &mut http1::Builder) {
    builder.max_headers(HEADERS_MAX).max_buf_size(HTTP1_BUFFER_BYTES).header_read_timeout(SILENCE);
}

/// Sets the limits of a client that speaks HTTP/2.
pub fn http2_client<E: Clone>(builder: &mut client::Builder<E>) {
    builder
        .initial_stream_window_size(CLIENT_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CLIENT_CONNECTION_WINDOW_BYTES)
        .max_header_list_size(HEADERS_MAX_BYTES)
        .max_concurrent_reset_streams(GIVEN_UP_MAX)
        .reset_stream_duration(GIVEN_UP_FOR)
        .max_local_error_reset_streams(MISTAKES_MAX);
}
