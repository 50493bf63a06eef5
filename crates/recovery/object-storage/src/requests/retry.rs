//! Repeats a request to a bucket's server, or to a service that issues credentials. The libraries
//! repeat none, and no caller has to.
//!
//! Every request of this crate may be sent twice, because a writer checks afterwards whether the
//! stored object is its own.

use std::{sync::atomic::Ordering, time::Duration};

use object_store::client::{HttpRequest, HttpResponse};
use tokio::time::Instant;

use super::{Client, SendError};
use crate::progress::unless_stalled;

/// For how long a server that has never responded is retried. Its address is probably wrong, and
/// nothing has been transferred that a failure would discard.
const FIRST_CONTACT: Duration = Duration::from_secs(1);
/// The age up to which a request is retried. A retry has the original signature, which servers
/// accept for 15 minutes.
const AGE_MAX: Duration = Duration::from_secs(10 * 60);

/// Waits before a retry. The pause doubles with the time that was `waited` since the first failure.
pub(crate) async fn pause(waited: Duration) {
    tokio::time::sleep(waited.clamp(Duration::from_millis(200), Duration::from_secs(2))).await;
}

impl Client {
    /// Sends a request until it succeeds, fails for good, or has been failing for `timeout=`. An
    /// attempt fails if it makes no progress for `limit`.
    pub(crate) async fn persist(
        &self,
        request: HttpRequest,
        limit: Duration,
    ) -> Result<HttpResponse, SendError> {
        let signed = Instant::now();
        let mut first_failure = None;
        loop {
            let failure = match unless_stalled(limit, self.send(request.clone())).await {
                Some(Ok(response)) => return Ok(response),
                Some(Err(failure)) => failure,
                None => SendError::Stalled(limit),
            };

            let waited = first_failure.get_or_insert_with(Instant::now).elapsed();
            if waited >= self.patience(&failure) || signed.elapsed() >= AGE_MAX {
                return Err(failure);
            }
            pause(waited).await;
        }
    }

    /// For how long a request that fails in this way is retried.
    fn patience(&self, failure: &SendError) -> Duration {
        let has_responded = self.inner.has_responded.load(Ordering::Relaxed);
        match failure {
            // The settings have worked, so the handshake was probably interrupted.
            SendError::Certificate(_) if has_responded => self.timeout,
            // Azure's metadata service responds like this while it is being updated.
            SendError::Refused(refusal)
                if self.is_for_credentials && matches!(refusal.status.as_u16(), 404 | 410) =>
            {
                self.timeout
            }
            _ if !failure.is_transient() => Duration::ZERO,
            _ if has_responded => self.timeout,
            _ => self.timeout.min(FIRST_CONTACT),
        }
    }
}
