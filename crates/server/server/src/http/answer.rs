//! Runs a decoded unary call and encodes its response, without tonic's bodies and layers.

use std::{future::Future, sync::Arc};

use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use http_stack::{framing, grpc::PREFIX_BYTES, payload::keeping};
use prost::Message;
use tonic::{Request, Status};

use super::{
    grpc::{Grpc, Serving},
    recorded,
};
use member_runtime::admission::calls::{CALL_BYTES, Connection, Record};

use crate::services::{KvService, Pieces, Reply};

/// A method of the KV service.
pub(super) type Service<Q, A> = fn(Arc<KvService>, Request<Q>) -> Serving<'static, Reply<A>>;

/// An encoded response.
pub(super) enum Answer {
    /// A message with its gRPC length prefix.
    Message(Bytes),
    /// A large message that is encoded in pieces while it is sent.
    Long(Box<Pieces>, Arc<Connection>),
    /// An error status.
    Failure(Status),
}

impl Grpc {
    /// Runs a unary call to `path` and encodes its response. `bytes` is the size of the request, for
    /// the metrics.
    pub(super) fn unary<Q, A: Message + 'static>(
        self: &Arc<Self>,
        path: &'static str,
        connection: &Arc<Connection>,
        request: Request<Q>,
        bytes: usize,
        service: Service<Q, A>,
    ) -> impl Future<Output = Answer> + Send + use<Q, A> {
        let mut record = Record::new(connection.clone(), path.into(), false);
        record.transferred(bytes as u64, 0);
        let run = self.run(path, record, bytes, request, headers, &mut |request, call| {
            if let Some(call) = call {
                self.observers.metrics().grpc.received(call, bytes);
            }
            service(self.keys.clone(), request)
        });
        let grpc = self.clone();
        async move {
            let (served, mut call, mut record) = run.await;
            let answer = encoded(served, record.connection());
            let outcome = match &answer {
                Answer::Message(framed) => Ok(framed.len() - PREFIX_BYTES),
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

fn encoded<A: Message>(served: Result<Reply<A>, Status>, connection: &Arc<Connection>) -> Answer {
    let message = match served {
        Ok(Reply::Whole(message)) => message,
        Ok(Reply::Long(pieces)) => return Answer::Long(pieces, connection.clone()),
        Err(status) => return Answer::Failure(status),
    };
    let (length, mut framed) = (message.encoded_len(), BytesMut::new());
    framing::begin(length, &mut framed);
    api::encode::append(&message, length, &mut framed);
    let unsent = connection.hold_unsent(CALL_BYTES / 2 + length);
    Answer::Message(keeping(framed.freeze(), unsent))
}
