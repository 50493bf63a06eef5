//! Tests of the output of `diff`.

use std::sync::atomic::{AtomicUsize, Ordering};

use api::{
    etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader},
    kv::KeyValue,
    range::KeyRange,
};
use client::error::Error;
use go_flags::flag::Flags;
use key_view::{
    decode::{
        Show,
        paint::{Paint, Screen},
    },
    keyspace::Read,
    lines,
};

use super::diff::{COMMAND, diff, revisions_to_compare};
use crate::browser::tree::OutputStyle;

/// A key space that is defined by a list of puts and deletions. The first has revision 2.
struct Log<'a> {
    writes: Vec<(&'a str, Option<&'a str>)>,
    requests: AtomicUsize,
    /// The number of values that were returned.
    values: AtomicUsize,
}

impl<'a> Log<'a> {
    fn new(writes: Vec<(&'a str, Option<&'a str>)>) -> Log<'a> {
        Log { writes, requests: AtomicUsize::new(0), values: AtomicUsize::new(0) }
    }

    fn diff(&self, words: &str, prefix: &str, json: bool) -> String {
        let flags = flags(words);
        let revisions = revisions_to_compare(&flags, 0).unwrap();
        let style = OutputStyle { screen: Screen::PIPE, json };
        let mut out = Vec::new();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime
            .block_on(diff(self, style, prefix.as_bytes(), revisions, &flags, &mut out))
            .unwrap();
        String::from_utf8(out).unwrap()
    }
}

impl Read for Log<'_> {
    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        let now = i64::try_from(self.writes.len()).unwrap() + 1;
        let at = if request.revision == 0 { now } else { request.revision };
        let range = KeyRange::new(request.key, request.range_end);
        let mut keys = std::collections::BTreeMap::new();
        for (revision, (key, value)) in (2..=at).zip(&self.writes) {
            match value {
                Some(value) => keys.insert(*key, (revision, *value)),
                None => keys.remove(key),
            };
        }
        let all = Vec::from_iter(keys.iter().filter(|(key, _)| range.contains(key.as_bytes())));
        let page = &all[..all.len().min(usize::try_from(request.limit).unwrap())];
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.values.fetch_add(if request.keys_only { 0 } else { page.len() }, Ordering::Relaxed);
        let kvs = page.iter().map(|(key, (revision, value))| {
            let value = if request.keys_only { "" } else { value };
            KeyValue {
                key: key.to_string().into(),
                mod_revision: *revision,
                value: value.to_owned().into(),
                ..KeyValue::default()
            }
            .to_raw()
        });
        Ok(RangeResponse {
            header: Some(ResponseHeader { revision: now, ..ResponseHeader::default() }),
            kvs: kvs.collect(),
            more: page.len() < all.len(),
            ..RangeResponse::default()
        })
    }
}

fn flags(words: &str) -> Flags {
    let words: Vec<_> = words.split_whitespace().map(|word| word.as_bytes().to_vec()).collect();
    go_flags::parse(vec![&COMMAND], &words).unwrap().flags.clone()
}

#[track_caller]
fn check(words: &str, prefix: &str, json: bool, expected: &str) {
    let log = Log::new(vec![
        ("/a/1", Some("one")),
        ("/a/2", Some("x: 1\ny: 2\n")),
        ("/a/3", Some("three")),
        ("/b", Some("b")),
        ("/a/2", Some("x: 1\ny: 3\n")),
        ("/a/1", None),
        ("/a/0", Some("{\"z\":0}")),
        ("/a/3", Some("three")),
        ("/b", Some("c")),
    ]);
    assert_eq!(log.diff(words, prefix, json), expected);
}

#[test]
fn values_are_read_in_pages_and_only_near_changes() {
    let keys = Vec::from_iter((0..2500).map(|at| format!("/{at:04}")));
    for (step, requests_max, values) in
        [(1, 40, 5000..=5000), (10, 40, 500..=5000), (500, 16, 10..=10)]
    {
        let changed = keys.iter().step_by(step);
        let old = keys.iter().map(|key| (&key[..], Some("old")));
        let log =
            Log::new(old.chain(changed.clone().map(|key| (&key[..], Some(&key[..])))).collect());
        let lines = String::from_iter(changed.map(|key| format!("~ {key}\n  - old\n  + {key}\n")));
        let expected = format!("{lines}0 added, 0 removed, {} changed\n", keys.len() / step);
        assert_eq!(log.diff("--rev 2501", "/", false), expected);
        assert!(log.requests.load(Ordering::Relaxed) <= requests_max, "{:?}", log.requests);
        assert!(values.contains(&log.values.load(Ordering::Relaxed)), "{:?}", log.values);
    }
}

