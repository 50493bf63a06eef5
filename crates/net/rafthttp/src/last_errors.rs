//! Keeps the last error in each direction between this member and each peer, for the doctor.

use std::{
    collections::BTreeMap, fmt::Display, net::IpAddr, sync::atomic::Ordering::Relaxed,
    time::Duration,
};

use api::{ids::MemberId, oxetcdpb::PeerError};
use http::HeaderMap;
use parking_lot::Mutex;
use tls::Flaw;
use tokio::time::{Instant, timeout_at};

use crate::{
    cause::Cause,
    closed::{Closure, examine, is_closed},
    exchange::RequestError,
    headers,
    status::Status,
    transport::Transport,
};

/// Anyone who reaches the peer port can be rejected, so callers and texts are limited.
const CALLERS_MAX: usize = 32;
const TEXT_CHARS_MAX: usize = 400;
/// How long a rejection is reported. A member that has failed to join calls only once.
const MEMORY: Duration = Duration::from_secs(300);
/// How long a report waits for probes. The result of a slower one goes into the next report.
const PROBE_WAIT: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub(crate) struct LastError {
    address: String,
    error: String,
    cause: Option<Cause>,
    /// Whether the error is that the peer has closed the connection.
    is_closed: bool,
    /// What a probe has shown since the peer began to close connections.
    probed: Option<Closure>,
    at: Instant,
}

impl LastError {
    fn new(address: &dyn Display, error: &dyn Display, cause: Option<Cause>) -> LastError {
        let short = |text: &dyn Display| text.to_string().chars().take(TEXT_CHARS_MAX).collect();
        LastError {
            address: short(address),
            error: short(error),
            cause,
            is_closed: false,
            probed: None,
            at: Instant::now(),
        }
    }

    /// Describes a failed request to `url`.
    pub(crate) fn of_request(url: &dyn Display, error: &RequestError) -> LastError {
        let cause = Cause::of_request(error);
        LastError { is_closed: is_closed(error), ..LastError::new(url, error, cause) }
    }

    fn to_proto(&self, peer: u64, is_inbound: bool) -> PeerError {
        let (error, cause) = match &self.probed {
            Some(closure) => (closure.to_string(), Some(Cause::of_closure(closure))),
            None => (self.error.clone(), self.cause),
        };
        PeerError {
            peer,
            is_inbound,
            address: self.address.clone(),
            error,
            age_ms: self.at.elapsed().as_millis() as u64,
            code: Cause::code(cause).into(),
        }
    }
}

