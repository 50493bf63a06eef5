//! Keys for requests: found when a bucket is opened, fetched when the first request needs them, and
//! renewed while the process runs.
//!
//! Opening never asks anybody. The cloud's metadata address is asked in one case only: the URL says
//! `credentials=instance`, **and** an operation runs.

mod amazon;
mod azure;
mod google;
mod profile;

use std::{fmt, future::Future, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use chrono::{DateTime, Utc};
use http::{Method, Request};
use http_body_util::BodyExt as _;
use serde_json::Value;
use tokio::{sync::Mutex, time::Instant};

use crate::{
    options::Options,
    place::{Given, Place},
    requests::{Client, Failure, Trust},
};

pub(crate) use amazon::AmazonKeys;
pub(crate) use azure::AzureKeys;
pub(crate) use google::GoogleKeys;

/// How long the machine's metadata may take: it is next door, or not there at all.
const METADATA_LIMIT: Duration = Duration::from_secs(2);
/// How long others who give keys may take.
const FETCH_LIMIT: Duration = Duration::from_secs(10);
/// How often files with keys are read again.
const FILE_INTERVAL: Duration = Duration::from_secs(5);
/// How long before their end keys are renewed.
const RENEW_BEFORE: Duration = Duration::from_secs(5 * 60);
/// How long to wait after keys could not be renewed, as long as the old ones last.
const PAUSE: Duration = Duration::from_secs(5);
/// The longest answer or file with keys.
const KEYS_MAX_BYTES: usize = 256 << 10;

/// The advice for operators who give no keys because their machine has some.
const OF_MACHINE: &str =
    "to use the identity of a cloud instance, set credentials=instance in the URL";

/// Whether the cloud's usual metadata address may be asked. Never by default: outside of a cloud, anybody
/// may have that address.
fn asks_metadata(place: &Place, options: &Options) -> bool {
    options.asks_machine && matches!(place.credentials, Some(Given::Instance))
}

/// Keys as they were fetched.
struct Fresh<T> {
    keys: Arc<T>,
    /// When to fetch them again.
    renew: Instant,
    /// When they are of no use any more.
    end: Option<Instant>,
}

impl<T> Fresh<T> {
    /// Keys that last as long as their file says the same.
    fn of_file(keys: T) -> Fresh<T> {
        Fresh { keys: Arc::new(keys), renew: Instant::now() + FILE_INTERVAL, end: None }
    }

    /// Keys that last for some time.
    fn lasting(keys: T, time: Duration) -> Fresh<T> {
        // Longer than any provider gives; a wrong number must not overflow.
        let time = time.min(Duration::from_secs(24 * 3600));
        let now = Instant::now();
        let renew = now + time.saturating_sub(RENEW_BEFORE).max(time / 2);
        Fresh { keys: Arc::new(keys), renew, end: Some(now + time) }
    }
}

/// The keys that are used now, and their renewal.
struct Renewed<T> {
    kept: Mutex<Option<Fresh<T>>>,
}

impl<T> Default for Renewed<T> {
    fn default() -> Renewed<T> {
        Renewed { kept: Mutex::new(None) }
    }
}

impl<T> fmt::Debug for Renewed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Renewed")
    }
}

impl<T> Renewed<T> {
    /// The keys; fetched if there are none, or if it is time. When that fails, those that have not
    /// ended yet do for a while.
    async fn get<F>(&self, fetch: F) -> Result<Arc<T>, Failure>
    where
        F: Future<Output = Result<Fresh<T>, Failure>>,
    {
        let mut kept = self.kept.lock().await;
        if let Some(fresh) = kept.as_ref().filter(|fresh| Instant::now() < fresh.renew) {
            return Ok(fresh.keys.clone());
        }
        match fetch.await {
            Ok(fresh) => Ok(kept.insert(fresh).keys.clone()),
            Err(failure) => {
                let now = Instant::now();
                let old = kept.as_mut().filter(|old| old.end.is_none_or(|end| now < end));
                let old = old.ok_or(failure)?;
                old.renew = now + PAUSE;
                Ok(old.keys.clone())
            }
        }
    }
}

/// An error of keys, as the library passes it on.
fn no_keys(failure: Failure) -> object_store::Error {
    let failure = match failure {
        Failure::Keys(text) => Failure::Keys(text),
        other => Failure::Keys(format!("failed to get credentials: {other}")),
    };
    object_store::Error::Generic { store: "keys", source: Box::new(failure) }
}

