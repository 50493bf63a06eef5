//! `put`, `range` and `range-stream`.

use crate::{
    args::load::RangeArgs,
    grpc::{Method, frame_into},
    load::{Call, KeyPicker, KeySpace, Requests, Source},
};
use anyhow::{Result, ensure};
use api::etcdserverpb::{PutRequest, RangeRequest};
use bytes::{Bytes, BytesMut};

/// Puts of one key each.
#[derive(Debug)]
pub(crate) struct Puts(pub(crate) Source);

impl Requests for Puts {
    fn next(&mut self, message: &mut BytesMut) -> Call {
        let Source { space, picker, values } = &mut self.0;
        let ticket = picker.pick();
        let put =
            PutRequest { key: space.key(ticket), value: values.next(), ..PutRequest::default() };
        frame_into(&put, message);
        Call { method: Method::Put, ticket }
    }
}

/// Reads of one key or of consecutive keys.
#[derive(Debug)]
pub(crate) struct Ranges {
    space: KeySpace,
    picker: KeyPicker,
    span: u64,
    method: Method,
    template: RangeRequest,
}

impl Ranges {
    pub(crate) fn new(args: &RangeArgs, method: Method) -> Result<Self> {
        ensure!(args.span > 0, "--span must be greater than zero");
        Ok(Self {
            space: args.put.keys.space()?,
            picker: args.put.keys.picker(args.put.load.seed),
            span: args.span,
            method,
            template: RangeRequest {
                limit: args.limit,
                serializable: args.is_serializable(),
                keys_only: args.keys_only,
                count_only: args.count_only,
                ..RangeRequest::default()
            },
        })
    }
}

/// Returns the key and the range end for `span` keys from key `number`. The range is shifted back
/// if it would extend past the last key.
pub(crate) fn bounds(space: &KeySpace, number: u64, span: u64) -> (Bytes, Bytes) {
    if span == 1 {
        return (space.key(number), Bytes::new());
    }
    let span = span.min(space.len());
    let from = number.min(space.len() - span);
    (space.key(from), space.key(from + span))
}

impl Requests for Ranges {
    fn next(&mut self, message: &mut BytesMut) -> Call {
        let ticket = self.picker.pick();
        let (key, range_end) = bounds(&self.space, ticket, self.span);
        frame_into(&RangeRequest { key, range_end, ..self.template.clone() }, message);
        Call { method: self.method, ticket }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_stay_within_the_key_space() {
        let space = KeySpace::new("", 4, 100).expect("fits");
        let text = |number, span| {
            let (key, end) = bounds(&space, number, span);
            format!("{}..{}", key.escape_ascii(), end.escape_ascii())
        };
        assert_eq!(text(99, 1), "0099..");
        assert_eq!(text(10, 5), "0010..0015");
        assert_eq!(text(98, 5), "0095..0100");
        assert_eq!(text(50, 1000), "0000..0100");
    }
}
