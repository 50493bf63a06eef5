//! The responses of the KV service. A long one is encoded piece by piece while it is sent.
//!
//! The message of a long response lacks its lists of key-values (`member_runtime::reads::Kvs`).
//! Everything around them is encoded in advance, with the lengths that the lists will have. Large
//! values are not copied into their piece, and compressed ones are decompressed straight into it,
//! so that it is encrypted and sent while it is still in the CPU's cache.
//!
//! Invariant: the pieces together are the message as prost encodes it, behind gRPC's prefix. After
//! a failure they are shorter than that prefix says, so no client accepts them.

use std::{collections::VecDeque, vec::IntoIter};

use api::{
    error::Code,
    etcdserverpb::{
        DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse, response_op::Response as Op,
    },
};
use bytes::{Buf as _, BufMut as _, BytesMut};
use http_stack::{
    grpc::PREFIX_BYTES,
    payload::{Builder, Payload, SHARED_MIN_BYTES},
};
use member_runtime::{
    common::RpcError,
    reads::{Kvs, Lists},
};
use mvcc::{ListSize, Value};
use prost::{
    Message,
    encoding::{WireType, encode_key, encode_varint, encoded_len_varint},
};

/// A piece ends with a page of key-values, unless it is shorter than this and the next page is
/// ready.
const PIECE_BYTES_MIN: usize = 96 << 10;
/// The most bytes that the tag and the length of a field take.
const FIELD_BYTES: usize = 6;

/// A response of the KV service.
pub(crate) enum Reply<M> {
    Whole(M),
    Large(Box<Pieces>),
}

impl<M: IntoTemplate> Reply<M> {
    /// Combines a message with the lists that it lacks.
    pub(super) fn new(message: M, lists: Option<Box<Lists>>) -> Reply<M> {
        let Some(lists) = lists else { return Reply::Whole(message) };
        let mut template = message.into_template(&mut lists.places());
        let length = template.length;
        let prefixed = u32::try_from(length).expect("the lists have less than 2 GiB");
        template.parts.push_front(Part::Bytes([&[0], &prefixed.to_be_bytes()[..]].concat()));
        let page = Vec::new().into_iter();
        Reply::Large(Box::new(Pieces { length, parts: template.parts, lists, page }))
    }

    /// Returns the whole message, for a caller within the member that has asked for few keys.
    pub(crate) async fn whole(self) -> Result<M, RpcError> {
        let mut pieces = match self {
            Reply::Whole(message) => return Ok(message),
            Reply::Large(pieces) => pieces,
        };
        let mut whole = BytesMut::with_capacity(PREFIX_BYTES + pieces.length);
        while let Some(piece) = pieces.next().await? {
            whole.put(piece);
        }
        whole.advance(PREFIX_BYTES);
        Ok(M::decode(whole.freeze()).expect("the pieces are an encoded message"))
    }
}

/// A long response that is not sent yet.
pub(crate) struct Pieces {
    /// The length of the message, without its prefix.
    pub(crate) length: usize,
    parts: VecDeque<Part>,
    /// The key-values, and the resources that they hold.
    pub(crate) lists: Box<Lists>,
    page: IntoIter<Value>,
}

enum Part {
    Bytes(Vec<u8>),
    /// The number of a field of key-values, and the size of those that are not sent yet.
    List(u32, ListSize),
}

impl Pieces {
    /// Returns the next piece, or `None` after the last. It must not be called after a failure.
    pub(crate) async fn next(&mut self) -> Result<Option<Payload>, RpcError> {
        let mut piece = Builder::with_capacity(2, 0);
        while let Some(part) = self.parts.front_mut() {
            match part {
                Part::Bytes(bytes) => piece.short().put_slice(bytes),
                Part::List(field, size) => {
                    if self.page.len() == 0 {
                        // A piece is not counted against the memory budget yet, so it must not
                        // wait.
                        let enough = if self.lists.has_page_ready() { PIECE_BYTES_MIN } else { 1 };
                        if piece.length() >= enough {
                            break;
                        }
                        self.page = self.lists.next_page().await?.into_iter();
                        piece.short().reserve(copied_bytes(self.page.as_slice()));
                    }

                    for value in self.page.by_ref().take(size.keys) {
                        append(*field, value, size, &mut piece)?;
                    }
                    if size.keys > 0 {
                        continue;
                    }
                }
            }
            self.parts.pop_front();
        }

        Ok((piece.length() > 0).then(|| piece.build()))
    }
}

