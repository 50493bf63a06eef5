//! Runs a decoded unary call and encodes its response, without tonic's bodies and layers.

use std::{future::Future, sync::Arc};

use bytes::{BufMut as _, Bytes, BytesMut};
use http::HeaderMap;
use http_server::{grpc::PREFIX_BYTES, payload::keeping};
use tonic::{Request, Response, Status};

use super::{
    grpc::{Grpc, RANGE, Serving},
    pieces::{Outgoing, Pieces},
    recorded,
};
use member_runtime::calls::{CALL_BYTES, Connection, Encoding, Record};

use crate::services::KvService;

/// A method of the KV service.
pub(super) type Service<Q, A> = fn(Arc<KvService>, Request<Q>) -> Serving<'static, Response<A>>;

/// An encoded response.
pub(super) enum Answer {
    /// A message with its gRPC length prefix, and any additional headers.
    Message(Bytes, HeaderMap),
    /// A large message that is encoded in pieces while it is sent.
    Long(Box<Pieces>, HeaderMap, Arc<Connection>),
    /// An error status.
    Failure(Status),
}

impl Grpc {
    /// Runs a unary call to `path` and encodes its response. `bytes` is the size of the request, for
    /// the metrics.
    pub(super) fn unary<Q, A: Outgoing + Send + 'static>(
        self: &Arc<Self>,
        path: &'static str,
        connection: &Arc<Connection>,
        request: Request<Q>,
        bytes: usize,
        service: Service<Q, A>,
    ) -> impl Future<Output = Answer> + Send + use<Q, A> {
        let mut record = Record::new(connection.clone(), path.into(), false);
        record.transferred(bytes as u64, 0);
        if path == RANGE {
            record.set_encoding(Encoding::Pieces);
        }
        let run = self.run(path, record, bytes, request, headers, &mut |request, call| {
            if let Some(call) = call {
                self.observers.metrics().grpc.received(call, bytes);
            }
            service(self.keys.clone(), request)
        });
        let grpc = self.clone();
        async move {
            let (served, mut call, mut record) = run.await;
            let answer = encoded(served, &mut record);
            let outcome = match &answer {
                Answer::Message(framed, _) => Ok(framed.len() - PREFIX_BYTES),
                Answer::Long(pieces, ..) => Ok(pieces.length()),
                Answer::Failure(status) => Err(status),
            };
            if let Some(call) = &mut call {
                match outcome {
                    Ok(bytes) => grpc.observers.metrics().grpc.answered(call, bytes),
                    Err(status) => call.failed(status),
                }
            }
            record.transferred(0, outcome.unwrap_or(0) as u64);
            recorded::finish(record, outcome.err(), grpc.slow_request());
            answer
        }
    }
}

fn headers<Q>(request: &Request<Q>) -> &HeaderMap {
    request.metadata().as_ref()
}

fn encoded<A: Outgoing>(served: Result<Response<A>, Status>, record: &mut Record) -> Answer {
    let (metadata, message, _) = match served {
        Ok(response) => response.into_parts(),
        Err(status) => return Answer::Failure(status),
    };
    let length = message.length();
    // Calls through tonic have the same limit.
    let Ok(prefixed) = i32::try_from(length) else {
        let limit = i32::MAX;
        let text = format!(
            "Error, encoded message length too large: found {length} bytes, the limit is: {limit} bytes"
        );
        return Answer::Failure(Status::out_of_range(text));
    };
    let message = match message.pieces(length) {
        Ok(mut pieces) => {
            pieces.hold(record.replace_share(None));
            return Answer::Long(
                Box::new(pieces),
                metadata.into_headers(),
                record.connection().clone(),
            );
        }
        Err(message) => message,
    };
    let mut framed = BytesMut::with_capacity(PREFIX_BYTES + length);
    framed.put_u8(0);
    framed.put_i32(prefixed);
    api::encode::append(&message, length, &mut framed);
    let unsent = record.connection().hold_unsent(CALL_BYTES / 2 + length);
    Answer::Message(keeping(framed.freeze(), unsent), metadata.into_headers())
}
