//! Reads a member's memory usage from its `/metrics` page.

use client::endpoint::{Address, Endpoint as Parsed, Security};
use go_flags::exit::Failure;
use http::{Request, header::HOST};

use crate::global::Spec;

const SERIES: &str = "process_resident_memory_bytes";
/// A size limit that no member's metrics page reaches.
const MAX_PAGE: usize = 64 << 20;

/// The HTTP endpoint of a member's metrics page.
pub(super) struct Endpoint {
    host_port: String,
    scheme: tls::Scheme,
    connector: tls::Connector,
}

impl Endpoint {
    /// Uses the first endpoint of `spec`.
    pub(super) fn new(spec: &Spec) -> Result<Endpoint, Failure> {
        let parsed = Parsed::parse(spec.endpoints.first().map_or("", String::as_str));
        let Address::Tcp(host_port) = parsed.address else {
            return Err(Failure::bad_args("the first endpoint does not serve /metrics"));
        };
        let (scheme, connector) = match parsed.security {
            Security::Required => (tls::Scheme::Tls, spec.secure.http_connector()?),
            _ => (tls::Scheme::Plain, tls::Connector::plain(&tls::ClientOptions::default())),
        };
        Ok(Endpoint { host_port, scheme, connector })
    }
}

/// Returns the member's resident memory in bytes.
pub(super) async fn resident_memory(endpoint: &Endpoint) -> Result<f64, String> {
    let page = fetch(endpoint).await.map_err(|why| match why.source() {
        // hyper reports only "connection error", and keeps the system error as the source.
        Some(cause) if !why.to_string().contains(&cause.to_string()) => {
            format!("fetch error: {why}: {cause}")
        }
        _ => format!("fetch error: {why}"),
    })?;
    let line = page.lines().find_map(|line| line.strip_prefix(SERIES));
    let value = line.map(str::trim).ok_or_else(|| format!("could not find: {SERIES}"))?;
    let bytes: f64 = value.parse().map_err(|error| format!("parse error: {error}"))?;
    if bytes > 0.0 { Ok(bytes) } else { Err(format!("could not find: {SERIES}")) }
}

async fn fetch(endpoint: &Endpoint) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
    let (host, port) = endpoint
        .host_port
        .rsplit_once(':')
        .ok_or("the endpoint has no valid port; expected HOST:PORT")?;
    let port = port.parse().map_err(|_| "the endpoint has no valid port; expected HOST:PORT")?;
    let proxy = tls::Proxy::from_environment();
    let stream =
        endpoint.connector.connect_via(proxy.as_ref(), endpoint.scheme, host, port).await?;
    let mut connection = http_stack::base::Connection::over(Box::new(stream)).await?;
    let request = Request::get("/metrics").header(HOST, &endpoint.host_port);
    let response = connection.send(request.body(http_stack::base::empty())?).await?;
    if response.status() != 200 {
        return Err(format!("HTTP status {}", response.status().as_u16()).into());
    }
    let page = connection.collect(response.into_body(), MAX_PAGE).await?;
    Ok(String::from_utf8_lossy(&page).into_owned())
}
