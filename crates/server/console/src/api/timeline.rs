//! The events of all members, as one list.

use api::error::Error as Etcd;
use inspect::doctor::Entry;
use member_runtime::common::RpcError;
use serde_json::{Value, json};

use super::{Call, overview::visits};
use crate::{
    cluster::{Known, Snapshot, explain, name},
    reply::{Reply, ok},
};

const EVENTS_MAX: usize = 500;
const TEXT_CHARS_MAX: usize = 1000;

/// Lists the newest events for an administrator. They are in the reports that the overview uses, so
/// more viewers do not cause more queries.
pub(crate) async fn timeline(call: &Call<'_>) -> Reply {
    if !call.viewer.is_admin {
        return Err(RpcError::from(Etcd::PermissionDenied).into());
    }

    let snapshot = call.state.detailed_cluster.poll(call.token(), true).await;
    let visits = visits(&snapshot, call.state.handle.member().0, None);
    ok(&render(&snapshot, &inspect::doctor::timeline(&visits)))
}

fn render(snapshot: &Snapshot, entries: &[Entry]) -> Value {
    let events = entries.iter().rev().take(EVENTS_MAX).map(|entry| event(snapshot, entry));
    let gaps = snapshot.members.iter().filter_map(|(member, known)| {
        Some(json!({ "member": name(member), "error": gap(snapshot, known)? }))
    });
    json!({
        "count": entries.len(),
        "events": events.collect::<Value>(),
        "gaps": gaps.collect::<Value>(),
    })
}

fn event(snapshot: &Snapshot, entry: &Entry) -> Value {
    let members = snapshot.members.iter().filter(|(member, _)| entry.members.contains(&member.id));
    let mut names = Vec::from_iter(members.map(|(member, _)| name(member)));
    names.sort();
    json!({
        "unix_ms": entry.unix_ms,
        "last_unix_ms": entry.last_unix_ms,
        "count": entry.count,
        "members": names,
        "kind": shortened(&entry.kind),
        "text": shortened(&entry.text),
    })
}

/// Returns why a member's events are missing, if they are.
fn gap<'a>(snapshot: &Snapshot, known: &'a Known) -> Option<&'a str> {
    match known.current(snapshot.now) {
        None => Some("it has not responded yet"),
        Some(Err(absence)) => Some(explain(absence)),
        Some(Ok(received)) => received.report.withheld.as_deref(),
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(TEXT_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn only_the_newest_events_are_sent_and_their_texts_are_shortened() {
        let entry = |unix_ms| Entry {
            unix_ms,
            last_unix_ms: unix_ms,
            count: 1,
            members: Vec::new(),
            kind: "peer".to_owned(),
            text: "é".repeat(2000),
        };
        let snapshot = Snapshot { members: Vec::new(), now: Instant::now(), generation: 0 };
        let body = render(&snapshot, &Vec::from_iter((1..=900).map(entry)));

        let events = body["events"].as_array().unwrap();
        assert_eq!(body["count"], 900);
        assert_eq!(events.len(), EVENTS_MAX);
        assert_eq!(events[0]["unix_ms"], 900);
        assert_eq!(events[0]["text"], "é".repeat(TEXT_CHARS_MAX) + "…");
    }
}
