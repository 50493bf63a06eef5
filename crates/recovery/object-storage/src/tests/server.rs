//! A small in-memory S3 server on a loopback port, with fault injection.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    convert::Infallible,
    io,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, StreamBody, combinators::BoxBody};
use hyper::{
    body::{Frame, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::{net::TcpListener, task::JoinSet};

use super::skip;

#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// The response has this status, error code and message.
    Error(u16, &'static str, &'static str),
    /// The response is this text, with status 200.
    Text(&'static str),
    Date(&'static str),
    Hang,
    /// The connection closes before the request is executed.
    CutBefore,
    /// The connection closes after the request is executed.
    CutAfter,
    /// The body ends after this many bytes.
    CutBody(usize),
    /// The body stalls after this many bytes.
    StallBody(usize),
    /// The connection closes after this much real time, before the request is executed.
    CutLate(Duration),
    /// The clock advances by this much, and then the response is this text.
    SlowText(Duration, String),
    /// The clock advances by this much for each MiB of the request that is read.
    SlowUpload(Duration),
    WebPage,
}

#[derive(Default)]
pub(crate) struct State {
    objects: BTreeMap<String, Stored>,
    uploads: HashMap<String, Upload>,
    faults: VecDeque<(&'static str, Fault)>,
    requests: Vec<String>,
    /// Whether conditional writes are rejected with status 501.
    pub(crate) rejects_conditions: bool,
    pub(crate) ignores_conditions: bool,
    pub(crate) omits_etags: bool,
    /// Whether uploads need checksums, as on Amazon S3 with a default Object Lock retention.
    /// Otherwise they are rejected, as by some compatible servers.
    pub(crate) requires_checksums: bool,
    /// The line, the headers and the start of the body of each request.
    transcript: String,
    /// Fixed responses, by the prefix of the request line. The longest prefix applies.
    pages: HashMap<String, String>,
}

#[derive(Clone, Default)]
struct Stored {
    data: Bytes,
    mark: String,
}

#[derive(Default)]
struct Upload {
    name: String,
    mark: String,
    has_checksums: bool,
    parts: BTreeMap<usize, Bytes>,
}

/// The server, which stops when it is dropped.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    pub(crate) state: Arc<Mutex<State>>,
    _tasks: JoinSet<()>,
}

impl Server {
    pub(crate) async fn start() -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address");
        let state = Arc::<Mutex<State>>::default();
        let mut tasks = JoinSet::new();
        let shared = state.clone();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((socket, _)) = listener.accept().await {
                let state = shared.clone();
                connections.spawn(async move {
                    let service = service_fn(|request| respond(state.clone(), request));
                    let io = TokioIo::new(socket);
                    drop(http1::Builder::new().serve_connection(io, service).await);
                });
            }
        });
        Server { address, state, _tasks: tasks }
    }

    /// Injects a fault into the next request whose line starts with `begin`, such as `PUT /b/x`.
    pub(crate) fn fail(&self, begin: &'static str, fault: Fault) {
        self.state.lock().faults.push_back((begin, fault));
    }

    /// Returns the requests since the last call, with a line for each header and for the body.
    pub(crate) fn take_transcript(&self) -> String {
        std::mem::take(&mut self.state.lock().transcript)
    }

    /// Sets the response to all requests whose line starts with `begin`.
    pub(crate) fn page(&self, begin: &str, text: &str) {
        self.state.lock().pages.insert(begin.to_owned(), text.to_owned());
    }

    /// Returns the lines of all requests so far, and the number of unfinished multipart uploads.
    pub(crate) fn seen(&self) -> (Vec<String>, usize) {
        let state = self.state.lock();
        (state.requests.clone(), state.uploads.len())
    }

    pub(crate) fn put(&self, name: &str, data: Bytes) {
        self.state.lock().objects.insert(name.to_owned(), Stored { data, mark: String::new() });
    }
}

type Reply = Response<BoxBody<Bytes, Infallible>>;