#[test]
fn the_pages_of_two_revisions_may_end_at_different_keys() {
    let keys = Vec::from_iter((0..3000).map(|at| format!("/{at:04}")));
    let old = keys[..2000].iter().map(|key| (&key[..], Some("old")));
    let removed = keys[..1500].iter().map(|key| (&key[..], None));
    let added = keys[2000..].iter().map(|key| (&key[..], Some("new")));
    let log = Log::new(old.chain(removed).chain(added).collect());
    assert!(log.diff("--rev 2001", "/", false).ends_with("1000 added, 1500 removed, 0 changed\n"));
    assert_eq!(log.values.load(Ordering::Relaxed), 0);
    let json = log.diff("--rev 2001", "/", true);
    assert_eq!(json.matches("\"before\":\"old\"").count(), 1500);
    assert_eq!(json.matches("\"after\":\"new\"").count(), 1000);
}

#[test]
fn added_removed_and_changed_keys() {
    let expected = "\
+ /a/0
- /a/1
~ /a/2
    x: 1
  - y: 2
  + y: 3
~ /a/3
  (value unchanged)
1 added, 1 removed, 2 changed
";
    check("--rev 5", "/a/", false, expected);
    check("--rev 5,10", "/a/", false, expected);
    check("-r 5 -r 6 -b", "/", false, "~ /a/2\n0 added, 0 removed, 1 changed\n");
    check("-r 10 -r 9 -b", "", false, "~ /b\n0 added, 0 removed, 1 changed\n");
    check("-r 8 -r 8", "/a/", false, "0 added, 0 removed, 0 changed\n");
    let json = "{\"change\":\"added\",\"key\":\"/a/0\",\"after\":{\"z\":0}}\n\
                {\"change\":\"removed\",\"key\":\"/a/1\",\"before\":\"one\"}\n";
    check("-r 6 -r 8", "/a/", true, json);
}

#[test]
fn the_rev_flag_selects_one_or_two_revisions() {
    assert_eq!(revisions_to_compare(&flags(""), 5).unwrap(), (5, 0));
    assert_eq!(revisions_to_compare(&flags("--rev 7"), 5).unwrap(), (7, 0));
    for bad in ["--rev 1,2,3", "--rev x", "--rev 0", "--rev=-4"] {
        assert!(revisions_to_compare(&flags(bad), 0).is_err(), "{bad}");
    }
}

#[test]
fn value_diffs_show_context_and_hide_secrets() {
    let changed = |before: &str, after: &str| {
        let mut out = Vec::new();
        lines::changed(before.as_bytes(), after.as_bytes(), Show::default(), Paint::OFF, &mut out)
            .unwrap();
        String::from_utf8(out).unwrap()
    };
    let before = "1\n2\n3\n4\n5\n6\n7\n8\n9\n10\n11\n12\n";
    let after = "1\n2\nthree\n4\n5\n6\n7\n8\n9\n10\n11\n12\n13";
    let expected = "    1\n    2\n  - 3\n  + three\n    4\n    5\n    6\n  ...\n    10\n    11\n    12\n  + 13\n";
    assert_eq!(changed(before, after), expected);
    let secret =
        |value| format!(r#"{{"apiVersion":"v1","kind":"Secret","data":{{"p":"{value}"}}}}"#);
    let hidden = "  (only hidden fields or the encoding changed)\n";
    assert_eq!(changed(&secret("YWFh"), &secret("YmJi")), hidden);
    let renamed = secret("YmJi").replace("\"data", "\"type\":\"tls\",\"data");
    let both = changed(&secret("YWFh"), &renamed);
    assert!(both.ends_with("  (hidden fields changed too)\n"), "{both}");
    assert!(!changed(&secret("YmJi"), &renamed).contains("changed too"));
    assert_eq!(changed("\x1b[2J", "\x07"), "  - \"\\x1b[2J\"\n  + \"\\a\"\n");
}
