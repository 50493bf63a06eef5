//! The client side of an HTTP/2 connection, which writes all ready requests with one system call.

use std::{future::poll_fn, pin::Pin, task::Poll};

use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use tokio::io::{AsyncRead, AsyncWrite};

use super::socket::Outgoing;

/// Starts HTTP/2 on `stream`. Returns the handle for requests, and the connection's task, which the
/// caller must spawn. Nothing is sent before that task runs, and calls in flight fail when it
/// exits.
pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    builder: Builder,
) -> Result<(SendRequest<Bytes>, impl Future<Output = ()>), h2::Error> {
    let (socket, outgoing) = Outgoing::new(stream, None);
    let (sender, mut library) = builder.handshake(socket).await?;
    let task = poll_fn(move |cx| {
        let ended = Pin::new(&mut library).poll(cx);
        let mut outgoing = outgoing.lock();
        if outgoing.end_turn(false) {
            cx.waker().wake_by_ref();
        }
        match outgoing.poll_flush(cx) {
            Poll::Ready(Err(_)) => Poll::Ready(()),
            _ => ended.map(|_closed| ()),
        }
    });
    Ok((sender, task))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt as _, BufWriter};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bytes_buffered_by_the_stream_are_sent_when_the_socket_drains() {
        let (near, mut far) = tokio::io::duplex(4);
        let (_sender, task) = connect(BufWriter::new(near), Builder::new()).await.unwrap();
        tokio::spawn(task);
        let mut preface = [0; 24];
        let read = tokio::time::timeout(Duration::from_secs(60), far.read_exact(&mut preface));
        read.await.expect("the rest follows").unwrap();
        assert!(preface.ends_with(b"SM\r\n\r\n"));
    }
}
