//! The rows that the simple and the table format share.

use std::io::Write;

use api::etcdserverpb as pb;
use go_flags::{
    exit::Outcome,
    format::{Format, table},
};
use go_text::size;

use crate::output::{Hash, Health, Output, Status};

pub(crate) fn member(member: &pb::Member) -> Vec<String> {
    vec![
        format!("{:x}", member.id),
        if member.name.is_empty() { "unstarted" } else { "started" }.to_owned(),
        member.name.clone(),
        member.peer_urls.join(","),
        member.client_urls.join(","),
        member.is_learner.to_string(),
    ]
}

fn health(Health { endpoint, took, error }: &Health) -> Vec<String> {
    vec![endpoint.clone(), error.is_empty().to_string(), took.clone(), error.clone()]
}

const STATUS_HEADINGS: [&str; 16] = [
    "ENDPOINT",
    "ID",
    "VERSION",
    "STORAGE VERSION",
    "DB SIZE",
    "IN USE",
    "PERCENTAGE NOT IN USE",
    "QUOTA",
    "IS LEADER",
    "IS LEARNER",
    "RAFT TERM",
    "RAFT INDEX",
    "RAFT APPLIED INDEX",
    "ERRORS",
    "DOWNGRADE TARGET VERSION",
    "DOWNGRADE ENABLED",
];

pub(crate) fn status(status: &Status) -> Vec<String> {
    let response = &status.response;
    let member = response.header.map_or(0, |header| header.member_id);
    let size = |bytes: i64| size::bytes(bytes.cast_unsigned());
    let in_use = i128::from(response.db_size_in_use) * 100;
    // A member that reports a size of 0 has no unused space.
    let used = in_use.checked_div(i128::from(response.db_size)).unwrap_or(100);
    let downgrade = response.downgrade_info.clone().unwrap_or_default();
    vec![
        status.endpoint.clone(),
        format!("{member:x}"),
        response.version.clone(),
        response.storage_version.clone(),
        size(response.db_size),
        size(response.db_size_in_use),
        format!("{}%", 100 - used),
        size(response.db_size_quota),
        (response.leader == member).to_string(),
        response.is_learner.to_string(),
        response.raft_term.to_string(),
        response.raft_index.to_string(),
        response.raft_applied_index.to_string(),
        response.errors.join(", "),
        downgrade.target_version,
        downgrade.enabled.to_string(),
    ]
}

pub(crate) fn hash(Hash { endpoint, response }: &Hash) -> Vec<String> {
    vec![endpoint.clone(), response.hash.to_string(), response.hash_revision.to_string()]
}

/// Prints the table format. It supports only member lists and endpoints.
pub(crate) fn print_table(output: &Output<'_>, out: &mut dyn Write) -> Outcome {
    let (headings, rows): (&[&str], Vec<_>) = match output {
        Output::MemberList(response) => (
            &["ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"],
            response.members.iter().map(member).collect(),
        ),
        Output::EndpointHealth(list) => {
            (&["ENDPOINT", "HEALTH", "TOOK", "ERROR"], list.iter().map(health).collect())
        }
        Output::EndpointStatus(list) => (&STATUS_HEADINGS, list.iter().map(status).collect()),
        Output::EndpointHashKv(list) => {
            (&["ENDPOINT", "HASH", "HASH REVISION"], list.iter().map(hash).collect())
        }
        _ => return Err(Format::unsupported("table")),
    };
    Ok(out.write_all(table(headings, &rows).as_bytes())?)
}
