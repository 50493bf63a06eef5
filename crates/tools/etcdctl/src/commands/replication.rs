//! `--replication` of `member list` and `endpoint status`: shows the leader's replication status
//! for each member.

use std::time::{Duration, Instant};

use api::oxetcdpb::InspectResponse;
use client::error::Error;
use go_flags::{
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};
use printer::{Record, Records, Status, Value};

use crate::session::Session;

pub(super) const FLAG: Flag = Flag::new(
    "replication",
    Kind::Bool,
    "show each member's replication status as the leader sees it: state, match index, lag, \
     time since last contact, and readiness for promotion",
);

/// The pause before the next attempt while the cluster has no leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(super) fn of_members(session: &Session) -> Outcome {
    let state = ask_leader(session)?;
    let list: Vec<_> =
        state.members.iter().filter_map(|member| record(&state, member.id)).collect();
    Records::List(&list).print(session.format)
}

/// Prints the members at these endpoints.
pub(super) fn of_endpoints(session: &Session, statuses: &[Status]) -> Outcome {
    let state = ask_leader(session)?;
    let mut list = Vec::new();
    for Status { endpoint, response } in statuses {
        let unknown = || {
            Failure::error(format!("the member at {endpoint} is not in the leader's member list"))
        };
        let id = response.header.unwrap_or_default().member_id;
        let mut record = record(&state, id).ok_or_else(unknown)?;
        record.columns.insert(0, ("endpoint", Value::Text(endpoint.clone())));
        list.push(record);
    }
    Records::List(&list).print(session.format)
}

/// Finds the leader through the endpoints, and returns its response to `Inspect`.
pub(super) fn ask_leader(session: &Session) -> Result<InspectResponse, Failure> {
    let client = session.client()?;
    let began = Instant::now();
    loop {
        let state = session.run(client.with_timeout(session.timeout()).inspect());
        let mut state = state.map_err(|error| failure("the endpoint", &error))?;
        let leader = state.status.as_ref().map_or(0, |status| status.leader);
        let leader = state.members.iter().find(|it| it.id == leader && !it.client_urls.is_empty());
        if let Some(leader) = leader.filter(|_| state.replication.is_empty()) {
            let who = format!("the leader at {}", leader.client_urls.join(","));
            let leader =
                session.client_for(leader, &state.members)?.with_timeout(session.timeout());
            state = session.run(leader.inspect()).map_err(|error| failure(&who, &error))?;
        }
        // A newly added member appears in the replication status only after the leader's next
        // update.
        let is_complete = state.members.iter().all(|member| record(&state, member.id).is_some());
        if !state.replication.is_empty() && is_complete {
            return Ok(state);
        }
        if began.elapsed() >= session.timeout() {
            return Err(Failure::error(
                "the cluster has no leader; run `etcdctl doctor` to find out why",
            ));
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
}

/// Explains why an RPC that only oxetcd has failed at `who`.
pub(super) fn failure(who: &str, error: &Error) -> Failure {
    Failure::error(match error {
        _ if error.is_unimplemented() => {
            format!("{who} does not support this request: it is etcd or a proxy")
        }
        Error::Status { message, .. } => message.clone(),
        _ => format!("{who} did not respond: {error}"),
    })
}

fn record(state: &InspectResponse, id: u64) -> Option<Record> {
    let member = state.members.iter().find(|member| member.id == id)?;
    let progress = state.replication.iter().find(|progress| progress.id == id)?;
    let (role, promotable) = match progress.obstacle.as_str() {
        _ if !member.is_learner => ("voter", String::new()),
        "" => ("learner", "yes".to_owned()),
        obstacle => ("learner", format!("no, because {obstacle}")),
    };
    let columns = vec![
        ("id", Value::Id(id)),
        ("name", Value::Text(member.name.clone())),
        ("role", Value::Text(role.to_owned())),
        ("state", Value::Text(progress.state().as_str_name().to_lowercase())),
        ("match_index", Value::Number(progress.match_index)),
        ("entries_behind", Value::Number(progress.entries_behind)),
        ("behind_ms", Value::Took(progress.behind_ms)),
        ("silent_ms", Value::Took(progress.silent_ms)),
        ("can_be_promoted", Value::Text(promotable)),
    ];
    Some(Record { columns, details: Vec::new() })
}
