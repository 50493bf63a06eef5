//! Connects to another member's client port, and downloads a snapshot as `etcdctl snapshot save`
//! does.

use std::{cmp::Reverse, fs::File, io::Write, path::Path, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use api::{
    etcdserverpb::StatusRequest,
    ids::{ClusterId, MemberId},
};
use client::{
    client::Client,
    config::{Config, Credentials},
    endpoint::{Address, Endpoint, Security},
};
use datadir::{Fence, TlsFiles};
use go_flags::progress::{Progress, Step};
use repair::reports::MemberReport;
use tokio::io::AsyncReadExt;

use super::{
    Rebuild,
    advice::{Advice, Etcdctl, is_denied, is_unavailable},
};
use crate::{
    certificates::Certificates,
    peer_query::{PeerQuery, Reply},
};

/// The time for a member to respond.
pub(super) const RESPONSE_LIMIT: Duration = Duration::from_secs(10);
/// The time for a server to reject a client certificate, which TLS 1.3 does after the handshake.
const REJECTION_WAIT: Duration = Duration::from_millis(300);

/// Connects to the other members. It reads the TLS files, so it is created before the thread acts
/// as the data dir's owner.
pub(super) struct Dialer<'a> {
    config: &'a Rebuild,
    pub(super) peer_ports: PeerQuery,
    /// The choices of TLS files for client ports, best first.
    choices: Vec<(Certificates, Result<tls::Connector>)>,
    pub(super) advice: Advice<'a>,
    runtime: tokio::runtime::Runtime,
}

/// A connection to another member.
pub(super) struct Source<'a> {
    pub(super) client: Client,
    pub(super) cluster: ClusterId,
    pub(super) etcdctl: Etcdctl,
    dialer: &'a Dialer<'a>,
}

