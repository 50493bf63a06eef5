//! `backup status` and `backup now`: what members that run say, and do.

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

/// How often the leader is asked whether the base is there.
const ASK: Duration = Duration::from_millis(200);

/// `backup status`.
pub(super) fn status(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let mut list = Vec::new();
    let mut failed = false;
    for endpoint in endpoints(&session)? {
        let client = session.client_at(&endpoint)?.with_timeout(session.timeout());
        match session.run(client.backup_status(BackupStatusRequest {})) {
            Ok(response) => list.push(record(&endpoint, &response)),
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
    // An error that is over is for those who look closer.
    let error =
        if status.failures_in_a_row > 0 { &status.last_error } else { &status.verify_error };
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
            ("error", text(error)),
        ],
        details: vec![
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
    let ask = || session.run(call().backup_make_base(MakeBaseRequest {}));
    let look = || {
        let status = session.run(call().backup_status(BackupStatusRequest {}));
        status.map_err(|error| failure(&error))
    };
    let mut seen = look()?;
    let asked_ms = ask().map_err(|error| failure(&error))?.asked_ms;
    let status = loop {
        let status = look()?;
        if status.base_time_ms >= asked_ms {
            break status;
        }
        if status.failures > seen.failures {
            eprintln!("Warning: {}", status.last_error);
        }
        if status.bases > seen.bases {
            // One that was begun before has ended, and the wish with it.
            ask().map_err(|error| failure(&error))?;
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