/// Returns the bytes that a piece needs for a page, and for what usually follows the last one.
fn copied_bytes(page: &[Value]) -> usize {
    let is_shared =
        |value: &Value| matches!(value, Value::Plain(kv) if kv.0.len() >= SHARED_MIN_BYTES);
    let copied: usize = page.iter().filter(|value| !is_shared(value)).map(Value::length).sum();
    copied + (page.len() + 3) * FIELD_BYTES
}

/// Appends a key-value to a piece, and subtracts it from the `unsent` part of its list.
fn append(
    field: u32,
    value: Value,
    unsent: &mut ListSize,
    piece: &mut Builder,
) -> Result<(), RpcError> {
    let length = value.length();
    unsent.keys -= 1;
    let left = unsent.bytes.checked_sub(1 + encoded_len_varint(length as u64) + length);
    unsent.bytes = left.filter(|left| (*left == 0) == (unsent.keys == 0)).ok_or_else(|| {
        let text = "etcdserver: the response does not have the length that was measured";
        RpcError::new(Code::Internal, text.into())
    })?;
    encode_key(field, WireType::LengthDelimited, piece.short());
    encode_varint(length as u64, piece.short());
    match value {
        Value::Plain(kv) => piece.add(kv.0),
        Value::Compressed(value) => value.append_to(piece.short())?,
    }
    Ok(())
}

/// An encoded message, with gaps for its lists.
pub(crate) struct Template {
    parts: VecDeque<Part>,
    length: usize,
}

/// The places of the key-values of the operations that are not encoded yet.
type Places<'a> = &'a mut dyn Iterator<Item = Kvs>;

impl Template {
    fn of(message: &impl Message) -> Template {
        let bytes = message.encode_to_vec();
        Template { length: bytes.len(), parts: [Part::Bytes(bytes)].into() }
    }

    fn then(mut self, next: Template) -> Template {
        self.length += next.length;
        self.parts.extend(next.parts);
        self
    }

    /// Appends the list of the next operation as `field`, unless the message has had it.
    fn then_list(mut self, field: u32, places: Places<'_>) -> Template {
        if let Some(Kvs::Paged(size)) = places.next() {
            self.length += size.bytes;
            self.parts.push_back(Part::List(field, size));
        }
        self
    }

    /// Makes this message a field of another.
    fn into_field(mut self, field: u32) -> Template {
        let mut head = Vec::with_capacity(FIELD_BYTES);
        encode_key(field, WireType::LengthDelimited, &mut head);
        encode_varint(self.length as u64, &mut head);
        self.length += head.len();
        self.parts.push_front(Part::Bytes(head));
        self
    }
}

/// A message that may have gaps for lists.
pub(crate) trait IntoTemplate: Message + Default {
    /// Encodes the message, and gives its gaps the next `places`.
    fn into_template(self, places: Places<'_>) -> Template;
}

impl IntoTemplate for RangeResponse {
    fn into_template(self, places: Places<'_>) -> Template {
        let tail = RangeResponse { header: None, kvs: Vec::new(), ..self };
        let head = RangeResponse { more: false, count: 0, ..self };
        Template::of(&head).then_list(2, places).then(Template::of(&tail))
    }
}

impl IntoTemplate for PutResponse {
    fn into_template(self, places: Places<'_>) -> Template {
        Template::of(&self).then_list(2, places)
    }
}

impl IntoTemplate for DeleteRangeResponse {
    fn into_template(self, places: Places<'_>) -> Template {
        Template::of(&self).then_list(3, places)
    }
}

impl IntoTemplate for TxnResponse {
    fn into_template(mut self, places: Places<'_>) -> Template {
        let responses = std::mem::take(&mut self.responses);
        responses.into_iter().fold(Template::of(&self), |template, op| {
            let op = match op.response {
                Some(Op::ResponseRange(range)) => range.into_template(places).into_field(1),
                Some(Op::ResponsePut(put)) => put.into_template(places).into_field(2),
                Some(Op::ResponseDeleteRange(delete)) => delete.into_template(places).into_field(3),
                Some(Op::ResponseTxn(inner)) => inner.into_template(places).into_field(4),
                None => Template::of(&()),
            };
            template.then(op.into_field(3))
        })
    }
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::{ResponseHeader, ResponseOp};
    use api::kv::RawKeyValue;
    use mvcc::RangeResult;

