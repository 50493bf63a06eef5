//! Getting an image from a peer: over the port for clients, as `etcdctl snapshot save` does.

use std::{
    fs::File,
    io::Write,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use api::{
    error::Error,
    etcdserverpb::{MemberAddRequest, MemberListRequest, MemberRemoveRequest, StatusRequest},
    ids::{ClusterId, MemberId},
};
use client::{
    client::Client,
    config::{Config, Credentials},
    endpoint::Endpoint,
};
use datadir::{DataDir, Roster};
use go_flags::exit::Failure;
use repair::standing::Peer;

use crate::{
    console,
    exit::{chain, io},
    progress::Progress,
};

const PLACE: &str = "utl/rebuild/fetch.rs";
/// How long a member may take to answer at all.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// How long the others may take to be a healthy cluster, which changes its members.
const HEALTHY_LIMIT: Duration = Duration::from_secs(15);

/// Where the other members are, and how they are spoken to.
#[derive(Clone, Debug, Default)]
pub struct Peers {
    /// Endpoints for clients, tried in order.
    pub endpoints: String,
    /// The authority that peers' certificates are checked with.
    pub ca: Option<PathBuf>,
    /// The certificate and key to show.
    pub key_pair: Option<(PathBuf, PathBuf)>,
    /// `name:password` of a user who may take snapshots.
    pub user: Option<String>,
}

impl Peers {
    fn config(&self, endpoint: Endpoint) -> Result<Config, Failure> {
        let mut config = Config::new(vec![endpoint]);
        config.dial_timeout = Some(ANSWER_LIMIT);
        if self.ca.is_some() || self.key_pair.is_some() {
            let options = tls::ClientOptions {
                trusted_ca_file: self.ca.clone(),
                key_pair: self.key_pair.clone(),
                ..tls::ClientOptions::default()
            };
            config.tls = Some(client::config::connector(options).map_err(Failure::error)?);
        }
        if let Some(user) = &self.user {
            let Some((name, password)) = user.split_once(':') else {
                return Err(Failure::bad_args("invalid --user: expected name:password"));
            };
            let (name, password) = (name.to_owned(), password.to_owned());
            config.credentials = Some(Credentials::Password { name, password });
        }
        Ok(config)
    }
}

/// Writes the image of the first peer that gives one to `path`.
pub(super) fn fetch(peers: &Peers, own: (ClusterId, MemberId), path: &Path) -> Result<(), Failure> {
    first(peers, own, async |client| download(&client, path).await)
}

/// The member that is replaced.
pub(super) struct Leaving<'a> {
    pub(super) dir: &'a DataDir,
    pub(super) member: MemberId,
    /// Its peer URLs, if the operator has named them.
    pub(super) urls: &'a [String],
    /// Whether the new member is a learner, whatever the old one was.
    pub(super) as_learner: bool,
}

/// Makes a new member of an old one at the first peer that does, and writes its image to `path`;
/// returns the new id.
pub(super) fn exchange(
    peers: &Peers,
    cluster: ClusterId,
    old: &Leaving,
    path: &Path,
) -> Result<MemberId, Failure> {
    let mut removed = false;
    let outcome = first(peers, (cluster, old.member), async |client| {
        let member = readd(&client, old, &mut removed).await?;
        download(&client, path).await?;
        Ok(member)
    });
    let advice =
        "the member has already been removed from the cluster: run this command again to continue";
    outcome.map_err(|failure| match removed {
        true => Failure::error(format!("{failure}; {advice}")),
        false => failure,
    })
}

