//! Ends the open connections of certificates that have been revoked.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::oneshot::{self, Receiver, Sender},
};

use crate::{crl::RevocationList, x509::Certificate};

/// The open connections of a listener that has a revocation list.
#[derive(Default)]
pub(crate) struct Connections(Mutex<Vec<Open>>);

struct Open {
    /// The serial numbers of all certificates that the client has sent.
    serials: Vec<Vec<u8>>,
    revoke: Sender<()>,
}

impl Connections {
    /// Registers a connection, and returns the signal for its [`Revocable`].
    pub(crate) fn add(&self, chain: &[CertificateDer<'_>]) -> Receiver<()> {
        let parsed = chain.iter().filter_map(|der| Certificate::parse(der).ok());
        let serials = parsed.map(|certificate| certificate.serial.to_vec()).collect();
        let (revoke, revoked) = oneshot::channel();
        self.0.lock().push(Open { serials, revoke });
        revoked
    }

    /// Ends the connections that `list` applies to, and forgets those that have closed.
    pub(crate) fn apply(&self, list: &RevocationList) {
        let is_over = |open: &mut Open| {
            open.revoke.is_closed() || open.serials.iter().any(|serial| list.contains(serial))
        };
        let mut all = self.0.lock();
        let count = all.extract_if(.., is_over).filter_map(|it| it.revoke.send(()).ok()).count();
        drop(all);
        if count > 0 {
            tracing::info!(count, "closed the connections of revoked certificates");
        }
    }
}

/// A stream whose reads and writes fail once its client's certificate has been revoked.
#[derive(Debug)]
pub struct Revocable<S> {
    pub(crate) stream: S,
    signal: Option<Receiver<()>>,
    is_revoked: bool,
}

impl<S: Unpin> Revocable<S> {
    pub(crate) fn new(stream: S, signal: Option<Receiver<()>>) -> Revocable<S> {
        Revocable { stream, signal, is_revoked: false }
    }

    /// Fails if the certificate was revoked. A later revocation wakes the task.
    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if let Some(signal) = &mut self.signal
            && let Poll::Ready(sent) = Pin::new(signal).poll(cx)
        {
            self.signal = None;
            self.is_revoked = sent.is_ok();
        }
        if self.is_revoked {
            let text = "the client's certificate has been revoked";
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, text));
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Revocable<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

crate::pass_writes_on!(Revocable<S>.stream, guard: check);
