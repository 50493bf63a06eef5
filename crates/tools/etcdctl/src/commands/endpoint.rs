//! `endpoint`: shows the health, status or hash of each endpoint.

use std::time::Instant;

use api::etcdserverpb::{AlarmType, HashKvRequest, MemberListRequest, StatusRequest};
use client::{client::Client, kv};
use go_flags::{
    Command, Group, Invocation,
    exit::{Code, Failure, Outcome},
    flag::{Flag, Kind},
};
use go_text::duration::GoDuration;

use super::{alarm, replication};
use crate::{
    global,
    printer::{Hash, Health, Output, Status},
    session::Session,
};

pub(crate) static COMMAND: Command = Command::parent(
    "endpoint <subcommand>",
    "Inspects endpoints: `etcdctl endpoint --help` lists subcommands",
    &[
        &Command::new("health", "Checks the health of each endpoint", health),
        &Command::new("status", "Shows the status of each endpoint", status)
            .long(
                "Shows the status of each endpoint. In the simple format, each line lists: \
                 endpoint, ID, version,\nstorage version, db size, in use, percentage not in \
                 use, quota, is leader, is learner, raft term,\nraft index, raft applied \
                 index, errors, downgrade target version, downgrade enabled.",
            )
            .flags(&[replication::FLAG]),
        &Command::new(
            "hashkv",
            "Prints a hash of each endpoint's key-value history, for comparing members",
            hash_kv,
        )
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
    let endpoints = endpoints(&session)?;
    let configs: Result<Vec<_>, _> =
        endpoints.iter().map(|it| session.spec.at(it).config()).collect();
    let configs = configs?;
    let timeout = session.timeout();
    let list: Vec<_> = session.run(async {
        let checks: Vec<_> = configs
            .into_iter()
            .zip(&endpoints)
            .map(|(config, endpoint)| {
                let endpoint = endpoint.clone();
                tokio::spawn(async move {
                    match Client::new(config).await {
                        Ok(client) => check(&client.with_timeout(timeout), endpoint).await,
                        Err(error) => Health {
                            endpoint,
                            healthy: false,
                            took: String::new(),
                            error: error.to_string(),
                        },
                    }
                })
            })
            .collect();
        let mut list = Vec::new();
        for check in checks {
            list.push(check.await.expect("a check does not panic"));
        }
        list
    });
    session.print(&Output::EndpointHealth(&list))?;
    if list.iter().any(|health| !health.error.is_empty()) {
        return Err(Failure::error("unhealthy cluster"));
    }
    Ok(())
}

/// Makes a linearizable read, and then lists the alarms. A member that denies permission for the
/// read is healthy, because that error is returned only after consensus has confirmed the read.
async fn check(client: &Client, endpoint: String) -> Health {
    let start = Instant::now();
    let read = client.range(kv::get("health")).await;
    let took = GoDuration::from(start.elapsed()).to_string();
    let mut health = Health { endpoint, healthy: true, took, error: String::new() };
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
            Ok(_) => {}
        },
    }
    health.healthy = health.error.is_empty();
    health
}

fn status(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let mut list = Vec::new();
    let mut failed = false;
    for endpoint in endpoints(&session)? {
        let client = session.client_at(&endpoint)?.with_timeout(session.timeout());
        match session.run(client.status(StatusRequest {})) {
            Ok(response) => list.push(Status { endpoint, response }),
            Err(error) => {
                eprintln!("Failed to get the status of endpoint {endpoint} ({error})");
                failed = true;
            }
        }
    }
    match session.flags.bool("replication") {
        true => replication::of_endpoints(&session, &list)?,
        false => session.print(&Output::EndpointStatus(&list))?,
    }
    if failed { Err(Failure::silent(Code::Error as u8)) } else { Ok(()) }
}

fn hash_kv(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let revision = session.flags.int("rev");
    let mut list = Vec::new();
    let mut failure = None;
    for endpoint in endpoints(&session)? {
        let client = session.client_at(&endpoint)?.with_timeout(session.timeout());
        match session.run(client.hash_kv(HashKvRequest { revision })) {
            Ok(response) => list.push(Hash { endpoint, response }),
            Err(error) => {
                eprintln!("Failed to get the hash of endpoint {endpoint} ({error})");
                failure = Some(error);
            }
        }
    }
    session.print(&Output::EndpointHashKv(&list))?;
    failure.map_or(Ok(()), |error| Err(error.into()))
}

/// Returns the configured endpoints or, with `--cluster`, the client URLs of all members.
pub(super) fn endpoints(session: &Session) -> Result<Vec<String>, Failure> {
    if !session.flags.bool("cluster") {
        return Ok(global::given_endpoints(&session.flags));
    }
    let mut spec = session.spec.clone();
    (spec.max_request_bytes, spec.max_recv_bytes) = (0, 0);
    let client = session.client_of(&spec).map_err(|failure| failure.with_code(1))?;
    let client = client.with_timeout(session.timeout());
    let request = MemberListRequest { linearizable: true };
    let response = session.run(client.member_list(request)).map_err(|error| {
        Failure::error(format!("failed to fetch endpoints from etcd cluster member list: {error}"))
    })?;
    Ok(response.members.into_iter().flat_map(|member| member.client_urls).collect())
}
