//! Tests of round trips, of both dialects, and of malformed and arbitrary input.

use api::etcdserverpb::{
    Compare, MemberAddRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, ResponseHeader,
    StatusResponse, TxnRequest, WatchResponse, compare, request_op,
};
use proptest::prelude::*;
use prost::Message as _;
use serde::de::IgnoredAny;

use super::*;

fn input(path: &str) -> &'static Message {
    method(path).unwrap().input
}

fn output(path: &str) -> &'static Message {
    method(path).unwrap().output
}

const RANGE: &str = "/etcdserverpb.KV/Range";
const TXN: &str = "/etcdserverpb.KV/Txn";
const MEMBER_ADD: &str = "/etcdserverpb.Cluster/MemberAdd";

fn range(json: &str) -> Result<RangeRequest, String> {
    let bytes = decode(input(RANGE), json.as_bytes()).map_err(|error| error.to_string())?;
    Ok(RangeRequest::decode(&bytes[..]).unwrap())
}

#[test]
fn requests_are_read_under_either_name() {
    let expected = RangeRequest {
        key: "a?>".into(),
        range_end: "b".into(),
        limit: 5,
        sort_order: 2,
        keys_only: true,
        min_mod_revision: -1,
        ..Default::default()
    };
    for json in [
        r#"{"key":"YT8+","range_end":"Yg==","limit":"5","sort_order":"DESCEND","keys_only":true,
            "min_mod_revision":-1}"#,
        r#" {"key":"YT8-", "rangeEnd":"Yg", "limit":5.0, "sortOrder":2, "keysOnly":true,
            "minModRevision":"-1", "unknown":{"a":[1,{"b":null}]}, "revision":null} "#,
        r#"{"key":"\u0059T8+","range_end":"Yg","limit":50e-1,"sort_order":"DESCEND",
            "keys_only":true,"min_mod_revision":"-10E-1","sort_target":"NOBODY KNOWS"}"#,
    ] {
        assert_eq!(range(json), Ok(expected.clone()), "{json}");
    }
    assert_eq!(range("{}"), Ok(RangeRequest::default()));
}

