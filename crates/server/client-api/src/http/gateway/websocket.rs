//! Serves a gateway call over a WebSocket, for browsers that cannot read a response while they send
//! its request. Each WebSocket message is one JSON request or response
//! (`docs/internals/spec/http.md`, section 2).

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, StreamBody};
use http_stack::{Incoming, reply::go_error};
use hyper::{body::Frame, upgrade::OnUpgrade};
use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message,
        protocol::{
            Role, WebSocketConfig,
            frame::{
                Frame as Fragment,
                coding::{Data, OpCode},
            },
        },
    },
};
use tonic::{Status, body::Body};

use super::{Gateway, InPieces, JSON_FACTOR};

/// The suffix that the protocol appends to a client's key.
const KEY_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// Returns whether a comma-separated header contains `word`.
fn lists(headers: &HeaderMap, name: header::HeaderName, word: &str) -> bool {
    let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|item| item.trim().eq_ignore_ascii_case(word))
}

pub(super) fn is_requested<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    lists(headers, header::CONNECTION, "upgrade") && lists(headers, header::UPGRADE, "websocket")
}

fn refusal(status: StatusCode) -> Response<Body> {
    let mut response = go_error(status, status.canonical_reason().unwrap_or_default());
    let version = HeaderValue::from_static("13");
    response.headers_mut().insert(header::SEC_WEBSOCKET_VERSION, version);
    response
}

/// Accepts a WebSocket upgrade, and serves the connection in a new task.
pub(super) fn accept(gateway: &Gateway, mut request: Request<Incoming>) -> Response<Body> {
    if request.method() != Method::GET {
        return refusal(StatusCode::METHOD_NOT_ALLOWED);
    }
    let headers = request.headers();
    let key = headers.get(header::SEC_WEBSOCKET_KEY).map(HeaderValue::as_bytes).unwrap_or_default();
    let whole = STANDARD.decode(key).is_ok_and(|key| key.len() == 16);
    if !whole || !lists(headers, header::SEC_WEBSOCKET_VERSION, "13") {
        return refusal(StatusCode::BAD_REQUEST);
    }

    let accept = accept_value(key);
    let protocol = headers.get(header::SEC_WEBSOCKET_PROTOCOL).cloned();
    let forwarded = forwarded(headers);
    let upgrade = hyper::upgrade::on(&mut request);
    executor::spawn(serve(gateway.clone(), upgrade, request.uri().clone(), forwarded));

    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::SEC_WEBSOCKET_ACCEPT, accept);
    if protocol.is_some_and(|protocol| protocol.as_bytes().starts_with(b"Bearer")) {
        headers.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
    }
    response
}

/// Returns the `sec-websocket-accept` value for a client's key.
fn accept_value(key: &[u8]) -> HeaderValue {
    let mut digest = aws_lc_rs::digest::Context::new(&aws_lc_rs::digest::SHA1_FOR_LEGACY_USE_ONLY);
    digest.update(key);
    digest.update(KEY_SUFFIX.as_bytes());
    let text = STANDARD.encode(digest.finish());
    HeaderValue::try_from(text).expect("base64 is a header value")
}

/// Returns the headers of the call: the origin, the referrer, and the token from the subprotocol or
/// a cookie.
fn forwarded(request: &HeaderMap) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for name in [header::ORIGIN, header::REFERER] {
        if let Some(value) = request.get(&name) {
            headers.insert(name, value.clone());
        }
    }
    let text = |name| request.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let in_protocol = text(header::SEC_WEBSOCKET_PROTOCOL)
        .and_then(|protocol| protocol.split_once("Bearer,"))
        .map(|(_, token)| token.trim_matches(' '));
    let cookies = text(header::COOKIE).unwrap_or_default();
    let in_cookie = cookies.split(';').find_map(|cookie| cookie.trim().strip_prefix("token="));
    if let Some(token) = in_cookie.or(in_protocol)
        && let Ok(value) = HeaderValue::try_from(format!("Bearer {token}"))
    {
        headers.insert(header::AUTHORIZATION, value);
    }
    headers
}