    use super::*;

    fn list(keys: usize, bytes: usize) -> RangeResult {
        let kv = |at: usize| RawKeyValue(vec![at as u8; bytes + at % 7].into());
        RangeResult { kvs: (0..keys).map(kv).collect(), ..RangeResult::default() }
    }

    /// Returns a transaction with the first five lists in every possible place, and one that is
    /// complete.
    fn txn(lists: &[RangeResult]) -> TxnResponse {
        let header = Some(ResponseHeader { revision: 3, ..ResponseHeader::default() });
        let range =
            |kvs| Op::ResponseRange(RangeResponse { header, kvs, more: true, count: 1 << 40 });
        let of = |ops: Vec<Option<Op>>| {
            let responses = ops.into_iter().map(|response| ResponseOp { response }).collect();
            TxnResponse { header, succeeded: true, responses }
        };
        let [a, b, c, d, e] = [0, 1, 2, 3, 4].map(|at| lists[at].kvs.clone());
        let inner = of(vec![
            Some(Op::ResponsePut(PutResponse { header, prev_kv: b.into_iter().next() })),
            None,
            Some(Op::ResponseDeleteRange(DeleteRangeResponse { header, deleted: 7, prev_kvs: c })),
        ]);
        let ops = [range(a), range(list(1, 9).kvs), Op::ResponseTxn(inner), range(d), range(e)];
        of(ops.map(Some).into())
    }

    #[tokio::test]
    async fn the_pieces_are_the_message_and_each_is_short() {
        for (keys, bytes) in [(1, 1), (3, 200 << 10), (900, 509), (2000, 200), (100_000, 1)] {
            let mut results =
                [list(keys, bytes), list(1, bytes), list(keys, 130), list(0, 0), list(2, bytes)];
            let expected = txn(&results).encode_to_vec();
            let mut lists = Box::new(Lists::take_from(&mut results, None));
            lists.positions = vec![0, 2, 3, 4, 5];
            let Reply::Large(mut pieces) = Reply::new(txn(&results), Some(lists)) else { panic!() };
            assert_eq!(pieces.length, expected.len());
            let mut whole = Vec::new();
            while let Some(piece) = pieces.next().await.unwrap() {
                assert!(piece.remaining() < bytes + (256 << 10));
                whole.put(piece);
            }
            assert_eq!(whole[1..PREFIX_BYTES], (expected.len() as u32).to_be_bytes());
            assert!(whole[PREFIX_BYTES..] == expected[..], "{keys} of {bytes}");
        }
    }

    #[tokio::test]
    async fn lists_that_differ_from_their_measured_size_never_complete_the_message() {
        for (keys, bytes) in [(1, 0), (-1, 0), (0, 1), (0, -1), (1, 20)] {
            let mut results = [list(900, 600)];
            let lists = Box::new(Lists::take_from(&mut results, None));
            let message = RangeResponse { kvs: results[0].kvs.clone(), ..Default::default() };
            let Reply::Large(mut pieces) = Reply::new(message, Some(lists)) else { panic!() };
            let Part::List(_, size) = &mut pieces.parts[2] else { panic!() };
            size.keys = size.keys.checked_add_signed(keys).unwrap();
            size.bytes = size.bytes.checked_add_signed(bytes).unwrap();
            let mut sent = 0;
            while let Ok(piece) = pieces.next().await {
                sent += piece.expect("the message is complete").remaining();
            }
            let announced = (PREFIX_BYTES + pieces.length).checked_add_signed(bytes).unwrap();
            assert!(sent < announced, "{keys} keys and {bytes} bytes more were measured");
        }
    }
}