#[test]
fn integers_are_exact_in_every_form() {
    for (number, expected) in [
        ("9007199254740993.0", Some(9_007_199_254_740_993)),
        ("-9.223372036854775808e18", Some(i64::MIN)),
        ("0.001E+3", Some(1)),
        ("100e-2", Some(1)),
        ("-0.0e999", Some(0)),
        ("9223372036854775808", None),
        ("1.0000000000000000001", None),
        ("1e400", None),
        ("10e9223372036854775807", None),
        ("01", None),
        ("+1", None),
        ("1.", None),
        ("1e", None),
    ] {
        for json in [format!(r#"{{"limit":{number}}}"#), format!(r#"{{"limit":"{number}"}}"#)] {
            assert_eq!(range(&json).ok().map(|request| request.limit), expected, "{json}");
        }
    }
}

#[test]
fn an_unknown_field_may_have_any_valid_value() {
    let deep = "[".repeat(9_999) + &"]".repeat(9_999);
    for value in ["1e400", r#"["\"","\ud83d\ude00","\\ud800"]"#, r#"{"a":1,"a":2}"#, &deep] {
        assert_eq!(range(&format!(r#"{{"x":{value},"x":0}}"#)), Ok(RangeRequest::default()));
    }
}

#[test]
fn an_error_names_its_cause_and_its_place() {
    for (path, json, cause) in [
        (RANGE, &br#"{"key":"#[..], "EOF while parsing a value"),
        (RANGE, br#"{"key":x}"#, "expected value"),
        (RANGE, b"{bad", "key must be a string"),
        (RANGE, br#"{"key":"",}"#, "trailing comma"),
        (RANGE, b"{} 1", "trailing characters"),
        (RANGE, br#"{"key":"***"}"#, r#"invalid value for bytes field key: "***""#),
        (RANGE, br#"{"key":"\ud800"}"#, r#"invalid value for bytes field key: "\ud800""#),
        (RANGE, br#"{"key":[256]}"#, "invalid value for bytes field key: [256]"),
        (RANGE, br#"{"key":["1"]}"#, r#"invalid value for bytes field key: ["1"]"#),
        (RANGE, br#"{"range_end":1}"#, "invalid value for bytes field rangeEnd: 1"),
        (RANGE, br#"{"limit":""}"#, r#"invalid value for int64 field limit: """#),
        (RANGE, br#"{"keys_only":"true"}"#, r#"invalid value for bool field keysOnly: "true""#),
        (RANGE, br#"{"x":[{"\"":"\udc00"}]}"#, "a string has half a surrogate pair"),
        (RANGE, b"{\"x\":\"\xff\"}", "invalid unicode code point"),
        (RANGE, b"{\"\xff\":1}", "invalid unicode code point"),
        (RANGE, b"[]", "invalid type: array, expected an object"),
        (TXN, br#"{"compare":{}}"#, "invalid type: object, expected an array for field compare"),
        (TXN, br#"{"compare":[""]}"#, "invalid type: string, expected an object for field compare"),
        (MEMBER_ADD, br#"{"peerURLs":[null]}"#, "invalid value for string field peerURLs: null"),
    ] {
        for decode in [decode, decode_leniently] {
            let error = decode(input(path), json).unwrap_err().to_string();
            assert!(error.starts_with(&format!("{cause} at line 1 column ")), "{error}");
        }
    }
}

#[test]
fn an_error_repeats_only_the_beginning_of_a_long_value() {
    let error = range(&format!(r#"{{"key":"{}"}}"#, "é".repeat(10_000))).unwrap_err();
    assert!(error.contains("éé") && error.len() < 300, "{error}");
}

#[test]
fn each_lenient_form_has_the_meaning_that_etcd_3_5_gives_it() {
    for (path, given, meant, refusal) in [
        (RANGE, r#"{"key":"YQ==","x":[{}],"key":"Yg=="}"#, r#"{"key":"Yg=="}"#, "duplicate field"),
        (RANGE, r#"{"key":"YQ==","key":null}"#, "{}", "duplicate field key"),
        (
            RANGE,
            r#"{"rangeEnd":"YQ==","range_end":"Yg=="}"#,
            r#"{"range_end":"YQ=="}"#,
            "duplicate field range_end",
        ),
        (RANGE, r#"{"key":[97,255],"range_end":[]}"#, r#"{"key":"Yf8="}"#, "bytes field key"),
        (RANGE, r#"{"limit":" 1 ","revision":"null"}"#, r#"{"limit":"1"}"#, "int64 field limit"),
        (RANGE, "null", "{}", "null, expected an object"),
        (TXN, r#"{"compare":[null]}"#, r#"{"compare":[{}]}"#, "null, expected an object"),
        (
            TXN,
            r#"{"compare":[{"mod_revision":0,"version":7,"lease":null}]}"#,
            r#"{"compare":[{"mod_revision":"0"}]}"#,
            "field version is in a oneof that is already set",
        ),
        (
            TXN,
            r#"{"success":[{"request_put":{},"request_range":{"key":"YQ=="}}]}"#,
            r#"{"success":[{"request_put":{}}]}"#,
            "field request_range is in a oneof that is already set",
        ),
    ] {
        let schema = input(path);
        let error = decode(schema, given.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(refusal), "{given}: {error}");
        let message = decode_leniently(schema, given.as_bytes()).unwrap();
        assert_eq!(encode(schema, &message).unwrap(), meant, "{given}");
    }
}

#[test]
fn transactions_nest_and_oneofs_keep_their_defaults() {
    let json = br#"{"compare":[{"key":"YQ","target":"VALUE","value":""}],
        "success":[{"requestTxn":{"success":[{"request_put":{"key":"YQ"}}]}}]}"#;
    let decoded = TxnRequest::decode(&decode(input(TXN), json).unwrap()[..]).unwrap();
    let put = RequestOp {
        request: Some(request_op::Request::RequestPut(PutRequest {
            key: "a".into(),
            ..Default::default()
        })),
    };
    let inner = TxnRequest { success: vec![put], ..Default::default() };
    let expected = TxnRequest {
        compare: vec![Compare {
            key: "a".into(),
            target: 3,
            target_union: Some(compare::TargetUnion::Value("".into())),
            ..Default::default()
        }],
        success: vec![RequestOp { request: Some(request_op::Request::RequestTxn(inner)) }],
        failure: vec![],
    };
    assert_eq!(decoded, expected);
    let json = encode(input(TXN), &expected.encode_to_vec()).unwrap();
    let text = r#"{"compare":[{"target":"VALUE","key":"YQ==","value":""}],"#.to_owned()
        + r#""success":[{"request_txn":{"success":[{"request_put":{"key":"YQ=="}}]}}]}"#;
    assert_eq!(json, text);
}

/// prost writes fields in the order of their numbers, and etcd's JSON has them as declared.
#[test]
fn fields_are_declared_in_the_order_of_their_numbers() {
    let mut messages: Vec<_> = METHODS.iter().flat_map(|it| [it.input, it.output]).collect();
    let mut checked = 0;
    while let Some(&message) = messages.get(checked) {
        let numbers: Vec<_> = message.fields.iter().map(|it| (it.number, it.name)).collect();
        assert!(numbers.is_sorted(), "{numbers:?}");
        for field in message.fields {
            if let Kind::Message(inner) = field.kind
                && !messages.iter().any(|known| std::ptr::eq(*known, inner))
            {
                messages.push(inner);
            }
        }
        checked += 1;
    }
}

#[test]
fn messages_nest_as_deeply_as_prost_allows() {
    let nested = |depth| {
        let json = r#"{"success":[{"request_txn":"#.repeat(depth) + "{}" + &"}]}".repeat(depth);
        decode(input(TXN), json.as_bytes())
    };
    TxnRequest::decode(&nested(49).unwrap()[..]).unwrap();
    for depth in [50, 100_000] {
        let refused = nested(depth).unwrap_err().to_string();
        assert!(refused.starts_with("exceeded max recursion depth"), "{refused}");
    }
}

#[test]
fn default_values_are_omitted() {
    let header = ResponseHeader { cluster_id: u64::MAX, revision: 2, ..Default::default() };
    let response = RangeResponse { header: Some(header), ..Default::default() };
    assert_eq!(
        encode(output(RANGE), &response.encode_to_vec()).unwrap(),
        r#"{"header":{"cluster_id":"18446744073709551615","revision":"2"}}"#
    );
    let response = WatchResponse {
        canceled: true,
        cancel_reason: "a\"\n\u{1}\u{8}\u{7f}<é".into(),
        ..Default::default()
    };
    assert_eq!(
        encode(output("/etcdserverpb.Watch/Watch"), &response.encode_to_vec()).unwrap(),
        "{\"canceled\":true,\"cancel_reason\":\"a\\\"\\n\\u0001\\b\u{7f}<é\"}"
    );
    let response = StatusResponse { errors: vec!["".into(), "b".into()], ..Default::default() };
    assert_eq!(
        encode(output("/etcdserverpb.Maintenance/Status"), &response.encode_to_vec()).unwrap(),
        r#"{"errors":["","b"]}"#
    );
}

#[test]
fn lists_of_strings_keep_empty_ones() {
    // etcd's field names do not follow the protobuf style guide.
    let json = br#"{"peerURLs":["","http://a"],"isLearner":true,"is_learner":false}"#;
    let request = MemberAddRequest::decode(&decode(input(MEMBER_ADD), json).unwrap()[..]).unwrap();
    assert_eq!(request.peer_urls, ["", "http://a"]);
    assert!(request.is_learner);
}

proptest! {
    /// Arbitrary bytes cause no panic, and any output is valid JSON.
    #[test]
    fn nothing_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200), pick in 0..METHODS.len()) {
        let method = &METHODS[pick];
        if let Ok(json) = encode(method.output, &bytes) {
            serde_json::from_str::<serde_json::Value>(&json).unwrap();
        }
        let _refused = decode(method.input, &bytes);
        let mut splitter = Splitter::default();
        splitter.push(&bytes);
        while let Ok(Some(value)) = splitter.next_value() {
            let _refused = decode(method.input, &value);
        }
    }

    #[test]
    fn messages_round_trip(
        key in proptest::collection::vec(any::<u8>(), 0..20),
        limit in any::<i64>(),
        order in 0..4_i32,
        keys_only in any::<bool>(),
    ) {
        let request = RangeRequest {
            key: key.into(), limit, sort_order: order, keys_only, ..Default::default()
        };
        let json = encode(input(RANGE), &request.encode_to_vec()).unwrap();
        prop_assert_eq!(range(&json), Ok(request));
    }

    /// Whatever its pieces are, a stream's first value ends where `serde_json` ends it, and is
    /// valid only if that library accepts it.
    #[test]
    fn splitting_agrees_with_serde_json(
        text in "[{\\[][\\[\\]{}:,\"a1.e+\\- \\\\ntrul]{0,12}",
        size in 1..14_usize,
    ) {
        let mut splitter = Splitter::default();
        let first = text.as_bytes().chunks(size).find_map(|piece| {
            splitter.push(piece);
            splitter.next_value().unwrap()
        });
        let first = first.or_else(|| splitter.finish()).unwrap();
        let mut values = serde_json::Deserializer::from_str(&text).into_iter::<IgnoredAny>();
        match values.next().unwrap() {
            Ok(_) => prop_assert_eq!(&first[..], &text.as_bytes()[..values.byte_offset()]),
            Err(_) => prop_assert!(serde_json::from_slice::<IgnoredAny>(&first).is_err()),
        }
    }
}
