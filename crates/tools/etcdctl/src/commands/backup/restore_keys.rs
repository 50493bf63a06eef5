//! `backup restore-keys`: restores keys in a running cluster to an earlier point in time.
//!
//! The backup is restored to a temporary directory. The differences are shown, and written after
//! confirmation.

mod services;

use std::{collections::BTreeMap, io::Write};

use api::kv::KeyValue;
use backup::plan::{Moment, Target};
use bytes::Bytes;
use go_flags::{
    Command, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};
use key_view::decode::{
    Show, is_kubernetes,
    paint::Screen,
    print::{MANAGED_FIELDS, REVEAL},
    text,
};
use restore_cli::{AT, FROM, INDEX, KEY_FILE, REVISION, TIMELINE};

use super::{
    apply::{self, DRY_RUN, MAX_TXN_OPS, YES},
    changes::{Change, next_pair},
    deletions::Search,
    members::with_live_timeline,
    object::Object,
    pattern::{EXCLUDE, Exclusions, Pattern},
    source::{Source, restored},
};
use crate::{
    browser::{history::diff::difference, tree::OutputStyle},
    confirm::is_confirmed,
    session::Session,
};

pub(super) static COMMAND: Command = Command::new(
    "restore-keys [options] <key>...",
    "Restores keys in the running cluster to an earlier point in time",
    run,
)
.long(
    "Restores keys, or with --prefix all keys with those prefixes, to their values at an earlier point\n\
     in time. The command shows the changes and asks for confirmation before it writes them to the\n\
     running cluster. Keys created after the restore point are kept unless --delete-newer is given.\n\
     Concurrent writes by other clients are never overwritten. Deleted keys that had a lease are left\n\
     out unless --include-leased is given. Kubernetes objects that were already marked for deletion\n\
     are refused, because Kubernetes would delete them again.",
)
.example(
    "  etcdctl backup restore-keys /shop/prices --at 15m --from s3://backups/prod\n  \
     etcdctl backup restore-keys '/apps/*/config/' --glob --prefix --exclude /apps/test \\\n    \
     --missing-only --at 15m --from s3://backups/prod",
)
.flags(FLAGS);

/// The earlier name of the command, which scripts may still use.
pub(super) static OLD_NAME: Command =
    Command::new("get-back [options] <key>...", "Alias of restore-keys", run).flags(FLAGS);

const FLAGS: &[Flag] = &[
    AT,
    REVISION,
    INDEX,
    Flag::new("prefix", Kind::Bool, "restore all keys with these prefixes"),
    Flag::new("glob", Kind::Bool, "treat * and ? in the keys as wildcards, which do not match /"),
    EXCLUDE,
    Flag::new("missing-only", Kind::Bool, "restore only keys that do not exist now"),
    Flag::new("delete-newer", Kind::Bool, "delete keys that were created after the restore point"),
    Flag::new(
        "include-leased",
        Kind::Bool,
        "also restore deleted keys that had a lease, as keys that never expire",
    ),
    Flag::new("brief", Kind::Bool, "show only the keys, without the changes to their values")
        .short('b'),
    DRY_RUN,
    YES,
    MAX_TXN_OPS,
    FROM,
    KEY_FILE,
    TIMELINE,
    REVEAL,
    MANAGED_FIELDS,
];

/// Which of the differences are written.
#[derive(Clone, Debug, Default)]
struct Rules {
    exclusions: Exclusions,
    missing_only: bool,
    delete_newer: bool,
    include_leased: bool,
}

/// The result of comparing the selected keys.
#[derive(Debug, Default)]
struct Comparison {
    /// The changes to write, in key order.
    changes: Vec<Change>,
    /// For each pattern that matches no key in either state, a message.
    unmatched: Vec<String>,
    /// The number of keys that are kept although they did not exist at the restore point.
    newer: usize,
    /// The number of keys that are kept although their values differ.
    modified: usize,
    /// The deleted keys that had a lease, whether or not they are among the changes.
    leased: Vec<Bytes>,
    /// The pods that a prefix or wildcard matches, but that are left out because they were
    /// terminating.
    terminating_pods: Vec<Bytes>,
    /// The other Kubernetes objects that were marked for deletion.
    marked: Vec<KeyValue>,
    /// The number of Kubernetes objects among the changes whose metadata cannot be read.
    unreadable: usize,
}

