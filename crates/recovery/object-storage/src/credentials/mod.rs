//! Credentials for requests. Their source is selected when a bucket is opened. They are fetched for
//! the first request, and renewed while the process runs.
//!
//! The providers of `reqsign` speak to the services that issue credentials. Those of `object_store`
//! lack Google's external accounts and container endpoints without a token file, and the one for
//! Google's metadata service falls back to a fixed address.
//!
//! The selection is ours, because the default chains of both libraries end at the cloud's
//! well-known metadata address, which is queried only if the URL has `credentials=instance`.
//! Opening a bucket sends no request.

mod access;
pub(crate) mod amazon;
pub(crate) mod azure;
pub(crate) mod google;
mod profile;

use std::{
    fmt,
    sync::Arc,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use object_store::CredentialProvider;
use reqsign_core::time::Timestamp;
use tokio::{sync::Mutex, time::Instant};

use crate::{
    options::Options,
    place::{Given, Place},
    requests::SendError,
};
use access::Access;

/// How often credentials files are read again, and the least pause after a failed renewal.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long before their expiry credentials are renewed.
const RENEW_BEFORE: Duration = Duration::from_mins(5);
/// The longest time between two renewals, because this machine's clock may be behind.
const KEPT_MAX: Duration = Duration::from_hours(1);

/// Where the credentials of one cloud come from.
pub(crate) trait Source: Send + Sync + 'static {
    type Keys: Send + Sync;

    fn fetch(
        &self,
        access: &Access,
    ) -> impl Future<Output = Result<Fresh<Self::Keys>, SendError>> + Send;
}

pub(crate) struct Fresh<T> {
    keys: Arc<T>,
    /// When to fetch them again.
    renew: Instant,
    /// When they expire.
    end: Option<Instant>,
}

impl<T> Fresh<T> {
    /// Credentials without an `expiry` are those of a file, which may change.
    fn new(keys: T, expiry: Option<Timestamp>) -> Fresh<T> {
        // Credentials that seem to have expired are tried, because this machine's clock may be off.
        let left = |end: Timestamp| end.as_system_time().duration_since(SystemTime::now());
        let left = expiry.map(|end| left(end).unwrap_or(INTERVAL));
        let kept = left.map_or(INTERVAL, |left| left.saturating_sub(RENEW_BEFORE).max(left / 2));
        let now = Instant::now();
        Fresh {
            keys: Arc::new(keys),
            renew: now + kept.min(KEPT_MAX),
            end: left.map(|left| now + left),
        }
    }
}

/// The credentials of a bucket. This is their only cache. The one in `reqsign` belongs to its
/// request signers, never reads a replaced file, and fails a request whenever a renewal fails.
pub(crate) struct Keys<S: Source> {
    source: S,
    access: Access,
    kept: Mutex<Option<Fresh<S::Keys>>>,
}

impl<S: Source> Keys<S> {
    pub(crate) fn new(source: S, place: &Place, options: &Options) -> Arc<Keys<S>> {
        Arc::new(Keys { source, access: Access::new(place, options), kept: Mutex::default() })
    }
}

impl<S: Source> fmt::Debug for Keys<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keys")
    }
}

#[async_trait]
impl<S: Source> CredentialProvider for Keys<S> {
    type Credential = S::Keys;

    /// If a renewal fails, the old credentials are used until they expire.
    async fn get_credential(&self) -> object_store::Result<Arc<S::Keys>> {
        let mut kept = self.kept.lock().await;
        if let Some(fresh) = kept.as_ref().filter(|fresh| Instant::now() < fresh.renew) {
            return Ok(fresh.keys.clone());
        }
        let failure = match self.source.fetch(&self.access).await {
            Ok(fresh) => return Ok(kept.insert(fresh).keys.clone()),
            Err(failure) => failure,
        };

        let now = Instant::now();
        let Some(old) = kept.as_mut().filter(|old| old.end.is_none_or(|end| now < end)) else {
            let source = Box::new(SendError::Keys(failure.to_string()));
            return Err(object_store::Error::Generic { store: "keys", source });
        };
        // Operations wait for each attempt, so few are made while much time is left.
        let pause = |end: Instant| ((end - now) / 10).clamp(INTERVAL, RENEW_BEFORE).min(end - now);
        old.renew = now + old.end.map_or(INTERVAL, pause);
        Ok(old.keys.clone())
    }
}

/// Returns the address of the instance metadata service, if `variable` gives it or the URL allows
/// the `usual` one. That is never the default, because outside a cloud any host may have it.
fn metadata(place: &Place, options: &Options, variable: &str, usual: &str) -> Option<String> {
    let is_allowed = options.asks_machine && place.credentials == Some(Given::Instance);
    let address = options.variable(variable).or(is_allowed.then_some(usual))?;
    Some(address.trim_end_matches('/').to_owned())
}

fn no_instance_credentials(address: &str, why: &SendError, advice: &str) -> SendError {
    SendError::Keys(format!(
        "no credentials are configured, and the instance metadata service at {address} provided \
         none ({why}); {advice}"
    ))
}

/// Trims a text and checks that it is a valid header value. The library panics on one that is not.
fn for_header(text: &str, what: &str) -> Result<String, SendError> {
    let text = text.trim();
    match !text.is_empty() && text.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
        true => Ok(text.to_owned()),
        false => Err(SendError::Keys(format!("{what} is empty or contains invalid characters"))),
    }
}
