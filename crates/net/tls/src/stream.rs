//! [`Stream`] and [`Socket`], which abstract over TLS or plain connections and TCP or Unix sockets.

use std::{
    io::{self, IoSlice},
    net::SocketAddr,
    os::fd::{AsFd as _, BorrowedFd},
    pin::Pin,
    task::{Context, Poll},
};

use rustix::net::{RecvFlags, recv};
use tokio::{
    io::{AsyncRead, AsyncWrite, Interest, ReadBuf},
    net::{TcpStream, UnixStream},
};
use tokio_rustls::{client, server};

use crate::{read_ahead::ReadAhead, revocation::Revocable};

/// The limit on buffered ciphertext, which fits the largest write of a server connection. With the
/// 64 KiB default of rustls, that write would take five system calls, and wake the client for each.
pub(crate) const UNSENT_BYTES_MAX: usize = 288 << 10;

#[derive(Debug)]
pub enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl From<TcpStream> for Socket {
    fn from(stream: TcpStream) -> Socket {
        Socket::Tcp(stream)
    }
}

impl From<UnixStream> for Socket {
    fn from(stream: UnixStream) -> Socket {
        Socket::Unix(stream)
    }
}

/// Converts an IPv4-mapped address from a dual-stack socket to IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

impl Socket {
    /// Returns `None` for a Unix socket.
    pub fn remote_address(&self) -> Option<SocketAddr> {
        match self {
            Socket::Tcp(stream) => stream.peer_addr().ok().map(canonical),
            Socket::Unix(_) => None,
        }
    }

    /// Returns `None` for a Unix socket.
    pub fn local_address(&self) -> Option<SocketAddr> {
        match self {
            Socket::Tcp(stream) => stream.local_addr().ok().map(canonical),
            Socket::Unix(_) => None,
        }
    }

    /// Waits for the first byte without consuming it. Returns `None` at the end of the stream.
    pub(crate) async fn first_byte(&self) -> io::Result<Option<u8>> {
        let peek = |socket: BorrowedFd<'_>| {
            let mut byte = [0];
            let (count, _) = recv(socket, &mut byte, RecvFlags::PEEK)?;
            Ok((count > 0).then_some(byte[0]))
        };
        match self {
            Socket::Tcp(tcp) => tcp.async_io(Interest::READABLE, || peek(tcp.as_fd())).await,
            Socket::Unix(unix) => unix.async_io(Interest::READABLE, || peek(unix.as_fd())).await,
        }
    }
}

/// Evaluates an expression with the pinned stream inside any variant.
macro_rules! each {
    ($self:ident, $kind:ident: $($variant:ident)|+, $stream:ident => $call:expr) => {
        match $self.get_mut() {
            $($kind::$variant($stream) => {
                let $stream = Pin::new($stream);
                $call
            })+
        }
    };
}

/// Implements reading and writing for an enum of streams.
macro_rules! forward {
    ($kind:ident: $first:ident $(| $variant:ident)*) => {
        impl AsyncRead for $kind {
            fn poll_read(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                buf: &mut ReadBuf<'_>,
            ) -> Poll<io::Result<()>> {
                each!(self, $kind: $first $(| $variant)*, stream => stream.poll_read(cx, buf))
            }
        }

        impl AsyncWrite for $kind {
            fn poll_write(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                bytes: &[u8],
            ) -> Poll<io::Result<usize>> {
                each!(self, $kind: $first $(| $variant)*, stream => stream.poll_write(cx, bytes))
            }

            fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                each!(self, $kind: $first $(| $variant)*, stream => stream.poll_flush(cx))
            }

            fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                each!(self, $kind: $first $(| $variant)*, stream => stream.poll_shutdown(cx))
            }

            fn poll_write_vectored(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                slices: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                each!(self, $kind: $first $(| $variant)*, stream => {
                    stream.poll_write_vectored(cx, slices)
                })
            }

            fn is_write_vectored(&self) -> bool {
                match self {
                    $kind::$first(stream) => stream.is_write_vectored(),
                    $($kind::$variant(stream) => stream.is_write_vectored(),)*
                }
            }
        }
    };
}

forward!(Socket: Tcp | Unix);

#[derive(Debug)]
pub enum Stream {
    Plain(Socket),
    /// The server side of a TLS connection.
    Accepted(Box<Revocable<server::TlsStream<ReadAhead<Socket>>>>),
    /// The client side of a TLS connection.
    Opened(Box<client::TlsStream<ReadAhead<Socket>>>),
}

forward!(Stream: Plain | Accepted | Opened);

impl Stream {
    pub fn socket(&self) -> &Socket {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Accepted(accepted) => accepted.stream.get_ref().0.socket(),
            Stream::Opened(stream) => stream.get_ref().0.socket(),
        }
    }

    pub fn is_tls(&self) -> bool {
        !matches!(self, Stream::Plain(_))
    }

    /// Returns the protocol that was negotiated with ALPN, if any.
    pub fn protocol(&self) -> Option<&[u8]> {
        match self {
            Stream::Plain(_) => None,
            Stream::Accepted(accepted) => accepted.stream.get_ref().1.alpn_protocol(),
            Stream::Opened(stream) => stream.get_ref().1.alpn_protocol(),
        }
    }
}
