//! Pings a client that has been idle, and closes the connection if the client then sends nothing
//! (`--grpc-keepalive-interval`, `--grpc-keepalive-timeout`).
//!
//! As in etcd's gRPC library, any data from the client counts as a response to the ping.

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use h2::{Ping, PingPong};
use tokio::time::{Instant, Sleep, sleep};

/// The client sent nothing after a ping.
pub(super) struct Silent;

/// The pings of one connection.
pub(super) struct KeepAlive {
    pings: PingPong,
    interval: Duration,
    timeout: Duration,
    /// Expires at the next check.
    timer: Pin<Box<Sleep>>,
    received_at: Instant,
    /// Whether nothing has been received since the last ping.
    is_waiting: bool,
}

impl KeepAlive {
    /// Sends a ping whenever nothing has been received for `interval`.
    pub(super) fn new(pings: PingPong, interval: Duration, timeout: Duration) -> KeepAlive {
        let timer = Box::pin(sleep(interval));
        let received_at = Instant::now();
        KeepAlive { pings, interval, timeout, timer, received_at, is_waiting: false }
    }

    /// Sends a ping if one is due. `has_received` means that data was received since the last call.
    pub(super) fn poll(&mut self, has_received: bool, cx: &mut Context<'_>) -> Result<(), Silent> {
        if has_received {
            self.received_at = Instant::now();
            if std::mem::take(&mut self.is_waiting) {
                self.timer.as_mut().reset(self.received_at + self.interval);
            }
        }
        while let Poll::Ready(()) = self.timer.as_mut().poll(cx) {
            if self.is_waiting {
                return Err(Silent);
            }
            let quiet_until = self.received_at + self.interval;
            if quiet_until > Instant::now() {
                self.timer.as_mut().reset(quiet_until);
                continue;
            }
            // The library sends a ping only after the response to the previous one has been taken.
            // If that response is still missing, the previous ping stands for this one.
            let _previous = self.pings.poll_pong(cx);
            let _outstanding = self.pings.send_ping(Ping::opaque());
            self.is_waiting = true;
            self.timer.as_mut().reset(Instant::now() + self.timeout);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt as _, DuplexStream};

    use crate::{
        Broken, Versions,
        h2::frames::{ACK, PING},
        testing::{PING_TIME, frame, greeting, read_frame, serve},
    };

    async fn next_ping(connection: &mut DuplexStream) -> Vec<u8> {
        loop {
            let (head, payload) = read_frame(connection).await.expect("the connection is open");
            if head.kind == PING {
                return payload;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn any_frame_counts_as_a_response_to_a_ping() {
        const WINDOW_UPDATE: u8 = 8;
        let (mut connection, server) = serve(Versions::All, None, 1 << 16);
        connection.write_all(&greeting()).await.unwrap();
        let payload = next_ping(&mut connection).await;
        for _ in 0..6 {
            tokio::time::sleep(PING_TIME / 2).await;
            let written = connection.write_all(&frame(WINDOW_UPDATE, 0, 0, &[0, 0, 0, 1])).await;
            written.expect("the connection is open");
        }
        connection.write_all(&frame(PING, ACK, 0, &payload)).await.unwrap();
        // The server pings again, and gives up on a client that sends nothing at all.
        next_ping(&mut connection).await;
        assert!(matches!(server.await.unwrap(), Err(Broken::Silent)));
    }
}
