//! `endpoint`: shows the health, status or hash of each endpoint.

use std::time::{Duration, Instant};

use api::{
    etcdserverpb::{AlarmType, HashKvRequest, MemberListRequest, StatusRequest},
    status::Condition,
};
use client::{client::Client, config::Config, error::Error, kv, member::own_urls};
use go_flags::{
    Command, Group, Invocation,
    exit::{Code, Failure, Outcome},
    flag::{Flag, Kind},
};
use go_text::duration::GoDuration;
use inspect::peer_error::is_loopback;
use tokio::task::JoinHandle;
use tracing::{instrument::WithSubscriber, subscriber::NoSubscriber};

use super::{alarm, replication};
use crate::session::{Session, watchdog::Watchdog};
use printer::{Health, Output, Reply};

pub(crate) static COMMAND: Command = Command::parent(
    "endpoint <subcommand>",
    "Inspects endpoints: `etcdctl endpoint --help` lists subcommands",
    &[
        &Command::new("health", "Checks the health of each endpoint", health)
            .example("  etcdctl endpoint health --cluster"),
        &Command::new("status", "Shows the status of each endpoint", status)
            .long(
                "Shows the status of each endpoint. In the simple format, each line lists: \
                 endpoint, ID, version,\nstorage version, db size, in use, percentage not in \
                 use, quota, is leader, is learner, raft term,\nraft index, raft applied \
                 index, errors, downgrade target version, downgrade enabled.",
            )
            .example("  etcdctl endpoint status --cluster -w table")
            .flags(&[replication::FLAG]),
        &Command::new(
            "hashkv",
            "Prints a hash of each endpoint's key-value history, for comparing members",
            hash_kv,
        )
        .example("  etcdctl endpoint hashkv --cluster")
        .persistent(&[Flag::new(
            "rev",
            Kind::Int,
            "highest revision to include in the hash (0 means the latest)",
        )]),
    ],
)
.long("Inspects the endpoints given with --endpoints")
.group(Group::Maintenance)
.persistent(CLUSTER);

/// The flag of commands that send a request to each member.
pub(super) const CLUSTER: &[Flag] = &[Flag::new(
    "cluster",
    Kind::Bool,
    "use the endpoints of all members in the cluster's member list",
)];

fn health(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let mut checks = Vec::new();
    for (endpoint, member) in endpoints(&session)? {
        let config = session.spec.at(&endpoint).config()?;
        let check = check(session.watchdog.clone(), endpoint, member, config, session.timeout());
        checks.push(session.runtime.spawn(check));
    }
    let finish = |check: JoinHandle<Health>| session.run(check).expect("a check does not panic");
    let list: Vec<_> = checks.into_iter().map(finish).collect();
    session.print(&Output::EndpointHealth(&list))?;
    if list.iter().any(|health| !health.error.is_empty()) {
        return Err(Failure::error("unhealthy cluster"));
    }
    Ok(())
}

/// Makes a linearizable read, and then looks for alarms and local faults. A member that denies
/// permission for the read is healthy, because it does so only after consensus has confirmed it.
async fn check(
    watchdog: Watchdog,
    endpoint: String,
    member: u64,
    config: Config,
    timeout: Duration,
) -> Health {
    let client = match watchdog.connect(config).await {
        Ok(client) => client.with_timeout(timeout).pinned_to(member),
        Err(error) => return Health { endpoint, took: String::new(), error: error.to_string() },
    };
    let start = Instant::now();
    let read = async { client.reach(member).await?.range(kv::get("health")).await }.await;
    let took = GoDuration::from(start.elapsed()).to_string();
    let mut health = Health { endpoint, took, error: String::new() };
    match read {
        Err(error) if !error.is(api::error::Error::PermissionDenied) => {
            health.error = error.to_string();
        }
        _ => match client.alarm(alarm::all()).await {
            Err(_) => health.error = "Unable to fetch the alarm list".to_owned(),
            Ok(response) if !response.alarms.is_empty() => {
                health.error = "Active Alarm(s): ".to_owned();
                for alarm in response.alarms {
                    health.error.push_str(match AlarmType::try_from(alarm.alarm) {
                        Ok(AlarmType::Nospace) => "NOSPACE ",
                        Ok(AlarmType::Corrupt) => "CORRUPT ",
                        _ => "UNKNOWN ",
                    });
                }
            }
            Ok(_) => health.error = local_fault(&client).await.unwrap_or_default(),
        },
    }
    health
}

