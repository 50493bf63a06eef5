//! Looks up SRV records with the name servers in `/etc/resolv.conf` (RFC 1035, RFC 2782).
//!
//! A query uses UDP, and TCP if the response is truncated. A response must match the query's ID,
//! name and server. The server also uses this module, to discover the other members of its cluster.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
    time::Duration,
};

use rand::RngExt;
use simple_dns::{
    CLASS, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, TYPE, rdata::RData,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    time::timeout,
};

/// The maximum number of name servers, as in the C library.
const SERVERS_MAX: usize = 3;
/// The maximum size of a UDP response.
const DATAGRAM_MAX: usize = 4096;

/// An SRV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SrvRecord {
    /// The priority. Records with lower values are tried first.
    pub priority: u16,
    /// The weight. Among records of equal priority, those with higher values are chosen more often.
    pub weight: u16,
    /// The port on which the target serves.
    pub port: u16,
    /// The host name, without a trailing dot.
    pub target: String,
}

/// A DNS resolver for SRV records.
#[derive(Debug, PartialEq, Eq)]
pub struct Resolver {
    servers: Vec<SocketAddr>,
    /// The search domains, which are appended to a name that is not fully qualified.
    search: Vec<String>,
    ndots: usize,
    timeout: Duration,
    attempts: usize,
}

/// Why a query returned no records.
enum QueryError {
    /// The name has no SRV records.
    NoSuchHost,
    /// A temporary failure. Another server or a later attempt may succeed.
    Retry(String),
}

impl Resolver {
    /// Creates a resolver from this machine's configuration.
    pub fn of_system() -> io::Result<Resolver> {
        match std::fs::read_to_string(Path::new("/etc/resolv.conf")) {
            Ok(text) => Ok(Resolver::parse(&text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Resolver::parse("")),
            Err(error) => Err(error),
        }
    }

    /// Parses the contents of `resolv.conf`. Without a `nameserver` line, localhost is used.
    fn parse(text: &str) -> Resolver {
        let mut resolver = Resolver {
            servers: Vec::new(),
            search: Vec::new(),
            ndots: 1,
            timeout: Duration::from_secs(5),
            attempts: 2,
        };
        for line in text.lines().filter(|line| !line.starts_with(['#', ';'])) {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") if resolver.servers.len() < SERVERS_MAX => {
                    let address = words.next().and_then(|word| word.parse::<IpAddr>().ok());
                    resolver.servers.extend(address.map(|address| SocketAddr::new(address, 53)));
                }
                Some("domain" | "search") => resolver.search = words.map(str::to_owned).collect(),
                Some("options") => words.for_each(|word| resolver.set(word)),
                _ => {}
            }
        }
        if resolver.servers.is_empty() {
            let local = [IpAddr::from(Ipv4Addr::LOCALHOST), IpAddr::from(Ipv6Addr::LOCALHOST)];
            resolver.servers = local.map(|address| SocketAddr::new(address, 53)).to_vec();
        }
        resolver
    }

    fn set(&mut self, option: &str) {
        let Some((name, value)) = option.split_once(':') else { return };
        let Ok(value) = value.parse::<usize>() else { return };
        match name {
            "ndots" => self.ndots = value.min(15),
            "timeout" => self.timeout = Duration::from_secs(value.clamp(1, 60) as u64),
            "attempts" => self.attempts = value.clamp(1, 10),
            _ => {}
        }
    }

    /// Returns the records of `_service._tcp.domain`, in the order in which to try them. Errors
    /// have the texts of Go's resolver.
    pub async fn srv(&self, service: &str, domain: &str) -> Result<Vec<SrvRecord>, String> {
        let name = format!("_{service}._tcp.{domain}");
        let mut reason = "no such host".to_owned();
        for candidate in self.candidates(&name) {
            match self.ask_all(&candidate).await {
                Ok(mut records) => {
                    records.sort_by(|a, b| {
                        let order = |r: &SrvRecord| (r.priority, std::cmp::Reverse(r.weight));
                        order(a).cmp(&order(b)).then_with(|| a.target.cmp(&b.target))
                    });
                    return Ok(records);
                }
                Err(QueryError::NoSuchHost) => {}
                Err(QueryError::Retry(error)) => reason = error,
            }
        }
        let server = self.servers.first().map(|server| format!(" on {server}"));
        Err(format!("lookup {name}{}: {reason}", server.unwrap_or_default()))
    }

    /// Returns the fully qualified names to try for `name`, in order.
    fn candidates(&self, name: &str) -> Vec<String> {
        if let Some(rooted) = name.strip_suffix('.') {
            return vec![rooted.to_owned()];
        }
        let completed = self.search.iter().map(|domain| format!("{name}.{domain}"));
        let plain = std::iter::once(name.to_owned());
        match name.matches('.').count() >= self.ndots {
            true => plain.chain(completed).collect(),
            false => completed.chain(plain).collect(),
        }
    }

    async fn ask_all(&self, name: &str) -> Result<Vec<SrvRecord>, QueryError> {
        let mut last = QueryError::NoSuchHost;
        for _ in 0..self.attempts {
            for server in &self.servers {
                match self.ask(*server, name).await {
                    Err(QueryError::Retry(error)) => last = QueryError::Retry(error),
                    result => return result,
                }
            }
        }
        Err(last)
    }

    async fn ask(&self, server: SocketAddr, name: &str) -> Result<Vec<SrvRecord>, QueryError> {
        let id = rand::rng().random();
        let query = query(id, name).ok_or(QueryError::NoSuchHost)?;
        let retry = |error: io::Error| QueryError::Retry(error.to_string());
        let response = timeout(self.timeout, over_udp(server, &query, id)).await;
        let mut response = response.unwrap_or_else(|_| Err(timed_out())).map_err(retry)?;
        if is_truncated(&response) {
            let whole = timeout(self.timeout, over_tcp(server, &query)).await;
            response = whole.unwrap_or_else(|_| Err(timed_out())).map_err(retry)?;
        }
        read(&response, id, name)
    }
}

