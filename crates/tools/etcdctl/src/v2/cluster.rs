//! The v2 client, which sends each request to the first member that responds.
//!
//! A write that may have reached a member is never sent to another one. Redirects are followed.

use std::{
    cell::{Cell, RefCell},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use go_text::{
    escape::{Part, escape},
    path::{canonical, clean},
    quote::quote,
};
use http::Method;
use key_view::decode::text::base64;
use rand::seq::SliceRandom;
use tokio::time::Instant;

use crate::v2::{
    error::Error,
    members,
    transport::{HttpRequest, HttpResponse, Transport},
    url::{self, Url},
};

const REDIRECTS_MAX: usize = 10;

/// The body of the response for a path without a handler. The v2 API's own errors are JSON.
const NO_HANDLER: &[u8] = b"404 page not found\n";

/// Whether the latest response came from an endpoint without the v2 API. Each command turns such a
/// response into another of etcd's texts, none of which names the cause.
pub(super) static LACKS_V2_API: AtomicBool = AtomicBool::new(false);

#[derive(Debug)]
pub(crate) struct Options {
    /// Whether requests are printed as curl commands.
    pub(crate) debug: bool,
    /// The timeout for the response headers of one request.
    pub(crate) header_timeout: Option<Duration>,
    /// The timeout for a whole command.
    pub(crate) total_timeout: Duration,
    /// The user name and password.
    pub(crate) credentials: Option<(String, String)>,
}

#[derive(Clone, Debug)]
pub(crate) enum Target {
    Key(Vec<u8>),
    /// A path below the endpoint's URL. Its `.` and `..` segments are resolved.
    Path(Vec<u8>),
}

/// A request that can be sent to any member.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) method: Method,
    pub(crate) target: Target,
    pub(crate) query: Vec<(&'static str, Vec<u8>)>,
    pub(crate) content_type: &'static str,
    pub(crate) body: Option<String>,
    /// Whether the request is sent to only one member, without retries.
    pub(crate) once: bool,
    /// Whether it is a watch, to which the header timeout does not apply.
    pub(crate) waits: bool,
}

impl Request {
    pub(crate) fn new(method: Method, target: Target) -> Request {
        let query = Vec::new();
        let content_type = "";
        let body = None;
        Request { method, target, query, content_type, body, once: false, waits: false }
    }

    fn url(&self, endpoint: &Url) -> Url {
        let mut url = endpoint.clone();
        url.path = match &self.target {
            Target::Key(key) => {
                let slash = if key.is_empty() { "" } else { "/" };
                canonical(&format!("{}/v2/keys{slash}{}", url.path, escape(key, Part::Path)))
            }
            Target::Path(path) => clean(&format!("{}/{}", url.path, escape(path, Part::Path))),
        };
        if !self.query.is_empty() {
            url.query = Some(url::form(&self.query));
        }
        url
    }
}

pub(crate) struct Cluster {
    pub(crate) transport: Transport,
    options: Options,
    endpoints: RefCell<Vec<Url>>,
    /// The index of the endpoint that is tried first, normally the last one that responded.
    pinned: Cell<usize>,
}

impl Cluster {
    /// Creates a client that tries the endpoints in random order.
    pub(crate) fn new(transport: Transport, options: Options, endpoints: Vec<Url>) -> Cluster {
        let endpoints = RefCell::new(shuffled(endpoints));
        Cluster { transport, options, endpoints, pinned: Cell::new(0) }
    }

    /// With `--debug`, prints the endpoints to standard error.
    pub(crate) fn log_endpoints(&self) {
        if self.options.debug {
            eprintln!("Cluster-Endpoints: {}", self.endpoints().join(", "));
        }
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.endpoints.borrow().iter().map(Url::to_string).collect()
    }

    /// Returns the deadline for a command that starts now.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        Some(Instant::now() + self.options.total_timeout)
    }

    /// Replaces the endpoints with the client URLs in the member list.
    pub(crate) fn sync(&self) -> Result<(), Error> {
        let members = members::list(self, self.deadline())?;
        let urls = members.iter().flat_map(|member| &member.client_urls);
        let parsed = urls.map(|text| url::parse(text).map_err(Error::Other));
        let found = parsed.collect::<Result<Vec<Url>, Error>>()?;
        if found.is_empty() {
            return Err(Error::NoEndpoints);
        }
        let sorted = |urls: &[Url]| {
            let mut texts: Vec<String> = urls.iter().map(Url::to_string).collect();
            texts.sort();
            texts
        };
        if sorted(&found) != sorted(&self.endpoints.borrow()) {
            self.endpoints.replace(shuffled(found));
            self.pinned.set(0);
        }
        Ok(())
    }

    /// Tries one member after the other until one responds, or until a write has been sent.
    pub(crate) fn send(
        &self,
        request: &Request,
        deadline: Option<Instant>,
    ) -> Result<HttpResponse, Error> {
        let endpoints = self.endpoints.borrow();
        let count = endpoints.len();
        let pinned = self.pinned.get();
        if count == 0 {
            return Err(Error::NoEndpoints);
        }
        let mut errors = Vec::new();
        for at in pinned..pinned + count {
            let at = at % count;
            let endpoint = &endpoints[at];
            let mut sent = false;
            let error = match self.send_to(endpoint, request, deadline, &mut sent) {
                Err(Error::Deadline) => return Err(Error::Deadline),
                Err(error) => error,
                Ok(response) if response.status / 100 == 5 => {
                    server_error(endpoint, response.status)
                }
                Ok(response) => {
                    let lacks_api = response.status == 404 && response.body == NO_HANDLER;
                    LACKS_V2_API.store(lacks_api, Ordering::Relaxed);
                    self.pinned.set(at);
                    return Ok(response);
                }
            };
            errors.push(error);
            if request.once {
                self.pinned.set((at + 1) % count);
                return Err(errors.swap_remove(0));
            }
            // etcdctl 3.4 continues here, and so can apply a write twice.
            if sent && request.method != Method::GET {
                self.pinned.set((at + 1) % count);
                break;
            }
        }
        Err(Error::Cluster(errors))
    }

    /// Sends a request to one member, and follows redirects.
    fn send_to(
        &self,
        endpoint: &Url,
        request: &Request,
        deadline: Option<Instant>,
        sent: &mut bool,
    ) -> Result<HttpResponse, Error> {
        let mut outgoing = HttpRequest {
            method: request.method.clone(),
            url: request.url(endpoint),
            host: endpoint.host.clone(),
            content_type: request.content_type,
            authorization: self.options.credentials.as_ref().map_or_else(String::new, basic),
            body: request.body.clone(),
        };
        let header = self.options.header_timeout.filter(|_| !request.waits);
        for _ in 0..=REDIRECTS_MAX {
            if self.options.debug {
                show(&outgoing);
            }
            let response = self.transport.exchange(&outgoing, header, deadline, sent);
            let response = response.map_err(|error| match error {
                Error::HeaderTimeout => {
                    Error::Other(format!("client: endpoint {endpoint} exceeded header timeout"))
                }
                error => error,
            })?;
            if response.status / 100 != 3 {
                return Ok(response);
            }
            let Some(location) = response.header("Location").filter(|text| !text.is_empty()) else {
                return Err(Error::other("location header not set"));
            };
            outgoing.url = url::parse(location)
                .map_err(|_| Error::Other(format!("location header not valid URL: {location}")))?;
        }
        Err(Error::other("client: too many redirects"))
    }
}

