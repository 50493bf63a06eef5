//! A small application behind the real server stack, and a client that sends raw frames to it.

use std::{convert::Infallible, future::pending, net::SocketAddr, time::Duration};

use http::{Extensions, HeaderValue, Request, Response, request::Parts};
use tokio::{
    io::{AsyncReadExt as _, DuplexStream},
    task::JoinHandle,
    time::sleep,
};
use tonic::body::Body;

use crate::{
    Application, Broken, Incoming, Settings, UnaryCall, Versions, Work,
    h2::frames::{HEAD_BYTES, Head, PREFACE},
};

/// Responds with the request's authority, path and `x-` headers. Never responds to `/unread`, and
/// to `/late` only after it has begun to stop.
#[derive(Clone)]
struct Echo;

/// The age of a connection at which its application stops.
const STOP_TIME: Duration = Duration::from_secs(1000 * 3600);

impl Application for Echo {
    type Method = Infallible;

    async fn route(&self, request: Request<Incoming>) -> Response<Body> {
        if request.uri().path() == "/unread" {
            pending::<()>().await;
        }
        if request.uri().path() == "/late" {
            sleep(2 * STOP_TIME).await;
        }
        let mut response = Response::new(Body::empty());
        let authority = request.uri().authority().map_or("", |authority| authority.as_str());
        for (name, value) in [("authority", authority), ("path", request.uri().path())] {
            response.headers_mut().insert(name, HeaderValue::from_str(value).unwrap());
        }
        for (name, value) in request.headers() {
            if name.as_str().starts_with("x-") {
                response.headers_mut().append(name, value.clone());
            }
        }
        response
    }

    fn method(&self, _: &Parts) -> Option<Infallible> {
        None
    }

    fn streams_responses(&self, _: &str) -> bool {
        false
    }

    fn streams_requests(&self, _: &str) -> bool {
        false
    }

    fn receive_max(&self) -> usize {
        1 << 20
    }

    fn serve_unary(&self, method: Infallible, _: UnaryCall) -> Work {
        match method {}
    }

    fn stopping(&self) -> impl Future<Output = ()> + Send + 'static {
        sleep(STOP_TIME)
    }
}

/// The idle time after which the server pings its client, and the time that it waits for the
/// response.
pub(crate) const PING_TIME: Duration = Duration::from_secs(3600);

/// Serves one connection with at most two streams. Neither side reads more than `piece` bytes at
/// once.
pub(crate) fn serve(
    versions: Versions,
    remote: Option<SocketAddr>,
    piece: usize,
) -> (DuplexStream, JoinHandle<Result<(), Broken>>) {
    let (near, far) = tokio::io::duplex(piece);
    let settings = Settings {
        versions,
        concurrent_streams_max: 2,
        ping_interval: Some(PING_TIME),
        ping_timeout: PING_TIME,
        ping_min: None,
    };
    let served = async move { crate::serve(far, remote, Echo, Extensions::new(), &settings).await };
    (near, tokio::spawn(served))
}

/// The client's preface and an empty SETTINGS frame.
pub(crate) fn greeting() -> Vec<u8> {
    [&PREFACE[..], &frame(4, 0, 0, &[])].concat()
}

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&Head { length: payload.len(), kind, flags, stream }.encode(), payload].concat()
}

/// Reads a frame, or returns `None` when the server has closed the connection.
pub(crate) async fn read_frame(
    stream: &mut (impl tokio::io::AsyncRead + Unpin),
) -> Option<(Head, Vec<u8>)> {
    let mut head = [0; HEAD_BYTES];
    stream.read_exact(&mut head).await.ok()?;
    let head = Head::parse(&head);
    let mut payload = vec![0; head.length];
    stream.read_exact(&mut payload).await.ok()?;
    Some((head, payload))
}
