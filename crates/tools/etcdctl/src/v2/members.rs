//! The v2 API's requests and responses for members.

use go_text::json;
use http::Method;
use serde::Deserialize;
use tokio::time::Instant;

use crate::v2::{
    cluster::{Cluster, Request, Target},
    error::Error,
    transport::HttpResponse,
};

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) name: String,
    #[serde(rename = "peerURLs")]
    pub(crate) peer_urls: Vec<String>,
    #[serde(rename = "clientURLs")]
    pub(crate) client_urls: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Collection {
    members: Option<Vec<Member>>,
}

fn request(method: Method, below: &str) -> Request {
    let path =
        if below.is_empty() { "v2/members".to_owned() } else { format!("v2/members/{below}") };
    Request::new(method, Target::Path(path.into_bytes()))
}

/// Fails unless the status code is one of `wanted`.
pub(crate) fn expect(response: &HttpResponse, wanted: &[u16]) -> Result<(), Error> {
    if wanted.contains(&response.status) {
        return Ok(());
    }
    Err(Error::Other(format!("unexpected status code {}", response.status)))
}

pub(crate) fn error_of(response: &HttpResponse) -> Error {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct ErrorBody {
        message: String,
    }
    match response.json::<ErrorBody>() {
        Ok(error_of) => Error::Other(error_of.message),
        Err(error) => error,
    }
}

pub(crate) fn list(cluster: &Cluster, deadline: Option<Instant>) -> Result<Vec<Member>, Error> {
    let response = cluster.send(&request(Method::GET, ""), deadline)?;
    expect(&response, &[200])?;
    Ok(response.json::<Collection>()?.members.unwrap_or_default())
}

pub(crate) fn leader(cluster: &Cluster, deadline: Option<Instant>) -> Result<Member, Error> {
    let response = cluster.send(&request(Method::GET, "leader"), deadline)?;
    expect(&response, &[200])?;
    response.json()
}

fn with_peer_urls(mut request: Request, urls: &[&str]) -> Result<Request, Error> {
    let urls = membership::urls::parse(urls.iter().copied()).map_err(Error::Other)?;
    let mut body = String::new();
    json::object(&mut body, |object| {
        object.list_always("peerURLs", &urls, |out, url| json::text(out, url));
    });
    request.body = Some(body);
    request.content_type = "application/json";
    Ok(request)
}

pub(crate) fn add(
    cluster: &Cluster,
    peer_url: &str,
    deadline: Option<Instant>,
) -> Result<Member, Error> {
    let request = with_peer_urls(request(Method::POST, ""), &[peer_url])?;
    let response = cluster.send(&request, deadline)?;
    expect(&response, &[201, 409])?;
    if response.status == 409 { Err(error_of(&response)) } else { response.json() }
}

pub(crate) fn update(
    cluster: &Cluster,
    id: &str,
    peer_urls: &[&str],
    deadline: Option<Instant>,
) -> Result<(), Error> {
    let request = with_peer_urls(request(Method::PUT, id), peer_urls)?;
    let response = cluster.send(&request, deadline)?;
    expect(&response, &[204, 404, 409])?;
    if response.status == 204 { Ok(()) } else { Err(error_of(&response)) }
}

pub(crate) fn remove(cluster: &Cluster, id: &str, deadline: Option<Instant>) -> Result<(), Error> {
    expect(&cluster.send(&request(Method::DELETE, id), deadline)?, &[204, 410])
}
