//! Reads the first bytes of a connection to distinguish HTTP/2 from HTTP/1, and then replays them.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

use tls::pass_writes_on;

use crate::h2::frames::PREFACE;

/// The bytes that were read to detect the protocol.
#[derive(Default)]
pub(crate) struct Preface {
    bytes: [u8; PREFACE.len()],
    len: usize,
}

impl Preface {
    /// Reads until the protocol is known or the client closes the connection.
    pub(crate) async fn read(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
        while self.len < PREFACE.len() && PREFACE.starts_with(&self.bytes[..self.len]) {
            match stream.read(&mut self.bytes[self.len..]).await? {
                0 => return Ok(()),
                count => self.len += count,
            }
        }
        Ok(())
    }

    pub(crate) fn is_http2(&self) -> bool {
        self.bytes[..self.len] == PREFACE[..]
    }
}

/// A connection that first returns the bytes of a [`Preface`] again.
pub(crate) struct Rewound<S> {
    preface: Preface,
    given: usize,
    stream: S,
}

impl<S> Rewound<S> {
    pub(crate) fn new(preface: Preface, stream: S) -> Rewound<S> {
        Rewound { preface, given: 0, stream }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Rewound<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let rest = &this.preface.bytes[this.given..this.preface.len];
        if !rest.is_empty() {
            let count = rest.len().min(buf.remaining());
            buf.put_slice(&rest[..count]);
            this.given += count;
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut this.stream).poll_read(cx, buf)
    }
}

pass_writes_on!(Rewound<S>.stream);

#[cfg(test)]
mod tests {
    use super::*;

    async fn detect(bytes: &[u8]) -> (bool, Vec<u8>) {
        let mut stream = bytes;
        let mut preface = Preface::default();
        preface.read(&mut stream).await.unwrap();
        let is_http2 = preface.is_http2();
        let mut seen = Vec::new();
        let mut rewound = Rewound::new(preface, tokio::io::join(stream, tokio::io::sink()));
        rewound.read_to_end(&mut seen).await.unwrap();
        (is_http2, seen)
    }

    #[tokio::test]
    async fn detecting_the_protocol_loses_no_bytes() {
        let http2 = [&PREFACE[..], b"frames"].concat();
        for (bytes, is_http2) in [
            (&http2[..], true),
            (&PREFACE[..], true),
            (b"GET / HTTP/1.1\r\n\r\n", false),
            (b"PRI * HTTP/1.1\r\n\r\nmore than the preface", false),
            (b"PRI", false),
            (b"", false),
        ] {
            assert_eq!(detect(bytes).await, (is_http2, bytes.to_vec()));
        }
    }
}
