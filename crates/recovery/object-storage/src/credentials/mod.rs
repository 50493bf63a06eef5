//! Credentials for requests. Their source is selected when a bucket is opened. They are fetched for
//! the first request, and renewed while the process runs.
//!
//! Opening a bucket sends no request. A cloud's well-known metadata address is queried only if the
//! URL has `credentials=instance`.

mod amazon;
mod azure;
mod google;
mod profile;

use std::{
    fmt,
    future::Future,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http::StatusCode;
use object_store::{
    ClientOptions,
    client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService},
};
use serde_json::Value;
use tokio::{sync::Mutex, time::Instant};

use crate::{
    options::Options,
    place::{Given, Place},
    requests::{Client, Failure, Trust, collect},
};

pub(crate) use amazon::AmazonKeys;
pub(crate) use azure::AzureKeys;
pub(crate) use google::GoogleKeys;

/// The time limit for a service on this machine or its host, which responds quickly or not at all.
const METADATA_LIMIT: Duration = Duration::from_secs(2);
/// The time limit for other services that issue credentials.
const FETCH_LIMIT: Duration = Duration::from_secs(10);
const RETRY_PAUSES: [Duration; 3] =
    [Duration::from_millis(200), Duration::from_millis(500), Duration::from_secs(1)];
/// The time after which no retry starts, so that the failure is reported before the operation that
/// needs the credentials reaches its default time limit.
const RETRY_FOR: Duration = Duration::from_secs(15);
/// How often credentials files are read again.
const FILE_INTERVAL: Duration = Duration::from_secs(5);
/// How long before their expiry credentials are renewed. The library uses the same value.
const RENEW_BEFORE: Duration = Duration::from_secs(5 * 60);
/// How long to wait after a failed renewal, while the old credentials are still valid.
const PAUSE: Duration = Duration::from_secs(5);
/// The assumed lifetime of a token that states none.
const UNKNOWN_LIFETIME_S: u64 = 60;
/// The size limit for a response or a file with credentials.
const KEYS_MAX_BYTES: usize = 256 << 10;

/// Whether the cloud's usual metadata address may be queried. That is never the default, because
/// outside a cloud any host may have that address.
fn asks_metadata(place: &Place, options: &Options) -> bool {
    options.asks_machine && matches!(place.credentials, Some(Given::Instance))
}

struct Fresh<T> {
    keys: Arc<T>,
    /// When to fetch them again.
    renew: Instant,
    /// When they expire.
    end: Option<Instant>,
}

impl<T> Fresh<T> {
    /// Credentials that do not expire, but whose file may change.
    fn of_file(keys: T) -> Fresh<T> {
        Fresh { keys: Arc::new(keys), renew: Instant::now() + FILE_INTERVAL, end: None }
    }

    /// Credentials from one of the library's providers, which renews them [`RENEW_BEFORE`] their
    /// expiry. It fails if the renewal does, although they can be used for that much longer.
    fn of_library(keys: T) -> Fresh<T> {
        Fresh { end: Some(Instant::now() + RENEW_BEFORE - FILE_INTERVAL), ..Fresh::of_file(keys) }
    }

    fn lasting(keys: T, time: Duration) -> Fresh<T> {
        // No provider grants more than a day, and an invalid lifetime must not overflow.
        let time = time.min(Duration::from_secs(24 * 3600));
        let now = Instant::now();
        let renew = now + time.saturating_sub(RENEW_BEFORE).max(time / 2);
        Fresh { keys: Arc::new(keys), renew, end: Some(now + time) }
    }
}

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
    /// Returns the credentials, and renews them when that is due. If the renewal fails, the old
    /// ones are used until they expire.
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

fn no_instance_credentials(url: &str, why: impl fmt::Display, advice: &str) -> Failure {
    Failure::Keys(format!(
        "no credentials are configured, and the instance metadata service at {url} provided none \
         ({why}); {advice}"
    ))
}

/// Wraps a failure to get credentials for the library.
fn no_keys(failure: Failure) -> object_store::Error {
    let failure = match failure {
        Failure::Keys(text) => Failure::Keys(text),
        other => Failure::Keys(format!("failed to get credentials: {other}")),
    };
    object_store::Error::Generic { store: "keys", source: Box::new(failure) }
}

/// Trims a text and checks that it is a valid header value. The library panics on one that is not.
fn for_header(text: &str, what: &str) -> Result<String, Failure> {
    let text = text.trim();
    match !text.is_empty() && text.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
        true => Ok(text.to_owned()),
        false => Err(Failure::Keys(format!("{what} is empty or contains invalid characters"))),
    }
}

