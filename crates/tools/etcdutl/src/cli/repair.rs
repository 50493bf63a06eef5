//! The commands that repair a member or a cluster. etcd has none of them.

use std::path::Path;

use api::ids::ClusterId;
use client::endpoint::Endpoint;
use datadir::DataDir;
use go_flags::{
    exit::Failure,
    flag::{Flag, Kind},
    format::Format,
    prompt,
};
use membership::InitialCluster;

use super::{
    Command, CommandError, Invocation, MEMBER_DIR, format, path_of, require, some_path, timeout,
};
use crate::{certificates::Certificates, exit::chain, lost_writes, rebuild, recover, resize};

const WAL_DIR: Flag = Flag::new(
    "wal-dir",
    Kind::Text,
    "Path to the WAL directory (default: the one that the member last used)",
);
const SKIP_VERIFY: Flag = Flag::new(
    "insecure-skip-tls-verify",
    Kind::Bool,
    "Skip verification of the members' certificates (default: only if the member used auto TLS)",
);
const CACERT: Flag = Flag::new(
    "cacert",
    Kind::Text,
    "verify the members' certificates using this CA bundle (default: the member's own)",
);
const CERT: Flag = Flag::new(
    "cert",
    Kind::Text,
    "authenticate using this TLS certificate file: a client certificate for rebuild, and otherwise a peer certificate (default: the member's own)",
);
const KEY: Flag = Flag::new("key", Kind::Text, "authenticate using this TLS key file");

pub(super) static RECOVER: Command = Command::new(
    "recover --data-dir {data dir} [options]",
    "Recovers a cluster that has lost quorum from its most up-to-date surviving member",
    recover,
)
.flags(&[
    Flag::new(
        "assume-down",
        Kind::Bool,
        "Treat members that accept connections but do not report their Raft state as down",
    ),
    Flag::new(
        "bump-revision",
        Kind::Uint32,
        "Increase the revision by at least this amount and compact all earlier revisions; 0 keeps \
         the revision (default: start above all earlier revisions if later ones are known to \
         exist, or if there are Kubernetes keys and writes may be lost)",
    ),
    CACERT,
    CERT,
    Flag::new(
        "data-dir",
        Kind::Texts,
        "Path to the data directory of a running or stopped member; may be repeated",
    ),
    Flag::new(
        "drop-corrupt-rows",
        Kind::Bool,
        "Allow a survivor with corrupt rows; the rows are named and dropped",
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
         superseded by an earlier recovery; implies --assume-down and --drop-corrupt-rows",
    ),
    Flag::new(
        "from",
        Kind::Text,
        "Name or ID of the member to recover from (default: the most up-to-date member with \
         intact data)",
    ),
    SKIP_VERIFY,
    KEY,
    Flag::new(
        "overrule",
        Kind::Text,
        "ID of a cluster that has superseded this member, or that it waits for; that cluster \
         stops, and its writes are lost",
    ),
    Flag::new(
        "peer-urls",
        Kind::List,
        "Peer URLs to query in addition to those recorded in the data directories",
    ),
    Flag::new(
        "wal-dir",
        Kind::Texts,
        "Path to the WAL directory of each --data-dir, in the same order (default: the one that each member last used)",
    ),
    Flag::new("yes", Kind::Bool, "Skip the confirmation prompt"),
]);

fn recover(invocation: &Invocation) -> Result<String, CommandError> {
    let flags = &invocation.flags;
    let peers = peer_urls(invocation)?;
    if peers.is_empty() {
        require(invocation, &["data-dir"])?;
    }
    let roots = flags.list("data-dir");
    let wals = flags.list("wal-dir");
    if !wals.is_empty() && wals.len() != roots.len() {
        return Err(Failure::bad_args("specify one --wal-dir for each --data-dir, or none").into());
    }
    if !invocation.args.is_empty() {
        return Err(Failure::bad_args(
            "recover takes no arguments; repeat --data-dir for each data directory",
        )
        .into());
    }

    let dir = |(at, root)| DataDir::locate(Path::new(root), wals.get::<usize>(at).map(Path::new));
    let dirs: anyhow::Result<_> = roots.iter().enumerate().map(dir).collect();
    let bump_revision = u32::try_from(flags.uint("bump-revision")).map_err(Failure::bad_args)?;
    let overrule = flags
        .changed("overrule")
        .then(|| u64::from_str_radix(flags.text("overrule"), 16).map(ClusterId));
    let overrule = overrule.transpose().map_err(|_| {
        Failure::bad_args("invalid --overrule: expected a cluster ID in hexadecimal")
    })?;

    let config = recover::Recover {
        dirs: dirs.map_err(chain)?,
        peers,
        force: flags.bool("force"),
        overrule,
        timeout: timeout(invocation),
        certificates: certificates(invocation)?,
        from: flags.text("from").to_owned(),
        bump_revision: flags.changed("bump-revision").then_some(bump_revision),
        drop_corrupt_rows: flags.bool("drop-corrupt-rows"),
        assume_down: flags.bool("assume-down"),
        dry_run: flags.bool("dry-run"),
        yes: flags.bool("yes"),
    };
    Ok(recover::recover(&config).map_err(chain)?)
}

