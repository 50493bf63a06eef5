//! The members of a cluster as one: each request goes to the next member that answers.
//!
//! A write that may have reached a member is never sent to another one. Redirects are followed.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use go_text::{
    escape::{Part, escape},
    json,
    path::{canonical, clean},
    quote::quote,
};
use rand::seq::SliceRandom;
use tokio::time::Instant;

use crate::v2::{
    error::Error,
    members,
    transport::{Answer, Ask, Bounds, Transport},
    url::{self, Url},
};

/// Redirections that are followed.
const REDIRECTS_MAX: usize = 10;

/// What the flags say.
#[derive(Debug)]
pub(crate) struct Options {
    /// Show requests as curl commands.
    pub(crate) debug: bool,
    /// Bound on one request.
    pub(crate) header_timeout: Option<Duration>,
    /// Bound on a command.
    pub(crate) total_timeout: Duration,
    /// Name and password.
    pub(crate) credentials: Option<(String, String)>,
}

/// What a request is about.
#[derive(Clone, Debug)]
pub(crate) enum Place {
    /// A key of the store.
    Key(Vec<u8>),
    /// A path below the URL, with its components cleaned.
    Path(Vec<u8>),
}

/// A request that any member may be asked.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) method: &'static str,
    pub(crate) place: Place,
    pub(crate) query: Vec<(&'static str, Vec<u8>)>,
    pub(crate) content_type: &'static str,
    pub(crate) body: Option<String>,
    /// Whether only one member is asked.
    pub(crate) once: bool,
    /// Whether the answer may take its time.
    pub(crate) waits: bool,
}

impl Request {
    /// A request with nothing but its place.
    pub(crate) fn new(method: &'static str, place: Place) -> Request {
        let (query, content_type, body) = (Vec::new(), "", None);
        Request { method, place, query, content_type, body, once: false, waits: false }
    }

    fn url(&self, endpoint: &Url) -> Url {
        let mut url = endpoint.clone();
        url.path = match &self.place {
            Place::Key(key) => {
                let slash = if key.is_empty() { "" } else { "/" };
                canonical(&format!("{}/v2/keys{slash}{}", url.path, escape(key, Part::Path)))
            }
            Place::Path(path) => clean(&format!("{}/{}", url.path, escape(path, Part::Path))),
        };
        if !self.query.is_empty() {
            url.query = Some(url::form(&self.query));
        }
        url
    }
}

/// The client.
pub(crate) struct Cluster {
    pub(crate) transport: Transport,
    options: Options,
    endpoints: RefCell<Vec<Url>>,
    /// The endpoint that answered last.
    pinned: Cell<usize>,
}

impl Cluster {
    /// A client of these endpoints, in an order of its own.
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

    /// The endpoints as text.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.endpoints.borrow().iter().map(Url::to_string).collect()
    }

    /// When a command that begins now must be over.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        Some(Instant::now() + self.options.total_timeout)
    }

    /// Takes the client URLs that the members tell for endpoints.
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
    pub(crate) fn ask(
        &self,
        request: &Request,
        deadline: Option<Instant>,
    ) -> Result<Answer, Error> {
        let endpoints = self.endpoints.borrow();
        let (count, pinned) = (endpoints.len(), self.pinned.get());
        if count == 0 {
            return Err(Error::NoEndpoints);
        }
        let mut errors = Vec::new();
        for at in pinned..pinned + count {
            let at = at % count;
            let endpoint = &endpoints[at];
            let mut sent = false;
            let error = match self.ask_following(endpoint, request, deadline, &mut sent) {
                Err(Error::Deadline) => return Err(Error::Deadline),
                Err(error) => error,
                Ok(answer) if answer.status / 100 == 5 => server_error(endpoint, answer.status),
                Ok(answer) => {
                    self.pinned.set(at);
                    return Ok(answer);
                }
            };
            errors.push(error);
            if request.once {
                self.pinned.set((at + 1) % count);
                return Err(errors.swap_remove(0));
            }
            // etcdctl 3.4 continues here, and so can apply a write twice.
            if sent && request.method != "GET" {
                self.pinned.set((at + 1) % count);
                break;
            }
        }
        Err(Error::Cluster(errors))
    }

    /// Asks one member and follows its redirections.
    fn ask_following(
        &self,
        endpoint: &Url,
        request: &Request,
        deadline: Option<Instant>,
        sent: &mut bool,
    ) -> Result<Answer, Error> {
        let mut ask = Ask {
            method: request.method,
            url: request.url(endpoint),
            host: endpoint.host.clone(),
            content_type: request.content_type,
            authorization: self.options.credentials.as_ref().map_or_else(String::new, basic),
            body: request.body.clone(),
        };
        let header = self.options.header_timeout.filter(|_| !request.waits);
        for _ in 0..=REDIRECTS_MAX {
            if self.options.debug {
                show(&ask);
            }
            let answer = self.transport.exchange(&ask, Bounds { header, deadline }, sent);
            let answer = answer.map_err(|error| match error {
                Error::HeaderTimeout => {
                    Error::Other(format!("client: endpoint {endpoint} exceeded header timeout"))
                }
                error => error,
            })?;
            if answer.status / 100 != 3 {
                return Ok(answer);
            }
            let Some(location) = answer.header("Location").filter(|text| !text.is_empty()) else {
                return Err(Error::other("location header not set"));
            };
            ask.url = url::parse(location)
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
    let mut out = String::from("Basic ");
    json::base64(&mut out, format!("{name}:{password}").as_bytes());
    out
}

/// A request as a curl command.
fn show(ask: &Ask) {
    let body = ask.body.as_ref().map_or_else(String::new, |body| format!(" -d {}", quote(body)));
    eprintln!("cURL Command: curl -X {} {}{body}", ask.method, ask.url);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_have_urls() {
        let endpoint = url::parse("http://h:1/base").unwrap();
        for (place, expected) in [
            (Place::Key(b"/a//b/".to_vec()), "http://h:1/base/v2/keys/a/b/"),
            (Place::Key(b"a".to_vec()), "http://h:1/base/v2/keys/a"),
            (Place::Key(Vec::new()), "http://h:1/base/v2/keys"),
            (Place::Path(b"v2/members".to_vec()), "http://h:1/base/v2/members"),
            (Place::Path(b"v2/auth/roles/a/../b".to_vec()), "http://h:1/base/v2/auth/roles/b"),
        ] {
            assert_eq!(Request::new("GET", place).url(&endpoint).to_string(), expected);
        }
        let mut request = Request::new("GET", Place::Key(b"k".to_vec()));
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
        for (method, times) in [("PUT", 1), ("GET", 2)] {
            cluster.pinned.set(0);
            assert!(cluster.ask(&Request::new(method, Place::Key(b"k".to_vec())), None).is_err());
            assert_eq!(methods.try_iter().count(), times, "{method}");
        }
    }

    #[test]
    fn credentials_are_in_base_64() {
        assert_eq!(basic(&("root".to_owned(), "pw".to_owned())), "Basic cm9vdDpwdw==");
    }
}