/// Does something with the first peer that lets it be done.
fn first<T>(
    peers: &Peers,
    own: (ClusterId, MemberId),
    mut act: impl AsyncFnMut(Client) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let endpoints = Endpoint::parse_list(&peers.endpoints);
    if endpoints.is_empty() {
        return Err(Failure::bad_args("--endpoints must contain at least one client URL"));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime
        .map_err(|error| Failure::error(format!("failed to start the async runtime: {error}")))?;
    let mut last = None;
    for endpoint in endpoints {
        let name = endpoint.as_str().to_owned();
        let config = peers.config(endpoint)?;
        let attempt = async { act(connect(config, own).await?).await };
        match runtime.block_on(attempt) {
            Ok(done) => return Ok(done),
            Err(failure) => {
                let fields =
                    [("endpoint", name.into()), ("error", failure.message().to_owned().into())];
                console::warn(PLACE, "failed to get a snapshot from this peer", &fields);
                last = Some(failure);
            }
        }
    }
    Err(last.expect("there was an endpoint"))
}

fn failed(error: client::error::Error) -> Failure {
    Failure::error(error.message())
}

/// A client of a member of the same cluster that is not this one.
async fn connect(
    config: Config,
    (cluster, member): (ClusterId, MemberId),
) -> Result<Client, Failure> {
    let client = Client::with_proxy(config, None).await.map_err(failed)?;
    let status = client.with_timeout(ANSWER_LIMIT).status(StatusRequest {}).await;
    let header = status.map_err(failed)?.header.unwrap_or_default();
    if header.cluster_id != cluster.0 {
        let other = ClusterId(header.cluster_id);
        return Err(Failure::error(format!(
            "the peer belongs to cluster {other}, not to {cluster}; if the cluster was \
             recovered, first run `etcdutl recover` on this data directory to mark it as \
             superseded"
        )));
    }
    if header.member_id == member.0 {
        return Err(Failure::error(
            "the endpoint belongs to the member being rebuilt; use another member's endpoint",
        ));
    }
    Ok(client)
}

/// Removes the member and adds one with its addresses, as far as that is not done; returns the new id.
async fn readd(
    client: &Client,
    old: &Leaving<'_>,
    removed: &mut bool,
) -> Result<MemberId, Failure> {
    let (client, member) = (|| client.with_timeout(ANSWER_LIMIT), old.member);
    let list = client().member_list(MemberListRequest { linearizable: true }).await;
    let members = list.map_err(failed)?.members.into_iter();
    let mut members: Vec<Peer> = members
        .map(|m| Peer { id: m.id, name: m.name, urls: m.peer_urls, is_learner: m.is_learner })
        .collect();
    if let Some(at) = members.iter().position(|known| known.id == member.0) {
        old.dir.write(&Roster(members.clone())).map_err(chain)?;
        let request = MemberRemoveRequest { id: members.remove(at).id };
        patiently(async || client().member_remove(request).await).await?;
        *removed = true;
    }
    let was = old.dir.roster().into_iter().find(|known| known.id == member.0).unwrap_or_default();
    let peer_urls = if old.urls.is_empty() { was.urls } else { old.urls.to_vec() };
    if peer_urls.is_empty() {
        let advice = "specify its peer URLs with --peer-urls";
        return Err(Failure::error(format!(
            "member {member} is no longer part of the cluster: {advice}"
        )));
    }
    if let Some(there) =
        members.iter().find(|known| known.urls.iter().any(|url| peer_urls.contains(url)))
    {
        let id = MemberId(there.id);
        return match there.name.is_empty() {
            true => Ok(id),
            false => Err(Failure::error(format!(
                "member {member} has already been replaced by member {id}, which has started"
            ))),
        };
    }
    let request = MemberAddRequest { peer_urls, is_learner: was.is_learner || old.as_learner };
    let added = patiently(async || client().member_add(request.clone()).await).await?;
    let added = added.member.unwrap_or_default();
    let fields =
        [("old-id", member.to_string().into()), ("new-id", MemberId(added.id).to_string().into())];
    console::info(PLACE, "added the member with a new ID", &fields);
    Ok(MemberId(added.id))
}

/// Calls again while the members have not been connected with each other for long enough.
async fn patiently<T>(
    mut call: impl AsyncFnMut() -> Result<T, client::error::Error>,
) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match call().await {
            Err(error) if error.is(Error::UnhealthyCluster) && began.elapsed() < HEALTHY_LIMIT => {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
            other => return other.map_err(failed),
        }
    }
}

async fn download(client: &Client, path: &Path) -> Result<(), Failure> {
    let mut answers = client.with_v2_keys().snapshot().await.map_err(failed)?;
    let mut file = File::create(path).map_err(|error| io("create", path, &error))?;
    let mut progress = None;
    while let Some(piece) = answers.next().await.map_err(failed)? {
        let done = piece.blob.len() as u64;
        let progress = progress.get_or_insert_with(|| {
            Progress::new("receiving the snapshot", done + piece.remaining_bytes)
        });
        file.write_all(&piece.blob).map_err(|error| io("write", path, &error))?;
        progress.add(done);
    }
    file.sync_all().map_err(|error| io("sync", path, &error))
}
