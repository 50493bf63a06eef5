//! Routes client requests to gRPC, the JSON gateway, the v2 API or a plain HTTP handler.
//!
//! The HTTP/2 server first calls `method` to see whether a request has a fast path, as a put does,
//! and then passes it to `serve_unary`. All other requests arrive in `route`.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use api::{error::Code, method::Method as GrpcMethod};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header, request::Parts};
use http_stack::{
    Application, Held, Incoming, Signal, UnaryCall, Work,
    base::limits::CONNECTION_WINDOW_BYTES,
    grpc::{is_call, not_grpc, not_post},
};
use tonic::body::Body;

use super::{
    access::Access,
    clean, debug,
    gateway::Gateway,
    grpc::{
        Grpc, fast_path,
        methods::{Flag, Kind, Row as _},
    },
    plain,
};
use member_runtime::{
    calls::{CALL_BYTES, Connection, Ends, Limit, Need},
    common::RpcError,
    handle::Handle,
};

use crate::listener::Surface;

/// Sends a request to its service.
#[derive(Clone)]
pub(super) struct Router {
    pub(super) surface: Surface,
    pub(super) member: Handle,
    pub(super) grpc: Arc<Grpc>,
    pub(super) gateway: Option<Gateway>,
    pub(super) v2: Option<crate::v2http::V2>,
    pub(super) access: Arc<Access>,
    /// The connection that this router serves.
    pub(super) connection: Arc<Connection>,
    /// Is set at each HTTP/2 request on that connection, for [`tls::ResetIfBusy`].
    pub(super) has_called: Arc<AtomicBool>,
}

impl Router {
    pub(super) fn new(surface: Surface, handle: &Handle, access: Access) -> Router {
        let grpc = Arc::new(Grpc::new(handle));
        let connection = handle.clients.connect(Ends::default(), None);
        let gateway = access.gateway.then(|| Gateway {
            status: handle.status.clone(),
            grpc: grpc.clone(),
            connection: connection.clone(),
        });
        let v2 = access.v2.then(|| crate::v2http::V2::new(handle.clone(), access.cert_auth));
        let access = Arc::new(access);
        Router {
            surface,
            member: handle.clone(),
            grpc,
            gateway,
            v2,
            access,
            connection,
            has_called: Arc::default(),
        }
    }

    /// Makes this copy of a listener's router serve one connection.
    pub(super) fn connect(&mut self, ends: Ends, certificate: Option<&str>) {
        self.connection = self.member.clients.connect(ends, certificate);
        self.has_called = Arc::default();
        if let Some(gateway) = &mut self.gateway {
            gateway.connection = self.connection.clone();
        }
    }

    /// Serves a client request that is not gRPC.
    async fn http(&self, mut request: Request<Incoming>) -> Response<Body> {
        if let Some(below) = request.uri().path().strip_prefix("/v3beta/") {
            let path = format!("/v3/{below}");
            *request.uri_mut() = with_path(request.uri(), &path);
        }
        if let Some(refusal) = self.access.refuse(&self.member.status, &request) {
            return refusal;
        }
        let cors = self.access.cors_headers(request.headers());
        let mut response = if request.method() == Method::OPTIONS {
            Response::new(Body::empty())
        } else {
            self.path(request).await
        };
        response.headers_mut().extend(cors);
        response
    }

    async fn path(&self, request: Request<Incoming>) -> Response<Body> {
        let path = request.uri().path();
        let clean = match &self.gateway {
            Some(_) if path == "/v3" => Some("/v3/".to_owned()),
            _ => clean::redirect_target(path),
        };
        if let Some(clean) = clean.filter(|_| request.method() != Method::CONNECT) {
            return redirect(&with_path(request.uri(), &clean));
        }
        let request = match debug::route(&self.member.store, self.access.pprof, request).await {
            Ok(response) => return response,
            Err(request) => request,
        };
        let path = request.uri().path();
        if let Some(v2) = self.v2.as_ref().filter(|_| path.starts_with("/v2/")) {
            return v2.call(request, &self.connection).await;
        }
        match &self.gateway {
            Some(gateway) if path.starts_with("/v3/") => gateway.route(request).await,
            _ => plain::route(&self.member, self.surface, request).await,
        }
    }
}

impl Application for Router {
    type Method = GrpcMethod;