async fn respond(state: Arc<Mutex<State>>, request: Request<Incoming>) -> io::Result<Reply> {
    let (head, mut incoming) = request.into_parts();
    let line = format!("{} {}", head.method, head.uri);
    let fault = {
        let mut state = state.lock();
        let at = state.faults.iter().position(|(begin, _)| line.starts_with(begin));
        at.and_then(|at| state.faults.remove(at)).map(|(_, fault)| fault)
    };
    let mut body = Vec::new();
    while let Some(frame) = incoming.frame().await {
        let data = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
        body.extend_from_slice(&data);
        if let Some(Fault::SlowUpload(time)) = fault {
            skip(time * data.len() as u32 / (1 << 20)).await;
        }
    }
    let body = Bytes::from(body);
    state.lock().record(&line, &head, &body);
    let cut = || io::Error::other("cut");
    match fault {
        Some(Fault::Error(status, code, message)) => return Ok(refuse(status, code, message)),
        Some(Fault::Text(text)) => return Ok(reply(200, text)),
        Some(Fault::Hang) => std::future::pending().await,
        Some(Fault::CutBefore) => return Err(cut()),
        Some(Fault::CutLate(time)) => {
            tokio::time::sleep(time).await;
            return Err(cut());
        }
        Some(Fault::SlowText(time, text)) => {
            skip(time).await;
            return Ok(reply(200, text));
        }
        Some(Fault::WebPage) => {
            let page = reply(200, "<html><body>Sign in</body></html>");
            return Ok(with_header(page, "content-type", "text/html"));
        }
        _ => {}
    }
    let response = state.lock().serve(&line, &head, body);
    match fault {
        Some(Fault::CutAfter) => Err(cut()),
        Some(Fault::Date(date)) => Ok(with_header(response, "date", date)),
        Some(Fault::CutBody(bytes) | Fault::StallBody(bytes)) => {
            let (mut head, body) = response.into_parts();
            let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
            head.headers.insert("content-length", body.len().into());
            let start = stream::iter([Ok(Frame::data(body.slice(..bytes)))]);
            let body = if let Some(Fault::CutBody(_)) = fault {
                // hyper drops what it has not sent when a body ends early. It sends while it waits.
                let end = stream::once(tokio::task::yield_now()).flat_map(|()| stream::empty());
                BoxBody::new(StreamBody::new(start.chain(end)))
            } else {
                BoxBody::new(StreamBody::new(start.chain(stream::pending())))
            };
            Ok(Response::from_parts(head, body))
        }
        _ => Ok(response),
    }
}

fn refuse(status: u16, code: &str, message: &str) -> Reply {
    let text = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    reply(status, text)
}

fn reply(status: u16, body: impl Into<Bytes>) -> Reply {
    let mut response = Response::new(Full::new(body.into()).boxed());
    *response.status_mut() = StatusCode::from_u16(status).expect("a status");
    response
}

impl State {
    fn record(&mut self, line: &str, head: &http::request::Parts, body: &[u8]) {
        self.requests.push(line.to_owned());
        self.transcript += &format!("{line}\n");
        for (name, value) in &head.headers {
            self.transcript += &format!("{name}: {}\n", String::from_utf8_lossy(value.as_bytes()));
        }
        self.transcript += &format!("{}\n", String::from_utf8_lossy(&body[..body.len().min(1024)]));
    }

