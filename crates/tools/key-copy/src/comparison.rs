//! Decides which differences between a cluster and another state are written.

use api::kv::KeyValue;
use bytes::Bytes;
use go_flags::exit::Failure;
use key_view::decode::{is_kubernetes, text};

use crate::{
    changes::{Change, next_pair},
    list,
    object::Object,
    pattern::{Exclusions, Pattern},
    source::Source,
};

/// Which of the differences are written.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    pub exclusions: Exclusions,
    pub missing_only: bool,
    pub delete_newer: bool,
    pub include_leased: bool,
}

/// The result of comparing the selected keys.
#[derive(Debug, Default)]
pub struct Comparison {
    /// The changes to write, in key order.
    pub changes: Vec<Change>,
    /// For each pattern that matches no key in either state, a message.
    pub unmatched: Vec<String>,
    /// The number of keys that are kept although the other state lacks them.
    pub newer: usize,
    /// The number of keys that are kept although their values differ.
    pub modified: usize,
    /// The missing keys that had a lease, whether or not they are among the changes.
    leased: Vec<Bytes>,
    /// The pods that a prefix or wildcard matches, but that are left out because they were
    /// terminating.
    terminating_pods: Vec<Bytes>,
    /// The other Kubernetes objects that were marked for deletion.
    pub marked: Vec<KeyValue>,
    /// The number of Kubernetes objects among the changes whose metadata cannot be read.
    unreadable: usize,
}

pub fn compare(
    now: &Source<'_>,
    then: &Source<'_>,
    patterns: &[Pattern<'_>],
    rules: &Rules,
) -> Result<Comparison, Failure> {
    let mut comparison = Comparison::default();
    let mut changes = Vec::new();
    for pattern in patterns {
        let mut now = now.range(pattern.range());
        let mut then = then.range(pattern.range());
        let mut has_match = false;
        let mut has_excluded = false;
        while let Some(pair) = next_pair(&mut now, &mut then)? {
            let key = pair.key();
            if !pattern.matches(key) {
                continue;
            }
            if rules.exclusions.contain(key) {
                has_excluded = true;
                continue;
            }
            has_match = true;
            if pair.differs() {
                changes.push(pair);
            }
        }
        if !has_match {
            comparison.unmatched.push(unmatched(pattern, has_excluded));
        }
    }

    // Patterns can overlap, and a transaction must not write a key twice.
    changes.sort_unstable_by(|one, other| one.key().cmp(other.key()));
    changes.dedup_by(|one, other| one.key() == other.key());
    let is_exact = patterns.iter().all(|pattern| !pattern.is_prefix && !pattern.is_glob);
    changes.retain(|change| comparison.admit(change, rules, is_exact));
    Ok(Comparison { changes, ..comparison })
}

impl Comparison {
    /// Returns whether a difference is written, and records it if it needs a note.
    fn admit(&mut self, change: &Change, rules: &Rules, is_exact: bool) -> bool {
        let object = change.then.as_ref().filter(|kv| is_kubernetes(&kv.value)).map(Object::of);
        // An object that is still being deleted may return to an earlier step of its deletion.
        let marked = object.as_ref().filter(|object| {
            object.is_terminating() && !change.now.iter().any(|kv| Object::of(kv).is_terminating())
        });

        let mut is_written = false;
        match (&change.now, &change.then) {
            (Some(_), None) if !rules.delete_newer => self.newer += 1,
            (Some(_), Some(_)) if rules.missing_only => self.modified += 1,
            (None, Some(then)) if then.lease != 0 => {
                self.leased.push(then.key.clone());
                is_written = rules.include_leased;
            }
            (_, Some(then)) if marked.is_some() => {
                // At any time, some pods of a busy cluster are terminating.
                match marked.and_then(|object| object.text("/kind")) {
                    Some("Pod") if !is_exact => self.terminating_pods.push(then.key.clone()),
                    _ => self.marked.push(then.clone()),
                }
            }
            _ => is_written = true,
        }
        self.unreadable += usize::from(is_written && object.is_some_and(|of| !of.is_readable()));
        is_written
    }

    /// Describes what is left out, and what needs attention.
    pub fn notes(&self, rules: &Rules) -> Vec<String> {
        let Comparison { unmatched, newer, modified, leased, terminating_pods, unreadable, .. } =
            self;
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
                true => "will be written without one, and will never expire",
                false => "are left out; --include-leased writes them as keys that never expire",
            };
            let count = leased.len();
            let list = list(leased);
            notes.push(format!("Warning: missing keys that had a lease ({count}) {fate}:{list}"));
        }
        if !terminating_pods.is_empty() {
            let list = list(terminating_pods);
            notes
                .push(format!("Warning: pods that were already being deleted are left out:{list}"));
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

/// Begins a sentence about some keys.
pub fn keys(count: usize) -> String {
    if count == 1 { "1 key is".to_owned() } else { format!("{count} keys are") }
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
        (comparison.changes.iter().map(Change::key).cloned().collect(), comparison)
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
            assert!(comparison.notes(&rules)[0].ends_with("never expire:\n  a/leased"));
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
        assert_eq!(
            Vec::from_iter(all.changes.iter().map(Change::key).cloned()),
            ["secret", "stuck"]
        );
        assert_eq!(all.marked, [marked("job", "Job")]);
        let notes = all.notes(&Rules::default());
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
