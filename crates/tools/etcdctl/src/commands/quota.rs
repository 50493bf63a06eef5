//! `quota`: lists and changes the size limits of key prefixes (docs/operate/quotas.md).

use api::oxetcdpb::{Quota, QuotaUse, SetQuotaRequest};
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
};
use go_text::size::{self, bytes};
use inspect::top::{Gatherer, Order, QuotaRow};

use super::{arguments::none, replication::failure};
use crate::session::Session;
use printer::{Record, Records, Value};

pub(crate) static COMMAND: Command = Command::parent(
    "quota <subcommand>",
    "Manages the size limits of key prefixes: `etcdctl quota --help` lists subcommands",
    &[
        &Command::new("list", "Lists the prefix quotas and how full they are", list)
            .example("  etcdctl quota list"),
        &Command::new(
            "set <prefix> <size>",
            "Limits a prefix for the whole cluster, overriding the members' flags; 0 means no limit",
            set,
        )
        .example("  etcdctl quota set '/tenants/*/' 512MiB"),
        &Command::new(
            "remove <prefix>",
            "Removes a quota made with set, so that the members' flags apply again",
            remove,
        )
        .example("  etcdctl quota remove '/tenants/*/'"),
    ],
)
.long(
    "Manages prefix quotas. Puts under a prefix that has reached its limit are rejected; deletes \
     and other\nprefixes are not affected. Sizes include history, so only a compaction frees \
     space. In a prefix such\nas '/tenants/*/', the asterisk gives each matching prefix its own \
     limit. A size has a unit, as in 512MiB.",
)
.group(Group::Own);

fn list(invocation: &Invocation) -> Outcome {
    none(invocation, "quota list does not accept arguments")?;
    let session = Session::open(invocation)?;
    let response = session.run(session.timed_client()?.quotas());
    let response = response.map_err(|error| failure("the endpoint", &error))?;
    print(&session, &response.quotas, "No prefix has a quota.\n")
}

fn set(invocation: &Invocation) -> Outcome {
    let [pattern, limit] = invocation.args.as_slice() else {
        return Err(Failure::bad_args("quota set requires a prefix and a size, such as 512MiB"));
    };
    let limit = size::parse(&String::from_utf8_lossy(limit)).map_err(Failure::bad_args)?;
    change(invocation, Quota { pattern: pattern.clone().into(), limit }, false)
}

fn remove(invocation: &Invocation) -> Outcome {
    let [pattern] = invocation.args.as_slice() else {
        return Err(Failure::bad_args("quota remove requires a prefix"));
    };
    change(invocation, Quota { pattern: pattern.clone().into(), limit: 0 }, true)
}

/// Sends a change, and prints the quota that is in effect for its pattern afterwards.
fn change(invocation: &Invocation, quota: Quota, remove: bool) -> Outcome {
    let session = Session::open(invocation)?;
    let request = SetQuotaRequest { quota: Some(quota.clone()), remove };
    let response = session.run(session.timed_client()?.set_quota(request));
    let mut uses = response.map_err(|error| failure("the endpoint", &error))?.quotas;
    uses.retain(|used| used.quota.as_ref().is_some_and(|it| it.pattern == quota.pattern));
    print(
        &session,
        &uses,
        &format!("Removed the quota of {}.\n", inspect::top::text(&quota.pattern)),
    )?;
    if !remove && quota.limit > 0 {
        warn_of_other_members(&session)?;
    }
    Ok(())
}

/// Names the members that do not enforce quotas, or that could not be asked.
fn warn_of_other_members(session: &Session) -> Outcome {
    // The client's log messages would only repeat the warnings.
    let _quiet = session.mute_client_log();
    let spec = &session.spec;
    let mut gatherer = Gatherer::new(spec.config()?, spec.endpoints.clone(), session.timeout());
    let samples = session.run(gatherer.gather());
    for member in inspect::top::merge(&samples, Order::Cost, 1).members {
        let verdict = match member.state {
            "ok" => continue,
            "not-supported" => "does not enforce quotas",
            _ => "could not be asked whether it enforces quotas",
        };
        let name = if member.name.is_empty() { &member.endpoint } else { &member.name };
        let name = if name.is_empty() { &member.id } else { name };
        eprintln!("Warning: {name} {verdict}: {}", member.error);
    }
    Ok(())
}

fn print(session: &Session, uses: &[QuotaUse], if_none: &str) -> Outcome {
    let mut records = Vec::new();
    let mut text = String::new();
    for row in uses.iter().map(QuotaRow::from) {
        let state = row.state();
        let source = if row.run_time { "etcdctl" } else { "flag" };
        let of = row.percent().map(|percent| format!(" of {} ({percent}%)", bytes(row.limit)));
        let by =
            if row.pattern == row.prefix { String::new() } else { format!(" for {}", row.pattern) };
        let prefix = &row.prefix;
        let size = bytes(row.bytes);
        let of = of.unwrap_or_default();
        text += &format!("{prefix} uses {size}{of}: {state}, set by {source}{by}\n");
        let columns = vec![
            ("prefix", Value::Text(row.prefix)),
            ("bytes", Value::Bytes(row.bytes)),
            ("limit", Value::Bytes(row.limit)),
            ("state", Value::Text(state.to_owned())),
            ("pattern", Value::Text(row.pattern)),
            ("source", Value::Text(source.to_owned())),
        ];
        records.push(Record { columns, details: Vec::new() });
    }
    Records::WithText(&records, if text.is_empty() { if_none } else { &text }).print(session.format)
}
