//! Reads a busy socket in large chunks, because rustls asks for only 4 KiB at a time.
//!
//! Invariant: an idle connection holds no buffer.

use std::{
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

/// Four TLS records. This needs a sixteenth of the system calls, and still fits in the CPU cache.
const AHEAD_BYTES: usize = 64 << 10;

/// A socket with a buffer of bytes that have been read but not yet consumed.
#[derive(Debug)]
pub struct ReadAhead<S> {
    socket: S,
    ahead: Vec<u8>,
    taken: usize,
    /// Whether a read has filled its caller's buffer since the socket was last empty.
    is_busy: bool,
}

impl<S> ReadAhead<S> {
    pub(crate) fn new(socket: S) -> ReadAhead<S> {
        ReadAhead { socket, ahead: Vec::new(), taken: 0, is_busy: false }
    }

    pub(crate) fn socket(&self) -> &S {
        &self.socket
    }

    /// Drops the bytes that were read ahead.
    pub(crate) fn into_socket(self) -> S {
        self.socket
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.is_busy {
            ready!(Pin::new(&mut this.socket).poll_read(cx, buf))?;
            this.is_busy = buf.remaining() == 0;
            return Poll::Ready(Ok(()));
        }
        if this.taken == this.ahead.len() {
            this.ahead.clear();
            this.ahead.reserve_exact(AHEAD_BYTES);
            this.taken = 0;
            if pin!(this.socket.read_buf(&mut this.ahead)).poll(cx)?.is_pending() {
                this.ahead = Vec::new();
                this.is_busy = false;
                return Poll::Pending;
            }
        }
        let end = this.ahead.len().min(this.taken + buf.remaining());
        buf.put_slice(&this.ahead[this.taken..end]);
        this.taken = end;
        Poll::Ready(Ok(()))
    }
}

crate::pass_writes_on!(ReadAhead<S>.socket);

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn bytes_come_in_order_and_a_waiting_connection_has_no_buffer() {
        let (near, mut far) = tokio::io::duplex(1 << 20);
        let mut near = ReadAhead::new(near);
        let mut piece = [0; 4096];
        for bytes in [1, 4096, 4097, 200_000, 100] {
            let sent: Vec<u8> = (0..bytes).map(|at| (at % 251) as u8).collect();
            far.write_all(&sent).await.unwrap();
            let mut got = Vec::new();
            while got.len() < bytes {
                let count = near.read(&mut piece).await.unwrap();
                got.extend_from_slice(&piece[..count]);
            }
            assert_eq!(got, sent);
            assert_eq!(near.ahead.capacity() > 0, bytes > piece.len());
            let mut cx = Context::from_waker(Waker::noop());
            assert!(pin!(near.read(&mut piece)).poll(&mut cx).is_pending());
            assert_eq!(near.ahead.capacity(), 0);
        }
        far.write_all(&[7; 9000]).await.unwrap();
        drop(far);
        assert_eq!(near.read_to_end(&mut Vec::new()).await.unwrap(), 9000);
    }
}
