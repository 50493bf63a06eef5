//! Long answers, encoded piece by piece while they are sent.
//!
//! A list of thousands of keys shares its values with the store, or holds them once. Encoded as a whole
//! it would be in memory a second time until the slowest client has read it; so it is encoded as fast
//! as its client reads, and what has been sent is let go. Long values are not even copied into a piece.
//! Compressed values are decompressed straight into their piece, which is encrypted and sent while it is
//! still in the CPU's cache. Their lengths are known and their checksums verified before the first piece.
//!
//! Invariant: the pieces together are the message as prost encodes it, behind gRPC's prefix.

use std::{
    iter::{Enumerate, Peekable},
    vec::IntoIter,
};

use api::{
    etcdserverpb::{DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse},
    kv::RawKeyValue,
};
use backend::Compressed;
use bytes::BufMut as _;
#[cfg(test)]
use bytes::{Buf as _, Bytes, BytesMut};
use http_server::{
    grpc::PREFIX_BYTES,
    payload::{Builder, Payload, SHARED_MIN_BYTES},
};
use prost::{
    Message,
    encoding::{self, WireType},
};

use member_runtime::calls::Share;

use crate::services::List;

/// Messages from this length on are sent in pieces.
const LONG_BYTES: usize = 256 << 10;
/// About the length of a piece.
const PIECE_BYTES: usize = 128 << 10;
/// Room in a piece for what stands between long values.
const BETWEEN_BYTES: usize = 4 << 10;
/// The number of `RangeResponse.kvs`.
const KVS: u32 = 2;

/// A response of the KV service.
pub(super) trait Outgoing {
    /// Its type when it is sent as a whole.
    type Whole: Message;

    /// Returns the length of the encoded message.
    fn length(&self) -> usize;

    /// Returns the pieces of this message of `length` bytes, or the message if it is sent as a whole.
    fn pieces(self, length: usize) -> Result<Pieces, Self::Whole>;
}

/// A response that is always sent as a whole.
pub(super) trait Undivided: Message {}

impl Undivided for PutResponse {}
impl Undivided for DeleteRangeResponse {}
impl Undivided for TxnResponse {}

impl<M: Undivided> Outgoing for M {
    type Whole = M;

    fn length(&self) -> usize {
        self.encoded_len()
    }

    fn pieces(self, _length: usize) -> Result<Pieces, M> {
        Err(self)
    }
}

impl Outgoing for List {
    type Whole = RangeResponse;

    fn length(&self) -> usize {
        self.encoded_len()
    }

    fn pieces(self, length: usize) -> Result<Pieces, RangeResponse> {
        if length < LONG_BYTES && self.compressed.is_empty() {
            return Err(self.response);
        }
        let RangeResponse { header, kvs, more, count } = self.response;
        let head = RangeResponse { header, ..RangeResponse::default() };
        let tail = RangeResponse { more, count, ..RangeResponse::default() };
        let (head, tail) = (head.encode_to_vec(), tail.encode_to_vec());
        Ok(Pieces {
            length,
            unsent: length,
            head,
            kv_bytes: length / kvs.len().max(1),
            kvs: kvs.into_iter().enumerate(),
            compressed: self.compressed.into_iter().peekable(),
            tail: Some(tail),
            share: None,
        })
    }
}

/// A long range answer that is not encoded yet.
pub(super) struct Pieces {
    length: usize,
    /// The bytes that are not part of a piece yet.
    unsent: usize,
    /// The bytes before the keys, until they are sent.
    head: Vec<u8>,
    kvs: Enumerate<IntoIter<RawKeyValue>>,
    /// The key-values that replace the empty ones at their positions in `kvs`.
    compressed: Peekable<IntoIter<(usize, Compressed)>>,
    /// The average length of a key-value.
    kv_bytes: usize,
    /// The bytes after the keys; `None` once all is sent.
    tail: Option<Vec<u8>>,
    /// The memory and the turn of this response.
    share: Option<Share>,
}

impl Pieces {
    /// The length of the message, without its prefix.
    pub(super) fn length(&self) -> usize {
        self.length
    }

    /// Holds the answer's share until it is sent.
    pub(super) fn hold(&mut self, share: Option<Share>) {
        self.share = share;
    }

    /// Whether other answers may be waiting for this one.
    pub(super) fn is_waited_for(&self) -> bool {
        self.share.as_ref().is_some_and(Share::is_waited_for)
    }

    /// The client takes nothing for now: others do not wait for it any more.
    pub(super) fn stalled(&mut self) {
        if let Some(share) = &mut self.share {
            share.stalled();
        }
    }

    /// The message as one, behind its prefix.
    #[cfg(test)]
    fn whole(self) -> Bytes {
        let mut whole = BytesMut::new();
        self.for_each(|piece| whole.put(piece.unwrap()));
        whole.freeze()
    }
}

