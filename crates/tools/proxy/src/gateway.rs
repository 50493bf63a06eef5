//! `etcd gateway`: forwards each TCP connection to one of several members, regardless of its
//! protocol.
//!
//! A member that cannot be reached is skipped until a background attempt to connect succeeds, or
//! until no other member is left.

mod pick;
mod pipes;
mod relay;

use std::{collections::BTreeSet, future::pending, io, net::IpAddr, sync::Arc, time::Duration};

use go_flags::flag::{Flag, Flags, Kind};
use go_text::url::split_host_port;
use pick::{Remote, Remotes};
use pipes::Pipes;
use relay::relay;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use crate::{
    discover::discover,
    report::{ProxyError, notify_ready},
    stop::{self, Stop},
};

const DIAL_TIMEOUT: Duration = Duration::from_secs(20);
/// Idle time after which a connection is probed, and between probes.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// The retry interval if `--retry-delay` is zero.
const DEFAULT_RETRY: Duration = Duration::from_secs(5 * 60);
const MIN_RETRY: Duration = Duration::from_millis(10);

/// The flags of `etcd gateway start`.
pub(crate) const FLAGS: &[Flag] = &[
    Flag::new(
        "discovery-srv",
        Kind::Text,
        "domain whose DNS SRV records list the cluster's endpoints",
    ),
    Flag::new("discovery-srv-name", Kind::Text, "suffix of the SRV service name to look up"),
    Flag::new("endpoints", Kind::List, "comma-separated client endpoints of the cluster")
        .default("127.0.0.1:2379"),
    Flag::new("insecure-discovery", Kind::Bool, "accept endpoints without TLS from SRV records"),
    Flag::new("listen-addr", Kind::Text, "address to listen on for client connections")
        .default("127.0.0.1:23790"),
    Flag::new(
        "retry-delay",
        Kind::Duration,
        "interval between attempts to reconnect to a failed endpoint",
    )
    .default("1m0s"),
    Flag::new(
        "trusted-ca-file",
        Kind::Text,
        "CA file used to verify the endpoints found by --discovery-srv",
    ),
];

/// Runs the gateway until it is stopped or fails.
pub(crate) fn start(flags: &Flags) -> Result<(), ProxyError> {
    logging::Logger::stderr().install();
    let args: Vec<String> =
        std::env::args_os().map(|arg| arg.to_string_lossy().into_owned()).collect();
    tracing::info!(args = %logging::strings(&args), "Running: ");
    stop::block_on(run(flags))
}

async fn run(flags: &Flags) -> Result<(), ProxyError> {
    let found = discover(flags, "trusted-ca-file").await?;
    let remotes = match found.is_empty() {
        true => parse_endpoints(flags.list("endpoints"))?,
        false => found.into_iter().map(|member| Remote::new(member.record)).collect(),
    };
    let address = flags.text("listen-addr");
    check(address, &remotes).await?;
    if remotes.is_empty() {
        return Err(ProxyError::Out("no endpoints found\n".to_owned()));
    }
    let listener =
        tls::listen(address, tls::ListenOptions::default()).await.map_err(ProxyError::of)?;
    let retry = match flags.signed_duration("retry-delay") {
        zero if zero.is_zero() => DEFAULT_RETRY,
        delay => delay.to_std().max(MIN_RETRY),
    };
    stop::serve(async |stop| {
        let addresses: Vec<&str> = remotes.iter().map(|remote| remote.address.as_str()).collect();
        notify_ready();
        tracing::info!(endpoints = %logging::strings(&addresses), "ready to proxy client requests");
        serve(listener, remotes, retry, stop).await
    })
    .await
}

/// Parses `--endpoints` into members of equal priority. The scheme is ignored, and a missing host
/// means localhost.
fn parse_endpoints(endpoints: &[String]) -> Result<Vec<Remote>, ProxyError> {
    let parse = |endpoint: &String| {
        let address = match endpoint.split_once("://") {
            Some((_, rest)) => rest.split(['/', '?', '#']).next().unwrap_or(rest),
            None => endpoint,
        };
        let (host, port) = split_host_port(address)
            .ok_or_else(|| ProxyError::Out(format!("error parsing endpoint {address:?}")))?;
        let host = if host.is_empty() { "localhost" } else { host };
        let digits = port.len() - port.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        Ok(Remote::at(host, port[..digits].parse().unwrap_or(0)))
    };
    endpoints.iter().map(parse).collect()
}

