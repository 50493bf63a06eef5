//! Reads a whole HTTP request body within the memory budget.

use std::{pin::pin, sync::Arc};

use api::error::Code;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::Body;
use member_core::fair::memory::Need;

use super::{clients::Connection, memory::Reservation};
use crate::common::{Limit, RpcError};

/// The memory that a parser may spend on one field of a form or one element of a JSON document.
const FIELD_BYTES: usize = 256;

/// Why a body could not be read.
#[derive(Debug)]
pub enum BodyError {
    /// It exceeds the caller's limit.
    TooLong,
    /// The memory budget has no capacity for it.
    Refused(RpcError),
    /// The connection failed with this error.
    Broken(String),
}

impl Connection {
    /// Reads a form or a JSON document of at most `bytes_max`. The reservation covers the body and
    /// what is parsed from it.
    pub async fn read_body<B>(
        self: &Arc<Self>,
        body: B,
        bytes_max: usize,
    ) -> Result<(Bytes, Reservation), BodyError>
    where
        B: Body<Data = Bytes>,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let mut body = pin!(body);
        let mut whole = Vec::new();
        let mut memory = self.hold_unsent(0);

        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| BodyError::Broken(error.into().to_string()))?;
            let Ok(data) = frame.into_data() else { continue };
            let length = whole.len() + data.len();
            if length > bytes_max {
                let text = format!("the HTTP request body exceeds {bytes_max} bytes");
                self.refuse(Limit::RequestSize, RpcError::new(Code::InvalidArgument, text.into()));
                return Err(BodyError::TooLong);
            }

            let left = body.size_hint().lower().min((bytes_max - length) as u64) as usize;
            memory.receive(length, left).await.map_err(BodyError::Refused)?;
            whole.extend_from_slice(&data);
        }
        whole.shrink_to_fit();
        memory.set_waits_for_client(false);

        // Commas count only in a JSON document, because a form often has JSON in a value.
        let fields = match whole.trim_ascii_start().first() {
            Some(b'{' | b'[') => json_elements(&whole),
            _ => 0,
        };
        let fields = fields + whole.iter().filter(|byte| **byte == b'&').count();
        let parsed = 2 * whole.len() + FIELD_BYTES * fields;
        memory.grow_to(parsed, Need::Urgent).map_err(BodyError::Refused)?;
        Ok((whole.into(), memory))
    }
}

/// Counts the commas outside of strings.
fn json_elements(json: &[u8]) -> usize {
    let mut commas = 0;
    let mut is_in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            b',' if !is_in_string => commas += 1,
            _ => {}
        }
    }
    commas
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;

    use super::*;
    use crate::calls::{Clients, Ends};

    #[tokio::test]
    async fn a_body_is_counted_with_its_fields_and_refused_without_capacity() {
        let connection = Arc::new(Clients::default()).connect(Ends::default(), None);
        let read = async |body: String| {
            let read = connection.read_body(Full::new(Bytes::from(body)), 1 << 20).await;
            read.map(|(body, memory)| (memory.bytes() - 2 * body.len()) / FIELD_BYTES)
        };
        assert_eq!(read("a=1,2,3&b&c".into()).await.unwrap(), 2);
        assert_eq!(read(r#"{"a":"1,\",2","b":[1,2]}"#.into()).await.unwrap(), 2);
        assert!(matches!(read("a".repeat(2 << 20)).await, Err(BodyError::TooLong)));
        let _full = connection.hold(2 * connection.response_max());
        assert!(matches!(read("a".into()).await, Err(BodyError::Refused(_))));
    }
}
