//! `--replication` of `member list` and `endpoint status`: members as their leader sees them.

use std::time::{Duration, Instant};

use api::oxetcdpb::InspectResponse;
use client::error::Error;
use go_flags::{
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};

use crate::{
    global::Spec,
    printer::{Record, Records, Status, Value},
    session::Session,
};

/// The flag.
pub(super) const FLAG: Flag = Flag::new(
    "replication",
    Kind::Bool,
    "show each member's replication status as the leader sees it: state, match index, lag, \
     time since last contact, and readiness for promotion",
);

/// Pause before a cluster without a leader is asked again.
const ASK: Duration = Duration::from_millis(100);

/// Prints all members.
pub(super) fn of_members(session: &Session) -> Outcome {
    let told = ask_leader(session)?;
    let list: Vec<_> = told.members.iter().filter_map(|member| record(&told, member.id)).collect();
    Records::List(&list).print(session.format)
}

/// Prints the members behind these endpoints.
pub(super) fn of_endpoints(session: &Session, statuses: &[Status]) -> Outcome {
    let told = ask_leader(session)?;
    let mut list = Vec::new();
    for Status { endpoint, response } in statuses {
        let unknown = || {
            Failure::error(format!("the member at {endpoint} is not in the leader's member list"))
        };
        let id = response.header.unwrap_or_default().member_id;
        let mut record = record(&told, id).ok_or_else(unknown)?;
        record.columns.insert(0, ("endpoint", Value::Text(endpoint.clone())));
        list.push(record);
    }
    Records::List(&list).print(session.format)
}

/// Finds the leader by way of the endpoints, and returns what it tells.
pub(super) fn ask_leader(session: &Session) -> Result<InspectResponse, Failure> {
    let (client, began) = (session.client()?, Instant::now());
    loop {
        let told = session.run(client.with_timeout(session.timeout()).inspect());
        let mut told = told.map_err(|error| failure("the endpoint", &error))?;
        let leader = told.status.as_ref().map_or(0, |status| status.leader);
        let leader = told.members.iter().find(|it| it.id == leader && !it.client_urls.is_empty());
        if let Some(leader) = leader.filter(|_| told.replication.is_empty()) {
            let who = format!("the leader at {}", leader.client_urls.join(","));
            let spec = Spec { endpoints: leader.client_urls.clone(), ..session.spec.clone() };
            let leader = session.client_of(&spec)?.with_timeout(session.timeout());
            told = session.run(leader.inspect()).map_err(|error| failure(&who, &error))?;
        }
        // A member that was added a moment ago is in the view after the leader's next look.
        let is_whole = told.members.iter().all(|member| record(&told, member.id).is_some());
        if !told.replication.is_empty() && is_whole {
            return Ok(told);
        }
        if began.elapsed() >= session.timeout() {
            return Err(Failure::error(
                "the cluster has no leader; run `etcdctl doctor` to find out why",
            ));
        }
        std::thread::sleep(ASK);
    }
}

/// Says why a call that etcd does not have has failed at `who`.
pub(super) fn failure(who: &str, error: &Error) -> Failure {
    Failure::error(match error {
        _ if error.is_unimplemented() => {
            format!(
                "{who} does not support this request: it is etcd, an older version of \
                 oxetcd, or a proxy"
            )
        }
        Error::Status { message, .. } => message.clone(),
        _ => format!("{who} did not respond: {error}"),
    })
}

fn record(told: &InspectResponse, id: u64) -> Option<Record> {
    let member = told.members.iter().find(|member| member.id == id)?;
    let seen = told.replication.iter().find(|seen| seen.id == id)?;
    let (role, promotable) = match seen.obstacle.as_str() {
        _ if !member.is_learner => ("voter", String::new()),
        "" => ("learner", "yes".to_owned()),
        obstacle => ("learner", format!("no, because {obstacle}")),
    };
    let columns = vec![
        ("id", Value::Id(id)),
        ("name", Value::Text(member.name.clone())),
        ("role", Value::Text(role.to_owned())),
        ("state", Value::Text(seen.state().as_str_name().to_lowercase())),
        ("match_index", Value::Number(seen.match_index)),
        ("entries_behind", Value::Number(seen.entries_behind)),
        ("behind_ms", Value::Took(seen.behind_ms)),
        ("silent_ms", Value::Took(seen.silent_ms)),
        ("can_be_promoted", Value::Text(promotable)),
    ];
    Some(Record { columns, details: Vec::new() })
}