    fn serve(&mut self, line: &str, head: &http::request::Parts, body: Bytes) -> Reply {
        let pages = self.pages.iter().filter(|(begin, _)| line.starts_with(begin.as_str()));
        if let Some(page) = pages.max_by_key(|(begin, _)| begin.len()) {
            return reply(200, page.1.clone());
        }
        let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());
        // Accepts the test's Amazon credentials, or a signed Google token.
        let keys = header("authorization").unwrap_or_default();
        if !keys.contains("Credential=id/") && !keys.starts_with("Bearer ey") {
            return refuse(403, "InvalidAccessKeyId", "unknown");
        }
        let path = head.uri.path().replace("%2F", "/");
        let Some(name) = path.strip_prefix("/b").map(|name| name.trim_matches('/')) else {
            return refuse(404, "NoSuchBucket", "The specified bucket does not exist");
        };
        let query = head.uri.query().unwrap_or_default();
        let query: HashMap<&str, &str> =
            query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, ""))).collect();
        let of_google = header("x-goog-if-generation-match") == Some("0");
        let only_new = of_google || header("if-none-match").is_some();
        if only_new && self.rejects_conditions {
            return refuse(501, "NotImplemented", "A header you provided is not implemented");
        }
        let checksum = header("x-amz-checksum-sha256");
        let has_checksums = checksum.or(header("x-amz-checksum-algorithm")).is_some();
        match self.requires_checksums {
            false if has_checksums => return refuse(400, "InvalidArgument", "no"),
            true if head.method == Method::PUT && !has_checksums => {
                let text = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object \
                            requests with Object Lock parameters";
                return refuse(400, "InvalidRequest", text);
            }
            _ => {}
        }
        if checksum.is_some_and(|checksum| checksum != BASE64.encode(digest(&SHA256, &body))) {
            return refuse(400, "BadDigest", "wrong");
        }
        let taken = only_new && !self.ignores_conditions && self.objects.contains_key(name);
        let mark = header("x-amz-meta-oxetcdupload").or(header("x-goog-meta-oxetcdupload"));
        let mark = mark.unwrap_or_default().to_owned();
        match (&head.method, query.get("uploadId")) {
            (&Method::GET, _) if query.contains_key("list-type") => self.list(&query),
            (&Method::GET | &Method::HEAD, _) => match self.objects.get(name) {
                None => refuse(404, "NoSuchKey", "The specified key does not exist."),
                Some(stored) => serve_object(stored, header("range"), !self.omits_etags),
            },
            (&Method::POST, None) => {
                let id = self.requests.len().to_string();
                let upload =
                    Upload { name: name.to_owned(), mark, has_checksums, parts: BTreeMap::new() };
                self.uploads.insert(id.clone(), upload);
                let text = format!(
                    "<InitiateMultipartUploadResult><UploadId>{id}</UploadId>\
                     </InitiateMultipartUploadResult>"
                );
                reply(200, text)
            }
            (_, Some(id)) if !self.uploads.contains_key(*id) => refuse(404, "NoSuchUpload", "none"),
            (&Method::PUT, Some(id)) if self.uploads[*id].has_checksums != has_checksums => {
                refuse(400, "InvalidRequest", "Checksum Type mismatch occurred")
            }
            (&Method::PUT, Some(id)) => {
                let number = query["partNumber"].parse().expect("a number");
                self.uploads.get_mut(*id).expect("it is there").parts.insert(number, body);
                with_header(reply(200, ""), "etag", "\"e\"")
            }
            (&Method::DELETE, Some(id)) => {
                self.uploads.remove(*id);
                reply(204, "")
            }
            (&Method::POST, Some(_)) if taken => refuse(412, "PreconditionFailed", "it exists"),
            (&Method::POST, Some(id)) => {
                let upload = self.uploads.remove(*id).expect("it is there");
                let data = upload.parts.into_values().collect::<Vec<_>>().concat().into();
                self.objects.insert(upload.name, Stored { data, mark: upload.mark });
                let text = "<CompleteMultipartUploadResult><ETag>e</ETag>\
                            </CompleteMultipartUploadResult>";
                reply(200, text)
            }
            (&Method::PUT, None) if taken => refuse(412, "PreconditionFailed", "it exists"),
            (&Method::PUT, None) => {
                self.objects.insert(name.to_owned(), Stored { data: body, mark });
                with_header(reply(200, ""), "etag", "\"e\"")
            }
            (&Method::DELETE, None) => {
                self.objects.remove(name);
                reply(204, "")
            }
            _ => refuse(405, "MethodNotAllowed", "no"),
        }
    }

    /// Lists two names per page.
    fn list(&self, query: &HashMap<&str, &str>) -> Reply {
        let prefix = query.get("prefix").copied().unwrap_or_default().replace("%2F", "/");
        let after = query.get("continuation-token").or(query.get("start-after"));
        let after = after.copied().unwrap_or_default().replace("%2F", "/");
        let all =
            self.objects.iter().filter(|(name, _)| name.starts_with(&prefix) && **name > after);
        let mut text = String::from("<ListBucketResult>");
        let mut last = None;
        for (at, (name, stored)) in all.enumerate() {
            if at == 2 {
                let token: &String = last.expect("two came before");
                text += &format!("<NextContinuationToken>{token}</NextContinuationToken>");
                break;
            }
            text += &format!(
                "<Contents><Key>{name}</Key><LastModified>2026-12-23T10:00:00.000Z</LastModified>\
                 <ETag>e</ETag><Size>{}</Size></Contents>",
                stored.data.len()
            );
            last = Some(name);
        }
        reply(200, text + "</ListBucketResult>")
    }
}

fn with_header(mut response: Reply, name: &'static str, value: &str) -> Reply {
    response.headers_mut().insert(name, value.parse().expect("a value of a header"));
    response
}

fn serve_object(stored: &Stored, range: Option<&str>, has_etag: bool) -> Reply {
    let all = stored.data.len();
    let from: Option<usize> =
        range.and_then(|range| range.strip_prefix("bytes=")?.split('-').next()?.parse().ok());
    let mut response = match from {
        None => reply(200, stored.data.clone()),
        Some(from) => {
            let range = format!("bytes {from}-{}/{all}", all - 1);
            with_header(reply(206, stored.data.slice(from..)), "content-range", &range)
        }
    };
    response = with_header(response, "x-amz-meta-oxetcdupload", &stored.mark);
    response = with_header(response, "x-goog-meta-oxetcdupload", &stored.mark);
    response = with_header(response, "last-modified", "Wed, 23 Dec 2026 10:00:00 GMT");
    if has_etag {
        let etag = format!("\"{}\"", BASE64.encode(digest(&SHA256, &stored.data)));
        response = with_header(response, "etag", &etag);
    }
    response
}