/// Returns the directories that `--data-dir` and `--wal-dir` name.
pub(super) fn data_dir(invocation: &Invocation) -> Result<DataDir, Failure> {
    let wal = some_path(invocation, "wal-dir");
    DataDir::locate(&path_of(invocation, "data-dir"), wal.as_deref()).map_err(chain)
}

fn certificates(invocation: &Invocation) -> Result<Certificates, Failure> {
    let cert = some_path(invocation, "cert");
    let key = some_path(invocation, "key");
    if cert.is_some() != key.is_some() {
        return Err(Failure::bad_args("specify both --cert and --key, or neither"));
    }
    let skip_verify = invocation.flags.bool("insecure-skip-tls-verify");
    Ok(Certificates::from_flags(some_path(invocation, "cacert"), cert.zip(key), skip_verify))
}

fn peer_urls(invocation: &Invocation) -> Result<Vec<String>, Failure> {
    match invocation.flags.list("peer-urls") {
        [] => Ok(Vec::new()),
        urls => membership::urls::parse(urls.iter().map(String::as_str))
            .map_err(|why| Failure::bad_args(format!("--peer-urls: {why}"))),
    }
}

pub(super) static REBUILD: Command = Command::new(
    "rebuild --data-dir {data dir} [options]",
    "Rebuilds a stopped member's corrupt backend from a healthy peer, or from its own files",
    rebuild,
)
.long(
    "Rebuilds a stopped member's corrupt backend from a healthy peer, or from its own files.\n\
     Where flags are absent, it connects with the member's own certificates. If those do not suffice, \
     it uses\nETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY, and then ETCDCTL_USER and \
     ETCDCTL_PASSWORD.",
)
.flags(&[
    CACERT,
    CERT,
    MEMBER_DIR,
    Flag::new(
        "discard-writes",
        Kind::Bool,
        "With --replace, rejoin even if this member has writes that the recovered cluster lacks",
    ),
    Flag::new(
        "endpoints",
        Kind::Text,
        "Comma-separated client URLs of other members (default: those that the members report)",
    ),
    SKIP_VERIFY,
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
        "Rejoin with a new member ID, for a member that has a corrupt WAL, was removed, or was left out of a recovery; \
         requires the root role if authentication is enabled",
    ),
    Flag::new(
        "user",
        Kind::Text,
        "Credentials (name[:password]) of a user with the root role; prompts for a missing password",
    ),
    WAL_DIR,
]);