fn run(invocation: &Invocation) -> Outcome {
    let flags = &invocation.flags;
    let is_prefix = flags.bool("prefix");
    let is_glob = flags.bool("glob");
    let patterns: Vec<_> =
        invocation.args.iter().map(|text| Pattern { text, is_prefix, is_glob }).collect();
    let Some(first) = patterns.first().map(|pattern| pattern.range().key) else {
        return Err(Failure::bad_args("backup restore-keys expects at least one key"));
    };
    if !is_prefix && patterns.iter().any(|pattern| pattern.text.is_empty()) {
        return Err(Failure::bad_args("the key is empty; to restore all keys, add --prefix"));
    }
    let rules = Rules {
        exclusions: Exclusions::from_flags(flags)?,
        missing_only: flags.bool("missing-only"),
        delete_newer: flags.bool("delete-newer"),
        include_leased: flags.bool("include-leased"),
    };
    if rules.missing_only && rules.delete_newer {
        return Err(Failure::bad_args("--missing-only and --delete-newer cannot be used together"));
    }
    check_time_is_whole(flags.text(AT.name), &invocation.args)?;
    let selection = restore_cli::selection(flags)?;
    if selection.target == Target::Latest {
        return Err(Failure::bad_args("no restore point was given: use --at or --revision"));
    }
    let asks = apply::will_ask(flags)?;
    let session = Session::open(invocation)?;
    let json = apply::is_json(&session)?;

    let fetch = restore_cli::open(&session.flags)?;
    let selection = with_live_timeline(&session, &fetch.catalog()?, selection);
    let state = restored(&session, &fetch, selection, &first)?;
    let (now, revision) = Source::cluster(&session, &first)?;
    let comparison = compare(&now, &Source::backup(&state)?, &patterns, &rules)?;
    let point =
        format!("revision {} ({})", state.progress.revision, Moment(state.progress.time_ms));
    drop(state);
    if comparison.unmatched.len() == patterns.len() {
        return Err(Failure::error(format!(
            "nothing matched, either at {point} or now:\n  {}",
            comparison.unmatched.join("\n  ")
        )));
    }
    if !comparison.marked.is_empty() {
        let keys = comparison.marked.iter().map(|kv| kv.key.clone()).collect();
        let mut search = Search::new(&fetch, &selection, keys, &|_| false)?;
        return Err(Failure::error(format!(
            "some objects were already marked for deletion at {point}, so Kubernetes would delete \
             them again. Nothing was written. Select an earlier state, or leave them out with \
             --exclude.{}",
            search.before_marks(&Vec::from_iter(&comparison.marked))
        )));
    }
    let changes = &comparison.changes;
    services::check(&now, changes)?;
    show(&session, changes, json)?;
    eprintln!(
        "{} to be changed to restore {point}; the current revision is {revision}",
        keys(changes.len())
    );
    for note in notes(&comparison, &rules) {
        eprintln!("{note}");
    }
    apply::check(invocation, &session, changes)?;
    if changes.is_empty() || flags.bool(DRY_RUN.name) || asks && !is_confirmed()? {
        return Ok(());
    }
    apply::write(invocation, &session, changes)?;
    eprintln!("Keys restored: {}", changes.len());
    Ok(())
}

/// Fails if a key is the rest of a time that the shell has split.
fn check_time_is_whole(at: &str, keys: &[impl AsRef<[u8]>]) -> Outcome {
    let parse = |text: &str| restore::parse_time(text, u64::MAX);
    for key in keys {
        let key = String::from_utf8_lossy(key.as_ref());
        let whole = format!("{at} {key}");
        let changes = |text: &str| parse(at).zip(parse(text)).is_some_and(|(at, text)| at != text);
        // An hour may lack its leading zero.
        if changes(&whole) || key.contains(':') && changes(&format!("{at} 0{key}")) {
            let message = format!("a part of the time was read as a key; write --at {whole:?}");
            return Err(Failure::bad_args(message));
        }
    }
    Ok(())
}

