//! Finds the last state of a backup before a namespace was deleted or marked for deletion, and
//! reports the reasons why an earlier state may be the right one.

use backup::plan::{Moment, Point, Selection};
use go_flags::{exit::Failure, flag::Flags};
use go_text::quote::shell_word;
use key_view::decode::text;
use restore::State;
use restore_cli::{FROM, KEY_FILE, TIMELINE};

use super::{
    super::{
        deletions::{Deletion, Search, advice},
        history::missing_end,
    },
    layout::Layout,
    plan::{Action, Plan, TERMINATING},
};

/// Objects whose deletion began at most this long before that of the namespace are reported.
const RECENT_MS: u64 = 60_000;
/// Resources whose objects are deleted all the time in a healthy namespace.
const SHORT_LIVED: [&str; 4] = ["events", "pods", "endpointslices", "leases"];
/// The number of earlier deletions of the namespace that are reported.
const EARLIER_MAX: usize = 5;

/// Returns whether the deletion of a key is worth reporting.
pub(super) fn is_reported(layout: &Layout, key: &[u8]) -> bool {
    layout.resource(key).is_some_and(|resource| !SHORT_LIVED.contains(&&*resource))
}

/// Returns the last deletion of the namespace, and the state before it. `is_gone` is whether the
/// running cluster lacks the namespace.
pub(super) fn find(
    search: &mut Search<'_>,
    selection: &Selection,
    flags: &Flags,
    layout: &Layout,
    mut is_gone: bool,
) -> Result<(Deletion, State), Failure> {
    let key = layout.namespace_key();
    let name = &layout.namespace;
    let missing = missing_end(&search.catalog, selection);
    for number in 0..search.period_count() {
        let period = search.period(number)?;
        let [was_active, is_active] = period.is_active[key.as_bytes()];
        if is_gone && is_active {
            let Point { timeline, index, revision, time_ms } = period.end;
            return Err(Failure::error(format!(
                "the backup does not contain the deletion of namespace {name}: it has not been \
                 uploaded yet, or it is in a gap. To restore the last earlier state that the \
                 backup has (revision {revision}, {}), add --timeline {timeline} --index {index}",
                Moment(time_ms)
            )));
        }
        if let Some(deletion) = period.deletions.iter().rfind(|of| of.key == key).cloned() {
            if !deletion.object.is_readable {
                return Err(encrypted(&key, flags));
            }
            if let Some(why) = &missing {
                let Point { timeline, index, time_ms, .. } = deletion.at;
                return Err(Failure::error(format!(
                    "cannot tell whether the deletion of namespace {name} at {} was the last one: \
                     {why}. To restore the state before that deletion, add --timeline {timeline} \
                     --index {}",
                    Moment(time_ms),
                    index.0 - 1
                )));
            }
            let state = search.state_before(number, &deletion)?;
            return Ok((deletion, state));
        }
        is_gone |= !was_active;
    }
    if let Some(why) = missing {
        return Err(Failure::error(format!(
            "found no deletion of namespace {name}, but {why}. Select a state with --at or \
             --revision"
        )));
    }
    Err(Failure::error(format!(
        "the backup contains no deletion of namespace {name}. Check the name; to restore objects \
         that were deleted from an existing namespace, use --at or --revision"
    )))
}

fn encrypted(key: &str, flags: &Flags) -> Failure {
    let given = [FROM, KEY_FILE, TIMELINE].map(|flag| (flag.name, flags.text(flag.name)));
    let given = given.iter().filter(|(_, value)| !value.is_empty());
    let given: String =
        given.map(|(name, value)| format!(" --{name}={}", shell_word(value))).collect();
    Failure::error(format!(
        "cannot tell when the namespace was marked for deletion, because its value is encrypted \
         or in an unknown format. Find the time with `etcdctl backup history {} --brief{given}`, \
         and use --at or --revision",
        shell_word(key)
    ))
}

/// Warns about the objects that the plan lacks because their deletion had begun, and about earlier
/// deletions of the namespace. `deletion` is the one that [`find`] returned, unless the user
/// selected the state. Only a backup can be searched.
pub(super) fn warnings(
    mut search: Option<&mut Search<'_>>,
    layout: &Layout,
    deletion: Option<&Deletion>,
    plan: &Plan,
) -> Vec<String> {
    let mut warnings = Vec::new();
    // An unreadable part of the backup must not prevent the restore of a readable one.
    let unread = |failure: Failure| format!("Earlier deletions could not be checked: {failure}");
    let mut recent = Vec::new();
    if let Some((search, deletion)) = search.as_deref_mut().zip(deletion) {
        warnings.extend(earlier(search, layout, deletion).unwrap_or_else(|of| Some(unread(of))));
        match recent_objects(search, deletion) {
            Ok(objects) => recent = objects,
            Err(failure) => warnings.push(unread(failure)),
        }
        warnings.dedup();
    }
    let marked = plan.items.iter().filter(|item| item.action == Action::Skip(TERMINATING));
    let marked = marked.map(|item| &item.kv).filter(|kv| is_reported(layout, &kv.key));
    let marked: Vec<_> = marked.filter(|kv| recent.iter().all(|of| of.key != kv.key)).collect();
    if !recent.is_empty() {
        warnings.push(format!(
            "Some objects were deleted or marked for deletion in the minute before the namespace.{}",
            advice(recent, "add")
        ));
    }
    if !marked.is_empty() {
        let objects = match search {
            Some(search) => search.before_marks(&marked),
            None => key_copy::list(&Vec::from_iter(marked.iter().map(|kv| &kv.key))),
        };
        warnings.push(format!(
            "Some objects were already marked for deletion, and are left out.{objects}"
        ));
    }
    warnings
}

/// Returns the objects whose deletion began just before that of their namespace, as with
/// `kubectl delete -f` and `helm uninstall`. The objects of an earlier namespace with the same name
/// do not count.
fn recent_objects(search: &mut Search<'_>, namespace: &Deletion) -> Result<Vec<Deletion>, Failure> {
    let Point { revision, time_ms, .. } = namespace.at;
    let mut objects = search.since(time_ms.saturating_sub(RECENT_MS), revision - 1)?;
    objects
        .retain(|of| of.key != namespace.key && of.at.revision > namespace.object.create_revision);
    Ok(objects)
}

/// Lists the deletions that preceded the creation of the namespace. A GitOps tool creates a deleted
/// namespace again, and an operator may delete that copy before the restore.
fn earlier(
    search: &mut Search<'_>,
    layout: &Layout,
    last: &Deletion,
) -> Result<Option<String>, Failure> {
    let uid = |of: &Deletion| {
        text::key(of.object.uid.as_deref().unwrap_or("unknown").as_bytes()).into_owned()
    };
    let mut lines = String::new();
    let mut created = last.object.create_revision;
    for _ in 0..EARLIER_MAX {
        let Some(deletion) = search.last(&last.key, created)? else { break };
        let objects = recent_objects(search, &deletion)?;
        let revision = objects.first().unwrap_or(&deletion).at.revision - 1;
        let time = Moment(deletion.at.time_ms);
        lines += &format!("\n  UID {}, deleted at {time}: --revision {revision}", uid(&deletion));
        created = deletion.object.create_revision;
    }
    Ok((!lines.is_empty()).then(|| {
        format!(
            "Namespace {} was deleted more than once. This is the last one, with UID {}, which may \
             be only a copy of the original. To restore an earlier one instead, add its flag:{lines}",
            layout.namespace,
            uid(last)
        )
    }))
}
