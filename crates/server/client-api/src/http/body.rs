//! Reads the body of a small request from another member.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;

/// The limit on request bodies, which contain only IDs and flags.
const REQUEST_MAX: usize = 64 * 1024;

pub enum ReadError {
    TooLarge,
    Broken,
}

/// Reads a request body, with limits on its size and on the time.
pub async fn read(request: Request<Incoming>) -> Result<Bytes, ReadError> {
    const TIMEOUT: Duration = Duration::from_secs(10);
    let body = Limited::new(request.into_body(), REQUEST_MAX).collect();
    match tokio::time::timeout(TIMEOUT, body).await {
        Ok(Ok(collected)) => Ok(collected.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(ReadError::TooLarge),
        Ok(Err(_)) | Err(_) => Err(ReadError::Broken),
    }
}
