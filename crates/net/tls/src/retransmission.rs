//! The least time for which TCP waits before it sends a segment again. Linux's default is 200 ms,
//! and a socket can have its own since Linux 6.15.
//!
//! A lower minimum has a cost. Unless the congestion control is BBR, Linux halves the congestion
//! window for each timeout that passes without sending (`tcp_cwnd_restart`), so a large message
//! after a short pause takes several round trips. Lowering also cannot be undone, because the
//! timeout falls towards the minimum with each round trip, but never rises towards it
//! (`tcp_rtt_estimator`). It therefore suits only connections with short round trips or small
//! messages.

use std::{
    io,
    os::fd::{AsFd, AsRawFd as _},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Duration,
};

use libc::{IPPROTO_TCP, TCP_INFO, c_int, socklen_t, tcp_info};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::stream::{Socket, Stream};

/// Below this round trip, the few more that a large message takes cost far less than a lost
/// packet does. It includes the zones of one region.
const NEAR: Duration = Duration::from_millis(5);

const TCP_RTO_MIN_US: c_int = 45;
const LENGTH: socklen_t = size_of::<c_int>() as socklen_t;

/// Returns `None` if the kernel lacks the option.
pub fn minimum(socket: impl AsFd) -> Option<Duration> {
    let fd = socket.as_fd().as_raw_fd();
    let mut micros: c_int = 0;
    let mut length = LENGTH;
    // SAFETY: both pointers are valid during the call, and `length` is the size of `micros`.
    let result = unsafe {
        libc::getsockopt(fd, IPPROTO_TCP, TCP_RTO_MIN_US, (&raw mut micros).cast(), &raw mut length)
    };
    u64::try_from(micros).ok().filter(|_| result == 0).map(Duration::from_micros)
}

/// Lowers the minimum if the kernel allows it, and keeps one that is already lower.
///
/// On an established connection, the first repeat of a segment uses the new minimum at once, and
/// further repeats after about a dozen round trips.
pub fn lower_minimum(socket: impl AsFd, to: Duration) {
    let Ok(micros) = c_int::try_from(to.as_micros()) else { return };
    if minimum(&socket).is_none_or(|current| current <= to) {
        return;
    }

    let fd = socket.as_fd().as_raw_fd();
    // SAFETY: the pointer is valid during the call, and `LENGTH` is the size of `micros`.
    let _best_effort = unsafe {
        libc::setsockopt(fd, IPPROTO_TCP, TCP_RTO_MIN_US, (&raw const micros).cast(), LENGTH)
    };
}

/// Returns whether the shortest round trip that TCP has measured is below [`NEAR`].
pub(crate) fn is_near(socket: impl AsFd) -> bool {
    let fd = socket.as_fd().as_raw_fd();
    // SAFETY: `tcp_info` holds only integers, for which all zeros is a valid value.
    let mut info: tcp_info = unsafe { std::mem::zeroed() };
    let mut length = size_of::<tcp_info>() as socklen_t;
    // SAFETY: both pointers are valid during the call, and `length` is the size of `info`.
    let result = unsafe {
        libc::getsockopt(fd, IPPROTO_TCP, TCP_INFO, (&raw mut info).cast(), &raw mut length)
    };
    result == 0 && Duration::from_micros(info.tcpi_min_rtt.into()) < NEAR
}

/// An accepted connection that lowers its minimum if the other end is near, or if its messages are
/// known to be small.
pub struct Tuned {
    stream: Stream,
    minimum: Duration,
    has_small_messages: Arc<AtomicBool>,
    writes: u64,
}

impl Tuned {
    /// The caller sets `has_small_messages` before it writes, if the request shows that.
    pub fn new(stream: Stream, minimum: Duration, has_small_messages: Arc<AtomicBool>) -> Tuned {
        Tuned { stream, minimum, has_small_messages, writes: 0 }
    }

    /// Decides at the first write, and again at ever longer intervals, because a packet that is
    /// lost in the handshake makes a near end look distant.
    fn tune(&mut self) {
        self.writes += 1;
        if self.writes.is_power_of_two()
            && let Socket::Tcp(socket) = self.stream.socket()
            && (self.has_small_messages.load(Relaxed) || is_near(socket))
        {
            lower_minimum(socket, self.minimum);
        }
    }
}

impl AsyncRead for Tuned {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

crate::pass_writes_on!(Tuned.stream, before_write: tune);

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::{TcpListener, TcpSocket},
    };

    use super::*;
    use crate::{ClientOptions, Connector, Scheme};

    const LOW: Duration = Duration::from_millis(20);

    fn tcp(stream: &Stream) -> impl AsFd {
        let Socket::Tcp(socket) = stream.socket() else { panic!("expected TCP") };
        socket
    }

    #[tokio::test]
    async fn both_ends_of_a_near_connection_retransmit_quickly_if_the_kernel_can() {
        let expected = minimum(TcpSocket::new_v4().unwrap()).map(|default| default.min(LOW));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let connector =
            Connector::plain(&ClientOptions::default()).with_near_retransmission_min(LOW);

        // On a busy machine, even a handshake on loopback can be slow.
        for _ in 0..100 {
            let mut dialled = connector.connect(Scheme::Plain, "127.0.0.1", port).await.unwrap();
            let (accepted, _) = listener.accept().await.unwrap();
            let mut accepted = Tuned::new(Stream::Plain(accepted.into()), LOW, Arc::default());
            accepted.write_u8(0).await.unwrap();
            dialled.read_u8().await.unwrap();

            if [minimum(tcp(&dialled)), minimum(tcp(&accepted.stream))] == [expected; 2] {
                lower_minimum(tcp(&dialled), 2 * LOW);
                assert_eq!(minimum(tcp(&dialled)), expected, "a lower minimum stays");
                return;
            }
        }
        panic!("no connection had the lower minimum at both ends");
    }
}