    async fn route(&self, request: Request<Incoming>) -> Response<Body> {
        if self.surface != Surface::Metrics
            && !self.member.progress().is_ready()
            && !GrpcMethod::find(request.uri().path()).is_some_and(|it| it.has(Flag::BeforeReady))
        {
            let _memory = self.connection.hold(CALL_BYTES);
            if self.connection.check_can_wait().is_ok() {
                tokio::select! {
                    () = self.member.progress().wait_ready() => {}
                    () = self.member.progress().wait_stopping() => {}
                }
            }
            if !self.member.progress().is_ready() {
                // gRPC clients take this for `Unavailable`.
                let mut response = Response::default();
                *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
                return response;
            }
        }

        let kind = request.headers().get(http::header::CONTENT_TYPE);
        let is_grpc = is_call(&request);
        match self.surface {
            Surface::Client | Surface::Grpc if is_grpc && request.method() != Method::POST => {
                not_post(request.method())
            }
            Surface::Client | Surface::Grpc if is_grpc => {
                self.grpc.call(request.map(Body::new), &self.connection).await
            }
            Surface::Grpc => not_grpc(kind),
            Surface::Metrics => plain::route(&self.member, self.surface, request).await,
            Surface::Client | Surface::Http => self.http(request).await,
        }
    }

    fn method(&self, head: &Parts) -> Option<GrpcMethod> {
        self.has_called.store(true, Relaxed);
        let serves_grpc = matches!(self.surface, Surface::Client | Surface::Grpc);
        fast_path::method(head).filter(|_| serves_grpc && self.member.progress().is_ready())
    }

    fn streams_requests(&self, path: &str) -> bool {
        GrpcMethod::find(path).is_some_and(|method| method.kind() == Kind::BidiStream)
    }

    fn streams_responses(&self, path: &str) -> bool {
        GrpcMethod::find(path).is_some_and(|method| method.kind() != Kind::Unary)
    }

    fn receive_max(&self) -> usize {
        self.member.limits().grpc_bytes_max
    }

    fn serve_unary(&self, method: GrpcMethod, call: UnaryCall) -> Work {
        let starts_at_once = fast_path::starts_at_once(method, &call);
        let serving = fast_path::serve(self.grpc.clone(), self.connection.clone(), method, call);
        Work { future: Box::pin(tokio::task::unconstrained(serving)), starts_at_once }
    }

    fn hold_message(&self, bytes: usize) -> Option<Held> {
        let mut memory = self.connection.try_reserve(bytes, Need::Ahead)?;
        memory.set_waits_for_client(true);
        Some(Box::new(memory))
    }

    fn stream_window(&self) -> usize {
        // Each request that waits for memory holds this much.
        self.member.limits().client_memory_bytes() / 4096
    }

    fn hold_buffer(&self, bytes: usize) -> Held {
        Box::new(self.connection.hold(bytes))
    }

    fn hold_unread(&self, bytes: usize, has_grown: bool) -> Held {
        let held = self.connection.hold_unsent(bytes);
        // Flow control cannot take back what it has already allowed. A client with a few waiting
        // requests is spared.
        let is_large = bytes > 4 * self.stream_window().max(64 << 10);
        if has_grown && is_large && !self.connection.could_take(0, 0, Need::Urgent) {
            self.connection.evict();
        }
        Box::new(held)
    }

    fn takes_more_unread(&self) -> bool {
        self.connection.could_take(CONNECTION_WINDOW_BYTES as usize / 2, 0, Need::Ordinary)
    }

    fn refused_stream(&self) {
        let text = "the connection has too many open streams";
        self.connection.refuse(Limit::Streams, RpcError::new(Code::Unavailable, text.into()));
    }

    fn starting(&self) -> Option<Signal> {
        if self.surface == Surface::Metrics || self.member.progress().is_ready() {
            return None;
        }
        let member = self.member.clone();
        Some(Box::pin(async move { member.progress().wait_ready().await }))
    }

    fn stopping(&self) -> impl Future<Output = ()> + Send + 'static {
        let member = self.member.clone();
        async move { member.progress().wait_stopping().await }
    }
}

/// Replaces the path of a URI and keeps its query.
fn with_path(uri: &Uri, path: &str) -> Uri {
    let whole = match uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path.to_owned(),
    };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = whole.parse().ok();
    Uri::from_parts(parts).unwrap_or_else(|_| uri.clone())
}

fn redirect(to: &Uri) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    let target = to.path_and_query().map_or("/", |target| target.as_str());
    if let Ok(location) = HeaderValue::from_bytes(target.as_bytes()) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacing_a_path_keeps_its_query() {
        let uri: Uri = "/v3beta/kv?a=b".parse().unwrap();
        assert_eq!(with_path(&uri, "/v3/kv").to_string(), "/v3/kv?a=b");
    }

    #[test]
    fn a_redirect_keeps_a_target_that_is_not_ascii() {
        let target = "/v2/keys/a?value=é";
        let response = redirect(&target.parse().unwrap());
        assert_eq!(response.headers()[header::LOCATION].as_bytes(), target.as_bytes());
    }
}