impl<'a> Dialer<'a> {
    /// `words` is the subcommand with its flags, for messages.
    pub(super) fn new(config: &'a Rebuild, words: &str) -> Result<Dialer<'a>> {
        let given = &config.certificates;
        let dir = &config.dir;
        let mut choices = Vec::new();
        if let Some(record) = dir.record().filter(|record| record.client_tls != TlsFiles::default())
        {
            // A server certificate may not be valid for clients, whereas one CA often signs both
            // kinds.
            let with_peer_key =
                TlsFiles { key_pair: record.peer_tls.key_pair, ..record.client_tls.clone() };
            choices = vec![given.or(record.client_tls), given.or(with_peer_key)];
        }
        if choices.is_empty() || !given.is_empty() {
            choices.push(given.clone());
        }
        if !config.exported.is_empty() {
            let recorded = dir.record().map(|record| record.client_tls).unwrap_or_default();
            choices.push(given.or_given(&config.exported).or(recorded));
        }
        choices.dedup();

        let options = tls::ClientOptions { protocols: vec![tls::HTTP2], ..Default::default() };
        let open = |choice: Certificates| {
            let connector = choice.connector(Some(dir), options.clone());
            (choice, connector)
        };

        // The flags name client certificates. They serve for peer ports only if nothing is
        // recorded.
        let for_peers = if dir.record().is_some() { &Certificates::default() } else { given };
        Ok(Dialer {
            config,
            peer_ports: PeerQuery::new(for_peers, Some(dir))?,
            choices: choices.into_iter().map(open).collect(),
            advice: Advice::new(config, words),
            runtime: tokio::runtime::Builder::new_current_thread().enable_all().build()?,
        })
    }

    /// Returns the client URLs from the flags, or else those that the other members report. Each
    /// has the ID of the member that must respond there, or 0 if any may.
    fn endpoints(&self, own: MemberId, former: &[String]) -> Result<Vec<(Endpoint, MemberId)>> {
        if !self.config.endpoints.is_empty() {
            return Ok(self.config.endpoints.iter().map(|it| (it.clone(), MemberId(0))).collect());
        }

        let mark = self.config.dir.read::<Fence>()?.unwrap_or_default();
        let others = self.config.dir.known_members().into_iter().filter(|peer| peer.id != own);
        let mut queried: Vec<String> =
            others.flat_map(|peer| peer.urls).chain(mark.peer_urls).collect();
        queried.extend_from_slice(former);
        queried.sort_unstable();
        queried.dedup();

        let (reports, failures) = self.ask_voters(&queried);
        let mut urls: Vec<(&String, MemberId)> = Vec::new();
        for one in &reports {
            let reported = one.client_urls.get(&one.member).into_iter().flatten();
            urls.extend(reported.map(|url| (url, one.member)));
        }
        for url in &mark.client_urls {
            if urls.iter().all(|(known, _)| *known != url) {
                urls.push((url, MemberId(0)));
            }
        }

        ensure!(
            !urls.is_empty() || !queried.is_empty(),
            "the data directory lists no other member: specify the client URL of one with \
             --endpoints"
        );
        ensure!(
            !urls.is_empty(),
            "no other member reported its client URL ({}): start another member, or specify its \
             client URL with --endpoints",
            failures.join("; ")
        );
        Ok(urls.into_iter().map(|(url, member)| (Endpoint::parse(url), member)).collect())
    }

    /// Returns the reports of the running voters at these peer URLs, best source first, and for
    /// each URL the reason to print if no client URL is found.
    fn ask_voters(&self, urls: &[String]) -> (Vec<MemberReport>, Vec<String>) {
        let mut reports = Vec::new();
        let mut failures = Vec::new();
        for (reply, url) in self.peer_ports.ask(urls).into_iter().zip(urls) {
            let why = match reply {
                Reply::Reported(one) if !one.is_running() => "it has not started".into(),
                // A learner serves no snapshot.
                Reply::Reported(one) if one.own().is_none_or(|own| own.is_learner) => {
                    "it is not a voting member".into()
                }
                Reply::Reported(one) => {
                    reports.push(*one);
                    "it has not published a client URL".into()
                }
                Reply::Unreachable => "it is unreachable".into(),
                Reply::Stalled => "it did not respond".into(),
                Reply::Failed(why) => why,
            };
            failures.push(format!("{url}: {why}"));
        }

        // A member without quorum has only applied committed entries, so its snapshot is valid too.
        // Stopping the member that is to be rebuilt may have cost the quorum, or started an
        // election.
        reports.sort_by_key(|one| {
            (Reverse(one.removed.len()), one.fault.is_some(), !one.has_quorum())
        });
        (reports, failures)
    }

    /// Runs `work` with one member after another, until it succeeds. `former` are peer URLs to
    /// query besides those of the current members.
    pub(super) fn with_first<T>(
        &self,
        own: MemberId,
        former: &[String],
        mut work: impl FnMut(&Source) -> Result<T>,
    ) -> Result<T> {
        let mut failures = Vec::new();
        let mut has_connected = false;
        for (endpoint, member) in self.endpoints(own, former)? {
            let source = self.connect(&endpoint, member, own);
            has_connected |= source.is_ok();
            match source.and_then(|source| work(&source)) {
                Ok(done) => return Ok(done),
                Err(error) if is_final(&error) => return Err(error),
                Err(error) => failures.push(format!("{}: {error:#}", endpoint.as_str())),
            }
        }
        if !has_connected && self.config.endpoints.is_empty() {
            let hint = "if these URLs do not lead to the other members from this host, specify the \
                        address of one with --endpoints";
            failures.push(hint.to_owned());
        }
        bail!("{}", failures.join("\n"))
    }

    fn connect(&self, endpoint: &Endpoint, member: MemberId, own: MemberId) -> Result<Source<'_>> {
        let _step = Step::begin(format!("Connecting to {}", endpoint.as_str()));
        let mut config = Config::new(vec![endpoint.clone()]);
        config.dial_timeout = Some(RESPONSE_LIMIT);
        let mut etcdctl = Etcdctl(vec![("endpoints", endpoint.as_str().to_owned())]);
        if let Some((certificates, connector)) = self.runtime.block_on(self.choose(endpoint))? {
            config.tls = Some(connector.clone());
            etcdctl.0.extend(certificates.for_etcdctl().settings());
        }
        if let Some((name, password)) = self.config.user.clone() {
            let expects_tls = self.config.was_denied && !self.config.exported.is_empty();
            ensure!(
                config.tls.is_some() || !expects_tls || !self.config.endpoints.is_empty(),
                "TLS files are exported, so ETCDCTL_USER is sent in plain text only to a URL in \
                 --endpoints"
            );
            etcdctl.0.push(("user", name.clone()));
            config.credentials = Some(Credentials::Password { name, password });
        }

        let (client, status) = self.call(&etcdctl, async {
            let client = Client::with_proxy(config, None).await?.pinned_to(member.0);
            let status = client.with_timeout(RESPONSE_LIMIT).status(StatusRequest {}).await?;
            Ok((client, status))
        })?;
        let header = status.header.unwrap_or_default();
        ensure!(
            header.member_id != own.0,
            "the endpoint belongs to the member being rebuilt; use another member's endpoint"
        );
        Ok(Source { client, cluster: ClusterId(header.cluster_id), etcdctl, dialer: self })
    }

    /// Returns the first TLS files that the endpoint accepts, or `None` if it does not use TLS.
    async fn choose(
        &self,
        endpoint: &Endpoint,
    ) -> Result<Option<(&Certificates, &tls::Connector)>> {
        let is_configured = !self.config.certificates.or_given(&self.config.exported).is_empty();
        if endpoint.security == Security::Plain
            || (endpoint.security == Security::Optional && !is_configured)
        {
            let plain = tls::Connector::plain(&tls::ClientOptions::default());
            dial(&plain, tls::Scheme::Plain, endpoint).await?;
            return Ok(None);
        }

        let mut first = None;
        for (certificates, connector) in &self.choices {
            let failure = match connector {
                Err(error) => format!("{error:#}"),
                Ok(connector) => match rejection(connector, endpoint).await? {
                    Some(failure) => failure,
                    None => return Ok(Some((certificates, connector))),
                },
            };
            first.get_or_insert(failure);
        }
        let plain = match endpoint.security {
            Security::Optional => {
                ". If the member does not use TLS, write http:// before its address, or unset \
                 ETCDCTL_CACERT and ETCDCTL_CERT"
            }
            _ => "",
        };
        bail!(
            "the TLS connection failed: {}; specify the CA and a client certificate with \
             --cacert, --cert and --key{plain}",
            first.unwrap_or_default()
        )
    }

