//! The words of `etcdutl recover`.

use api::ids::{ClusterId, MemberId};
use repair::{
    plan::{self, Plan},
    standing::{Standing, State},
};

use super::collect::Found;

const HEADINGS: [&str; 9] =
    ["MEMBER", "ID", "ROLE", "STATE", "TERM", "LAST INDEX", "COMMITTED", "REVISION", "DATA"];

/// Shows every member, found or not, and below them what is wrong with each.
pub(super) fn table(found: &Found) -> String {
    let members = plan::members(&found.standings);
    let row = |id: u64, rest: [String; 6]| {
        let role = match members.iter().find(|peer| peer.id == id) {
            Some(peer) if peer.is_learner => "learner",
            Some(_) => "voter",
            None if found.standings.iter().any(|one| one.removed.contains(&id)) => "removed",
            None => "",
        };
        [&[found.label(id), MemberId(id).to_string(), role.to_owned()][..], &rest].concat()
    };
    let mut rows: Vec<_> = found.standings.iter().map(|one| row(one.member, cells(one))).collect();
    let missing =
        members.iter().filter(|peer| found.standings.iter().all(|one| one.member != peer.id));
    rows.extend(
        missing.map(|peer| row(peer.id, ["unreachable", "", "", "", "", ""].map(String::from))),
    );
    rows.sort();
    let mut text = go_flags::format::table(&HEADINGS, &rows);
    for one in &found.standings {
        text.extend(
            one.fault.iter().map(|fault| format!("{}: {fault}\n", found.label(one.member))),
        );
    }
    text.extend(found.unclear.iter().map(|(url, why)| format!("{url}: {why}\n")));
    for dir in &found.superseded {
        text += &format!("{}: superseded by an earlier recovery\n", dir.root().display());
    }
    text
}

fn cells(one: &Standing) -> [String; 6] {
    let state = match one.state {
        State::Stopped => "stopped",
        State::Running => "no quorum",
        State::Serving => "serving",
    };
    let number = |number: u64| if number == 0 { String::new() } else { number.to_string() };
    let last = one.last.unwrap_or_default();
    [
        state.to_owned(),
        number(last.term),
        number(last.index),
        number(one.commit),
        number(one.revision.unsigned_abs()),
        if one.fault.is_some() { "unusable" } else { "intact" }.to_owned(),
    ]
}

/// Says what would be done, kept and lost.
pub(super) fn plan(found: &Found, plan: &Plan) -> String {
    let (name, last) = (plan.order.survivor.label(), plan.order.last.index);
    let mut text = format!(
        "Plan: {name} becomes the only member of a new cluster, which rejects all other \
         members of cluster {}.\nKept: its entire Raft log, up to entry {last}.\n",
        ClusterId(plan.order.cluster)
    );
    if last > plan.certain {
        let first = plan.certain + 1;
        text += &format!(
            "  Entries {first} to {last} will be applied, although their clients may not have \
             received a response.\n"
        );
    }
    for (id, index) in &plan.ahead {
        text += &format!(
            "Lost: entries that {} has and {name} does not, up to entry {index}.\n",
            found.label(*id)
        );
    }
    if !plan.unheard.is_empty() {
        let names: Vec<String> = plan.unheard.iter().map(|id| found.label(*id)).collect();
        text += &format!(
            "At risk: writes after entry {} that did not reach {name}; the Raft logs of {} \
             could not be read.\n  Make sure that those members are down, and not just \
             unreachable from this machine.\n",
            plan.certain,
            names.join(", ")
        );
    }
    if plan.loses_nothing() {
        text += "Lost: no acknowledged write.\n";
    }
    match plan.order.bump_revision {
        0 if plan.loses_nothing() => {}
        0 => {
            text += "The revisions of lost writes will be reused; for Kubernetes, add \
                 --bump-revision=1000000000.\n"
        }
        bump => {
            text += &format!(
                "The revision will increase by {bump}, and all earlier revisions will be compacted.\n"
            )
        }
    }
    text
}

/// Says what was done, and what comes next.
pub(super) fn done(name: &str, new: &Standing, aside: &str) -> String {
    let state = match new.state {
        State::Serving => "It accepts writes.",
        _ => "Its new data directory was verified. Start it with the same flags as before.",
    };
    format!(
        "Recovered: {name} is now the only member of cluster {}, at revision {}. {state}\n\
         Its old data is in {aside}. Delete it after you have verified the cluster.\n\
         Add the other members one at a time: use `etcdutl rebuild --replace` for a member \
         that still has its data directory, or `etcdctl member add --learner` for a new one.\n",
        ClusterId(new.cluster),
        new.revision
    )
}