/// Rejects an endpoint that is the gateway itself, which would connect to itself in a loop.
async fn check(listen: &str, remotes: &[Remote]) -> Result<(), ProxyError> {
    let (host, port) = split_host_port(listen)
        .ok_or_else(|| ProxyError::Out(format!("failed to validate listen address: {listen}\n")))?;
    let own = look_up(host)
        .await
        .map_err(|_| ProxyError::Out(format!("failed to resolve listen host: {host}\n")))?;
    for remote in remotes {
        let target = &remote.record.target;
        let theirs = look_up(target)
            .await
            .map_err(|_| ProxyError::Out(format!("failed to resolve endpoint host: {target}\n")))?;
        if remote.record.port.to_string() != port {
            continue;
        }
        if let Some(same) = theirs.intersection(&own).next() {
            return Err(ProxyError::Out(format!(
                "SRV or endpoint ({target}:{port}->{same}:{port}) should not resolve to the \
                 gateway listen addr ({listen})\n"
            )));
        }
    }
    Ok(())
}

/// Accepts connections until the listener fails permanently.
async fn serve(
    listener: TcpListener,
    remotes: Vec<Remote>,
    retry: Duration,
    stop: Stop,
) -> io::Error {
    let remotes = Arc::new(Remotes::new(remotes));
    let pipes = Arc::new(Pipes::new());
    tokio::spawn(monitor(remotes.clone(), retry));
    loop {
        match listener.accept().await {
            Ok((socket, _)) => {
                tokio::spawn(forward(socket, remotes.clone(), pipes.clone(), retry, stop.clone()));
            }
            Err(error) if is_permanent(&error) => return error,
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

fn is_permanent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::NotConnected)
}

/// Connects to a member, and copies data in both directions until both sides have closed.
async fn forward(
    mut client: TcpStream,
    remotes: Arc<Remotes>,
    pipes: Arc<Pipes>,
    retry: Duration,
    stop: Stop,
) {
    let Some(mut member) = connect(&remotes, retry).await else { return };
    tune(&client);
    let (from_client, to_client) = client.split();
    let (from_member, to_member) = member.split();
    let requests = relay(from_client, to_member, &pipes, pending());
    let responses = relay(from_member, to_client, &pipes, stop.clone().begun());
    tokio::join!(requests, responses);
}

/// Connects to an active member or, if there is none, to the first that has returned.
async fn connect(remotes: &Remotes, retry: Duration) -> Option<TcpStream> {
    let pick = || remotes.pick(&mut rand::rng());
    while let Some(remote) = pick() {
        match dial(&remote.address).await {
            Ok(socket) => return Some(socket),
            Err(error) => {
                remote.set_active(false);
                let interval = config::GoDuration::from_millis(retry.as_millis() as i64);
                tracing::warn!(address = remote.address, %interval, %error, "deactivated endpoint");
            }
        }
    }

    // All are tried at once, so that a silent host delays nothing and every member that has
    // returned gets its share of the later connections.
    let mut attempts: JoinSet<_> = remotes.all.iter().cloned().map(activate).collect();
    while let Some(attempt) = attempts.join_next().await {
        if let Ok(Ok(socket)) = attempt {
            attempts.detach_all();
            return Some(socket);
        }
    }
    None
}

/// Connects to a member, and marks it as active if that succeeds.
async fn activate(remote: Arc<Remote>) -> io::Result<TcpStream> {
    let socket = dial(&remote.address).await?;
    remote.set_active(true);
    tracing::info!(address = remote.address, "activated");
    Ok(socket)
}

async fn dial(address: &str) -> io::Result<TcpStream> {
    let connecting = tokio::time::timeout(DIAL_TIMEOUT, tls::connect_tcp(address));
    let socket = connecting.await.map_err(|_| io::ErrorKind::TimedOut)??;
    tune(&socket);
    Ok(socket)
}

fn tune(socket: &TcpStream) {
    // A connection also works if these options cannot be set.
    let _ = socket.set_nodelay(true);
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
    let _ = SockRef::from(socket).set_tcp_keepalive(&keepalive);
}

/// Periodically tries to connect to the inactive members.
async fn monitor(remotes: Arc<Remotes>, retry: Duration) {
    loop {
        tokio::time::sleep(retry).await;
        for remote in remotes.inactive() {
            tokio::spawn(async move {
                if let Err(error) = activate(remote.clone()).await {
                    tracing::warn!(
                        address = remote.address,
                        %error,
                        "failed to activate endpoint (stay inactive for another interval)"
                    );
                }
            });
        }
    }
}

async fn look_up(host: &str) -> io::Result<BTreeSet<IpAddr>> {
    if host.is_empty() {
        return Err(io::Error::new(io::ErrorKind::NotFound, "no such host"));
    }
    let found = tokio::net::lookup_host((host, 0)).await?;
    Ok(found.map(|address| address.ip()).collect())
}