fn compare(
    now: &Source<'_>,
    then: &Source<'_>,
    patterns: &[Pattern<'_>],
    rules: &Rules,
) -> Result<Comparison, Failure> {
    let mut comparison = Comparison::default();
    // Patterns can overlap, and a transaction must not write a key twice.
    let mut differences = BTreeMap::new();
    for pattern in patterns {
        let mut now = now.range(pattern.range());
        let mut then = then.range(pattern.range());
        let mut has_match = false;
        let mut has_excluded = false;
        while let Some(pair) = next_pair(&mut now, &mut then)? {
            let key = pair.key();
            if !pattern.matches(&key) {
                continue;
            }
            if rules.exclusions.contain(&key) {
                has_excluded = true;
                continue;
            }
            has_match = true;
            let (value, earlier) = pair.values();
            if value != earlier {
                differences.insert(key, pair);
            }
        }
        if !has_match {
            comparison.unmatched.push(unmatched(pattern, has_excluded));
        }
    }
    let is_exact = patterns.iter().all(|pattern| !pattern.is_prefix && !pattern.is_glob);
    for (key, change) in differences {
        let object = change.then.as_ref().filter(|kv| is_kubernetes(&kv.value)).map(Object::of);
        // An object that is still being deleted may return to an earlier step of its deletion.
        let marked = object.as_ref().filter(|object| {
            object.is_terminating() && !change.now.iter().any(|kv| Object::of(kv).is_terminating())
        });
        let count = comparison.changes.len();
        match (&change.now, &change.then) {
            (Some(_), None) if !rules.delete_newer => comparison.newer += 1,
            (Some(_), Some(_)) if rules.missing_only => comparison.modified += 1,
            (None, Some(then)) if then.lease != 0 => {
                comparison.leased.push(key);
                comparison.changes.extend(rules.include_leased.then_some(change));
            }
            (_, Some(then)) if marked.is_some() => {
                // At any time, some pods of a busy cluster are terminating.
                match marked.and_then(|object| object.text("/kind")) {
                    Some("Pod") if !is_exact => comparison.terminating_pods.push(key),
                    _ => comparison.marked.push(then.clone()),
                }
            }
            _ => comparison.changes.push(change),
        }
        if comparison.changes.len() > count && object.is_some_and(|of| !of.is_readable()) {
            comparison.unreadable += 1;
        }
    }
    Ok(comparison)
}

/// Explains that a pattern matches nothing, with the most likely remedy.
fn unmatched(pattern: &Pattern<'_>, has_excluded: bool) -> String {
    let hint = match pattern {
        _ if has_excluded => " that is not excluded",
        Pattern { is_glob: false, .. } if pattern.wildcard().is_some() => {
            "; to use * and ? as wildcards, add --glob"
        }
        Pattern { is_prefix: false, .. } => "; to match the keys that start with it, add --prefix",
        _ => "",
    };
    format!("\"{}\" matches no key{hint}", text::key(pattern.text))
}

/// Describes what is left out, and what needs attention.
fn notes(comparison: &Comparison, rules: &Rules) -> Vec<String> {
    let Comparison { unmatched, newer, modified, leased, terminating_pods, unreadable, .. } =
        comparison;
    let mut notes: Vec<_> = unmatched.iter().map(|text| format!("Warning: {text}")).collect();
    if *newer > 0 {
        notes.push(format!(
            "{} newer than the restore point and will be kept; use --delete-newer to delete \
             newer keys",
            keys(*newer)
        ));
    }
    if *modified > 0 {
        notes.push(format!("{} modified and will be kept (--missing-only)", keys(*modified)));
    }
    if !leased.is_empty() {
        let fate = match rules.include_leased {
            true => "will be restored without one, and will never expire",
            false => "are left out; --include-leased restores them as keys that never expire",
        };
        let count = leased.len();
        let list = apply::list(leased);
        notes.push(format!("Warning: deleted keys that had a lease ({count}) {fate}:{list}"));
    }
    if !terminating_pods.is_empty() {
        let list = apply::list(terminating_pods);
        notes.push(format!("Warning: pods that were already being deleted are left out:{list}"));
    }
    if *unreadable > 0 {
        notes.push(format!(
            "Warning: {} encrypted or in an unknown format, and could not be checked for a \
             deletion mark",
            keys(*unreadable)
        ));
    }
    notes
}

fn keys(count: usize) -> String {
    if count == 1 { "1 key is".to_owned() } else { format!("{count} keys are") }
}

fn show(session: &Session, changes: &[Change], json: bool) -> Outcome {
    let style = OutputStyle { screen: Screen::stdout(), json };
    let show = Show::from_flags(&session.flags);
    let mut out = printer::buffered_stdout();
    let is_brief = session.flags.bool("brief");
    for change in changes {
        let key = change.key();
        if !is_brief {
            difference(style, &key, change.values(), show, &mut out)?;
            continue;
        }
        let (mark, name) = match change.values() {
            (None, _) => ('+', "added"),
            (_, None) => ('-', "removed"),
            _ => ('~', "changed"),
        };
        let key = text::key(&key);
        match json {
            true => writeln!(out, "{}", serde_json::json!({"change": name, "key": key}))?,
            false => writeln!(out, "{mark} {key}")?,
        }
    }
    Ok(out.flush()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compared(prefixes: &[&str], rules: &Rules) -> (Vec<Bytes>, Comparison) {
        let source = |rows: &[(&'static str, &'static str, i64)]| {
            let kvs = rows.iter().map(|(key, value, lease)| KeyValue {
                key: Bytes::from(*key),
                value: Bytes::from(*value),
                lease: *lease,
                ..KeyValue::default()
            });
            Source::of(kvs.collect())
        };
        let now = source(&[("a/changed", "2", 0), ("a/new", "", 0), ("a/same", "1", 0)]);
        let then = source(&[
            ("a/changed", "1", 0),
            ("a/gone", "1", 0),
            ("a/leased", "1", 7),
            ("a/same", "1", 0),
            ("b/gone", "1", 0),
        ]);
        let patterns = prefixes.iter().map(|text| text.as_bytes());
        let patterns: Vec<_> =
            patterns.map(|text| Pattern { text, is_prefix: true, is_glob: false }).collect();
        let comparison = compare(&now, &then, &patterns, rules).unwrap();
        (comparison.changes.iter().map(Change::key).collect(), comparison)
    }

    #[test]
    fn a_time_without_quotes_is_refused() {
        let error = check_time_is_whole("2027-01-08", &["/a", "10:21:02"]).unwrap_err();
        assert!(error.message.ends_with("--at \"2027-01-08 10:21:02\""), "{error}");
        check_time_is_whole("2027-01-08", &["9:21"]).unwrap_err();
        check_time_is_whole("1h", &["30m"]).unwrap_err();
        for at in ["2027-01-08", "2027-01-08T10:21:02+01:00", "15m", ""] {
            check_time_is_whole(at, &["", "/a", "name", "7"]).unwrap();
        }
    }

    #[test]
    fn overlapping_patterns_write_each_differing_key_once() {
        let (keys, comparison) = compared(&["b/", "a/", "a/g"], &Rules::default());
        assert_eq!(keys, ["a/changed", "a/gone", "b/gone"]);
        assert_eq!(comparison.newer, 1);
        let (keys, _) = compared(&["a/"], &Rules { delete_newer: true, ..Rules::default() });
        assert_eq!(keys, ["a/changed", "a/gone", "a/new"]);
        let (keys, comparison) = compared(&[""], &Rules { missing_only: true, ..Rules::default() });
        assert_eq!(keys, ["a/gone", "b/gone"]);
        assert_eq!(comparison.modified, 1);
    }

    #[test]
    fn leased_keys_are_reported_and_restored_only_on_request() {
        for include_leased in [false, true] {
            let rules = Rules { include_leased, ..Rules::default() };
            let (keys, comparison) = compared(&["a/l"], &rules);
            assert_eq!(keys.len(), usize::from(include_leased));
            assert!(notes(&comparison, &rules)[0].ends_with("never expire:\n  a/leased"));
        }
    }

    #[test]
    fn objects_that_kubernetes_would_delete_again_are_not_written() {
        let kv = |key: &'static str, value: String| KeyValue {
            key: key.into(),
            value: value.into(),
            ..KeyValue::default()
        };
        let marked = |key, kind: &str| {
            let metadata =
                serde_json::json!({"name": "a", "deletionTimestamp": "2026-01-31T14:02:11Z"});
            kv(
                key,
                serde_json::json!({"apiVersion": "v1", "kind": kind, "metadata": metadata})
                    .to_string(),
            )
        };
        let encrypted = kv("secret", "k8s:enc:aescbc:v1:key1:...".to_owned());
        let then = [marked("job", "Job"), marked("pod", "Pod"), marked("stuck", "Job"), encrypted];
        let now = Source::of(vec![marked("stuck", "Other")]);
        let then = Source::of(then.to_vec());
        let compared = |text, is_prefix| {
            let pattern = Pattern { text, is_prefix, is_glob: false };
            compare(&now, &then, &[pattern], &Rules::default()).unwrap()
        };
        let all = compared(b"", true);
        assert_eq!(Vec::from_iter(all.changes.iter().map(Change::key)), ["secret", "stuck"]);
        assert_eq!(all.marked, [marked("job", "Job")]);
        let notes = notes(&all, &Rules::default());
        assert!(notes[0].ends_with("left out:\n  pod"), "{notes:?}");
        assert!(notes[1].contains("1 key is encrypted"), "{notes:?}");
        assert_eq!(compared(b"pod", false).marked, [marked("pod", "Pod")]);
    }

    #[test]
    fn a_pattern_without_matches_differs_from_one_without_changes() {
        let rules = Rules { exclusions: Exclusions(vec!["b".into()]), ..Rules::default() };
        let (keys, comparison) = compared(&["a/same", "*/gone", "b/"], &rules);
        assert!(keys.is_empty());
        let expected = [
            "\"*/gone\" matches no key; to use * and ? as wildcards, add --glob",
            "\"b/\" matches no key that is not excluded",
        ];
        assert_eq!(comparison.unmatched, expected);
    }
}
