//! `etcdutl resize`, which has the leader remove the members that a list leaves out. The rules are
//! in `repair::rules::resize`.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use api::ids::ClusterId;
use http::StatusCode;
use membership::InitialCluster;
use rafthttp::url::PeerUrl;
use repair::{
    reports::{MemberReport, Peer},
    rules::{
        leader::is_listed,
        resize::{PATH, Progress, Request, check_address, surplus},
    },
};

use crate::{
    certificates::Certificates,
    peer_query::{PeerQuery, Reply},
};

/// The time for a leader to query all members and commit a change.
const STEP_LIMIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);

/// Why a request has not been decided.
#[derive(Debug, thiserror::Error)]
enum Undecided {
    #[error("no leader has responded; restore the quorum, or run `etcdutl recover`")]
    NoLeader,
    #[error(
        "not all members run with --auto-membership; first enable it with the present list, or use \
         `etcdctl member add` and `etcdctl member remove`"
    )]
    NotAutomatic,
    #[error("--cert must be the peer certificate of a member")]
    Forbidden,
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

pub(crate) struct Resize {
    pub(crate) list: InitialCluster,
    /// The peer URLs at which other members may run.
    pub(crate) unlisted: Vec<String>,
    pub(crate) if_running: bool,
    /// The `--restore-from` that the members are about to get; empty if there is none.
    pub(crate) restore_from: String,
    pub(crate) certificates: Certificates,
    /// How long each removal may be refused.
    pub(crate) timeout: Option<Duration>,
}

pub(crate) fn resize(config: &Resize) -> Result<String> {
    let list = &config.list;
    let peers = PeerQuery::new(&config.certificates, None)?;
    let mut urls: Vec<String> = list.iter().flat_map(|(_, urls)| urls.to_vec()).collect();
    urls.extend_from_slice(&config.unlisted);
    let (reports, silent) = collect(config, &peers, &urls)?;
    check_restore(&config.restore_from, &reports)?;
    let rank = |one: &&MemberReport| (one.has_quorum(), one.is_running());
    let Some(cluster) = reports.iter().max_by_key(rank).map(|best| best.cluster) else {
        return Ok("No member reports a cluster, so nothing was checked or changed.\n".to_owned());
    };

    let surplus = surplus(list, &reports);
    for peer in &surplus {
        check_address(list, peer)?;
        urls.extend_from_slice(&peer.urls);
    }
    let is_split = reports.iter().any(|one| one.has_quorum() && one.cluster != cluster);
    ensure!(
        surplus.is_empty() || !is_split,
        "the members belong to several clusters; run `etcdctl doctor` with all of their endpoints"
    );
    urls.sort_unstable();
    urls.dedup();

    // The chart's hook runs before the upgrade that gives the members the flag and the new list.
    let newcomers = if config.if_running { Vec::new() } else { newcomers(list, &reports) };
    // Members keep the list of a real request, which must not happen if it is refused at once.
    let mut request = Request { cluster, list: list.to_string(), dry_run: !surplus.is_empty() };
    let mut needs_leader = request.dry_run;
    let mut since = Instant::now();
    loop {
        let progress = ask_leader(&peers, &urls, &request);
        needs_leader |= progress.is_ok();
        let why = match progress {
            Ok(Progress::Done) => return Ok("No member is left to remove.\n".to_owned()),
            Err(why) if !needs_leader && !newcomers.is_empty() => {
                let limit = config.timeout.unwrap_or(STEP_LIMIT);
                ensure!(
                    !matches!(why, Undecided::NotAutomatic) && since.elapsed() < limit,
                    "cannot admit {}: {why}. Nothing was changed",
                    newcomers.join(", ")
                );
                std::thread::sleep(PAUSE);
                continue;
            }
            Err(_) if !needs_leader => {
                // Without a quorum, those that responded may have missed the addition of a member.
                ensure!(
                    silent.is_empty() || reports.iter().any(|one| one.has_quorum()),
                    "cannot tell whether the cluster has members at {}, because neither they nor a \
                     quorum have responded; start them, or restore the quorum first",
                    silent.join(", ")
                );
                return Ok("The members that responded know only listed members.\n".to_owned());
            }
            Ok(Progress::Removed(peer)) => {
                eprintln!("Removed {} ({}).", peer.label(), peer.urls.join(","));
                since = Instant::now();
                continue;
            }
            Ok(Progress::Proceed) if request.dry_run => {
                request.dry_run = false;
                since = Instant::now();
                continue;
            }
            Ok(Progress::Proceed) => "leadership has not stayed with a listed member".to_owned(),
            Ok(Progress::Wait(why)) => why,
            Err(error) => error.to_string(),
        };

        if config.timeout.is_some_and(|limit| since.elapsed() >= limit) {
            let names: Vec<String> = surplus.iter().map(Peer::label).collect();
            ensure!(
                !request.dry_run,
                "cannot remove {}: {why}. Nothing was changed",
                names.join(", ")
            );
            bail!(
                "unlisted members may remain, so keep them running: {why}. Repeat the command to \
                 continue, or run it with the former list to admit removed members again"
            );
        }
        std::thread::sleep(PAUSE);
    }
}

