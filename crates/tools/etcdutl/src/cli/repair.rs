//! The commands that repair a member or a cluster. None of them is a command of etcd.

use std::path::Path;

use datadir::DataDir;
use go_flags::{
    exit::Failure,
    flag::{Flag, Kind},
};
use repair::plan::Wishes;

use super::{Command, Ended, Invocation, MEMBER_DIR, WAL_DIR, path_of, require, some_path};
use crate::{exit::chain, rebuild, recover};

const CACERT: Flag =
    Flag::new("cacert", Kind::Text, "verify the members' certificates using this CA bundle");
const CERT: Flag = Flag::new(
    "cert",
    Kind::Text,
    "authenticate using this TLS certificate file: a peer certificate for recover, a client certificate for rebuild",
);
const KEY: Flag = Flag::new("key", Kind::Text, "authenticate using this TLS key file");

pub(super) static RECOVER: Command = Command::new(
    "recover --data-dir {data dir} [options]",
    "Recovers a cluster that has lost quorum from its most up-to-date surviving member",
    recover,
)
.flags(&[
    Flag::new(
        "bump-revision",
        Kind::Uint32,
        "Increase the revision by this amount and compact all earlier revisions (use \
         1000000000 for Kubernetes)",
    ),
    CACERT,
    CERT,
    Flag::new(
        "data-dir",
        Kind::Texts,
        "Path to the data directory of a running or stopped member; may be repeated",
    ),
    Flag::new(
        "dry-run",
        Kind::Bool,
        "Show the members and the recovery plan without changing anything",
    ),
    Flag::new(
        "force",
        Kind::Bool,
        "Recover even if the members might still form a quorum, or the data directory was \
         superseded by an earlier recovery",
    ),
    Flag::new(
        "from",
        Kind::Text,
        "Name or ID of the member to recover from (default: the most up-to-date member with \
         intact data)",
    ),
    Flag::new(
        "insecure-skip-tls-verify",
        Kind::Bool,
        "Skip verification of peer certificates, as needed for clusters that use --peer-auto-tls",
    ),
    KEY,
    Flag::new(
        "peer-urls",
        Kind::List,
        "Peer URLs to query in addition to those recorded in the data directories",
    ),
    Flag::new(
        "wal-dir",
        Kind::Texts,
        "Path to the WAL directory of each --data-dir, in the same order; may be repeated",
    ),
    Flag::new("yes", Kind::Bool, "Skip the confirmation prompt"),
]);

fn recover(invocation: &Invocation) -> Result<String, Ended> {
    let flags = invocation.flags();
    let peers = peer_urls(invocation)?;
    if peers.is_empty() {
        require(invocation, &["data-dir"])?;
    }
    let (roots, wals) = (flags.list("data-dir"), flags.list("wal-dir"));
    if !wals.is_empty() && wals.len() != roots.len() {
        return Err(Failure::bad_args("specify one --wal-dir for each --data-dir, or none").into());
    }
    if !invocation.args().is_empty() {
        return Err(Failure::bad_args(
            "recover takes no arguments; repeat --data-dir for each data directory",
        )
        .into());
    }
    let dir = |(at, root)| DataDir::new(Path::new(root), wals.get::<usize>(at).map(Path::new));
    let bump_revision = u32::try_from(flags.uint("bump-revision")).map_err(Failure::bad_args)?;
    let config = recover::Recover {
        dirs: roots.iter().enumerate().map(dir).collect(),
        peers,
        tls: tls::ClientOptions {
            trusted_ca_file: some_path(invocation, "cacert"),
            key_pair: some_path(invocation, "cert").zip(some_path(invocation, "key")),
            insecure_skip_verify: flags.bool("insecure-skip-tls-verify"),
            ..tls::ClientOptions::default()
        },
        from: flags.text("from").to_owned(),
        wishes: Wishes { force: flags.bool("force"), bump_revision, ..Wishes::default() },
        dry_run: flags.bool("dry-run"),
        yes: flags.bool("yes"),
    };
    Ok(recover::recover(&config).map_err(chain)?)
}

fn peer_urls(invocation: &Invocation) -> Result<Vec<String>, Failure> {
    match invocation.flags().list("peer-urls") {
        [] => Ok(Vec::new()),
        urls => membership::urls::parse(urls.iter().map(String::as_str))
            .map_err(|why| Failure::bad_args(format!("--peer-urls: {why}"))),
    }
}

pub(super) static REBUILD: Command = Command::new(
    "rebuild --data-dir {data dir} --endpoints {client URLs}",
    "Rebuilds a stopped member's corrupt backend from a healthy peer",
    rebuild,
)
.flags(&[
    CACERT,
    CERT,
    MEMBER_DIR,
    Flag::new("endpoints", Kind::Text, "Required. Comma-separated client URLs of other members."),
    KEY,
    Flag::new(
        "peer-urls",
        Kind::List,
        "With --replace, the peer URLs to use if the member has already been removed from the \
         cluster",
    ),
    Flag::new(
        "replace",
        Kind::Bool,
        "Rejoin with a new member ID, for a member that has a corrupt WAL or was removed; \
         requires the root role if authentication is enabled",
    ),
    Flag::new(
        "user",
        Kind::Text,
        "Credentials (name:password) of a user with permission to take snapshots",
    ),
    WAL_DIR,
]);

fn rebuild(invocation: &Invocation) -> Result<String, Ended> {
    require(invocation, &["data-dir", "endpoints"])?;
    let flags = invocation.flags();
    let peers = rebuild::Peers {
        endpoints: flags.text("endpoints").to_owned(),
        ca: some_path(invocation, "cacert"),
        key_pair: some_path(invocation, "cert").zip(some_path(invocation, "key")),
        user: Some(flags.text("user").to_owned()).filter(|user| !user.is_empty()),
    };
    let data_dir = path_of(invocation, "data-dir");
    let config = rebuild::Rebuild {
        data_dir,
        wal_dir: some_path(invocation, "wal-dir"),
        peers,
        peer_urls: peer_urls(invocation)?,
    };
    match flags.bool("replace") {
        true => Ok(rebuild::replace(&config)?),
        false => Ok(rebuild::rebuild(&config)?),
    }
}