impl Status {
    /// Records the outcome of a request for a stream.
    pub(crate) fn dialed(&self, error: Option<LastError>) {
        let mut last = self.dial_error.lock();
        if let Some(old) = std::mem::replace(&mut *last, error)
            && let Some(new) = &mut *last
            && new.address == old.address
            && new.is_closed
        {
            new.probed = old.probed;
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Caller {
    Member(MemberId),
    /// A caller that was rejected before its request, and so may be anyone.
    Host(IpAddr),
}

/// Why this member has last rejected each caller.
#[derive(Default)]
pub(crate) struct Rejections(Mutex<BTreeMap<Caller, LastError>>);

impl Rejections {
    /// Records a rejected request, if it names its sender.
    pub(crate) fn note_request(&self, request: &HeaderMap, error: &str, cause: Cause) {
        if let Some(id) = headers::parse_id(&headers::text(request, &headers::SERVER_FROM)) {
            let urls = headers::text(request, &headers::PEER_URLS);
            self.note(Caller::Member(id), LastError::new(&urls, &error, Some(cause)));
        }
    }

    fn note(&self, caller: Caller, error: LastError) {
        let mut all = self.0.lock();
        all.insert(caller, error);
        if all.len() > CALLERS_MAX
            && let Some((&oldest, _)) = all.iter().min_by_key(|(_, last)| last.at)
        {
            all.remove(&oldest);
        }
    }

    /// Forgets the errors that may be those of a member which has opened a stream. Other members
    /// that are still rejected call again at once.
    pub(crate) fn clear(&self, id: MemberId) {
        self.0.lock().retain(|caller, _| matches!(caller, Caller::Member(other) if *other != id));
    }

    fn recent(&self) -> Vec<PeerError> {
        let all = self.0.lock();
        let recent = all.iter().filter(|(_, last)| last.at.elapsed() < MEMORY);
        recent
            .map(|(caller, last)| match caller {
                Caller::Member(id) => last.to_proto(id.0, true),
                Caller::Host(_) => last.to_proto(0, true),
            })
            .collect()
    }
}

impl Transport {
    /// Records a failed handshake on a peer listener, unless a TCP health check would fail so too.
    pub fn note_failed_handshake(&self, host: IpAddr, error: &tls::Error) {
        if !matches!(error, tls::Error::Closed | tls::Error::Io(_) | tls::Error::HandshakeTimeout) {
            let host = host.to_canonical();
            let cause = Flaw::of(error).map(Cause::CallerCertificate);
            self.shared.rejections.note(Caller::Host(host), LastError::new(&host, error, cause));
        }
    }

    /// Returns whether a peer is disconnected, and its port has refused the last connection. A
    /// firewall can refuse too, but it cannot close the streams that were open in an orderly way.
    pub fn is_gone(&self, id: MemberId) -> bool {
        let is_refused = |last: &LastError| matches!(last.cause, Some(Cause::Refused));
        let Some(peer) = self.peer(id).filter(|_| self.active_since(id).is_none()) else {
            return false;
        };
        let status = &peer.pipe.status;
        !status.was_cut.load(Relaxed) && status.dial_error.lock().as_ref().is_some_and(is_refused)
    }

    /// Returns the last error of each direction that has not worked since.
    pub async fn peer_errors(&self) -> Vec<PeerError> {
        let config = &self.shared.config;
        let status = |id| Some((id, self.peer(id)?.pipe.status.clone()));
        let peers: Vec<_> = self.peer_ids().into_iter().filter_map(status).collect();

        let mut probes = Vec::new();
        for (_, status) in &peers {
            let last = status.dial_error.lock();
            let Some(closed) = last.as_ref().filter(|it| it.is_closed) else { continue };
            let url = closed.address.clone();
            let dial = config.dial.clone();
            let status = status.clone();
            probes.push(config.runtime.spawn(async move {
                let probed = examine(&*dial, &url).await;
                let mut last = status.dial_error.lock();
                if let Some(last) = last.as_mut().filter(|it| it.address == url && it.is_closed) {
                    last.probed = probed;
                }
            }));
        }

        let deadline = Instant::now() + PROBE_WAIT;
        for probe in probes {
            let _possibly_late = timeout_at(deadline, probe).await;
        }

        let outbound = peers.iter().filter_map(|(id, status)| {
            status.dial_error.lock().as_ref().map(|last| last.to_proto(id.0, false))
        });
        outbound.chain(self.shared.rejections.recent()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn rejections_are_bounded_cleared_and_forgotten() {
        let rejections = Rejections::default();
        let hosts = (0..100).map(|last| Caller::Host([10, 0, 0, last].into()));
        for caller in hosts.chain([1, 2].map(|id| Caller::Member(MemberId(id)))) {
            tokio::time::advance(Duration::from_millis(1)).await;
            rejections.note(caller, LastError::new(&"", &"é".repeat(1000), None));
        }
        assert_eq!(rejections.recent().len(), CALLERS_MAX);
        assert_eq!(rejections.recent()[0].error.chars().count(), TEXT_CHARS_MAX);

        rejections.clear(MemberId(1));
        assert_eq!(Vec::from_iter(rejections.recent().iter().map(|it| it.peer)), [2]);

        tokio::time::advance(MEMORY).await;
        assert_eq!(rejections.recent(), []);
    }
}
