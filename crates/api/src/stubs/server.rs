//! Serves a generated service trait through tonic. The gRPC proxy uses this, whereas a member has
//! its own dispatcher.

use std::{
    convert::Infallible,
    fmt,
    marker::PhantomData,
    task::{Context, Poll},
};

use prost::{DecodeError, Message};
use tonic::{
    body::Body,
    codec::{
        Codec, CompressionEncoding, DecodeBuf, Decoder, EnabledCompressionEncodings, EncodeBuf,
        Encoder,
    },
    codegen::{Body as HttpBody, BoxFuture, Service, StdError, http, tokio_stream::Stream},
    metadata::GRPC_CONTENT_TYPE,
    server::{Grpc, NamedService},
};

use crate::error::{Error, is_nested_too_deeply};

pub use std::sync::Arc;
pub use tonic::{Request, Response, Status, Streaming, codegen::async_trait};

/// The result of a call.
pub type Answer<M> = Result<Response<M>, Status>;

/// The future of an HTTP response.
pub type Answering = BoxFuture<http::Response<Body>, Infallible>;

/// The body of a request.
pub trait Incoming: HttpBody<Error: Into<StdError> + Send + 'static> + Send + 'static {}

impl<B> Incoming for B where B: HttpBody<Error: Into<StdError> + Send + 'static> + Send + 'static {}

/// A stream of responses.
pub trait Messages<M>: Stream<Item = Result<M, Status>> + Send + 'static {}

impl<M, S> Messages<M> for S where S: Stream<Item = Result<M, Status>> + Send + 'static {}

/// The methods of a service that `T` implements.
pub trait Methods<T> {
    /// The service's name in paths.
    const SERVICE: &'static str;

    /// Passes a call to the method that its path names.
    fn answer<B: Incoming>(service: Arc<T>, call: Call<B>) -> Answering;
}

#[derive(Clone, Copy, Debug, Default)]
struct Settings {
    accepted: EnabledCompressionEncodings,
    sent: EnabledCompressionEncodings,
    request_max: Option<usize>,
    response_max: Option<usize>,
}

/// A tower service that dispatches the methods `M` to `T`.
pub struct Server<T, M> {
    service: Arc<T>,
    settings: Settings,
    methods: PhantomData<M>,
}

impl<T, M> Server<T, M> {
    /// Creates a server for `service`.
    pub fn new(service: T) -> Server<T, M> {
        let settings = Settings::default();
        Server { service: Arc::new(service), settings, methods: PhantomData }
    }

    /// Accepts compressed requests.
    #[must_use]
    pub fn accept_compressed(mut self, encoding: CompressionEncoding) -> Server<T, M> {
        self.settings.accepted.enable(encoding);
        self
    }

    /// Compresses responses for clients that accept the encoding.
    #[must_use]
    pub fn send_compressed(mut self, encoding: CompressionEncoding) -> Server<T, M> {
        self.settings.sent.enable(encoding);
        self
    }

    /// Accepts requests of up to `limit` bytes. The default is 4 MiB.
    #[must_use]
    pub fn max_decoding_message_size(mut self, limit: usize) -> Server<T, M> {
        self.settings.request_max = Some(limit);
        self
    }

    /// Sends responses of up to `limit` bytes. By default, there is no limit.
    #[must_use]
    pub fn max_encoding_message_size(mut self, limit: usize) -> Server<T, M> {
        self.settings.response_max = Some(limit);
        self
    }
}

impl<T, M> Clone for Server<T, M> {
    fn clone(&self) -> Server<T, M> {
        Server { service: self.service.clone(), settings: self.settings, methods: PhantomData }
    }
}

impl<T, M> fmt::Debug for Server<T, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl<T, M: Methods<T>> NamedService for Server<T, M> {
    const NAME: &'static str = M::SERVICE;
}

impl<T, M: Methods<T>, B: Incoming> Service<http::Request<B>> for Server<T, M> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Answering;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Answering {
        M::answer(self.service.clone(), Call { request, settings: self.settings })
    }
}

/// A call that has not been dispatched yet.
#[derive(Debug)]
pub struct Call<B> {
    request: http::Request<B>,
    settings: Settings,
}

impl<B: Incoming> Call<B> {
    pub(crate) fn path(&self) -> &str {
        self.request.uri().path()
    }

    pub(crate) fn unary<T, Q, A, F, R>(self, service: Arc<T>, run: F) -> Answering
    where
        T: Send + Sync + 'static,
        Q: Message + Default + 'static,
        A: Message + 'static,
        F: Fn(Arc<T>, Request<Q>) -> R + Send + 'static,
        R: Future<Output = Answer<A>> + Send + 'static,
    {
        let mut grpc = self.grpc();
        Box::pin(async move { Ok(grpc.unary(Method { service, run }, self.request).await) })
    }

