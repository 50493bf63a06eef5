//! A gRPC client over any transport that tonic supports.

use std::marker::PhantomData;

use prost::Message;
use tonic::{
    Request,
    body::Body,
    client::{Grpc, GrpcService},
    codec::CompressionEncoding,
    codegen::{Body as HttpBody, Bytes, StdError, http::uri::PathAndQuery},
};
use tonic_prost::ProstCodec;

pub use tonic::{IntoRequest, IntoStreamingRequest, Response, Status, Streaming};

/// The result of a call.
pub type Answer<M> = Result<Response<M>, Status>;

/// A connection, or any other service that accepts gRPC requests.
pub trait Transport:
    GrpcService<
        Body,
        Error: Into<StdError>,
        ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static,
    >
{
}

impl<T> Transport for T where
    T: GrpcService<
            Body,
            Error: Into<StdError>,
            ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static,
        >
{
}

/// A client of the service that the marker type `S` names.
#[derive(Clone, Debug)]
pub struct Client<T, S> {
    grpc: Grpc<T>,
    service: PhantomData<S>,
}

impl<T, S> Client<T, S> {
    /// Creates a client that uses `transport`.
    pub fn new(transport: T) -> Client<T, S> {
        Client { grpc: Grpc::new(transport), service: PhantomData }
    }

    /// Accepts responses of up to `limit` bytes. The default is 4 MiB.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Client<T, S> {
        Client { grpc: self.grpc.max_decoding_message_size(limit), ..self }
    }

    /// Compresses requests.
    #[must_use]
    pub fn send_compressed(self, encoding: CompressionEncoding) -> Client<T, S> {
        Client { grpc: self.grpc.send_compressed(encoding), ..self }
    }

    /// Accepts compressed responses.
    #[must_use]
    pub fn accept_compressed(self, encoding: CompressionEncoding) -> Client<T, S> {
        Client { grpc: self.grpc.accept_compressed(encoding), ..self }
    }
}

impl<T: Transport, S> Client<T, S> {
    pub(crate) async fn unary<Q, A>(
        &mut self,
        path: &'static str,
        request: impl IntoRequest<Q>,
    ) -> Answer<A>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        self.ready().await?;
        let path = PathAndQuery::from_static(path);
        self.grpc.unary(request.into_request(), path, ProstCodec::default()).await
    }

    pub(crate) async fn server_streaming<Q, A>(
        &mut self,
        path: &'static str,
        request: impl IntoRequest<Q>,
    ) -> Answer<Streaming<A>>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        self.ready().await?;
        let path = PathAndQuery::from_static(path);
        self.grpc.server_streaming(request.into_request(), path, ProstCodec::default()).await
    }

    pub(crate) async fn streaming<Q, A>(
        &mut self,
        path: &'static str,
        request: impl IntoStreamingRequest<Message = Q>,
    ) -> Answer<Streaming<A>>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        self.ready().await?;
        let path = PathAndQuery::from_static(path);
        let request: Request<_> = request.into_streaming_request();
        self.grpc.streaming(request, path, ProstCodec::default()).await
    }

    async fn ready(&mut self) -> Result<(), Status> {
        let ready = self.grpc.ready().await;
        ready.map_err(|error| Status::unknown(format!("Service was not ready: {}", error.into())))
    }
}