/// Reads a small file, without its byte order mark. Errors never quote its contents.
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
    let bytes = std::fs::read(path);
    let bytes = bytes.map_err(|error| failed(go_text::error::file("read", path, &error)))?;
    go_text::encoding::decode(&bytes).map_err(|why| failed(format!("{}: {why}", path.display())))
}

fn reason(error: &object_store::Error) -> String {
    match (crate::error::failure(error), error) {
        (Some(failure), _) => failure.to_string(),
        (None, object_store::Error::Generic { source, .. }) => source.to_string(),
        (None, error) => error.to_string(),
    }
}

/// A client of a service that issues credentials. Every request for credentials goes through one.
#[derive(Clone, Debug)]
struct Issuer {
    client: Client,
    limit: Duration,
}

impl Issuer {
    /// For an instance metadata service or a container's agent.
    fn local() -> Result<Issuer, Failure> {
        Issuer::new(&Trust::default(), false, METADATA_LIMIT)
    }

    /// For a service of the cloud. The `ca=` of the bucket's URL does not apply to it.
    fn remote(url: &str, ca: Option<PathBuf>, options: &Options) -> Result<Issuer, Failure> {
        let trust = Trust { ca, options: options.clone(), ..Trust::default() };
        Issuer::new(&trust, url.starts_with("https:"), FETCH_LIMIT)
    }

    fn new(trust: &Trust, encrypted: bool, limit: Duration) -> Result<Issuer, Failure> {
        let client = Client::new(trust, encrypted);
        Ok(Issuer { client: client.map_err(|error| Failure::Keys(error.to_string()))?, limit })
    }

    async fn request(&self, head: http::request::Builder, body: String) -> Result<Bytes, Failure> {
        // The URL and the headers may contain a token, so the error does not show them.
        let invalid = |_| Failure::Keys("invalid URL or header".to_owned());
        self.send(head.body(body.into()).map_err(invalid)?).await
    }

    /// Requests an access token from an instance metadata service. A failure names `url` and gives
    /// `advice`.
    async fn instance_token(
        request: http::request::Builder,
        url: &str,
        advice: &str,
    ) -> Result<(String, Duration), Failure> {
        let response = Issuer::local()?.request(request, String::new()).await;
        response
            .and_then(|body| token(&body))
            .map_err(|why| no_instance_credentials(url, why, advice))
    }

    async fn send(&self, request: HttpRequest) -> Result<Bytes, Failure> {
        let start = Instant::now();
        for pause in RETRY_PAUSES {
            match self.send_once(request.clone()).await {
                Err(failure) if is_retryable(&failure) && start.elapsed() < RETRY_FOR => {
                    tokio::time::sleep(pause).await;
                }
                result => return result,
            }
        }
        self.send_once(request).await
    }

    async fn send_once(&self, request: HttpRequest) -> Result<Bytes, Failure> {
        let response =
            async { collect(self.client.send(request).await?.into_body(), KEYS_MAX_BYTES).await };
        tokio::time::timeout(self.limit, response).await.unwrap_or_else(|_| {
            let limit = go_text::duration::format(self.limit);
            Err(Failure::Cut(format!("no response within {limit}")))
        })
    }
}

#[async_trait]
impl HttpService for Issuer {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        Ok(HttpResponse::new(self.send(request).await?.into()))
    }
}

impl HttpConnector for Issuer {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

/// Whether a request for credentials is worth a retry. Azure's metadata service responds with 404
/// or 410 while it is being updated, and Amazon's STS reports transient failures with status 400.
fn is_retryable(failure: &Failure) -> bool {
    failure.is_transient()
        || matches!(failure, Failure::Refused(refusal)
            if matches!(refusal.status, StatusCode::NOT_FOUND | StatusCode::GONE)
                || refusal.code == "IDPCommunicationError")
}

fn json(text: &[u8]) -> Result<Value, Failure> {
    serde_json::from_slice(text)
        .map_err(|_| Failure::Keys("the response is not valid JSON".to_owned()))
}

/// Parses an OAuth response such as `{"access_token": "...", "expires_in": 3599}`. Azure sends the
/// number as a string.
fn token(response: &[u8]) -> Result<(String, Duration), Failure> {
    let response = json(response)?;
    let token = response["access_token"].as_str().unwrap_or_default();
    let number = |name| match &response[name] {
        Value::String(text) => text.parse().ok(),
        other => other.as_u64(),
    };

    // Azure caches tokens, and counts `expires_in` from their issue. Its `expires_on` can only
    // shorten the lifetime, and not to nothing, because this machine's clock may be wrong.
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let left = number("expires_on").map(|end| end.saturating_sub(now).max(UNKNOWN_LIFETIME_S));
    let seconds = number("expires_in").into_iter().chain(left).min().unwrap_or(UNKNOWN_LIFETIME_S);
    Ok((for_header(token, "the access token")?, Duration::from_secs(seconds)))
}