fn shuffled(mut endpoints: Vec<Url>) -> Vec<Url> {
    endpoints.shuffle(&mut rand::rng());
    endpoints
}

fn server_error(endpoint: &Url, status: u16) -> Error {
    if status == 500 || status == 503 {
        return Error::Other(format!("client: etcd member {endpoint} has no leader"));
    }
    let reason = hyper::StatusCode::from_u16(status).ok().and_then(|code| code.canonical_reason());
    let reason = reason.unwrap_or_default();
    Error::Other(format!("client: etcd member {endpoint} returns server error [{reason}]"))
}

fn basic((name, password): &(String, String)) -> String {
    format!("Basic {}", base64(format!("{name}:{password}").as_bytes()))
}

/// Prints a request as a curl command.
fn show(outgoing: &HttpRequest) {
    let body =
        outgoing.body.as_ref().map_or_else(String::new, |body| format!(" -d {}", quote(body)));
    eprintln!("cURL Command: curl -X {} {}{body}", outgoing.method, outgoing.url);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_resolved_against_the_endpoint_url() {
        let endpoint = url::parse("http://h:1/base").unwrap();
        for (target, expected) in [
            (Target::Key(b"/a//b/".to_vec()), "http://h:1/base/v2/keys/a/b/"),
            (Target::Key(b"a".to_vec()), "http://h:1/base/v2/keys/a"),
            (Target::Key(Vec::new()), "http://h:1/base/v2/keys"),
            (Target::Path(b"v2/members".to_vec()), "http://h:1/base/v2/members"),
            (Target::Path(b"v2/auth/roles/a/../b".to_vec()), "http://h:1/base/v2/auth/roles/b"),
        ] {
            assert_eq!(Request::new(Method::GET, target).url(&endpoint).to_string(), expected);
        }
        let mut request = Request::new(Method::GET, Target::Key(b"k".to_vec()));
        request.query = vec![("sorted", b"true".to_vec()), ("quorum", b"false".to_vec())];
        let url = request.url(&endpoint).to_string();
        assert_eq!(url, "http://h:1/base/v2/keys/k?quorum=false&sorted=true");
    }

    #[test]
    fn a_write_whose_response_is_lost_is_not_sent_to_the_next_endpoint() {
        use std::io::Read as _;

        // A server that reads each request and closes the connection without a response.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = url::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let (received, methods) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            for mut socket in listener.incoming().flatten() {
                let mut method = [0; 3];
                socket.read_exact(&mut method).unwrap();
                received.send(method).unwrap();
            }
        });
        let down = url::parse(&format!("http://{}", test_ports::reserve().unwrap())).unwrap();
        let total_timeout = Duration::from_secs(60);
        let options =
            Options { debug: false, header_timeout: None, total_timeout, credentials: None };
        let transport = Transport::new(tls::ClientOptions::default()).unwrap();
        let cluster = Cluster::new(transport, options, Vec::new());
        cluster.endpoints.replace(vec![down, endpoint.clone(), endpoint]);
        for (method, times) in [(Method::PUT, 1), (Method::GET, 2)] {
            cluster.pinned.set(0);
            assert!(
                cluster
                    .send(&Request::new(method.clone(), Target::Key(b"k".to_vec())), None)
                    .is_err()
            );
            assert_eq!(methods.try_iter().count(), times, "{method}");
        }
    }

    #[test]
    fn credentials_are_in_base_64() {
        assert_eq!(basic(&("root".to_owned(), "pw".to_owned())), "Basic cm9vdDpwdw==");
    }
}
