//! Pins the JSON that members exchange and store to what 0.1.0 reads and writes.

use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{
    reports::{Activity, MemberReport},
    rules::{
        fence::Fence,
        healing::{Decision, Request},
        plan::Order,
        resize,
    },
};

const PEER: &str = r#"{"id":18446744073709551615,"name":"a","urls":["u"],"is_learner":true}"#;
const RECOVERY: &str = r#"{"from":1,"to":2,"survivor":3,"had_published":true,"decided_ms":4,
    "point":{"term":5,"index":6},"committed":7,"term_ends":[{"term":8,"index":9}],"revision":10,
    "start_revision":11,"expected":[{"peer":PEER,"successor":12}],"removed":13,"overruled":[14]}"#;
const REPORT: &str = r#"{"cluster":1,"member":2,"state":"Stopped","last":{"term":3,"index":4},
    "commit":5,"applied":6,"revision":7,"members":[PEER],"removed":[8],"fault":null,
    "client_urls":{"9":["c"],"18446744073709551615":[]},"recoveries":[RECOVERY],"expected":[PEER],
    "kubernetes":true,"self_heal":true,"activity":"None","waiting_for":"w",
    "ignores_start_revision":false,"empty":{"nonce":10,"name":"n","list":[PEER]},"stage":"Formed",
    "service":"None","restored_from":"r","list":[PEER],"admits":["d"],"has_served":true,
    "is_replaying":true}"#;

fn expand(fixture: &str) -> String {
    fixture.replace("RECOVERY", RECOVERY).replace("PEER", PEER).split_whitespace().collect()
}

fn rewritten<T: Serialize + DeserializeOwned>(fixture: &str) -> String {
    serde_json::to_string(&serde_json::from_str::<T>(&expand(fixture)).unwrap()).unwrap()
}

fn assert_kept<T: Serialize + DeserializeOwned>(fixture: &str) {
    assert_eq!(rewritten::<T>(fixture), expand(fixture));
}

/// Returns [`REPORT`] with other values in these fields.
fn report_with(fields: Value) -> Value {
    let mut report: Value = serde_json::from_str(&expand(REPORT)).unwrap();
    report.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    report
}

fn read(report: &Value) -> MemberReport {
    serde_json::from_str(&report.to_string()).unwrap()
}

#[test]
fn a_report_keeps_its_fields_and_their_values() {
    for (field, values) in [
        ("activity", json!(["Claiming", "Recovering", "Healing", "Fenced", "Empty", "Waiting"])),
        ("stage", json!(["Forming", "Sealed"])),
        ("service", json!(["Imminent", "Serving"])),
        ("fault", json!([{"Rows": "x"}, {"Files": "x"}, "Alarm", "Unopened", "NoBackend"])),
    ] {
        for value in values.as_array().unwrap() {
            let report = report_with(json!({"activity": "Healing", field: value}));
            assert_eq!(json!(read(&report)), report);
        }
    }
}

#[test]
fn the_state_of_a_report_says_whether_the_member_runs() {
    for (state, sent, activity) in [
        ("Running", "None", Activity::Running),
        ("Serving", "None", Activity::InQuorum),
        ("Stopped", "None", Activity::Stopped),
        ("Stopped", "OfALaterRelease", Activity::Stopped),
    ] {
        let report = read(&report_with(json!({"state": state, "activity": sent})));
        assert_eq!(report.activity, activity);
        assert_eq!(json!(report)["state"], state);
        assert_eq!(read(&json!(report)), report);
    }
}

#[test]
fn a_report_may_omit_that_it_is_not_replaying_and_have_unknown_fields() {
    let mut report = report_with(json!({"unknown": [1]}));
    report.as_object_mut().unwrap().remove("is_replaying");
    assert!(!read(&report).is_replaying);
}

#[test]
fn stored_fences_and_orders_keep_their_bytes() {
    assert_kept::<Fence>(r#"{"by":1,"recoveries":[RECOVERY],"peer_urls":["p"],"client_urls":[]}"#);
    assert_kept::<Order>(
        r#"{"cluster":1,"survivor":PEER,"last":{"term":2,"index":3},"new_cluster":4,"new_member":5,
        "bump_revision":6,"start_revision":7,"drop_corrupt_rows":true,"decided_ms":8,"overrule":9,
        "skipped":[10],"force":true,"unheard":[11],"impostors":[12]}"#,
    );
}

#[test]
fn requests_to_a_leader_and_its_responses_keep_their_bytes() {
    assert_kept::<Request>(r#"{"cluster":1,"member":2,"urls":["u"],"dry_run":true}"#);
    assert_kept::<Vec<Decision>>(
        r#"[{"Wait":"w"},"GoOn",{"Join":{"heir":1,"members":[PEER]}},"Gone"]"#,
    );
    assert_kept::<resize::Request>(r#"{"cluster":1,"list":"a=u","dry_run":false}"#);
    assert_kept::<Vec<resize::Progress>>(r#"[{"Removed":PEER},"Proceed",{"Wait":"w"},"Done"]"#);
}
