//! Sends a long response of the KV service that did not take the fast path: one for the gateway, or
//! to a compressed request.

use std::{io::Write as _, sync::Arc};

use bytes::{Buf as _, Bytes};
use flate2::{Compression, write::GzEncoder};
use http::{HeaderMap, Response};
use http_body_util::StreamBody;
use http_stack::{grpc::PREFIX_BYTES, payload::Payload};
use hyper::body::Frame;
use member_runtime::{
    admission::{WHOLE_BYTES_MAX, calls::Connection},
    common::Failure,
};
use tonic::{Status, body::Body};

use crate::services::{Carried, Pieces};

/// Marks a response whose message is too long to be held as a whole.
#[derive(Clone, Copy)]
pub(super) struct InPieces;

/// Replaces the body of `response` with the long message that it carries, if there is one.
///
/// The prefix of a compressed message has its compressed length, which is known only at its end. A
/// message that is not in memory is therefore sent uncompressed, which gRPC allows for any message.
pub(super) fn unpack(response: &mut Response<Body>, is_gzip: bool, connection: &Arc<Connection>) {
    let Some(mut pieces) = Carried::take(response.extensions_mut()) else { return };
    if pieces.length() > WHOLE_BYTES_MAX {
        response.extensions_mut().insert(InPieces);
    }
    // Only the fast path notices a client that stalls, and then gives the turn back.
    if let Some(share) = pieces.lists().share() {
        share.end_turn();
    }
    let compresses = is_gzip && pieces.lists().is_in_memory();
    let next = move |state: Option<(Box<Pieces>, Arc<Connection>)>| async move {
        let (mut pieces, connection) = state?;
        let data = match compresses {
            true => compress(&mut pieces, &connection).await,
            false => pieces.next().await.map(|piece| piece.map(contiguous)),
        };
        let status = match data {
            Ok(Some(data)) => return Some((Ok(Frame::data(data)), Some((pieces, connection)))),
            Ok(None) => Status::ok(""),
            // A write may have been applied, so the code must not invite a retry.
            Err(failure) => Status::internal(failure.message()),
        };
        let mut trailers = HeaderMap::new();
        Some((status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)), None))
    };
    let frames = futures_util::stream::unfold(Some((pieces, connection.clone())), next);
    *response.body_mut() = Body::new(StreamBody::new(frames));
}

fn contiguous(mut piece: Payload) -> Bytes {
    piece.copy_to_bytes(piece.remaining())
}

/// Returns all pieces as one compressed message, or `None` if they have been taken.
async fn compress(
    pieces: &mut Pieces,
    connection: &Arc<Connection>,
) -> Result<Option<Bytes>, Failure> {
    let Some(first) = pieces.next().await? else { return Ok(None) };
    let mut encoder = GzEncoder::new(vec![1; PREFIX_BYTES], Compression::default());
    let mut next = Some(contiguous(first).split_off(PREFIX_BYTES));
    while let Some(piece) = next {
        encoder.write_all(&piece).expect("a vector takes all bytes");
        let _compressed = connection.hold(encoder.get_ref().len());
        tokio::task::yield_now().await;
        next = pieces.next().await?.map(contiguous);
    }
    let mut message = encoder.finish().expect("a vector takes all bytes");
    let length = u32::try_from(message.len() - PREFIX_BYTES).expect("a message has about 2 GiB");
    message[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(Some(message.into()))
}
