//! Applies the same random requests to one member's state machine and to the model, and compares
//! the results.

use api::{
    etcdserverpb::{InternalRaftRequest, RequestHeader},
    event::{Changes, EventKind},
    ids::LeaseId,
};
use apply::Applied;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::{
    allowance::Allowance,
    machine::{Member, same_response},
    model::{Expected, Model},
    requests,
    shape::Shape,
    tally::excuse,
};

#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    pub requests: u64,
    /// The requests that returned an error.
    pub refused: u64,
    pub crashes: u64,
    /// The final revision.
    pub revision: i64,
}

/// Runs `steps` random requests from `seed`. An error names the step and the difference.
pub fn run(seed: u64, steps: u64) -> Result<Report, String> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut member = Member::new();
    let mut model = Model::new();
    let mut report = Report::default();
    let auth = seed.is_multiple_of(2);
    let shape = if seed.is_multiple_of(5) { Shape::draw(&mut rng, auth) } else { Shape::small() };

    for step in 0..steps {
        let at_step = |what: String| format!("seed {seed}, step {step}: {what}");
        let now_ms = step * 10;
        let request = request(&mut rng, &shape, &model, step + 1, auth);
        let before = model.keys.revision;
        let expected = model.apply(&request, now_ms);
        let applied = member.apply(&request, now_ms);

        compare_responses(&expected, &applied).map_err(|what| {
            at_step(format!("{what}\nrequest {request:?}\nexpected {expected:?}\ngot {applied:?}"))
        })?;
        compare_changes(
            &model,
            before,
            applied.changes.as_ref().map(|it| listed(&member.shared().store, it)).as_ref(),
        )
        .map_err(at_step)?;
        report.requests += 1;
        report.refused += u64::from(expected.is_err());

        if rng.random_bool(0.05) {
            member.flush();
        }
        if rng.random_bool(0.2) {
            member.compaction_step(rng.random_range(1..20));
        }
        if rng.random_bool(0.01) {
            member = member.crash(now_ms);
            report.crashes += 1;
        }
        compare_reads(&mut rng, &shape, &model, &member).map_err(at_step)?;
    }
    report.revision = model.keys.revision;
    Ok(report)
}

/// Returns a random request. With `auth`, it has a random user, and may change users or roles.
fn request(
    rng: &mut StdRng,
    shape: &Shape,
    model: &Model,
    id: u64,
    auth: bool,
) -> InternalRaftRequest {
    let mut request = match auth && rng.random_bool(0.15) {
        true => requests::auth_change(rng, shape),
        false => requests::request(rng, shape, model.keys.revision, id),
    };
    let (username, auth_revision) = match auth {
        true => requests::sender(rng, shape, model.auth.revision),
        false => Default::default(),
    };
    request.header = Some(RequestHeader { id, username, auth_revision });
    request
}

fn compare_responses(
    expected: &Result<Expected, api::error::Error>,
    applied: &Applied,
) -> Result<(), String> {
    if same_response(expected, &applied.result) {
        Ok(())
    } else {
        Err("the answers differ".to_owned())
    }
}

/// Returns a transaction with all its events.
fn listed(store: &mvcc::Store, changes: &Changes) -> Changes {
    let mut events = Vec::new();
    store
        .each_page(changes, |page| events.extend_from_slice(page))
        .expect("the revision is readable");
    Changes { revision: changes.revision, events: events.into(), unlisted: None }
}

/// Checks that the events for watchers are the changes of the model's last transaction.
fn compare_changes(model: &Model, before: i64, changes: Option<&Changes>) -> Result<(), String> {
    let Some(changes) = changes else {
        let is_unchanged = model.keys.revision == before;
        return if is_unchanged { Ok(()) } else { Err("a new revision has no events".to_owned()) };
    };
    if changes.revision != model.keys.revision {
        return Err(format!("changes of revision {}", changes.revision));
    }
    let expected = model.keys.changes(changes.revision);
    let same = changes.events.len() == expected.len()
        && changes.events.iter().zip(expected).all(|(event, change)| {
            (event.kind == EventKind::Delete) == change.deleted && event.kv == change.kv.to_raw()
        });
    if same { Ok(()) } else { Err(format!("events {changes:?}, expected {expected:?}")) }
}

/// Compares the revisions and a random range, and occasionally the leases and the whole history.
fn compare_reads(
    rng: &mut StdRng,
    shape: &Shape,
    model: &Model,
    member: &Member,
) -> Result<(), String> {
    let shared = member.shared();
    let store = &shared.store;
    if store.revision() != model.keys.revision || store.compact_revision() != model.keys.compacted {
        return Err(format!(
            "store at {} compacted {}, expected {} and {}",
            store.revision(),
            store.compact_revision(),
            model.keys.revision,
            model.keys.compacted
        ));
    }
    let request = requests::range(rng, shape, model.keys.revision);
    member.compare_range(model, &request)?;
    if rng.random_bool(0.02) {
        compare_leases(model, member)?;
        compare_history(model, member)?;
    }
    Ok(())
}

fn compare_leases(model: &Model, member: &Member) -> Result<(), String> {
    let shared = member.shared();
    let lessor = shared.lessor.lock();
    let mut ids: Vec<i64> = lessor.leases().iter().map(|id| id.0).collect();
    ids.sort_unstable();
    if ids != model.leases.ids() {
        return Err(format!("leases {ids:?}, expected {:?}", model.leases.ids()));
    }
    for id in ids {
        let mut keys = lessor.keys(LeaseId(id)).unwrap_or_default();
        keys.sort_unstable();
        let expected = model.keys.attached_to(id);
        if keys != expected {
            return Err(format!("keys of lease {id}: {keys:?}, expected {expected:?}"));
        }
    }
    Ok(())
}

/// Compares the uncompacted history, as a watcher would replay it.
fn compare_history(model: &Model, member: &Member) -> Result<(), String> {
    let shared = member.shared();
    let store = &shared.store;
    let mut next = model.keys.compacted.max(2);
    while next <= model.keys.revision {
        let page = store.events(next, 7, usize::MAX);
        let page = page.map_err(|error| format!("history from {next}: {error}"))?;
        if page.is_empty() {
            return Err(format!("history ends before revision {next}"));
        }

        for changes in page.iter().map(|changes| listed(store, changes)) {
            if changes.revision != next || !is_whole(model, &changes) {
                return Err(format!(
                    "history {changes:?}, expected {:?}",
                    model.keys.changes(next)
                ));
            }
            next += 1;
        }
    }
    Ok(())
}

/// Returns whether a revision of the history has the model's changes, in their order.
fn is_whole(model: &Model, changes: &Changes) -> bool {
    let expected = model.keys.changes(changes.revision);
    let mut events = changes.events.iter().peekable();
    for (at, change) in expected.iter().enumerate() {
        if events.next_if(|event| event.kv == change.kv.to_raw()).is_some() {
            continue;
        }
        let is_superseded = expected[at + 1..].iter().any(|later| later.kv.key == change.kv.key);
        if !is_superseded || changes.revision != model.keys.compacted {
            return false;
        }
        excuse(Allowance::SupersededEvent);
    }
    events.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_machine_responds_like_the_model() {
        for seed in 0..30 {
            let report = run(seed, 400).unwrap_or_else(|what| panic!("{what}"));
            assert!(report.revision > 50 && report.refused > 10, "{report:?}");
        }
    }
}
