//! `backup status` and `backup now`: the commands that talk to running members.

use std::time::{Duration, Instant};

use api::{
    etcdserverpb::{MemberListRequest, StatusRequest},
    oxetcdpb::{BackupStatusRequest, BackupStatusResponse, MakeBaseRequest},
};
use backup::plan::Moment;
use client::{client::Client, error::Error};
use go_flags::{
    Invocation,
    exit::{Code, Failure, Outcome},
};

use crate::{
    commands::endpoint::endpoints,
    printer::{Record, Records, Value},
    session::Session,
};

/// How often the leader is asked whether the full backup is stored.
const ASK: Duration = Duration::from_millis(200);

/// `backup status`.
pub(super) fn status(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let mut list = Vec::new();
    let mut failed = false;
    for endpoint in endpoints(&session)? {
        let client = session.client_at(&endpoint)?.with_timeout(session.timeout());
        match session.run(client.backup_status(BackupStatusRequest {})) {
            Ok(response) => {
                failed |= session.flags().bool("check") && response.healthy != Some(true);
                list.push(record(&endpoint, &response));
            }
            Err(error) => {
                let why = told(&error);
                eprintln!("Failed to get the backup status of endpoint {endpoint} ({why})");
                failed = true;
            }
        }
    }
    Records::List(&list).print(session.format())?;
    if failed { Err(Failure::silent(Code::Error as u8)) } else { Ok(()) }
}

/// Errors of this service are sentences of their own.
fn told(error: &Error) -> String {
    let message = error.message();
    if message.starts_with("oxetcd: ") { message } else { error.to_string() }
}

fn failure(error: &Error) -> Failure {
    Failure::error(told(error))
}

fn record(endpoint: &str, status: &BackupStatusResponse) -> Record {
    let header = status.header.unwrap_or_default();
    let number = |number: u64| Value::Number(number);
    let text = |text: &str| Value::Text(text.to_owned());
    let (health, error) = match status.healthy {
        Some(healthy) => {
            let messages: Vec<&str> = status.problems.iter().map(|it| &it.message[..]).collect();
            (if healthy { "healthy" } else { "unhealthy" }, messages.join("; "))
        }
        // An earlier release cannot tell.
        None if status.failures_in_a_row > 0 => ("unknown", status.last_error.clone()),
        None => ("unknown", status.verify_error.clone()),
    };
    let kinds: Vec<&str> = status.problems.iter().map(|problem| &problem.kind[..]).collect();
    Record {
        columns: vec![
            ("endpoint", text(endpoint)),
            ("doing", Value::Text(status.doing().as_str_name().to_lowercase())),
            ("revision", number(status.revision.unsigned_abs())),
            ("time", Value::Moment(status.time_ms)),
            ("behind_ms", Value::Took(status.behind_ms)),
            ("base", Value::Moment(status.base_time_ms)),
            ("restored", Value::Moment(status.restored_ms)),
            ("failures_in_a_row", number(status.failures_in_a_row)),
            ("error", Value::Text(error)),
        ],
        details: vec![
            ("health", text(health)),
            ("problems", Value::Text(kinds.join(","))),
            ("cluster_id", Value::Id(header.cluster_id)),
            ("member_id", Value::Id(header.member_id)),
            ("leader", Value::Id(status.leader)),
            ("url", text(&status.url)),
            ("history", text(&status.history)),
            ("index", number(status.index)),
            ("entries_behind", number(status.entries_behind)),
            ("segments", number(status.segments)),
            ("bytes", Value::Bytes(status.bytes)),
            ("bases", number(status.bases)),
            ("merged", number(status.merged)),
            ("deleted", number(status.deleted)),
            ("refused", number(status.refused)),
            ("lost", number(status.lost)),
            ("histories", number(status.histories)),
            ("failures", number(status.failures)),
            ("checked", Value::Moment(status.checked_ms)),
            ("verify_error", text(&status.verify_error)),
            ("last_error", text(&status.last_error)),
        ],
    }
}

/// `backup now`.
pub(super) fn now(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let began = Instant::now();
    let end = began + session.flags().duration("timeout");
    let leader = leader(&session)?;
    let call = || leader.with_timeout(session.timeout());
    let accept = session.flags().bool("accept-timeline");
    let ask = |accept_timeline| {
        let response = session.run(
            call().backup_make_base(MakeBaseRequest { accept_timeline, allow_unencrypted: false }),
        );
        response.map_err(|error| failure(&error))
    };
    let look = || {
        let status = session.run(call().backup_status(BackupStatusRequest {}));
        status.map_err(|error| failure(&error))
    };
    let mut seen = look()?;
    if accept && seen.healthy.is_none() {
        return Err(Failure::error("the leader's release does not support --accept-timeline"));
    }
    let before = seen.clone();
    let asked_ms = ask(accept)?.asked_ms;
    let status = loop {
        let status = look()?;
        let is_in_timeline = !accept || status.history != before.history;
        // The time alone is not enough, because an earlier clock may have been ahead.
        let is_new = status.bases > before.bases && status.base_time_ms != before.base_time_ms;
        if is_in_timeline && is_new && status.base_time_ms >= asked_ms {
            break status;
        }
        if status.failures > seen.failures {
            eprintln!("Warning: {}", status.last_error);
        }
        let is_too_old = is_new && status.base_time_ms != seen.base_time_ms;
        if is_too_old {
            // That full backup had started before the request, and absorbed it.
            ask(false)?;
        }
        if status.header.is_none_or(|header| header.member_id != status.leader) {
            return Err(Failure::error(
                "the leader changed before the full backup finished; run the command again",
            ));
        }
        if Instant::now() >= end {
            let text = "timed out waiting for the full backup; the leader is still working \
                        on it (see `etcdctl backup status`)";
            return Err(Failure::error(text));
        }
        seen = status;
        session.run(async { tokio::time::sleep(ASK).await });
    };
    let member = status.header.unwrap_or_default().member_id;
    let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    let record = Record {
        columns: vec![
            ("base", Value::Moment(status.base_time_ms)),
            ("member_id", Value::Id(member)),
            ("took_ms", Value::Took(took_ms)),
        ],
        details: vec![("history", Value::Text(status.history))],
    };
    let text = format!(
        "Full backup completed: state at {} (member {member:x})\n",
        Moment(status.base_time_ms)
    );
    Records::One(&record, &text).print(session.format())
}

/// A client of the member that leads, whichever the endpoints are.
fn leader(session: &Session) -> Result<Client, Failure> {
    let mut leader = 0;
    let mut failed = None;
    for endpoint in &session.spec().endpoints {
        let client = session.client_at(endpoint)?;
        match session.run(client.with_timeout(session.timeout()).status(StatusRequest {})) {
            Ok(status) if status.header.is_some_and(|of| of.member_id == status.leader) => {
                return Ok(client);
            }
            Ok(status) => leader = status.leader,
            Err(error) => failed = Some(error),
        }
    }
    if leader == 0 {
        let none =
            || Failure::error("the cluster has no leader; run `etcdctl doctor` to find out why");
        return Err(failed.map_or_else(none, Failure::from));
    }
    let request = MemberListRequest { linearizable: true };
    let members = session.run(session.timed_client()?.member_list(request))?.members;
    let urls = members.into_iter().filter(|member| member.id == leader);
    match urls.flat_map(|member| member.client_urls).next() {
        Some(url) => session.client_at(&url),
        None => Err(Failure::error(format!("the leader {leader:x} has no client URL"))),
    }
}