/// Returns an error if the member reports a fault that fails its `/health` but raises no alarm.
/// Some releases of etcd show their status only to root, so a failed call is neither an error nor
/// logged.
async fn local_fault(client: &Client) -> Option<String> {
    let status = client.status(StatusRequest {}).with_subscriber(NoSubscriber::new()).await.ok()?;
    status.errors.into_iter().find_map(|error| match Condition::parse(&error)? {
        Condition::DiskFull => Some(format!("NOSPACE: {error}")),
        Condition::CorruptRows | Condition::DiskStalled => Some(error),
        Condition::Alarm(..) => None,
    })
}

fn status(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let (list, failure) =
        query_each(&session, "status", async |client| client.status(StatusRequest {}).await)?;
    match session.flags.bool("replication") {
        true => replication::of_endpoints(&session, &list)?,
        false => session.print(&Output::EndpointStatus(&list))?,
    }
    if failure.is_some() { Err(Failure::silent(Code::Error as u8)) } else { Ok(()) }
}

fn hash_kv(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let revision = session.flags.int("rev");
    let (list, failure) = query_each(&session, "hash", async |client| {
        client.hash_kv(HashKvRequest { revision }).await
    })?;
    session.print(&Output::EndpointHashKv(&list))?;
    failure.map_or(Ok(()), |error| Err(error.into()))
}

/// Queries the endpoints in turn, and prints each failure. Returns the responses and the last
/// error.
fn query_each<T>(
    session: &Session,
    what: &str,
    query: impl AsyncFn(Client) -> Result<T, Error>,
) -> Result<(Vec<Reply<T>>, Option<Error>), Failure> {
    let mut list = Vec::new();
    let mut failure = None;
    for (endpoint, member) in endpoints(session)? {
        let client = session.client_at(&endpoint)?.with_timeout(session.timeout());
        match session.run(async { query(client.reach(member).await?).await }) {
            Ok(response) => list.push(Reply { endpoint, response }),
            Err(error) => {
                eprintln!("Failed to get the {what} of endpoint {endpoint} ({error})");
                failure = Some(error);
            }
        }
    }
    Ok((list, failure))
}

/// Returns the configured endpoints or, with `--cluster`, the client URLs of all members. Each has
/// the ID of the member that must respond there, or 0 if any may.
pub(super) fn endpoints(session: &Session) -> Result<Vec<(String, u64)>, Failure> {
    if !session.flags.bool("cluster") {
        return Ok(session.spec.endpoints.iter().map(|url| (url.clone(), 0)).collect());
    }
    let mut spec = session.spec.clone();
    spec.max_request_bytes = 0;
    spec.max_recv_bytes = 0;
    let client = session.client_of(&spec).map_err(|failure| failure.with_code(1))?;
    let client = client.with_timeout(session.timeout());
    let request = MemberListRequest { linearizable: true };
    let response = session.run(client.member_list(request)).map_err(|error| {
        Failure::error(format!("failed to fetch endpoints from etcd cluster member list: {error}"))
    })?;

    let is_remote = !spec.endpoints.iter().any(|endpoint| is_loopback(endpoint));
    let mut all = Vec::new();
    for member in &response.members {
        if let Some(url) = member.client_urls.iter().find(|url| is_loopback(url))
            && is_remote
            && crate::hint::is_on_terminal()
        {
            eprintln!(
                "Warning: member {:x} has {url} in --advertise-client-urls, which works only on \
                 its own host",
                member.id
            );
        }

        let own = own_urls(member, &response.members);
        for url in &member.client_urls {
            let must_respond = own.is_empty() || own.contains(url);
            all.push((url.clone(), if must_respond { member.id } else { 0 }));
        }
    }
    Ok(all)
}