impl Iterator for Pieces {
    /// Nothing follows an error.
    type Item = Result<Payload, backend::Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.tail.as_ref()?;
        let mut piece = if self.kv_bytes < SHARED_MIN_BYTES || self.compressed.len() > 0 {
            Builder::with_capacity(2, (PIECE_BYTES + (16 << 10)).min(self.unsent + PREFIX_BYTES))
        } else {
            Builder::with_capacity(2 * PIECE_BYTES / self.kv_bytes + 2, BETWEEN_BYTES)
        };
        if !self.head.is_empty() {
            let prefixed = u32::try_from(self.length).expect("the length was looked at");
            debug_assert_eq!(PREFIX_BYTES, 5);
            piece.short().put_u8(0);
            piece.short().put_u32(prefixed);
            piece.short().put_slice(&std::mem::take(&mut self.head));
        }
        while piece.length() < PIECE_BYTES {
            let Some((position, RawKeyValue(kv))) = self.kvs.next() else {
                piece.short().put_slice(&self.tail.take()?);
                break;
            };
            encoding::encode_key(KVS, WireType::LengthDelimited, piece.short());
            let Some((_, value)) = self.compressed.next_if(|(at, _)| *at == position) else {
                encoding::encode_varint(kv.len() as u64, piece.short());
                piece.add(kv);
                continue;
            };
            encoding::encode_varint(value.length() as u64, piece.short());
            if let Err(error) = value.append_to(piece.short()) {
                self.tail = None;
                return Some(Err(error));
            }
        }
        if let Some(share) = &mut self.share {
            share.sent(piece.length(), self.unsent);
        }
        self.unsent = self.unsent.saturating_sub(piece.length());
        Some(Ok(piece.build()))
    }
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::ResponseHeader;

    use super::*;

    fn answer(kvs: usize, bytes: usize) -> RangeResponse {
        let header =
            ResponseHeader { cluster_id: 1, member_id: 2, revision: 3, raft_term: 4, leader_id: 5 };
        let kv = |at: usize| RawKeyValue(vec![at as u8; bytes + at % 7].into());
        RangeResponse {
            header: Some(header),
            kvs: (0..kvs).map(kv).collect(),
            more: true,
            count: 1 << 40,
        }
    }

    fn list(response: RangeResponse) -> List {
        List { response, compressed: Vec::new() }
    }

    /// Returns `value` as an LZ4 block of literals, which claims to hold `claimed` bytes.
    fn compressed(value: &[u8], claimed: usize) -> Compressed {
        let mut block = (claimed as u32).to_le_bytes().to_vec();
        block.push(0xf0);
        block.extend(vec![255; (value.len() - 15) / 255]);
        block.push(((value.len() - 15) % 255) as u8);
        block.extend(value);
        Compressed::copy_of(&block).unwrap()
    }

    #[test]
    fn compressed_values_take_their_places_in_the_message() {
        for (kvs, bytes, step) in [(2, 125, 2), (900, 600, 1), (900, 600, 3), (4, 200 << 10, 2)] {
            let mut list = list(answer(kvs, bytes));
            let encoded = list.response.encode_to_vec();
            for (at, kv) in list.response.kvs.iter_mut().enumerate().step_by(step) {
                let RawKeyValue(kv) = std::mem::take(kv);
                list.compressed.push((at, compressed(&kv, kv.len())));
            }
            assert_eq!(list.length(), encoded.len());
            let whole = list.pieces(encoded.len()).expect("it has compressed values").whole();
            assert!(whole[PREFIX_BYTES..] == encoded[..], "{kvs} of {bytes}");
        }
    }

    #[test]
    fn nothing_follows_a_value_that_cannot_be_decompressed() {
        for claimed in [99, 101] {
            let mut list = list(answer(900, 600));
            list.response.kvs[300] = RawKeyValue::default();
            list.compressed.push((300, compressed(&[7; 100], claimed)));
            let length = list.length();
            let pieces = list.pieces(length).expect("it is long");
            assert_eq!(pieces.map(|piece| piece.is_ok()).collect::<Vec<_>>(), [true, false]);
        }
    }

    #[test]
    fn pieces_are_the_message() {
        for (kvs, bytes) in [(1, 300 << 10), (3, 200 << 10), (900, 509), (2000, 200), (300_000, 0)]
        {
            let answer = answer(kvs, bytes);
            let encoded = answer.encode_to_vec();
            let pieces = list(answer).pieces(encoded.len()).expect("it is long");
            assert_eq!(pieces.length(), encoded.len());
            let whole = pieces.whole();
            assert_eq!(whole[..PREFIX_BYTES][1..], (encoded.len() as u32).to_be_bytes());
            assert!(whole[PREFIX_BYTES..] == encoded[..], "{kvs} of {bytes}");
        }
    }

    #[test]
    fn pieces_are_made_as_they_are_taken() {
        let mut kvs = Vec::new();
        let value = Bytes::from(vec![7; 1000]);
        for _ in 0..1000 {
            kvs.push(RawKeyValue(value.clone()));
        }
        let answer = RangeResponse { kvs, ..RangeResponse::default() };
        let length = answer.encoded_len();
        let mut pieces = list(answer).pieces(length).expect("it is long");
        assert!(pieces.next().expect("the first").unwrap().remaining() < PIECE_BYTES + 2000);
        assert!(pieces.kvs.len() > 800);
        assert_eq!(pieces.count(), 7);
        assert!(value.is_unique());
    }

    #[test]
    fn short_answers_are_sent_whole() {
        let short = answer(10, 100);
        let length = short.encoded_len();
        assert_eq!(list(short).pieces(length).err(), Some(answer(10, 100)));
    }
}
