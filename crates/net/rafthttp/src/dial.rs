//! Opens connections to peers.

use std::{
    future::{Future, poll_fn},
    io,
    path::Path,
    pin::{Pin, pin},
    task::Poll,
    time::Duration,
};

use http_stack::base::Io;
use tokio::time::{Instant, sleep};

use crate::url::PeerUrl;

/// A connection, plain or encrypted.
pub type BoxIo = Box<dyn Io>;

pub type Dialing<'a> = Pin<Box<dyn Future<Output = io::Result<BoxIo>> + Send + 'a>>;

/// Opens connections to peers. [`tls::Connector`] implements it, and tests wrap that to inject
/// faults.
///
/// TCP connections must have `TCP_NODELAY` and keepalive enabled, and an attempt must time out.
/// etcd allows one second plus an election timeout for connecting, and ten seconds for the TLS
/// handshake.
pub trait Dial: Send + Sync + 'static {
    /// Connects to `url`, handshake included.
    fn dial<'a>(&'a self, url: &'a PeerUrl) -> Dialing<'a>;
}

/// Connects to `url`. While the first attempt is pending, it is raced with a new one every `fresh`.
///
/// A middlebox may acknowledge the first bytes and then lose them. They are never retransmitted,
/// even after the network recovers, so the handshake would wait for its full timeout. The first
/// attempt is not cancelled, because the peer may merely be slow.
pub(crate) async fn dial(dial: &dyn Dial, url: &PeerUrl, fresh: Duration) -> io::Result<BoxIo> {
    let mut first = dial.dial(url);
    let mut other: Option<Dialing<'_>> = None;
    let mut timer = pin!(sleep(fresh));
    poll_fn(|cx| {
        if let Poll::Ready(dialed) = first.as_mut().poll(cx) {
            return Poll::Ready(dialed);
        }
        while timer.as_mut().poll(cx).is_ready() {
            other = Some(dial.dial(url));
            timer.as_mut().reset(Instant::now() + fresh);
        }
        match other.as_mut().map(|other| other.as_mut().poll(cx)) {
            Some(Poll::Ready(Ok(opened))) => return Poll::Ready(Ok(opened)),
            // Only the first attempt's error is reported.
            Some(Poll::Ready(Err(_))) => other = None,
            Some(Poll::Pending) | None => {}
        }
        Poll::Pending
    })
    .await
}

impl Dial for tls::Connector {
    fn dial<'a>(&'a self, url: &'a PeerUrl) -> Dialing<'a> {
        let scheme = if url.is_tls { tls::Scheme::Tls } else { tls::Scheme::Plain };
        Box::pin(async move {
            let connected = if url.is_unix {
                self.connect_unix(scheme, Path::new(url.host())).await
            } else {
                self.connect(scheme, url.host(), url.port()?).await
            };
            match connected {
                Ok(stream) => Ok(Box::new(stream) as BoxIo),
                Err(error @ tls::Error::Dial { is_refused: true, .. }) => {
                    Err(io::Error::new(io::ErrorKind::ConnectionRefused, error))
                }
                Err(error) => Err(io::Error::other(error)),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use super::*;
    use crate::url::parse_urls;

    /// A dialer with a scripted duration in seconds and outcome for each attempt.
    struct Attempts {
        ends: Vec<(u64, bool)>,
        made: AtomicUsize,
    }

    impl Dial for Attempts {
        fn dial<'a>(&'a self, _url: &'a PeerUrl) -> Dialing<'a> {
            let (seconds, good) = self.ends[self.made.fetch_add(1, Relaxed)];
            Box::pin(async move {
                sleep(Duration::from_secs(seconds)).await;
                match good {
                    true => Ok(Box::new(tokio::io::empty()) as BoxIo),
                    false => Err(io::Error::other("no response")),
                }
            })
        }
    }

    /// Returns the elapsed seconds, whether dialing succeeded, and the number of attempts.
    async fn dialed(ends: &[(u64, bool)]) -> (u64, bool, usize) {
        let url = parse_urls(&["https://127.0.0.1:1".to_owned()]).unwrap().remove(0);
        let attempts = Attempts { ends: ends.to_vec(), made: AtomicUsize::new(0) };
        let began = Instant::now();
        let opened = dial(&attempts, &url, Duration::from_secs(1)).await;
        (began.elapsed().as_secs(), opened.is_ok(), attempts.made.load(Relaxed))
    }

    #[tokio::test(start_paused = true)]
    async fn new_attempts_overtake_a_stalled_one() {
        assert_eq!(dialed(&[(0, true)]).await, (0, true, 1));
        // The network recovers after three seconds.
        let lost = (10, false);
        assert_eq!(dialed(&[lost, lost, lost, (0, true)]).await, (3, true, 4));
        // The first attempt to a slow peer is not cancelled.
        let slow = (4, true);
        assert_eq!(dialed(&[slow; 5]).await, (4, true, 4));
        // Later attempts that fail do not decide the result.
        assert!(!dialed(&[(2, false), (0, false), (0, false)]).await.1);
    }
}
