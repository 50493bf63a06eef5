//! `put`: one key per request.

use crate::{
    args::load::PutArgs,
    grpc::{Method, frame_into},
    load::{Call, KeyPicker, KeySpace, Order, Requests, Values},
};
use anyhow::Result;
use api::etcdserverpb::PutRequest;
use bytes::BytesMut;

#[derive(Debug)]
pub(crate) struct Puts {
    space: KeySpace,
    picker: KeyPicker,
    values: Values,
}

impl Puts {
    pub(crate) fn new(args: &PutArgs) -> Result<Self> {
        Ok(Self { space: args.keys.space()?, picker: args.picker(), values: args.values() })
    }

    /// Returns puts that write every key of `space` in order.
    pub(crate) fn filling(space: KeySpace, values: Values) -> Self {
        let picker = KeyPicker::new(Order::Sequential, space.len(), 0);
        Self { space, picker, values }
    }

    pub(crate) fn len(&self) -> u64 {
        self.space.len()
    }
}

impl Requests for Puts {
    fn next(&mut self, message: &mut BytesMut) -> Call {
        let ticket = self.picker.pick();
        let put = PutRequest {
            key: self.space.key(ticket),
            value: self.values.next(),
            ..PutRequest::default()
        };
        frame_into(&put, message);
        Call { method: Method::Put, ticket }
    }
}
