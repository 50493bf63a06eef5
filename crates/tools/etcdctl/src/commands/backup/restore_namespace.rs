//! `backup restore-namespace`: restores a deleted Kubernetes namespace in the running cluster.
//!
//! The command only creates keys that are missing, so it can be run again after an interruption.

mod conflicts;
mod deletion;
mod layout;
mod outside;
mod plan;

use std::collections::{BTreeMap, HashSet};

use backup::plan::{Moment, Target};
use go_flags::{
    Command, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};
use key_copy::{
    changes::Change,
    pattern::{EXCLUDE, Exclusions},
    source::Source,
};
use key_view::decode::text;
use restore_cli::{AT, INDEX, KEY_FILE, REVISION, TIMELINE};
use serde_json::{Value, json};

use self::{
    layout::Layout,
    plan::{Action, Plan},
};
use super::{
    super::apply::{self, DRY_RUN, MAX_TXN_OPS, YES},
    deletions::Search,
    earlier::{self, FROM, restored},
};
use crate::{
    confirm::is_confirmed,
    session::{Session, print_line},
    source::{self, Stored},
};

pub(super) static COMMAND: Command = Command::new(
    "restore-namespace [options] <name>",
    "Restores a deleted Kubernetes namespace in the running cluster",
    run,
)
.long(
    "Restores a Kubernetes namespace and its objects, including custom resources, with their original\n\
     UIDs. Of a backup, it uses the last state before the namespace was deleted or marked for deletion by\n\
     default. The command shows a summary and asks for confirmation. It writes only objects that are\n\
     missing, so it can be run again after an interruption. Events and keys with leases are left out.\n\
     Stop kube-controller-manager and any operators before you confirm.",
)
.example(
    "  etcdctl backup restore-namespace shop --from s3://backups/prod\n  \
     etcdctl backup restore-namespace shop --from snapshot.db",
)
.flags(&[
    AT,
    REVISION,
    INDEX,
    Flag::new("etcd-prefix", Kind::Text, "the --etcd-prefix of kube-apiserver").default("/registry"),
    EXCLUDE,
    Flag::new(
        "skip-conflicts",
        Kind::Bool,
        "restore the other objects if some conflict with the cluster, as over a node port",
    ),
    Flag::new("list", Kind::Bool, "list every object, in the order of writing"),
    DRY_RUN,
    YES,
    MAX_TXN_OPS,
    FROM,
    KEY_FILE,
    TIMELINE,
]);

const CONTROLLERS: &str = "Stop kube-controller-manager and any operators that manage this namespace \
    before the restore, and start them afterwards. A running controller can see an owner before its \
    dependents, and replace them with new objects. Leave kube-apiserver running.";

/// The state from which the namespace is restored.
#[derive(Clone, Copy)]
struct Point {
    revision: i64,
    /// A file has no times.
    time_ms: Option<u64>,
    /// The time of the deletion, if the state was found by searching for that.
    deleted_ms: Option<u64>,
}

fn run(invocation: &Invocation) -> Outcome {
    let [name] = invocation.args.as_slice() else {
        return Err(Failure::bad_args("backup restore-namespace expects exactly one namespace"));
    };
    let flags = &invocation.flags;
    let layout = Layout::new(flags.text("etcd-prefix"), name)?;
    let exclusions = Exclusions::from_flags(flags)?;
    let asks = apply::will_ask(flags)?;
    let session = Session::open(invocation)?;
    let json = apply::is_json(&session)?;
    let stored = earlier::select(&session)?;

    let key = layout.namespace_key();
    let cluster = || source::cluster(&session, key.as_bytes()).map(|(source, _)| source);
    let exists = plan::check_cluster(&layout, &cluster()?)?;
    let is_reported = |key: &[u8]| deletion::is_reported(&layout, key);
    let range = source::below(layout.root.as_bytes());
    let mut search = None;
    let mut found = None;
    let (keys, time_ms) = match &stored {
        Stored::File(path, revision) => (source::open_file(path, *revision, &range)?, None),
        Stored::Backup(fetch, selection) => {
            let selected = (selection.target != Target::Latest)
                .then(|| restored(&session, fetch, *selection, key.as_bytes()))
                .transpose()?;
            let keys = vec![key.clone().into()];
            let search = search.insert(Search::new(fetch, selection, keys, &is_reported)?);
            let state = match selected {
                Some(state) => state,
                None => {
                    let (deletion, state) =
                        deletion::find(search, selection, &session.flags, &layout, !exists)?;
                    found = Some(deletion);
                    state
                }
            };
            (state.keys(&range)?, Some(state.progress.time_ms))
        }
    };
    let deleted_ms = found.as_ref().map(|of| of.at.time_ms);
    let point = Point { revision: keys.revision, time_ms, deleted_ms };

    let now = cluster()?;
    let then = Source::stored(keys);
    let mut plan = Plan::new(&layout, &now, &then, &exclusions)?;
    let count = plan.restored().count();
    let outside = outside::warnings(&layout, &plan, &now, &then)?;
    let deletions = deletion::warnings(search.as_mut(), &layout, found.as_ref(), &plan);
    plan.warnings.extend(deletions.into_iter().chain(outside));
    plan.warnings.extend((count > 0).then(|| CONTROLLERS.to_owned()));
    if json {
        print_line(json_report(&layout, &plan, point))?;
    } else {
        print_line(heading(&layout, point) + &summary(&plan, flags.bool("list")))?;
        for warning in &plan.warnings {
            eprintln!("\nWarning: {warning}");
        }
        eprintln!();
    }

    let skips_conflicts = flags.bool("skip-conflicts");
    check_conflicts(&plan, skips_conflicts)?;
    apply::check(invocation, &session, &changes(&plan))?;
    eprintln!("Objects to restore: {count}");
    if count == 0 || flags.bool(DRY_RUN.name) || asks && !is_confirmed()? {
        return Ok(());
    }
    // The cluster can change during the search for deletions, and while the question is open.
    let confirmed: HashSet<_> = plan.restored().map(|item| item.kv.key.clone()).collect();
    plan = Plan::new(&layout, &cluster()?, &then, &exclusions)?;
    check_conflicts(&plan, skips_conflicts)?;
    if plan.restored().count() != count
        || plan.restored().any(|item| !confirmed.contains(&item.kv.key))
    {
        return Err(Failure::error(
            "the cluster has changed since the summary, and nothing was written; run the \
             command again",
        ));
    }
    apply::write(invocation, &session, &changes(&plan))?;
    eprintln!("Objects restored: {count}. Start the controllers that you stopped.");
    Ok(())
}