    pub(crate) fn server_streaming<T, Q, A, S, F, R>(self, service: Arc<T>, run: F) -> Answering
    where
        T: Send + Sync + 'static,
        Q: Message + Default + 'static,
        A: Message + 'static,
        S: Messages<A>,
        F: Fn(Arc<T>, Request<Q>) -> R + Send + 'static,
        R: Future<Output = Answer<S>> + Send + 'static,
    {
        let mut grpc = self.grpc();
        let method = Method { service, run };
        Box::pin(async move { Ok(grpc.server_streaming(method, self.request).await) })
    }

    pub(crate) fn streaming<T, Q, A, S, F, R>(self, service: Arc<T>, run: F) -> Answering
    where
        T: Send + Sync + 'static,
        Q: Message + Default + 'static,
        A: Message + 'static,
        S: Messages<A>,
        F: Fn(Arc<T>, Request<Streaming<Q>>) -> R + Send + 'static,
        R: Future<Output = Answer<S>> + Send + 'static,
    {
        let mut grpc = self.grpc();
        Box::pin(async move { Ok(grpc.streaming(Method { service, run }, self.request).await) })
    }

    /// Refuses a method that the service does not have.
    pub(crate) fn unimplemented(self) -> Answering {
        let mut response = http::Response::new(Body::default());
        let headers = response.headers_mut();
        headers.insert(Status::GRPC_STATUS, (tonic::Code::Unimplemented as i32).into());
        headers.insert(http::header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
        Box::pin(async move { Ok(response) })
    }

    fn grpc<Q, A>(&self) -> Grpc<Protobuf<Q, A>>
    where
        Q: Message + Default + 'static,
        A: Message + 'static,
    {
        let Settings { accepted, sent, request_max, response_max } = self.settings;
        Grpc::new(Protobuf(PhantomData))
            .apply_compression_config(accepted, sent)
            .apply_max_message_size_config(request_max, response_max)
    }
}

/// Decodes requests with prost, and encodes responses with [`crate::encode`].
struct Protobuf<Q, A>(PhantomData<(Q, A)>);

impl<Q: Message + Default + 'static, A: Message + 'static> Codec for Protobuf<Q, A> {
    type Encode = A;
    type Decode = Q;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Protobuf(PhantomData)
    }

    fn decoder(&mut self) -> Self {
        Protobuf(PhantomData)
    }
}

impl<Q: Message + Default, A> Decoder for Protobuf<Q, A> {
    type Item = Q;
    type Error = Status;

    fn decode(&mut self, request: &mut DecodeBuf<'_>) -> Result<Option<Q>, Status> {
        Q::decode(request).map(Some).map_err(|error| undecodable(&error))
    }
}

fn undecodable(error: &DecodeError) -> Status {
    if is_nested_too_deeply(error) {
        return Status::invalid_argument(Error::TooManyOps.message());
    }
    Status::internal(error.to_string())
}

impl<Q, A: Message> Encoder for Protobuf<Q, A> {
    type Item = A;
    type Error = Status;

    fn encode(&mut self, answer: A, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let length = answer.encoded_len();
        out.reserve(length);
        crate::encode::append(&answer, length, out);
        Ok(())
    }
}

/// A method as a tower service, from which tonic derives its traits for each kind of call.
struct Method<T, F> {
    service: Arc<T>,
    run: F,
}

impl<T, F, Q, A, R> Service<Request<Q>> for Method<T, F>
where
    F: Fn(Arc<T>, Request<Q>) -> R,
    R: Future<Output = Answer<A>>,
{
    type Response = Response<A>;
    type Error = Status;
    type Future = R;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Q>) -> R {
        (self.run)(self.service.clone(), request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcdserverpb::{RequestOp, TxnRequest, request_op};

    fn status(request: &[u8]) -> Status {
        undecodable(&TxnRequest::decode(request).unwrap_err())
    }

    #[test]
    fn a_transaction_too_deep_to_decode_has_too_many_operations() {
        for levels in [51, 52, 200] {
            let txn = (0..levels).fold(TxnRequest::default(), |inner, _| {
                let request = Some(request_op::Request::RequestTxn(inner));
                TxnRequest { success: vec![RequestOp { request }], ..TxnRequest::default() }
            });
            let status = status(&txn.encode_to_vec());
            assert_eq!(status.code() as i32, Error::TooManyOps.code() as i32);
            assert_eq!(status.message(), Error::TooManyOps.message());
        }
        assert_eq!(status(&[0x12, 0x05]).code(), tonic::Code::Internal, "a truncated request");
    }
}
