//! Posts over real connections that break at any byte. `simulation.rs` tests the whole transport
//! under such faults.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use crate::harness::{CLUSTER, Member, TIMEOUT, message, plain, timing, until};
use api::{
    ids::MemberId,
    raftpb::{Message, MessageType},
};
use prost::Message as _;
use rafthttp::{
    Dial, Timing,
    dial::{BoxIo, Dialing},
    url::PeerUrl,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf, copy_bidirectional},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// A deterministic source of pseudo-random numbers.
#[derive(Default)]
struct Dice(AtomicU64);

impl Dice {
    fn roll(&self, below: u64) -> u64 {
        let seed = self.0.fetch_add(0x9E37_79B9_7F4A_7C15, Relaxed);
        let mixed = (seed ^ (seed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        (mixed ^ (mixed >> 27)) % below
    }
}

/// Opens connections that break after some bytes in either direction.
struct FlakyDial {
    inner: Arc<dyn Dial>,
    dice: Arc<Dice>,
    bytes_max: u64,
}

struct Flaky {
    inner: BoxIo,
    dice: Arc<Dice>,
    left: u64,
}

impl Flaky {
    /// Returns how many bytes may pass in this call.
    fn allow(&self, wanted: usize) -> io::Result<usize> {
        if self.left == 0 {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        let piece = self.dice.roll(wanted as u64) + 1;
        Ok(piece.min(self.left) as usize)
    }
}

impl AsyncRead for Flaky {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let allowed = self.allow(buf.remaining().max(1))?;
        let mut part = vec![0; allowed.min(buf.remaining())];
        let mut piece = ReadBuf::new(&mut part);
        let polled = Pin::new(&mut self.inner).poll_read(cx, &mut piece);
        self.left = self.left.saturating_sub(piece.filled().len() as u64);
        buf.put_slice(piece.filled());
        polled
    }
}

impl AsyncWrite for Flaky {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let allowed = self.allow(buf.len().max(1))?.min(buf.len());
        let polled = Pin::new(&mut self.inner).poll_write(cx, &buf[..allowed]);
        if let Poll::Ready(Ok(written)) = &polled {
            self.left = self.left.saturating_sub(*written as u64);
        }
        polled
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

impl Dial for FlakyDial {
    fn dial<'a>(&'a self, url: &'a PeerUrl) -> Dialing<'a> {
        Box::pin(async move {
            let dice = self.dice.clone();
            let left = dice.roll(self.bytes_max);
            let inner = self.inner.dial(url).await?;
            Ok(Box::new(Flaky { inner, dice, left }) as BoxIo)
        })
    }
}

/// Starts a member whose outgoing connections break.
async fn flaky(id: u64, bytes_max: u64) -> Member {
    let dice = Arc::new(Dice(AtomicU64::new(id)));
    let dial = Arc::new(FlakyDial { inner: plain(), dice, bytes_max });
    let bind = SocketAddr::from(([127, 0, 0, 1], 0));
    // A connection is reused only within the probe interval.
    let timing = Timing { probe: TIMEOUT, ..timing() };
    Member::start_with(MemberId(id), CLUSTER, bind, timing, (dial, None)).await
}

#[track_caller]
fn assert_no_duplicates<'a>(received: impl IntoIterator<Item = &'a Message>) {
    let mut seen = std::collections::BTreeSet::new();
    for message in received {
        let name = (message.r#type(), message.index);
        assert!(seen.insert(name), "{name:?} arrived twice");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_posted_proposal_whose_response_is_lost_is_not_posted_again() {
    const BATCH: u64 = 20;
    // `b` does not know `a`, so it opens no stream and every message is posted.
    let a = flaky(1, 3000).await;
    let b = Member::start(2).await;
    a.knows(&b);
    let proposal = |number| message(MessageType::MsgProp, &a, &b, 1000 + number);
    let stats = a.transport.stats().peer(b.id);
    let acknowledged = || stats.sent_bytes.get() / proposal(0).encoded_len() as u64;
    for sent in (1..=40).map(|round| round * BATCH) {
        a.transport.send((sent - BATCH..sent).map(proposal).collect());
        until("the posts", || acknowledged() + stats.sent_failures.get() == sent).await;
    }
    let received = b.received();
    assert_no_duplicates(&received);
    assert!(received.len() as u64 > acknowledged(), "no response was lost");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_is_reported_as_gone_once_per_stream_and_not_while_its_own_connections_last() {
    let (one, mut two) = crate::harness::pair().await;
    one.transport.add_peer(MemberId(3), &crate::harness::nowhere()).unwrap();
    two.transport.send(
        [MessageType::MsgApp, MessageType::MsgHeartbeat]
            .map(|kind| message(kind, &two, &one, 1))
            .to_vec(),
    );
    until("both streams have delivered", || one.received().len() == 2).await;
    two.stop_listening().await;
    until("the streams are lost", || !two.transport.has_streams(one.id)).await;
    tokio::time::sleep(5 * timing().redial).await;
    two.transport.send(vec![message(MessageType::MsgHeartbeat, &two, &one, 1)]);
    until("a heartbeat still arrives", || one.received().len() == 3).await;
    assert!(one.sink.gone.lock().is_empty());
    two.transport.stop();
    until("both streams have reported", || one.sink.gone.lock().len() >= 2).await;
    tokio::time::sleep(5 * timing().redial).await;
    assert_eq!(*one.sink.gone.lock(), [two.id; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusing_peer_is_gone_unless_its_streams_were_reset() {
    for is_reset in [false, true] {
        let one = Member::start(1).await;
        let two = Member::start(2).await;
        let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", relay.local_addr().unwrap());
        two.transport.add_peer(one.id, &crate::harness::nowhere()).unwrap();
        one.transport.add_peer(two.id, &[url]).unwrap();
        let address = two.urls()[0].replace("http://", "");
        let relaying = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((mut near, _)) = relay.accept().await {
                if is_reset {
                    near.set_zero_linger().unwrap();
                }
                let mut far = TcpStream::connect(&address).await.unwrap();
                connections.spawn(async move { copy_bidirectional(&mut near, &mut far).await });
            }
        });
        until("the streams are open", || two.transport.has_streams(one.id)).await;
        let kinds = [MessageType::MsgApp, MessageType::MsgHeartbeat];
        two.transport.send(kinds.map(|kind| message(kind, &two, &one, 1)).to_vec());
        until("both streams have delivered", || one.received().len() == 2).await;

        relaying.abort();
        until("both streams are refused", || one.sink.gone.lock().len() >= 2).await;
        assert_eq!(one.transport.is_gone(two.id), !is_reset);
    }
}
