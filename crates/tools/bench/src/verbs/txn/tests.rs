//! Tests the generated transactions and the handling of their responses.

use super::*;
use crate::{
    args::Verb,
    compare::workloads::verb,
    load::{KeyPicker, Order},
};
use api::etcdserverpb::compare::TargetUnion;
use api::{
    etcdserverpb::{RangeResponse, ResponseHeader, ResponseOp},
    kv::KeyValue,
};
use std::time::Instant;

fn updates(line: &str) -> Updates {
    let Verb::TxnK8s(args) = verb(line).expect("parses") else { panic!("txn-k8s") };
    Updates::new(&args).expect("valid")
}

fn sent(requests: &mut impl Requests) -> (Call, TxnRequest) {
    let mut message = BytesMut::new();
    let call = requests.next(&mut message);
    let txn =
        TxnRequest::decode(&message[http_stack::grpc::PREFIX_BYTES..]).expect("a transaction");
    (call, txn)
}

fn expected_revision(txn: &TxnRequest) -> i64 {
    match txn.compare[0].target_union {
        Some(TargetUnion::ModRevision(revision)) => revision,
        ref other => panic!("{other:?}"),
    }
}

#[test]
fn an_update_follows_the_revisions_it_sees() {
    let mut updates = updates("txn-k8s --key-space-size 1");
    let mut recorder = Recorder::new(Instant::now());
    let (call, txn) = sent(&mut updates);
    assert_eq!(expected_revision(&txn), 0);
    assert_eq!((txn.success.len(), txn.failure.len()), (1, 1));

    let header = |revision| Some(ResponseHeader { revision, ..ResponseHeader::default() });
    let won = TxnResponse { header: header(7), succeeded: true, responses: vec![] };
    updates.responded(call.ticket, won.encode_to_vec().into(), &mut recorder).expect("read");
    assert_eq!(expected_revision(&sent(&mut updates).1), 7);

    let kv = KeyValue { mod_revision: 11, ..KeyValue::default() };
    let range = RangeResponse { kvs: vec![kv.to_raw()], ..RangeResponse::default() };
    let lost = TxnResponse {
        header: header(12),
        succeeded: false,
        responses: vec![ResponseOp { response: Some(Response::ResponseRange(range)) }],
    };
    updates.responded(call.ticket, lost.encode_to_vec().into(), &mut recorder).expect("read");
    assert_eq!(expected_revision(&sent(&mut updates).1), 11);
    assert_eq!(recorder.outcome().counters["conflicts"], 1);
}

#[test]
fn an_invalid_response_is_a_failure() {
    let mut updates = updates("txn-k8s --key-space-size 1");
    let mut recorder = Recorder::new(Instant::now());
    let lost = TxnResponse::default().encode_to_vec();
    for response in [Bytes::from_static(&[0xff]), lost.into()] {
        assert!(updates.responded(0, response, &mut recorder).is_err());
    }
}

fn keys_put(txn: &TxnRequest) -> Vec<String> {
    let key = |op: &RequestOp| match &op.request {
        Some(Request::RequestPut(put)) => put.key.escape_ascii().to_string(),
        other => panic!("{other:?}"),
    };
    txn.success.iter().map(key).collect()
}

#[test]
fn a_transaction_never_puts_a_key_twice() {
    let space = KeySpace::new("", 2, 5).expect("fits");
    let picker = KeyPicker::new(Order::Random, 5, 3);
    let values = Values::new(1, 1);
    let mut puts = Puts { source: Source { space, picker, values }, ops: 5 };
    for _ in 0..20 {
        let mut keys = keys_put(&sent(&mut puts).1);
        keys.sort();
        assert_eq!(keys, ["00", "01", "02", "03", "04"]);
    }
}

#[test]
fn a_fill_visits_every_key() {
    let space = KeySpace::new("", 2, 7).expect("fits");
    let mut puts = Puts::filling(space, Values::new(1, 1), 3);
    let mut keys: Vec<_> = (0..3).flat_map(|_| keys_put(&sent(&mut puts).1)).collect();
    keys.sort();
    keys.dedup();
    assert_eq!(keys, ["00", "01", "02", "03", "04", "05", "06"]);
}

#[test]
fn a_fill_can_start_at_any_key() {
    let space = KeySpace::new("", 2, 20).expect("fits");
    let mut puts = Puts::filling(space, Values::new(1, 1), 2).starting_at(7);
    let keys: Vec<_> = (0..2).flat_map(|_| keys_put(&sent(&mut puts).1)).collect();
    assert_eq!(keys, ["07", "08", "09", "10"]);
}

#[test]
fn sequential_transactions_put_each_key_once() {
    let line = "txn-put --sequential --txn-ops 3 --key-size 2 --key-space-size 20";
    let Verb::TxnPut(args) = verb(line).expect("parses") else { panic!("txn-put") };
    let mut puts = Puts::new(&args).expect("valid");
    let keys: Vec<_> = (0..2).flat_map(|_| keys_put(&sent(&mut puts).1)).collect();
    assert_eq!(keys, ["00", "01", "02", "03", "04", "05"]);
}
