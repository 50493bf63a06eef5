//! Decodes a request message, once the memory of its lists has been charged to its client.

use api::{
    error::{Code, Error},
    method::Method,
};
use bytes::Bytes;
use go_text::protojson::{self, Elements};
use member_core::fair::memory::SMALL_BYTES;
use member_runtime::{common::RpcError, handle::Handle};
use prost::Message;

use crate::services::failure;

/// The memory of a decoded element of each kind, in a list that has spare capacity.
const MESSAGE_BYTES: usize = 256;
const STRING_BYTES: usize = 64;
const NUMBER_BYTES: usize = 16;
/// The size up to which a request cannot have enough elements to matter.
const SHORT_BYTES: usize = 1 << 10;
/// A transaction with up to this many operations is left to the validation, which reports the first
/// of several faults in etcd's order.
const FEW_OPERATIONS: usize = 4096;

/// Decodes the requests of one method.
#[derive(Clone, Copy)]
pub(super) struct Decoder {
    method: Method,
    txn_ops_max: usize,
}

impl Decoder {
    pub(super) fn new(method: Method, member: &Handle) -> Decoder {
        Decoder { method, txn_ops_max: member.limits().txn_ops_max }
    }

    /// Calls `charge` with the memory that the request needs, if that is much more than its size. A
    /// transaction that is nested too deeply for the decoder gets the same error as one that is
    /// nested too deeply for validation.
    pub(super) fn decode<M: Message + Default>(
        self,
        message: Bytes,
        charge: impl FnOnce(usize) -> Result<(), RpcError>,
    ) -> Result<M, RpcError> {
        let lists = self.memory_of_lists(&message)?;
        if lists > SMALL_BYTES.max(message.len()) {
            charge(message.len() + lists)?;
        }

        M::decode(message).map_err(|error| match api::error::is_nested_too_deeply(&error) {
            true => Error::TooManyOps.into(),
            false => failure(Code::Internal, error.to_string()),
        })
    }

    fn memory_of_lists(self, message: &[u8]) -> Result<usize, Error> {
        if message.len() <= SHORT_BYTES {
            return Ok(0);
        }

        // The requests that etcd lacks have no schema here, and their only lists are of numbers.
        let Elements { messages, strings, numbers, width } =
            match protojson::method(self.method.path()) {
                Some(method) => Elements::of(method.input, message),
                None => Elements { numbers: message.len(), ..Elements::default() },
            };
        if messages > FEW_OPERATIONS && width > self.txn_ops_max {
            return Err(Error::TooManyOps);
        }
        Ok(messages * MESSAGE_BYTES + strings * STRING_BYTES + numbers * NUMBER_BYTES)
    }
}