/// Serves a WebSocket until its call finishes or its client disconnects.
async fn serve(gateway: Gateway, upgrade: OnUpgrade, uri: http::Uri, headers: HeaderMap) {
    let Ok(connection) = upgrade.await else { return };
    let limit = gateway.status.limits.grpc_bytes_max.saturating_mul(JSON_FACTOR);
    let limits =
        WebSocketConfig::default().max_message_size(Some(limit)).max_frame_size(Some(limit));
    let io = TokioIo::new(connection);
    let socket = WebSocketStream::from_raw_socket(io, Role::Server, Some(limits)).await;
    let (mut sink, mut source) = socket.split();

    let (requests, body) = mpsc::channel::<Bytes>(1);
    // `requests` outlives the response, so a client that leaves cancels the call instead of
    // finishing it.
    let read = async {
        while let Some(Ok(message)) = source.next().await {
            let data = match message {
                Message::Text(text) => Bytes::from(text),
                Message::Binary(data) => data,
                Message::Close(_) => return,
                _ => continue,
            };
            let sent = requests.send(data).await.is_ok()
                && requests.send(Bytes::from_static(b"\n")).await.is_ok();
            // The call takes no more requests, but reading continues in order to notice a
            // disconnect.
            if !sent {
                continue;
            }
        }
    };

    let body = ReceiverStream::new(body).map(|data| Ok::<_, Status>(Frame::data(data)));
    let mut request = Request::new(Body::new(StreamBody::new(body)));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = uri;
    *request.headers_mut() = headers;

    let write = async {
        let (head, body) = gateway.serve_json(request).await.into_parts();
        match head.extensions.get::<InPieces>() {
            Some(_) => write_fragments(body, &mut sink).await,
            None => write_lines(body, &mut sink).await,
        }
    };

    tokio::select! {
        () = write => {}
        () = read => {}
        // A client that does not read would not receive the closing message either.
        () = gateway.connection.evicted() => return,
        // A closing message would say that the call has finished.
        () = gateway.status.progress.wait_stopping() => return,
    }
    let _gone = sink.close().await;
}

/// Sends each long response or line as one message in many frames, which lacks its last one after a
/// failure.
async fn write_fragments(mut body: Body, sink: &mut (impl futures_util::Sink<Message> + Unpin)) {
    let mut kind = Data::Text;
    loop {
        let (mut data, mut is_last) = match body.frame().await {
            Some(Ok(frame)) => (frame.into_data().unwrap_or_default(), false),
            None if kind == Data::Continue => (Bytes::new(), true),
            Some(Err(_)) | None => return,
        };
        if data.ends_with(b"\n") {
            data.truncate(data.len() - 1);
            is_last = true;
        }

        let next = if is_last { Data::Text } else { Data::Continue };
        let opcode = OpCode::Data(std::mem::replace(&mut kind, next));
        let fragment = Message::Frame(Fragment::message(data, opcode, is_last));
        if sink.send(fragment).await.is_err() {
            return;
        }
    }
}

async fn write_lines(mut body: Body, sink: &mut (impl futures_util::Sink<Message> + Unpin)) {
    while let Some(Ok(frame)) = body.frame().await {
        let Ok(data) = frame.into_data() else { continue };
        for line in String::from_utf8_lossy(&data).lines().filter(|line| !line.is_empty()) {
            if sink.send(Message::text(line)).await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_accept_value_follows_rfc_6455() {
        // The example of RFC 6455, section 1.3.
        assert_eq!(accept_value(b"dGhlIHNhbXBsZSBub25jZQ=="), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    }

    #[test]
    fn the_token_is_read_from_the_subprotocol_or_a_cookie() {
        let token = |name: &'static str, value: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(name, HeaderValue::from_static(value));
            let found = forwarded(&headers);
            found.get("authorization").map(|value| value.to_str().unwrap().to_owned())
        };
        let expected = Some("Bearer t.1".to_owned());
        assert_eq!(token("sec-websocket-protocol", "Bearer, t.1"), expected);
        assert_eq!(token("sec-websocket-protocol", "Bearer,t.1"), expected);
        assert_eq!(token("cookie", "a=b; token=t.1"), expected);
        assert_eq!(token("sec-websocket-protocol", "other"), None);
    }
}