fn timed_out() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "i/o timeout")
}

/// Encodes an SRV query. Returns `None` if the name is invalid.
fn query(id: u16, name: &str) -> Option<Vec<u8>> {
    let name = Name::new(name).ok()?;
    let mut packet = Packet::new_query(id);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    let kind = QTYPE::TYPE(TYPE::SRV);
    let class = QCLASS::CLASS(CLASS::IN);
    packet.questions.push(Question::new(name, kind, class, false));
    packet.build_bytes_vec().ok()
}

/// Sends a query over UDP and waits for the response, ignoring datagrams with another ID.
async fn over_udp(server: SocketAddr, query: &[u8], id: u16) -> io::Result<Vec<u8>> {
    let local = match server {
        SocketAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        SocketAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    let socket = UdpSocket::bind((local, 0)).await?;
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut buffer = vec![0; DATAGRAM_MAX];
    loop {
        let length = socket.recv(&mut buffer).await?;
        let datagram = &buffer[..length];
        if datagram.starts_with(&id.to_be_bytes()) {
            return Ok(datagram.to_vec());
        }
    }
}

/// Sends a query over TCP, where each message has a length prefix.
async fn over_tcp(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(query.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), query].concat()).await?;
    let mut response = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut response).await?;
    Ok(response)
}

fn is_truncated(response: &[u8]) -> bool {
    const TRUNCATED: u8 = 2;
    response.get(2).is_some_and(|flags| flags & TRUNCATED != 0)
}

/// Validates a response and returns its SRV records.
fn read(response: &[u8], id: u16, name: &str) -> Result<Vec<SrvRecord>, QueryError> {
    let broken = || QueryError::Retry("cannot unmarshal DNS message".to_owned());
    let packet = Packet::parse(response).map_err(|_| broken())?;
    let asked = packet.questions.first().map(|question| question.qname.to_string());
    let is_ours = asked.is_some_and(|asked| asked.eq_ignore_ascii_case(name));
    if packet.id() != id || !packet.has_flags(PacketFlag::RESPONSE) || !is_ours {
        return Err(broken());
    }
    match packet.rcode() {
        RCODE::NoError => {}
        RCODE::NameError => return Err(QueryError::NoSuchHost),
        _ => return Err(QueryError::Retry("server misbehaving".to_owned())),
    }
    let records: Vec<SrvRecord> = packet.answers.iter().filter_map(record).collect();
    if records.is_empty() { Err(QueryError::NoSuchHost) } else { Ok(records) }
}

/// Converts a resource record if it is an SRV record with a valid target. A response may also
/// contain aliases.
fn record(response: &simple_dns::ResourceRecord<'_>) -> Option<SrvRecord> {
    let RData::SRV(srv) = &response.rdata else { return None };
    let target = srv.target.to_string();
    let is_host = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let is_valid = !target.is_empty() && target.bytes().all(is_host);
    let priority = srv.priority;
    let weight = srv.weight;
    let port = srv.port;
    is_valid.then_some(SrvRecord { priority, weight, port, target })
}

#[cfg(test)]
mod tests;