/// Returns the listed names whose addresses no member knows.
fn newcomers(list: &InitialCluster, reports: &[MemberReport]) -> Vec<String> {
    let known: Vec<_> = reports.iter().flat_map(|it| &it.members).flat_map(|it| &it.urls).collect();
    let new = list.iter().filter(|(_, urls)| !urls.iter().any(|url| known.contains(&url)));
    new.map(|(name, _)| name.to_string()).collect()
}

/// Fails if a running member would refuse to start again with this `--restore-from`.
fn check_restore(value: &str, reports: &[MemberReport]) -> Result<()> {
    let value = logging::redact::value("restore-from", value);
    // etcd's reports have the cluster ID 0, and no state.
    let mut running = reports.iter().filter(|one| !one.has_data() || one.is_running());
    ensure!(
        value.is_empty() || running.all(|one| one.restored_from == value),
        "cannot restore, because a cluster is running without this value of --restore-from: to \
         keep it, remove the value; to replace it, stop all members and move their data aside. Nothing \
         was changed"
    );
    Ok(())
}

/// Returns the reports of the cluster that the listed members belong to, or else those of unlisted
/// members. Fails if there are none, unless `--if-running` allows that. Also returns the unlisted
/// URLs that gave no report although their hosts may exist.
fn collect(
    config: &Resize,
    peers: &PeerQuery,
    urls: &[String],
) -> Result<(Vec<MemberReport>, Vec<String>)> {
    let mut silent = Vec::new();
    let mut reports = Vec::new();
    let mut clusters = Vec::new();
    let mut unclear = Vec::new();
    for (url, reply) in urls.iter().zip(peers.ask(urls)) {
        let stays = is_listed(&config.list, std::slice::from_ref(url));
        let may_want_tls = matches!(reply, Reply::Failed(_)) && url.starts_with("http:");
        let report = match reply {
            Reply::Reported(report) if !report.has_data() => continue,
            Reply::Reported(report) if report.members.is_empty() => {
                Err("it is starting".to_owned())
            }
            Reply::Reported(report) => Ok(*report),
            Reply::Failed(why) => members_at(peers, url).ok_or(why),
            Reply::Unreachable | Reply::Stalled => Err("it does not respond".to_owned()),
        };

        let may_be_surplus = report.is_err() && !stays && !is_absent(url);
        silent.extend(may_be_surplus.then(|| url.clone()));
        match report {
            Ok(report) => {
                clusters.extend(stays.then_some(report.cluster));
                reports.push(report);
            }
            Err(why) if may_want_tls => unclear.push(format!("{url} may require TLS: {why}")),
            Err(why) if !config.if_running || may_be_surplus => {
                unclear.push(format!("{url}: {why}"));
            }
            Err(_) => {}
        }
    }

    if reports.is_empty() {
        ensure!(
            unclear.is_empty(),
            "cannot tell which members the cluster has ({}); start its members, and check DNS, the \
             URLs and the certificates",
            unclear.join("; ")
        );
        ensure!(config.if_running, "all members are empty, so there is no cluster yet");
    }

    // An unlisted address may have been reused by another cluster.
    let is_known = !clusters.is_empty() && !clusters.contains(&ClusterId(0));
    reports.retain(|one| !is_known || !one.has_data() || clusters.contains(&one.cluster));
    Ok((reports, silent))
}

/// Returns whether the host of a URL is known not to exist.
fn is_absent(url: &str) -> bool {
    url.parse::<PeerUrl>().is_ok_and(|url| !url.is_unix && tls::is_unknown_host(url.host()))
}

/// Asks for etcd's member list, which gives a report with the cluster ID 0. It also asks without
/// TLS, in case the list has changed the scheme.
fn members_at(peers: &PeerQuery, url: &str) -> Option<MemberReport> {
    let members =
        [url.to_owned(), url.replacen("https:", "http:", 1)].into_iter().find_map(|url| {
            let (_, body) = peers.send(&[url], "/members", None, STEP_LIMIT).pop()?.ok()?;
            membership::members_from_json(&body).ok().filter(|members| !members.is_empty())
        })?;
    let members = members.iter().map(Peer::from).collect();
    Some(MemberReport { members, ..MemberReport::default() })
}

/// Sends the request to all members, and returns the leader's response.
fn ask_leader(
    peers: &PeerQuery,
    urls: &[String],
    request: &Request,
) -> Result<Progress, Undecided> {
    let body = serde_json::to_vec(request)?;
    let mut why = Undecided::NoLeader;
    for (status, body) in peers.send(urls, PATH, Some(body.into()), STEP_LIMIT).iter().flatten() {
        match *status {
            StatusCode::OK => return Ok(serde_json::from_slice(body)?),
            StatusCode::NOT_FOUND => why = Undecided::NotAutomatic,
            StatusCode::FORBIDDEN => why = Undecided::Forbidden,
            _ => {}
        }
    }
    Err(why)
}
