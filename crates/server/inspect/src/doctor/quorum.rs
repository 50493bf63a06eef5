//! The finding about a cluster in which no member serves.
//!
//! No command in its remedies needs a quorum. A recovery is always the last resort, and is not
//! offered in place of members that have identified themselves, or for a cluster that has never
//! formed.

use std::cmp::Reverse;

use api::etcdserverpb::Member;
use go_text::quote::shell_word;

use super::{
    client_urls,
    finding::{Finding, Level::Critical, list},
    links, peer_urls,
    remedy::IF_IT_FAILS,
    visit::FailedVisit,
    visits::Visits,
};
use crate::manual;

/// The step for a voter that has never joined, whose client URLs the doctor cannot know.
pub(super) const IF_RUNNING: &str = "if a member that has never joined is running, add its client \
    URL to --endpoints, and run the doctor again";

/// Returns further steps if the doctor cannot log in, and so sees no member list. It then cannot
/// rule out that other members serve, so it offers no recovery, and leaves that check to the guide.
pub(super) fn without_login() -> String {
    let guide = manual::locate("docs/operate/emergency.md");
    format!(
        "\nif you have a client certificate, which needs no quorum, use it instead of the password\n\
         if this began with the addition of a member that cannot run at its peer URL, undo the \
         addition, which needs no password: see \"If an added member cannot start\" in {guide}\n\
         if half of the voters or more are permanently lost, see \"If the quorum is lost\" there"
    )
}

pub(super) fn finding(visits: &Visits) -> Option<Finding> {
    if visits.serves() {
        return None;
    }
    let responds = |it: &&Member| visits.of(it.id).is_some() || visits.unreported.contains(&it.id);
    let (up, absent): (Vec<_>, Vec<_>) = visits.voters().partition(responds);
    let count = format!("{} of {} voting members respond", up.len(), up.len() + absent.len());
    if up.len() >= visits.quorum() {
        let problem = format!("{count}, but no leader is serving requests");
        return Some(Critical.of("no-leader", problem, &reconnect(visits, &up, &absent)));
    }

    // Members that only this client cannot query may have a quorum among themselves.
    let (running, down): (Vec<_>, Vec<_>) = absent.iter().copied().partition(|it| runs(visits, it));
    let needed = visits.quorum().saturating_sub(up.len() + running.len());
    if needed == 0 {
        let names = names(visits, &running);
        let state = match running.iter().all(|member| links::is_foreign(visits, member)) {
            true => format!("another cluster, which may be serving, runs in the place of {names}"),
            false => format!("{names} could not be examined"),
        };
        let problem = format!("{count} and none of them serves, but {state}");
        let widen = match running.iter().all(|it| client_urls::is_given(visits, it)) {
            true => "",
            false => ", with the client URLs of all members in --endpoints",
        };
        let mut remedy = format!(
            "resolve the other findings, because enough members are running for a quorum\n\
             run the doctor again{widen}\n\
             if this persists, read the server log of {names}"
        );

        // Another cluster in their place may be this one's successor.
        let has_foreign = running.iter().any(|member| links::is_foreign(visits, member));
        let recover = recover_despite_responses(visits).filter(|_| !has_foreign);
        remedy.extend(undo_addition(visits, &absent).or(recover));
        return Some(Critical.of("no-leader", problem, &remedy));
    }

    let state = if has_formed(visits) { "quorum is lost" } else { "no quorum has formed yet" };
    let mut problem = format!("{state}: {count}, and {} are needed", visits.quorum());
    for member in &down {
        if let Some(error) = links::error(visits, member) {
            problem += &format!("; {} is missing, and {error}", visits.name(member.id));
        }
    }
    Some(Critical.of("no-quorum", problem, &start_missing(visits, &down, needed)))
}

fn names(visits: &Visits, members: &[&Member]) -> String {
    visits.names(members.iter().map(|member| member.id))
}

/// Returns whether a server has responded at a URL of a member that could not be examined.
fn runs(visits: &Visits, member: &Member) -> bool {
    visits.rejection(member).is_some() || links::is_running(visits, member)
}

fn has_formed(visits: &Visits) -> bool {
    visits.of_members().any(|visit| visit.has_formed())
}

/// Returns a further step for lost members whose URLs lead to a proxy, or have been reused.
fn recover_despite_responses(visits: &Visits) -> Option<String> {
    has_formed(visits).then(|| {
        format!(
            "\nonly if what responds there is a proxy or an unrelated server and those members are \
             permanently lost:\n\
             - {}\n\
             - if it refuses because of those responses, repeat it with --assume-down",
            recovery(visits, "")
        )
    })
}

