//! Makes a client read its connection slowly or not at all, as on a slow network or in a stopped
//! process.

use std::{io, time::Duration};

use anyhow::{Result, ensure};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream},
    sync::watch,
};

const BUFFER_BYTES: usize = 64 << 10;
/// The bytes that always pass. They exceed the handshake and the creation of a watcher, so a client
/// that has received them is within a large response.
const FREE_BYTES: usize = 16 << 10;

/// How fast a client reads once a large response has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    Prompt,
    BytesPerSecond(usize),
    Paused,
}

/// Controls the connections of [`crate::connection::Connection::throttled`].
#[derive(Clone)]
pub struct Throttle {
    pace: watch::Sender<Pace>,
    has_begun: watch::Sender<bool>,
}

impl Throttle {
    pub fn new(pace: Pace) -> Throttle {
        Throttle { pace: watch::Sender::new(pace), has_begun: watch::Sender::new(false) }
    }

    /// Lets the client read at full speed from now on. Fails if it was to be slow, but has had no
    /// large response to hold back.
    pub fn release(&self) -> Result<()> {
        let has_struck = self.has_begun();
        let pace = self.pace.send_replace(Pace::Prompt);
        ensure!(has_struck || pace == Pace::Prompt, "a slow client has held back no response");
        Ok(())
    }

    /// Returns whether a large response has begun to arrive.
    pub fn has_begun(&self) -> bool {
        *self.has_begun.borrow()
    }

    /// Returns a stream that forwards to and from `server` until either side closes.
    pub(crate) fn wrap(self, server: impl AsyncRead + AsyncWrite + Send + 'static) -> DuplexStream {
        let (outer, inner) = tokio::io::duplex(BUFFER_BYTES);
        let (from_server, mut to_server) = tokio::io::split(server);
        let (mut from_client, to_client) = tokio::io::split(inner);
        tokio::spawn(async move {
            tokio::select! {
                _ = tokio::io::copy(&mut from_client, &mut to_server) => {}
                _ = self.forward(from_server, to_client) => {}
            }
        });
        outer
    }

    async fn forward(
        &self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut total = 0;
        let mut paces = self.pace.subscribe();
        while let bytes @ 1.. = from.read(&mut buffer).await? {
            to.write_all(&buffer[..bytes]).await?;
            total += bytes;
            if total > FREE_BYTES {
                self.has_begun.send_replace(true);
                let pace =
                    *paces.wait_for(|it| *it != Pace::Paused).await.expect("it has a sender");
                if let Pace::BytesPerSecond(rate) = pace {
                    tokio::time::sleep(Duration::from_secs_f64(bytes as f64 / rate as f64)).await;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_client_must_have_held_back_a_large_response() {
        for (bytes, strikes) in [(FREE_BYTES, false), (FREE_BYTES + 1, true)] {
            let throttle = Throttle::new(Pace::BytesPerSecond(1 << 30));
            throttle.forward(&vec![0; bytes][..], tokio::io::sink()).await.unwrap();
            assert_eq!(throttle.release().is_ok(), strikes);
        }
    }
}