fn changes(plan: &Plan) -> Vec<Change> {
    plan.restored().map(|item| Change { now: None, then: Some(item.kv.clone()) }).collect()
}

/// Fails if objects conflict with the cluster, unless they may be skipped.
fn check_conflicts(plan: &Plan, skips_conflicts: bool) -> Outcome {
    let mut conflicts: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for item in &plan.items {
        if let Action::Conflict(reason) = &item.action {
            conflicts.entry(reason).or_default().push(&item.kv.key);
        }
    }
    let describe = |(reason, keys): (&&str, &Vec<_>)| {
        format!("\n{}:{}", text::key(reason.as_bytes()), key_copy::list(keys))
    };
    let list: String = conflicts.iter().map(describe).collect();
    match (list.is_empty(), skips_conflicts) {
        (true, _) => Ok(()),
        (false, true) => {
            eprintln!("Warning: these objects conflict with the cluster and are left out.{list}");
            Ok(())
        }
        (false, false) => Err(Failure::error(format!(
            "some objects conflict with the cluster, and nothing was written. Resolve the \
             conflicts, or add --skip-conflicts to restore the other objects.{list}"
        ))),
    }
}

fn heading(layout: &Layout, point: Point) -> String {
    let when = match (point.deleted_ms, point.time_ms) {
        (Some(time_ms), _) => {
            format!(", the last state before its deletion at {}", Moment(time_ms))
        }
        (None, Some(time_ms)) => format!(" ({})", Moment(time_ms)),
        (None, None) => String::new(),
    };
    format!("Namespace {} at revision {}{when}:\n\n", layout.namespace, point.revision)
}

/// Returns the name of an action, and its reason.
fn describe(action: &Action) -> (&'static str, Option<&str>) {
    match action {
        Action::Restore => ("restore", None),
        Action::Keep => ("exists", None),
        Action::Skip(reason) => ("skip", Some(reason)),
        Action::Conflict(reason) => ("conflict", Some(reason)),
    }
}

/// Returns a table with a row for each resource and action, or with `lists` for each object.
fn summary(plan: &Plan, lists: bool) -> String {
    let action = |action: &Action| match action {
        Action::Skip(reason) => format!("skip: {reason}"),
        other => describe(other).0.to_owned(),
    };
    let rows: Vec<(String, String)> = if lists {
        let rows = plan.items.iter().map(|of| (text::key(&of.kv.key).into(), action(&of.action)));
        [("KEY".to_owned(), "ACTION".to_owned())].into_iter().chain(rows).collect()
    } else {
        let mut counts = BTreeMap::new();
        for item in &plan.items {
            *counts.entry((&item.resource, action(&item.action))).or_insert(0_usize) += 1;
        }
        let rows = counts.into_iter().map(|((resource, action), count)| {
            (text::key(resource.as_bytes()).into(), format!("{count:>7}  {action}"))
        });
        [("RESOURCE".to_owned(), "OBJECTS  ACTION".to_owned())].into_iter().chain(rows).collect()
    };
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0).min(120);
    let lines: Vec<_> = rows.iter().map(|(name, rest)| format!("{name:width$}  {rest}")).collect();
    lines.join("\n")
}

fn json_report(layout: &Layout, plan: &Plan, point: Point) -> Value {
    let objects = plan.items.iter().map(|item| {
        let (action, reason) = describe(&item.action);
        let key = text::key(&item.kv.key);
        let uid = item.object.uid();
        json!({"key": key, "resource": item.resource, "uid": uid, "action": action, "reason": reason})
    });
    json!({
        "namespace": layout.namespace,
        "revision": point.revision,
        "time": point.time_ms.map(|time_ms| Moment(time_ms).to_string()),
        "deleted": point.deleted_ms.map(|time_ms| Moment(time_ms).to_string()),
        "objects": objects.collect::<Vec<_>>(),
        "warnings": plan.warnings,
    })
}

#[cfg(test)]
mod tests;
