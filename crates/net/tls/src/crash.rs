//! How a client's connection ends if the member crashes or is killed.
//!
//! The kernel then closes each socket with a FIN, or with a reset if it holds unread data. If
//! grpc-java starts a call just as a FIN arrives, it fails all calls of the connection with
//! `UNKNOWN`, and jetcd ends their watches for good. After a reset, it reports `UNAVAILABLE`, and
//! jetcd resumes them. A member that reads promptly would almost always send the FIN.
//!
//! A reset is not retransmitted, however. If it is lost, a client that only watches and sends no
//! keepalives never learns of the crash. So only a connection with recent calls is reset. Reads
//! would not show that, because gRPC clients also send pings in response to events.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Duration,
};

use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

use crate::stream::{Socket, Stream};

/// A connection is idle after a whole period of this length without a call.
const PERIOD: Duration = Duration::from_secs(2);

/// An accepted connection that a crash resets while it is busy. Dropping it closes it normally.
pub struct ResetIfBusy {
    stream: Stream,
    has_called: Arc<AtomicBool>,
    /// The current period, while the connection is busy.
    period: Option<Pin<Box<Sleep>>>,
}

impl ResetIfBusy {
    /// The caller sets `has_called` whenever the client starts a call.
    pub fn new(stream: Stream, has_called: Arc<AtomicBool>) -> ResetIfBusy {
        ResetIfBusy { stream, has_called, period: None }
    }

    fn follow_calls(&mut self, cx: &mut Context<'_>) {
        while self.period.as_mut().is_none_or(|period| period.as_mut().poll(cx).is_ready()) {
            let is_busy = self.has_called.swap(false, Relaxed);
            if is_busy != self.period.is_some() {
                self.set_resets(is_busy);
            }

            self.period = is_busy.then(|| Box::pin(sleep(PERIOD)));
            if !is_busy {
                return;
            }
        }
    }

    fn set_resets(&self, resets: bool) {
        if let Socket::Tcp(socket) = self.stream.socket() {
            let _best_effort = SockRef::from(socket).set_linger(resets.then_some(Duration::ZERO));
        }
    }
}

impl Drop for ResetIfBusy {
    fn drop(&mut self) {
        // A reset would discard the responses that the kernel has not sent yet.
        if self.period.is_some() {
            self.set_resets(false);
        }
    }
}

impl AsyncRead for ResetIfBusy {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.follow_calls(cx);
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

crate::pass_writes_on!(ResetIfBusy.stream);

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use tokio::{io::AsyncReadExt as _, net::TcpListener, time::timeout};

    use super::*;

    /// Makes a call if asked to, and then serves the connection for a while. Returns what the
    /// client reads once it is closed.
    async fn closed(calls: bool, after: Duration, crashes: bool) -> Result<usize, io::ErrorKind> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        let mut served = ResetIfBusy::new(Stream::Plain(accepted.into()), Arc::new(calls.into()));
        timeout(after, served.read_u8()).await.unwrap_err();

        if crashes {
            // Without a period, the destructor leaves the socket as it is.
            served.period = None;
        }
        drop(served);
        client.read(&mut [0]).map_err(|error| error.kind())
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_crash_soon_after_a_call_resets_the_connection() {
        assert_eq!(closed(true, PERIOD / 2, true).await, Err(io::ErrorKind::ConnectionReset));
        assert_eq!(closed(true, PERIOD / 2, false).await, Ok(0));
        assert_eq!(closed(true, PERIOD * 2, true).await, Ok(0));
        assert_eq!(closed(false, PERIOD / 2, true).await, Ok(0));
    }
}
