//! `check`: load tests for a cluster, and the steps that they share.

mod datascale;
mod load;
mod perf;

use api::{
    etcdserverpb::{CompactionRequest, DefragmentRequest, DeleteRangeRequest, RangeRequest},
    range::prefix_end,
};
use client::{client::Client, error::Error, kv};
use go_flags::{
    Command, Group,
    exit::{Code, Failure, Outcome},
    flag::{Flag, Kind},
};
use go_text::quote::quote;

use crate::session::{Session, print_line};

/// The timeout for each cleanup request.
const CLEANUP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

pub(crate) static COMMAND: Command = Command::parent(
    "check <subcommand>",
    "Runs load tests against a cluster: `etcdctl check --help` lists subcommands",
    &[&perf::COMMAND, &datascale::COMMAND],
)
.long("Runs load tests that check the performance and memory usage of a cluster")
.group(Group::Utility);

const LOAD: Flag = Flag::new(
    "load",
    Kind::Text,
    "size of the workload: s (small), m (medium), l (large) or xl (xLarge)",
)
.default("s");
const COMPACT: Flag = Flag::new(
    "auto-compact",
    Kind::Bool,
    "compact the key space to the latest revision after the test",
);
const DEFRAG: Flag =
    Flag::new("auto-defrag", Kind::Bool, "defragment the endpoints after the test");

/// The short and long values of `--load`.
const LOADS: [(&str, &str); 4] =
    [("s", "small"), ("m", "medium"), ("l", "large"), ("xl", "xLarge")];

/// Returns the index in [`LOADS`] of a `--load` value.
fn load_index(name: &str) -> Result<usize, Failure> {
    let known = LOADS.iter().position(|(short, long)| [*short, *long].contains(&name));
    known.ok_or_else(|| Failure::bad_feature(format!("unknown load option {name}")))
}

fn clients(session: &Session, count: usize) -> Result<Vec<Client>, Failure> {
    (0..count).map(|_| session.client()).collect()
}

/// Fails if the prefix has keys, because the test would delete them.
async fn require_empty_prefix(client: &Client, prefix: &str, hint: &str) -> Outcome {
    let request = RangeRequest {
        range_end: prefix_end(prefix.as_bytes()),
        limit: 1,
        ..kv::get(prefix.to_owned())
    };
    if client.range(request).await?.kvs.is_empty() {
        return Ok(());
    }
    let text = format!("prefix {} has keys. Delete with {hint} first", quote(prefix));
    Err(Failure::new(Code::InvalidInput, text))
}

/// Deletes the test's keys, and returns the revision of the deletion.
async fn delete_keys(client: &Client, prefix: &str) -> Result<i64, Error> {
    let request = DeleteRangeRequest {
        key: prefix.to_owned().into(),
        range_end: prefix_end(prefix.as_bytes()),
        prev_kv: false,
    };
    Ok(client.delete_range(request).await?.header.unwrap_or_default().revision)
}

async fn compact(client: &Client, revision: i64) -> Outcome {
    print_line(format_args!("Compacting with revision {revision}"))?;
    let request = CompactionRequest { revision, physical: true };
    client.with_timeout(CLEANUP_TIMEOUT).compact(request).await?;
    print_line(format_args!("Compacted with revision {revision}"))
}

/// Defragments the endpoints one at a time.
fn defragment(session: &Session) -> Outcome {
    for endpoint in &session.spec.endpoints {
        print_line(format_args!("Defragmenting {}", quote(endpoint)))?;
        let client = session.client_at(endpoint)?.with_timeout(CLEANUP_TIMEOUT);
        session.run(client.defragment(DefragmentRequest {}))?;
        print_line(format_args!("Defragmented {}", quote(endpoint)))?;
    }
    Ok(())
}

fn report_errors(report: &load::Report) -> Outcome {
    if !report.errors.is_empty() {
        print_line("FAIL: too many errors")?;
    }
    for (error, count) in &report.errors {
        print_line(format_args!("FAIL: ERROR({error}) -> {count}"))?;
    }
    Ok(())
}
