//! Gives the providers of `reqsign` their variables, files and connections.

use std::{path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Request, Response, uri::Scheme};
use parking_lot::Mutex;
use reqsign_core::{Context, FileRead, HttpSend, ProvideCredential};

use crate::{
    options::Options,
    place::{Place, Provider},
    progress::Progress,
    requests::{Client, KEYS_MAX_BYTES, SendError, Trust, collect},
};

/// The most that a request may stall, and for how long it is retried. A failure is thus reported
/// before the operations that wait for the credentials reach their default time limit.
const TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// The same for a service without TLS, which is on this machine or next to it. Uploads wait for a
/// renewal, so a silent one must not hold them for long.
const NEARBY_TIMEOUT_MAX: Duration = Duration::from_secs(4);

#[derive(Clone, Debug)]
pub(crate) struct Access {
    pub(super) trust: Trust,
    timeout: Duration,
    /// Why the last file or request failed. Most providers drop the cause from their errors.
    cause: Arc<Mutex<Option<SendError>>>,
}

impl Access {
    /// The URL's `ca=` and `insecure-skip-verify=` are for the storage, and do not apply here.
    pub(super) fn new(place: &Place, options: &Options) -> Access {
        let bundle = options.variable("AWS_CA_BUNDLE").filter(|_| place.provider == Provider::S3);
        let ca = bundle.map(PathBuf::from);
        let trust = Trust { ca, skip_verify: false, options: options.clone() };
        Access { trust, timeout: place.timeout.min(TIMEOUT_MAX), cause: Arc::default() }
    }

    pub(super) fn options(&self) -> &Options {
        &self.trust.options
    }

    pub(super) fn context(&self) -> Context {
        let context = Context::new().with_env(self.options().for_providers());
        context.with_file_read(self.clone()).with_http_send(self.clone())
    }

    pub(super) async fn ask<P: ProvideCredential>(
        &self,
        provider: &P,
    ) -> Result<P::Credential, SendError> {
        let result = provider.provide_credential(&self.context()).await;
        let why = match result {
            Ok(Some(credential)) => return Ok(credential),
            Ok(None) => "the token is empty".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(self.cause.lock().take().unwrap_or(SendError::Keys(why)))
    }

    fn remember(&self, failure: SendError) -> reqsign_core::Error {
        let error = reqsign_core::Error::unexpected(failure.to_string());
        *self.cause.lock() = Some(failure);
        error
    }

    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, SendError> {
        let is_encrypted = request.uri().scheme() == Some(&Scheme::HTTPS);
        let timeout =
            if is_encrypted { self.timeout } else { self.timeout.min(NEARBY_TIMEOUT_MAX) };
        let client = Client::new(&self.trust, is_encrypted, timeout);
        let client = client.map_err(|error| SendError::Keys(error.to_string()))?.for_credentials();
        let response = client.persist(request.map(Into::into), timeout);
        let body = Progress::current().suspended(response).await?.into_body();
        let body = collect(body, KEYS_MAX_BYTES).await?;
        Ok(Response::new(body.slice_ref(body.trim_ascii())))
    }
}

impl HttpSend for Access {
    async fn http_send(&self, request: Request<Bytes>) -> reqsign_core::Result<Response<Bytes>> {
        self.send(request).await.map_err(|failure| self.remember(failure))
    }
}

impl FileRead for Access {
    async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
        let text = read_file(path).map_err(|failure| self.remember(failure))?;
        Ok(text.trim().into())
    }
}

/// Reads a small text file. Errors never quote its contents.
pub(super) fn read_file(path: &str) -> Result<String, SendError> {
    let failed = |why: String| SendError::Keys(format!("failed to read credentials: {why}"));
    let refused = |verb, error| failed(go_text::error::file(verb, path.as_ref(), &error));
    let about = std::fs::metadata(path).map_err(|error| refused("open", error))?;
    if !about.is_file() || about.len() > KEYS_MAX_BYTES as u64 {
        let why = "is not a regular file, or is too large for a credentials file";
        return Err(failed(format!("{path} {why}")));
    }
    let bytes = std::fs::read(path).map_err(|error| refused("read", error))?;
    go_text::encoding::decode(&bytes).map_err(|why| failed(format!("{path}: {why}")))
}
