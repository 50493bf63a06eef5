//! A socket wrapper that batches the writes of one turn of the connection's task.
//!
//! The HTTP/2 library would pass each larger DATA frame to the kernel separately. [`Socket`]
//! buffers its writes and ignores its flushes. The connection's task sends the whole buffer when
//! the library has nothing more to write.
//!
//! Invariants:
//! - Exactly the written bytes are sent, in order, except that [`BandwidthPings`] delays one frame.
//! - Bytes stay in the buffer only while the connection's task runs, or while the socket is full
//!   and will wake that task.
//! - The buffer has a limit, beyond which writes wait for the socket.
//! - An idle connection has no buffer. Its thread keeps a small and a large one for all of them.
//!
//! The library reads and retains all available data before it returns the first request. To bound
//! its memory, each turn reads a limited amount, and nothing is read while requests wait.
//!
//! The bytes in both directions are also shown to [`Pings`], which enforces the ping limit.

use std::{
    cell::Cell,
    io::{self, IoSlice},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use crate::base::limits::TURN_BYTES;
use bytes::{Buf as _, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{
    bandwidth::BandwidthPings, ping_limit::PingLimit, pings::Pings, resets::Resets,
    unread::Arrivals,
};

/// A buffer of this size is sent before it accepts more. Each write wakes the client. With half
/// this size, a large range over TLS takes a fifth longer, and twice this size gains nothing.
const BUFFERED_MAX_BYTES: usize = 256 * 1024;
/// The capacity of a small buffer.
const SMALL_BYTES: usize = 16 * 1024;
/// The capacity of a large buffer, which covers the limit and one further write.
pub(super) const LARGE_BYTES: usize = BUFFERED_MAX_BYTES + 32 * 1024;
/// The number of unused bytes at the start of a large buffer. Large allocations are page-aligned,
/// and frames and TLS records have headers of a few bytes. Some AMD CPUs copy much more slowly when
/// the destination's offset in its page is just after the source's.
const SKEW_BYTES: usize = 2048;

thread_local! {
    /// An empty large buffer, which the next connection on this thread with much to send reuses.
    static SPARE: Cell<Option<BytesMut>> = const { Cell::new(None) };
    /// An empty small buffer, with which the next connection on this thread begins to write.
    static SMALL_SPARE: Cell<Option<BytesMut>> = const { Cell::new(None) };
}

/// A connection and its unsent data.
pub(super) struct Outgoing<S> {
    stream: S,
    buffer: BytesMut,
    /// Whether [`Outgoing::poll_first_byte`] has done its work.
    has_sent_first_byte: bool,
    /// Whether anything was received since the last call of `take_received`.
    has_received: bool,
    /// The number of bytes that may still be read in this turn. A read may slightly exceed it.
    read_budget: usize,
    /// Whether the library would have read more.
    held_back: bool,
    pings: Option<Pings>,
    /// `None` on the client's end of a connection.
    resets: Option<Resets>,
    /// `None` on the client's end of a connection.
    bandwidth: Option<BandwidthPings>,
    /// `None` on the client's end of a connection.
    pub(super) arrivals: Option<Arrivals>,
}

/// The connection as the HTTP/2 library sees it.
pub(super) struct Socket<S>(pub(super) Arc<Mutex<Outgoing<S>>>);

impl<S: AsyncWrite + Unpin> Outgoing<S> {
    /// Wraps an unread `stream`. The second result is for the task that flushes it.
    pub(super) fn new(stream: S, limit: Option<PingLimit>) -> (Socket<S>, Arc<Mutex<Outgoing<S>>>) {
        let pings = limit.map(Pings::new);
        let buffer = BytesMut::new();
        let read_budget = TURN_BYTES;
        let outgoing = Outgoing {
            stream,
            buffer,
            has_sent_first_byte: false,
            has_received: false,
            read_budget,
            held_back: false,
            pings,
            resets: None,
            bandwidth: None,
            arrivals: None,
        };
        let outgoing = Arc::new(Mutex::new(outgoing));
        (Socket(outgoing.clone()), outgoing)
    }

    /// Writes the buffer to the socket. Returns `Pending` while the socket is full.
    pub(super) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.buffer.capacity() == 0 {
            // TLS may still hold records that the socket did not accept last time.
            return Pin::new(&mut self.stream).poll_flush(cx);
        }
        while !self.buffer.is_empty() {
            let sent = ready!(Pin::new(&mut self.stream).poll_write(cx, &self.buffer))?;
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.buffer.advance(sent);
        }
        // The capacity is meaningful only after the space of the sent bytes has been reclaimed.
        let mut empty = std::mem::take(&mut self.buffer);
        if empty.try_reclaim(LARGE_BYTES) {
            SPARE.set(Some(empty));
        } else if !empty.try_reclaim(SMALL_BYTES + 1) && empty.try_reclaim(SMALL_BYTES) {
            SMALL_SPARE.set(Some(empty));
        }
        // TLS has a buffer of its own.
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Like [`Outgoing::poll_flush`], but writes nothing beyond the connection's first byte.
    pub(super) fn poll_first_byte(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.has_sent_first_byte && !self.buffer.is_empty() {
            let sent = ready!(Pin::new(&mut self.stream).poll_write(cx, &self.buffer[..1]))?;
            // The rest may wait for long, so it must not keep a whole buffer.
            self.buffer = BytesMut::from(&self.buffer[sent..]);
            self.has_sent_first_byte = true;
        }
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Appends to the buffer. A buffer that is no longer small gets its full capacity at once,
    /// because growing it in steps would copy more data than it holds.
    fn add(&mut self, bytes: &[u8]) {
        let length = self.buffer.len() + bytes.len();
        if self.buffer.capacity() == 0 && length <= SMALL_BYTES {
            self.buffer =
                SMALL_SPARE.take().unwrap_or_else(|| BytesMut::with_capacity(SMALL_BYTES));
        }
        if length > SMALL_BYTES
            && length > self.buffer.capacity()
            && length <= LARGE_BYTES - SKEW_BYTES
        {
            let spare = SPARE.take();
            let mut large = spare.unwrap_or_else(|| BytesMut::with_capacity(LARGE_BYTES));
            large.resize(SKEW_BYTES, 0);
            large.advance(SKEW_BYTES);
            large.extend_from_slice(&self.buffer);
            self.buffer = large;
        }
        self.buffer.extend_from_slice(bytes);
        if let Some(pings) = &mut self.pings {
            pings.sent(bytes);
        }
        if let Some(resets) = &mut self.resets {
            resets.sent(bytes);
        }
        if let Some(bandwidth) = &mut self.bandwidth {
            bandwidth.sent(bytes);
        }
    }

    /// Makes this the server's end, which logs the streams that the library rejects and follows the
    /// data that arrives. Must be called before anything is read or written.
    pub(super) fn serve(&mut self, remote: Option<SocketAddr>) {
        self.resets = Some(Resets::new(remote));
        self.bandwidth = Some(BandwidthPings::new());
        self.arrivals = Some(Arrivals::new());
    }

    /// Returns the number of streams that the library has refused since the last call.
    pub(super) fn take_refused(&mut self) -> usize {
        self.resets.as_mut().map_or(0, |resets| std::mem::take(&mut resets.refused))
    }

    /// Finishes a turn. If `has_more` is set, requests are waiting and the next turn reads nothing.
    /// Returns whether reading was held back, in which case the caller must schedule the next turn
    /// itself.
    pub(super) fn end_turn(&mut self, has_more: bool) -> bool {
        if let Some(bandwidth) = &mut self.bandwidth {
            bandwidth.end_turn(&mut self.buffer);
        }
        self.read_budget = if has_more { 0 } else { TURN_BYTES };
        std::mem::take(&mut self.held_back)
    }

    /// Returns whether anything was received since the last call.
    pub(super) fn take_received(&mut self) -> bool {
        std::mem::take(&mut self.has_received)
    }

    /// Returns whether the client pings too often. `has_calls` means that calls are in flight.
    pub(super) fn pings_too_much(&mut self, has_calls: bool) -> bool {
        self.pings.as_mut().is_some_and(|pings| pings.end_turn(has_calls))
    }

    /// Lifts the limit on reading, for a connection that only discards its input from now on.
    pub(super) fn stop_following(&mut self) {
        self.read_budget = usize::MAX;
        self.pings = None;
        self.arrivals = None;
    }

    /// Tells a client that it pings too often.
    pub(super) fn reject_pings(&mut self) {
        if let Some(pings) = &self.pings {
            pings.reject(&mut self.buffer);
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Socket<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut outgoing = self.0.lock();
        if outgoing.read_budget == 0 {
            outgoing.held_back = true;
            return Poll::Pending;
        }
        let before = buf.filled().len();
        let read = Pin::new(&mut outgoing.stream).poll_read(cx, buf);
        outgoing.read_budget = outgoing.read_budget.saturating_sub(buf.filled().len() - before);
        outgoing.has_received |= matches!(read, Poll::Ready(Ok(())));
        if let Some(pings) = &mut outgoing.pings {
            pings.received(&buf.filled()[before..]);
        }
        if let Some(arrivals) = &mut outgoing.arrivals {
            arrivals.received(&buf.filled()[before..]);
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Socket<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut outgoing = self.0.lock();
        if outgoing.buffer.len() >= BUFFERED_MAX_BYTES {
            ready!(outgoing.poll_flush(cx))?;
        }
        outgoing.add(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut outgoing = self.0.lock();
        if outgoing.buffer.len() >= BUFFERED_MAX_BYTES {
            ready!(outgoing.poll_flush(cx))?;
        }
        let mut taken = 0;
        for part in parts {
            if outgoing.buffer.len() >= BUFFERED_MAX_BYTES {
                break;
            }
            outgoing.add(part);
            taken += part.len();
        }
        Poll::Ready(Ok(taken))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut outgoing = self.0.lock();
        ready!(outgoing.poll_flush(cx))?;
        Pin::new(&mut outgoing.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn written_bytes_are_sent_only_when_the_task_flushes() {
        let (near, mut far) = tokio::io::duplex(1 << 20);
        let (mut socket, outgoing) = Outgoing::new(near, None);
        socket.write_all(b"one").await.unwrap();
        socket.flush().await.unwrap();
        socket.write_all(b" two").await.unwrap();
        let mut cx = Context::from_waker(Waker::noop());
        let mut seen = [0; 16];
        let mut buf = ReadBuf::new(&mut seen);
        assert!(Pin::new(&mut far).poll_read(&mut cx, &mut buf).is_pending());
        assert!(outgoing.lock().poll_flush(&mut cx).is_ready());
        assert_eq!(far.read(&mut seen).await.unwrap(), 7);
        assert_eq!(&seen[..7], b"one two");
        far.write_all(b"x").await.unwrap();
        assert!(!outgoing.lock().take_received());
        assert_eq!(socket.read(&mut seen).await.unwrap(), 1);
        assert!(outgoing.lock().take_received());
        assert!(!outgoing.lock().take_received());
    }

    #[tokio::test]
    async fn a_turn_reads_up_to_its_budget_and_nothing_while_requests_wait() {
        let (near, mut far) = tokio::io::duplex(4 * TURN_BYTES);
        far.write_all(&vec![1; 2 * TURN_BYTES + 1]).await.unwrap();
        let (mut socket, outgoing) = Outgoing::new(near, None);
        let mut turn = || {
            let mut cx = Context::from_waker(Waker::noop());
            let mut count = 0;
            loop {
                let mut bytes = vec![0; TURN_BYTES / 4];
                let mut buf = ReadBuf::new(&mut bytes);
                match Pin::new(&mut socket).poll_read(&mut cx, &mut buf) {
                    Poll::Ready(read) => read.unwrap(),
                    Poll::Pending => return count,
                }
                count += buf.filled().len();
            }
        };
        assert_eq!(turn(), TURN_BYTES);
        assert!(outgoing.lock().end_turn(true));
        assert_eq!(turn(), 0);
        assert!(outgoing.lock().end_turn(false));
        assert_eq!(turn(), TURN_BYTES);
        assert!(outgoing.lock().end_turn(false));
        assert_eq!(turn(), 1);
        assert!(!outgoing.lock().end_turn(false));
    }

    #[tokio::test]
    async fn the_buffer_has_a_limit() {
        let (near, mut far) = tokio::io::duplex(1024);
        let (mut socket, outgoing) = Outgoing::new(near, None);
        let written = tokio::spawn(async move {
            socket.write_all(&vec![7; 2 * BUFFERED_MAX_BYTES]).await.unwrap();
            socket.write_all(&[8]).await.unwrap();
            socket.shutdown().await.unwrap();
        });
        let mut seen = Vec::new();
        far.read_to_end(&mut seen).await.unwrap();
        written.await.unwrap();
        assert_eq!(seen.len(), 2 * BUFFERED_MAX_BYTES + 1);
        assert_eq!(seen.last(), Some(&8));
        assert_eq!(outgoing.lock().buffer.capacity(), 0);
    }

    #[tokio::test]
    async fn parts_are_taken_in_order_up_to_the_limit() {
        let (near, mut far) = tokio::io::duplex(1024);
        let (mut socket, _outgoing) = Outgoing::new(near, None);
        assert!(socket.is_write_vectored());
        let one = vec![1; BUFFERED_MAX_BYTES - 1];
        let two = [2; 3];
        let parts = [&one[..], &two, &[3]].map(IoSlice::new);
        let mut cx = Context::from_waker(Waker::noop());
        let taken = Pin::new(&mut socket).poll_write_vectored(&mut cx, &parts);
        let Poll::Ready(Ok(taken)) = taken else { panic!("the write was not accepted: {taken:?}") };
        assert_eq!(taken, one.len() + two.len());
        let parts = [&[3][..], &[4; 2]].map(IoSlice::new);
        assert!(Pin::new(&mut socket).poll_write_vectored(&mut cx, &parts).is_pending());
        let written = tokio::spawn(async move {
            let parts = [&[3][..], &[4; 2]].map(IoSlice::new);
            assert_eq!(socket.write_vectored(&parts).await.unwrap(), 3);
            socket.shutdown().await.unwrap();
        });
        let mut seen = Vec::new();
        far.read_to_end(&mut seen).await.unwrap();
        written.await.unwrap();
        assert_eq!(seen[..one.len()], one);
        assert_eq!(seen[one.len()..], [2, 2, 2, 3, 4, 4]);
    }

    #[test]
    fn idle_connections_share_one_small_buffer() {
        let mut cx = Context::from_waker(Waker::noop());
        let mut seen = None;
        let mut idle = Vec::new();
        for _ in 0..3 {
            let (near, far) = tokio::io::duplex(1 << 20);
            let (_socket, outgoing) = Outgoing::new(near, None);
            outgoing.lock().add(&[1; SMALL_BYTES]);
            let memory = outgoing.lock().buffer.as_ptr();
            assert_eq!(*seen.get_or_insert(memory), memory);
            assert!(outgoing.lock().poll_flush(&mut cx).is_ready());
            assert_eq!(outgoing.lock().buffer.capacity(), 0);
            idle.push((outgoing, far));
        }
    }

    #[test]
    fn a_large_buffer_is_allocated_once_and_reused() {
        SPARE.set(None);
        let mut cx = Context::from_waker(Waker::noop());
        let mut seen = None;
        for _ in 0..3 {
            let (near, _far) = tokio::io::duplex(1 << 20);
            let (_socket, outgoing) = Outgoing::new(near, None);
            let mut outgoing = outgoing.lock();
            outgoing.add(&[1; SMALL_BYTES]);
            assert!(outgoing.buffer.capacity() < LARGE_BYTES);
            outgoing.add(&[2; SMALL_BYTES]);
            let memory = outgoing.buffer.as_ptr();
            outgoing.add(&[3; BUFFERED_MAX_BYTES - SMALL_BYTES]);
            assert_eq!(outgoing.buffer.as_ptr(), memory);
            assert_eq!(*seen.get_or_insert(memory), memory);
            assert_eq!(outgoing.buffer[SMALL_BYTES - 1..=SMALL_BYTES], [1, 2]);
            assert!(outgoing.poll_flush(&mut cx).is_ready());
            assert_eq!(outgoing.buffer.capacity(), 0);
        }
        let spare = SPARE.take().expect("the last connection left its buffer");
        assert!(spare.is_empty() && spare.capacity() >= LARGE_BYTES);
    }
}
