//! Closes a connection so that everything that was sent arrives.
//!
//! The kernel responds with a reset to any data for a closed socket, and discards what it has not
//! sent yet. An HTTP/2 client sends window updates for as long as it receives, and an HTTP/1 client
//! may send its next request early. The socket therefore stays open until the client closes it.

use std::time::Duration;

use tokio::io::{AsyncWriteExt as _, copy, sink};

use crate::base::Io;

/// The time that a client is given to receive the last responses. A stop has a shorter limit.
pub(crate) const LAST_RESPONSES: Duration = Duration::from_secs(30);

/// Ends the output, and discards the input until it ends or `limit` has passed.
pub(crate) async fn close(mut stream: impl Io, limit: Duration) {
    let drain = async {
        stream.shutdown().await?;
        copy(&mut stream, &mut sink()).await
    };
    // The connection closes whether or not the client has received everything.
    let _gone = tokio::time::timeout(limit, Box::pin(drain)).await;
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncReadExt as _, time::sleep};

    use super::*;
    use crate::{
        Versions,
        testing::{frame, greeting, serve},
    };

    /// Sends `request`, and reads until the server has ended its output. Returns whether the server
    /// then still accepts data, and checks that it does not for ever.
    async fn stays_open(request: &[u8]) -> bool {
        let (mut client, served) = serve(Versions::All, None, 4096);
        client.write_all(request).await.unwrap();
        assert!(client.read_to_end(&mut Vec::new()).await.unwrap() > 0);

        sleep(LAST_RESPONSES / 2).await;
        let is_open = client.write_all(&[0; 1 << 20]).await.is_ok();
        served.await.unwrap().unwrap();
        is_open
    }

    #[tokio::test(start_paused = true)]
    async fn an_http2_client_may_send_frames_after_the_last_response() {
        let go_away = frame(7, 0, 0, &[0; 8]);
        assert!(stays_open(&[greeting(), go_away].concat()).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_waits_only_for_an_http1_client_that_has_a_response_to_receive() {
        assert!(stays_open(b"GET /late HTTP/1.1\r\n\r\n").await);
        assert!(!stays_open(b"GET / HTTP/1.1\r\n\r\n").await);
    }
}