/// Returns the remedy if the voters that are `up` would be a quorum.
fn reconnect(visits: &Visits, up: &[&Member], absent: &[&Member]) -> String {
    let mut steps = Vec::new();
    let moved: Vec<_> = visits.voters().filter(|it| peer_urls::has_moved(visits, it)).collect();
    if !moved.is_empty() {
        steps.push(format!(
            "restart {} with the former peer URLs, because changing them needs a quorum\n\
             if they are to change, move one member at a time: update its URL with etcdctl member \
             update, restart it, and wait until the doctor finds no problem",
            names(visits, &moved)
        ));
    } else if up.iter().any(|voter| links::error(visits, voter).is_some()) {
        steps
            .push("repair the links that the findings above name, and run the doctor again".into());
    } else {
        steps.push(format!(
            "resolve any findings above, and run the doctor again\n\
             if this persists, read the members' server logs, and check their disks and the \
             network between {}",
            list(up.iter().flat_map(|voter| voter.peer_urls.clone()))
        ));
    }

    let down: Vec<_> = absent.iter().copied().filter(|it| !runs(visits, it)).collect();
    if !down.is_empty() {
        steps.push(format!("if you can, also start {}", names(visits, &down)));
    }
    steps.extend(recover_at_new_urls(visits));
    steps.join("\n")
}

/// Returns the last resort if too few voters can be reached at their URLs in the membership. The
/// other members keep running, so that `recover` can compare their logs.
fn recover_at_new_urls(visits: &Visits) -> Option<String> {
    let is_lost = |voter: &&Member| {
        peer_urls::advertised(visits, voter).is_some()
            && links::error(visits, voter).is_some()
            && !links::has_certificate_error(visits, voter)
    };
    let remaining = visits.voters().filter(|it| !is_lost(it) && visits.responds(it)).count();
    if remaining >= visits.quorum() || !has_formed(visits) {
        return None;
    }

    Some(format!(
        "only if the former peer URLs can never work again:\n\
         - {}\n\
         - if it chooses another member, do that with that member and its --data-dir instead\n\
         - stop the other members, and move their data directories aside\n\
         - run the doctor on the recovered member, and update its peer URL as printed\n\
         - add the others again as new members, one at a time, as {} shows",
        recovery(visits, " --force"),
        manual::locate(peer_urls::GUIDE)
    ))
}

/// Returns the remedy if `needed` of the voters that are `down` must return.
fn start_missing(visits: &Visits, down: &[&Member], needed: usize) -> String {
    let is_frozen = |it: &&&Member| visits.failure(it).is_some_and(FailedVisit::is_unresponsive);
    if down.iter().filter(is_frozen).count() >= needed {
        return "enough members still have a process, so resume or restart those that do not \
                respond, and run the doctor again"
            .to_owned();
    }

    let names = names(visits, down);
    let urls = list(down.iter().flat_map(|voter| voter.peer_urls.clone()));
    if let Some(undo) = undo_addition(visits, down) {
        return format!(
            "start the added member {names} at {urls} with --initial-cluster-state=existing\n\
             {IF_IT_FAILS}{undo}"
        );
    }

    let mut remedy = format!(
        "start at least {needed} of {names}\n\
         {IF_IT_FAILS}\n\
         if they are running, check their --listen-peer-urls and the network path to {urls}"
    );
    if down.iter().any(|voter| voter.client_urls.is_empty()) {
        remedy += &format!("\n{IF_RUNNING}");
    }
    let last = match has_formed(visits) {
        true => format!(
            "only if you have made sure that they are permanently lost, {}",
            recovery(visits, "")
        ),
        false => "if those peer URLs are wrong, stop the members that list them, move their data \
                  directories aside, and repeat their first start or restore with the right \
                  --initial-cluster"
            .to_owned(),
    };
    format!("{remedy}\n{last}")
}

/// Returns a further step if the only `missing` voter was added and has never started. Neither its
/// removal nor a new URL can be committed without it.
fn undo_addition(visits: &Visits, missing: &[&Member]) -> Option<String> {
    let [added] = missing else { return None };
    let hidden = visits.voters().find(|it| peer_urls::is_hidden_from_newcomer(visits, it));
    let condition = match hidden {
        Some(it) => format!("it is on another host and cannot reach {}", it.peer_urls.join(", ")),
        None => format!("no new member can run at {}", added.peer_urls.join(", ")),
    };

    let step = || format!("\nonly if {condition}, undo the addition: {}", recovery(visits, ""));
    added.name.is_empty().then(step)
}

/// Returns the step that recovers from a survivor. If another one is more up to date, `recover`
/// detects that and names it.
fn recovery(visits: &Visits, flags: &str) -> String {
    // `recover` looks for running members only at their URLs in the membership.
    let moved = visits.members().iter().flat_map(|it| peer_urls::new_urls(visits, it));
    let flags = match moved.collect::<Vec<_>>().join(",") {
        urls if urls.is_empty() => flags.to_owned(),
        urls => format!("{flags} --peer-urls={}", shell_word(&urls)),
    };

    // Among equal logs, `recover` chooses the lowest ID.
    let mut survivors: Vec<_> = visits.of_members().collect();
    survivors
        .sort_by_key(|it| (Reverse(it.status.raft_applied_index), it.status.is_learner, it.id));

    let step = survivors.into_iter().find_map(|survivor| {
        let command = survivor.etcdutl("recover", &flags)?;
        let name = visits.name(survivor.id);
        Some(format!("run {command} on the host of {name}, which first shows what would be lost"))
    });
    step.unwrap_or_else(|| format!("use etcdutl recover --data-dir=DIR{flags} on a survivor"))
}