    /// Runs a request, and adds the cause or the next step to its error.
    fn call<T>(
        &self,
        etcdctl: &Etcdctl,
        request: impl Future<Output = Result<T, client::error::Error>>,
    ) -> Result<T> {
        self.runtime.block_on(request).map_err(|error| match &error {
            client::error::Error::DeadlineExceeded { connecting: Some(why) } => {
                anyhow!("failed to connect: {why}")
            }
            _ if is_unavailable(&error) => anyhow!(
                "the member did not respond in time, so the cluster may have no quorum: check it \
                 with `{}`",
                etcdctl.command("doctor")
            ),
            _ if is_denied(&error) => {
                let refusal = format!("{}: {}", error.message(), self.advice.as_root());
                anyhow!(Denied(Refused(refusal)))
            }
            _ => anyhow!(error),
        })
    }
}

/// Returns why the endpoint rejects these TLS files, if it does. Fails if it cannot be reached.
async fn rejection(connector: &tls::Connector, endpoint: &Endpoint) -> Result<Option<String>> {
    let mut stream = match dial(connector, tls::Scheme::Tls, endpoint).await {
        Err(error @ (tls::Error::Dial { .. } | tls::Error::DialTimeout(_))) => bail!(error),
        Err(error) => return Ok(Some(error.to_string())),
        Ok(stream) => stream,
    };

    Ok(match tokio::time::timeout(REJECTION_WAIT, stream.read(&mut [0])).await {
        Ok(Err(error)) => Some(format!("the server rejected the client certificate: {error}")),
        Ok(Ok(0)) => Some("the server rejected the client certificate".to_owned()),
        _ => None,
    })
}

async fn dial(
    connector: &tls::Connector,
    scheme: tls::Scheme,
    endpoint: &Endpoint,
) -> Result<tls::Stream, tls::Error> {
    match &endpoint.address {
        Address::Unix(path) => {
            connector.with_server_name(endpoint.server_name()).connect_unix(scheme, path).await
        }
        Address::Tcp(address) => {
            let split =
                address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
            let missing = || tls::Error::Dial {
                kind: None,
                is_refused: false,
                is_lookup: false,
                address: address.clone(),
                reason: "missing port in address".to_owned(),
            };
            let (host, port) = split.ok_or_else(missing)?;
            connector.connect(scheme, host, port).await
        }
    }
}

/// A failure that another endpoint would not change.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Refused(pub(super) String);

impl Refused {
    pub(super) fn from(error: anyhow::Error) -> Refused {
        Refused(format!("{error:#}"))
    }
}

impl Source<'_> {
    /// Runs a request, and adds the cause or the next step to its error.
    pub(super) fn call<T>(
        &self,
        request: impl Future<Output = Result<T, client::error::Error>>,
    ) -> Result<T> {
        self.dialer.call(&self.etcdctl, request)
    }

    /// Returns the size of a snapshot, which also shows that this user may take one.
    pub(super) fn snapshot_bytes(&self) -> Result<u64> {
        let _step = Step::begin("Waiting for the peer to prepare a snapshot");
        let first =
            self.call(async { self.client.with_v2_keys().snapshot().await?.next().await })?;
        Ok(first.map_or(0, |chunk| chunk.blob.len() as u64 + chunk.remaining_bytes))
    }

    /// Writes a snapshot to a new file.
    pub(super) fn download(&self, path: &Path) -> Result<()> {
        let failed = || format!("write {}", path.display());
        // If a leftover cannot be removed, creating the file reports it.
        let _ = std::fs::remove_file(path);
        let mut file = File::create_new(path).with_context(failed)?;

        let mut step = Some(Step::begin("Waiting for the peer to send a snapshot"));
        let client = self.client.with_v2_keys();
        let mut chunks = self.call(client.snapshot())?;
        let mut progress = None;
        loop {
            // The peer reads its whole backend before it sends the first chunk.
            let limit = if step.is_some() { Duration::from_secs(3600) } else { 6 * RESPONSE_LIMIT };
            let next = async { tokio::time::timeout(limit, chunks.next()).await.ok().transpose() };
            let next = self.call(next)?.context("the peer stopped sending the snapshot")?;
            let Some(chunk) = next else { return file.sync_all().with_context(failed) };
            step = None;
            let bytes = chunk.blob.len() as u64;
            file.write_all(&chunk.blob).with_context(failed)?;
            let total = bytes + chunk.remaining_bytes;
            progress
                .get_or_insert_with(|| Progress::new("receiving the snapshot", total))
                .add(bytes);
        }
    }
}

/// A refusal that other credentials may avoid.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Denied(Refused);

/// Returns whether another source would fail in the same way.
pub(super) fn is_final(error: &anyhow::Error) -> bool {
    error.is::<Refused>() || error.is::<Denied>()
}
