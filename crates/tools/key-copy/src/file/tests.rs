//! Tests that a file is read as it was written, or as it was meant after an edit.

use std::collections::BTreeMap;

use key_view::decode::Style;
use proptest::prelude::*;

use super::*;

const STYLES: [Style; 2] = [Style::Yaml, Style::Json];

fn kv(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, lease: i64) -> KeyValue {
    let key = Bytes::copy_from_slice(key.as_ref());
    KeyValue { key, value: Bytes::copy_from_slice(value.as_ref()), lease, ..KeyValue::default() }
}

fn exported(style: Style, prefix: &[u8], kvs: &[KeyValue]) -> String {
    let mut writer = Writer::new(style, prefix);
    let pages: String = kvs.chunks(2).map(|page| writer.page(page)).collect();
    pages + &writer.finish()
}

#[track_caller]
fn keys(file: impl Into<Vec<u8>>) -> Keys {
    match read(file.into()).unwrap() {
        Content::Keys(keys) => keys,
        other => panic!("{other:?}"),
    }
}

/// Generates any bytes, and often text that means something in YAML or JSON.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    let words = "no ~ null 007 1e3 0x1f --- ... - ? : # & * ! | > ' \" \\ % @ { } [ ] , << = a é \
                 \u{feff} \u{85} \u{a0} \u{2028} \u{1f600} \0 \x1b \x7f end: true";
    let words = Vec::from_iter(words.split(' ').chain([" ", " ", "\t", "\n", "\n", "\n", "\r"]));
    prop_oneof![
        4 => prop::collection::vec(prop::sample::select(words), 0..7).prop_map(|it| it.concat().into()),
        1 => any::<String>().prop_map(String::into_bytes),
        1 => prop::collection::vec(any::<u8>(), 0..9),
    ]
}

fn key_values() -> impl Strategy<Value = Vec<KeyValue>> {
    let listed = |mut map: BTreeMap<Vec<u8>, (Vec<u8>, i64)>| {
        map.remove(&b""[..]);
        map.into_iter().map(|(key, (value, lease))| kv(key, value, lease)).collect()
    };
    prop::collection::btree_map(bytes(), (bytes(), 0..2_i64), 0..6).prop_map(listed)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]
    #[test]
    fn any_bytes_survive_an_export_also_with_other_line_ends(prefix in bytes(), kvs in key_values()) {
        let expected = Keys { prefix: Some(prefix.clone().into()), kvs, is_partial: false };
        for style in STYLES {
            let file = exported(style, &prefix, &expected.kvs);
            prop_assert_eq!(&keys(&*file), &expected, "{}", file);
            prop_assert_eq!(&keys(format!("\u{feff}{}", file.replace('\n', "\r\n"))), &expected, "{}", file);
        }
    }

    #[test]
    fn another_parser_finds_the_same_in_yaml_as_in_json(prefix in bytes(), kvs in key_values()) {
        let [yaml, json] = STYLES.map(|style| exported(style, &prefix, &kvs));
        let found: Value = serde_norway::from_str(&yaml).unwrap();
        prop_assert_eq!(found, serde_json::from_str::<Value>(&json).unwrap(), "{}", yaml);
    }
}

#[test]
fn every_truncation_of_an_export_is_refused() {
    let kvs = [kv("/a/1", "one\ntwo\n", 0), kv("/a/2", b"\xff", 1), kv("/a/3", "end: true", 0)];
    for style in STYLES {
        let file = exported(style, b"/a/", &kvs);
        for length in 0..file.trim_end().len() {
            assert!(read(file[..length].into()).is_err(), "{}", &file[..length]);
        }
    }
}

#[test]
fn unquoted_values_stay_the_text_that_was_typed() {
    for typed in ["no", "007", "1.10", "1e3", "0x1f", "null", "~", "2027-01-08", "1:30", "a b"] {
        let file = format!("---\n# Mine\nkeys:\n  - value: {typed}  # Why\n\n    key: 1\n---\n");
        assert_eq!(keys(file).kvs, [kv("1", typed, 0)]);
    }
}

#[test]
fn a_mistake_is_refused_with_its_line() {
    let deep = format!("header: {}{}", "[".repeat(20), "]".repeat(20));
    for (rest, cause, line) in [
        ("- key: b\n- key: c\n  value: 1", "missing field `value`", 4),
        ("- key: b\n  valeu: 1", "unknown field `valeu`", 5),
        ("  key: b\n  value: 2", "duplicate field `key`", 4),
        ("- key: 0\n  value: 1\n- key: a\n  value: 2", "the key a is listed twice", 7),
        ("- key: ''\n  value: 1", "the key is empty", 5),
        ("- key: b\n  value: #ff0000", "a value is missing", 5),
        ("prefix:", "a value is missing", 4),
        ("- key: b\n  value: [1]", "text in quotes", 5),
        ("- key: b\n  value: {\"c\": 1}", "text in quotes", 5),
        ("- key: b\n  value: {base64: '*'}", "invalid base64", 5),
        ("- key: b\n  value: !important", "needs quotes", 5),
        ("- key: b\n  value: &c d", "needs quotes", 5),
        ("- key: b\n  value: c: d", "mapping values are not allowed", 5),
        ("- key: b\n  value: 1\n  leased: maybe", "true or false", 6),
        ("- [b, 1]", "a `key` with its `value`", 4),
        ("---\nkeys: []", "a second document", 5),
        (&deep, "nesting exceeds 16", 4),
    ] {
        let why = read(format!("keys:\n- key: a\n  value: 1\n{rest}\n").into()).unwrap_err();
        assert!(why.contains(cause) && why.ends_with(&format!(" at line {line}")), "{rest}: {why}");
    }

    let why = read("# Mine\n{\"keys\": [\n{\"key\": \"a\", \"value\": 1.10}]}".into()).unwrap_err();
    assert!(why.contains("expected text in quotes at line 3"), "{why}");
    let why = read(b"keys:\n- key: a\n  value: caf\xe9\n".into()).unwrap_err();
    assert!(why.starts_with("line 3: invalid UTF-8"), "{why}");
    for file in [
        "",
        "# Nothing\n",
        "{}",
        "prefix: /a/",
        "keys: []\nusers: []",
        "version: 2",
        "end: true\nkeys: []",
    ] {
        read(file.into()).unwrap_err();
    }
}

#[test]
fn the_output_of_get_is_read_unless_it_has_no_values() {
    let response = |rest: &str| {
        format!(
            r#"{{"header":{{"cluster_id":14841639068965178418,"revision":9}},"kvs":[
            {{"key":"Yg==","create_revision":2,"mod_revision":3,"version":2,"value":"/w=="}},
            {{"key":"YQ==","lease":7587891234567890123}}]{rest}}}"#
        )
    };
    for (rest, is_partial) in [
        (r#","count":2"#, false),
        (r#","count":"2""#, false),
        (r#","count":3"#, true),
        (r#","more":true"#, true),
    ] {
        let kvs = vec![kv("b", b"\xff", 0), kv("a", "", 1)];
        assert_eq!(keys(response(rest)), Keys { prefix: None, kvs, is_partial });
    }

    assert_eq!(keys(r#"{"header":{"revision":1}}"#).kvs, []);
    let why = read(r#"{"header":{},"kvs":[{"key":"YQ=="}],"count":1}"#.into()).unwrap_err();
    assert!(why.contains("--keys-only"), "{why}");
}