fn rebuild(invocation: &Invocation) -> Result<String, CommandError> {
    require(invocation, &["data-dir"])?;
    let flags = &invocation.flags;
    if flags.bool("discard-writes") && !flags.bool("replace") {
        return Err(Failure::bad_args("--discard-writes requires --replace").into());
    }
    let mut endpoints = Endpoint::parse_list(flags.text("endpoints"));
    endpoints.retain(|endpoint| !endpoint.as_str().is_empty());
    if flags.changed("endpoints") && endpoints.is_empty() {
        return Err(Failure::bad_args("--endpoints must contain at least one client URL").into());
    }

    let user = Some(flags.text("user")).filter(|user| !user.is_empty());
    let user = user.map(|user| prompt::name_and_password("Password: ", user));
    let key_pair =
        variable("CERT").zip(variable("KEY")).map(|(cert, key)| (cert.into(), key.into()));
    let mut config = rebuild::Rebuild {
        dir: data_dir(invocation)?,
        endpoints,
        certificates: certificates(invocation)?,
        exported: Certificates::from_flags(variable("CACERT").map(Into::into), key_pair, false),
        was_denied: false,
        user: user.transpose().map_err(Failure::error)?,
        peer_urls: peer_urls(invocation)?,
        discard_writes: flags.bool("discard-writes"),
        timeout: timeout(invocation),
    };
    let run = if flags.bool("replace") { rebuild::replace } else { rebuild::rebuild };
    let mut outcome = run(&config);

    // The variables may be those of a lesser user, so they must not displace what works.
    let is_identified = flags.changed("cert") || flags.changed("user");
    config.was_denied =
        !is_identified && outcome.as_ref().is_err_and(|it| it.is::<rebuild::Denied>());
    // As with etcdctl, the exported CA must vouch for a server that gets the exported password.
    config.certificates = config.certificates.or_given(&config.exported);
    if config.was_denied && variable("CERT").is_some() {
        outcome = run(&config);
    }
    if let Some(user) = variable("USER").filter(|_| config.was_denied && outcome.is_err()) {
        config.user = Some(match variable("PASSWORD") {
            Some(password) => (user, password),
            None => prompt::name_and_password("Password: ", &user).map_err(Failure::error)?,
        });
        // The earlier attempt may have changed the membership, which only its error says.
        let earlier = outcome.err().filter(|it| !it.is::<rebuild::Denied>());
        outcome = run(&config).map_err(|last| match earlier {
            Some(earlier) => anyhow::anyhow!("{earlier:#}\nwith ETCDCTL_USER: {last:#}"),
            None => last,
        });
    }
    Ok(outcome.map_err(chain)?)
}

/// Returns one of etcdctl's environment variables, unless it is empty.
fn variable(name: &str) -> Option<String> {
    std::env::var(format!("ETCDCTL_{name}")).ok().filter(|value| !value.is_empty())
}

pub(super) static LOST_WRITES: Command = Command::new(
    "lost-writes --data-dir {data dir}",
    "Lists the writes that a stopped member has and its recovered cluster lacks, or all of an outdated one",
    |invocation| {
        require(invocation, &["data-dir"])?;
        let dir = data_dir(invocation)?;
        let certificates = certificates(invocation)?;
        let as_json = match format(invocation)? {
            Format::Json => true,
            Format::Simple => false,
            _ => return Err(Failure::bad_args("--write-out must be simple or json").into()),
        };
        Ok(lost_writes::list(&dir, &certificates, as_json, timeout(invocation)).map_err(chain)?)
    },
)
.flags(&[CACERT, CERT, MEMBER_DIR, SKIP_VERIFY, KEY, WAL_DIR]);

pub(super) static RESIZE: Command = Command::new(
    "resize --initial-cluster {members} [options]",
    "Removes the members that are not listed from a cluster that runs with --auto-membership",
    resize,
)
.flags(&[
    Flag::new("cacert", Kind::Text, "verify the members' peer certificates using this CA bundle"),
    Flag::new("cert", Kind::Text, "authenticate using this peer certificate file"),
    Flag::new(
        "if-running",
        Kind::Bool,
        "Succeed if no member reports a cluster, unless a host in --peer-urls exists and does not \
         respond",
    ),
    Flag::new(
        "initial-cluster",
        Kind::Text,
        "Required. All members that stay or may join, as NAME=PEER_URL,...",
    ),
    Flag::new(
        "insecure-skip-tls-verify",
        Kind::Bool,
        "Skip verification of the members' certificates",
    ),
    KEY,
    Flag::new("peer-urls", Kind::List, "Peer URLs at which members that are not listed may run"),
    Flag::new(
        "restore-from",
        Kind::Text,
        "Fail if a member runs without this --restore-from, since it would not start with it",
    ),
]);

fn resize(invocation: &Invocation) -> Result<String, CommandError> {
    require(invocation, &["initial-cluster"])?;
    let list = InitialCluster::parse(invocation.flags.text("initial-cluster"))
        .map_err(|why| Failure::bad_args(format!("--initial-cluster: {why}")))?;
    // A space after a comma would otherwise remove the rest of the list from the cluster.
    if list.iter().next().is_none() || !invocation.args.is_empty() {
        let usage = "list the members in --initial-cluster, separated by commas without spaces";
        return Err(Failure::bad_args(usage).into());
    }
    let config = resize::Resize {
        list,
        unlisted: peer_urls(invocation)?,
        if_running: invocation.flags.bool("if-running"),
        restore_from: invocation.flags.text("restore-from").to_owned(),
        certificates: certificates(invocation)?,
        timeout: timeout(invocation),
    };
    Ok(resize::resize(&config).map_err(chain)?)
}
