//! Creates request bodies and reads response bodies.

use std::io;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::body::Incoming;

/// The body of a request. It is one type for all callers, so that hyper's client is compiled once.
pub type Body = UnsyncBoxBody<Bytes, io::Error>;

pub fn empty() -> Body {
    full(Bytes::new())
}

pub fn full(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("{0}")]
    Http(#[from] hyper::Error),
    #[error("the response exceeds the limit of {0} bytes")]
    TooLong(usize),
}

/// Returns the next bytes of a body, or `None` at its end. Skips trailers.
pub(crate) async fn chunk(body: &mut Incoming) -> Option<hyper::Result<Bytes>> {
    loop {
        let data = body.frame().await?.map(|frame| frame.into_data().ok());
        if let Some(data) = data.transpose() {
            return Some(data);
        }
    }
}

/// Reads a whole response from a pooled connection. Fails if it is longer than `bytes_max`.
pub async fn collect(mut body: Incoming, bytes_max: usize) -> Result<Bytes, BodyError> {
    let mut all = BytesMut::new();
    while let Some(chunk) = chunk(&mut body).await.transpose()? {
        if all.len() + chunk.len() > bytes_max {
            return Err(BodyError::TooLong(bytes_max));
        }
        all.extend_from_slice(&chunk);
    }
    Ok(all.freeze())
}