/// A text that can stand in a header, without what files have at their end. The library ends the process
/// for others.
fn for_header(text: &str, what: &str) -> Result<String, Failure> {
    let text = text.trim();
    match !text.is_empty() && text.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
        true => Ok(text.to_owned()),
        false => Err(Failure::Keys(format!("{what} is empty or contains invalid characters"))),
    }
}

/// Reads a small file. Its name may stand in errors, its text never.
fn read_file(path: &Path) -> Result<String, Failure> {
    let failed = |why: String| Failure::Keys(format!("failed to read credentials: {why}"));
    let about = std::fs::metadata(path);
    let about = about.map_err(|error| failed(go_text::error::file("open", path, &error)))?;
    if !about.is_file() || about.len() > KEYS_MAX_BYTES as u64 {
        return Err(failed(format!(
            "{} is not a regular file, or is too large for a credentials file",
            path.display()
        )));
    }
    std::fs::read_to_string(path)
        .map_err(|error| failed(go_text::error::file("read", path, &error)))
}

/// Who gives keys.
#[derive(Debug)]
struct Giver {
    client: Client,
    limit: Duration,
}

impl Giver {
    /// For an address of the machine's metadata, or of the container's agent.
    fn near() -> Result<Giver, tls::Error> {
        Ok(Giver { client: Client::new(&Trust::default(), false)?, limit: METADATA_LIMIT })
    }

    /// For a service of the provider. The bucket's own authority is not that of this service.
    fn far(url: &str, options: &Options) -> Result<Giver, tls::Error> {
        let encrypted = url.starts_with("https:");
        let trust = Trust { options: options.clone(), ..Trust::default() };
        Ok(Giver { client: Client::new(&trust, encrypted)?, limit: FETCH_LIMIT })
    }

    async fn ask(
        &self,
        method: Method,
        url: &str,
        headers: &[(&str, &str)],
    ) -> Result<Bytes, Failure> {
        let mut request = Request::builder().method(method).uri(url);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Bytes::new().into());
        // The address may have a token in it.
        let request = request.map_err(|_| {
            Failure::Keys("failed to get credentials: invalid URL or header".to_owned())
        })?;
        let answer = async {
            let mut body = self.client.send(request).await?.into_body();
            let mut text = Vec::new();
            while let Some(frame) = body.frame().await {
                let frame = frame.map_err(|error| Failure::Cut(error.to_string()))?;
                text.extend_from_slice(frame.data_ref().map_or(&b""[..], |data| &data[..]));
                if text.len() > KEYS_MAX_BYTES {
                    return Err(Failure::Cut("the response is too large".to_owned()));
                }
            }
            Ok(Bytes::from(text))
        };
        match tokio::time::timeout(self.limit, answer).await {
            Ok(answer) => answer,
            Err(_) => {
                let limit = go_text::duration::format(self.limit);
                Err(Failure::Cut(format!("no response within {limit}")))
            }
        }
    }
}

/// A field of an answer in JSON.
fn field<'a>(answer: &'a Value, name: &str) -> Result<&'a str, Failure> {
    let field = answer.get(name).and_then(Value::as_str);
    field.ok_or_else(|| {
        Failure::Keys(format!("failed to get credentials: the response has no {name}"))
    })
}

fn json(text: &[u8]) -> Result<Value, Failure> {
    serde_json::from_slice(text).map_err(|_| {
        Failure::Keys("failed to get credentials: the response is not valid JSON".to_owned())
    })
}

/// The time until a moment such as `2026-12-23T12:00:00Z`; none is over.
fn until(moment: &str) -> Duration {
    let moment = DateTime::parse_from_rfc3339(moment.trim());
    moment.ok().and_then(|end| (end.to_utc() - Utc::now()).to_std().ok()).unwrap_or_default()
}

/// A token of OAuth: `{"access_token": "...", "expires_in": 3599}`, where Azure writes the number as a
/// text.
fn token(answer: &[u8]) -> Result<(String, Duration), Failure> {
    let answer = json(answer)?;
    let token = for_header(field(&answer, "access_token")?, "the token")?;
    let seconds = answer.get("expires_in").and_then(|seconds| match seconds {
        Value::String(text) => text.parse().ok(),
        other => other.as_u64(),
    });
    Ok((token, Duration::from_secs(seconds.unwrap_or(60))))
}

#[cfg(test)]
mod tests;
