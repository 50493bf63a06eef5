//! Moves the bytes of one direction of a connection.
//!
//! Small messages are copied, which takes the fewest system calls. While more arrives than fits
//! into the buffer, it passes through a pipe instead, if one is available.

use std::{io, pin::pin, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, Interest, copy, sink},
    net::tcp::{ReadHalf, WriteHalf},
};

use super::pipes::{Pipe, Pipes};

/// The silence of a member after which a stopping gateway closes a connection.
const QUIET: Duration = Duration::from_secs(1);
const BUFFER_BYTES: usize = 8 << 10;

/// Where the bytes of one read are. There are none at the end of the input.
enum Received<'a> {
    Buffer(usize),
    Pipe(Pipe<'a>),
}

/// Relays one direction. After a failure it reads on, because closing a socket that still receives
/// data would reset it, and discard the rest of the other direction.
pub(super) async fn relay(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    pipes: &Pipes,
    stop: impl Future<Output = ()>,
) {
    let relayed = relay_until_quiet(&mut from, &mut to, pipes, stop).await;
    let _gone = to.shutdown().await;
    if let Err(error) = relayed {
        tracing::debug!(%error, "connection ended");
        let _gone = copy(&mut from, &mut sink()).await;
    }
}

/// Relays until the input ends, or until it pauses after `stop`. The gateway cannot see where a
/// response ends, and a pause is the nearest sign.
async fn relay_until_quiet(
    from: &mut ReadHalf<'_>,
    to: &mut WriteHalf<'_>,
    pipes: &Pipes,
    stop: impl Future<Output = ()>,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut stop = pin!(stop);
    let mut is_stopping = false;
    let mut is_busy = false;
    loop {
        let received = tokio::select! {
            biased;
            received = receive(from, &mut buffer, is_busy.then_some(pipes)) => received?,
            () = &mut stop, if !is_stopping => {
                is_stopping = true;
                continue;
            }
            () = async { tokio::time::sleep(QUIET).await }, if is_stopping => return Ok(()),
        };

        let count = send(received, &buffer, to).await?;
        if count == 0 {
            return Ok(());
        }
        is_busy = count >= BUFFER_BYTES;
    }
}

/// Reads into one of `pipes`, or else into the buffer. Nothing is lost if this is dropped.
async fn receive<'a>(
    from: &mut ReadHalf<'_>,
    buffer: &mut [u8],
    pipes: Option<&'a Pipes>,
) -> io::Result<Received<'a>> {
    if let Some(pipes) = pipes {
        let socket = from.as_ref();
        let fill = || {
            let Some(mut pipe) = pipes.take() else { return Ok(None) };
            pipe.fill(socket).map(|()| Some(pipe))
        };
        // A system that refuses the call still allows a read, which also sees a broken connection.
        if let Ok(Some(pipe)) = socket.async_io(Interest::READABLE, fill).await {
            return Ok(Received::Pipe(pipe));
        }
    }
    from.read(buffer).await.map(Received::Buffer)
}

/// Sends all bytes of a read, and returns their number.
async fn send(received: Received<'_>, buffer: &[u8], to: &mut WriteHalf<'_>) -> io::Result<usize> {
    match received {
        Received::Buffer(count) => to.write_all(&buffer[..count]).await.map(|()| count),
        Received::Pipe(mut pipe) => {
            let count = pipe.bytes;
            let socket = to.as_ref();
            while pipe.bytes > 0 {
                socket.async_io(Interest::WRITABLE, || pipe.drain(socket)).await?;
            }
            Ok(count)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (near, listener.accept().await.unwrap().0)
    }

    /// Relays a message, of which the receiver reads at most `wanted` bytes before it disconnects.
    /// Returns the counts of the pipes at that point, and at the end.
    async fn pass(pipes: &Pipes, bytes: usize, wanted: usize) -> [(usize, usize); 2] {
        let (mut sender, mut from) = pair().await;
        let (mut to, mut receiver) = pair().await;
        let sent: Vec<u8> = (0..251).collect::<Vec<u8>>().repeat(bytes / 251);
        let (report, reported) = tokio::sync::oneshot::channel();

        let sending = async {
            sender.write_all(&sent).await.unwrap();
            let counts = reported.await.unwrap();
            sender.shutdown().await.unwrap();
            counts
        };
        let receiving = async {
            let mut received = vec![0; wanted.min(sent.len())];
            receiver.read_exact(&mut received).await.unwrap();
            assert!(sent.starts_with(&received));
            report.send(pipes.counts()).unwrap();
            drop(receiver);
        };
        let relaying = relay(from.split().0, to.split().1, pipes, pending());
        let (counts, (), ()) = tokio::join!(sending, receiving, relaying);
        [counts, pipes.counts()]
    }

    #[tokio::test]
    async fn only_a_large_message_takes_a_pipe_and_an_idle_connection_has_none() {
        let pipes = Pipes::new();
        assert_eq!(pass(&pipes, 1000, usize::MAX).await, [(0, 0); 2]);
        assert_eq!(pass(&pipes, 8 << 20, usize::MAX).await, [(0, 1); 2]);
    }

    #[tokio::test]
    async fn a_large_message_is_copied_while_all_pipes_are_in_use() {
        let pipes = Pipes::new();
        let taken: Vec<_> = std::iter::from_fn(|| pipes.take()).collect();
        assert_eq!(pass(&pipes, 1 << 20, usize::MAX).await, [(taken.len(), 0); 2]);
    }

    #[tokio::test]
    async fn the_data_for_a_lost_connection_reaches_no_other() {
        let pipes = Pipes::new();
        let [_, at_end] = pass(&pipes, 64 << 20, 100_000).await;
        assert_eq!(at_end, (0, 0));
        pass(&pipes, 1 << 20, usize::MAX).await;
    }
}
