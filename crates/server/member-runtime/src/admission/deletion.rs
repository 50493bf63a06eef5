//! Recognizes the updates with which Kubernetes deletes an object.
//!
//! The API server first gives an object that has a grace period or finalizers a
//! `deletionTimestamp`. Controllers then update its status and remove its finalizers, and only then
//! is its key deleted. A full prefix must accept these updates, or nothing could free it.

use api::etcdserverpb::{
    PutRequest, TxnRequest,
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request,
};
use bytes::Bytes;
use prost::Message;

/// The beginnings of an encrypted value, of a compressed one, and of one in Kubernetes' protobuf
/// encoding.
const ENCRYPTED: &[u8] = b"k8s:enc:";
const COMPRESSED: &[u8] = b"\0k8s";
const PROTOBUF: &[u8] = b"k8s\0";

/// What an update's value shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deletion {
    /// The object is being deleted or evicted, or loses an owner, which cannot be deleted before
    /// that.
    Marked,
    /// The object is encrypted or compressed, so any update may belong to its deletion.
    Possible,
}

/// The parts of `runtime.Unknown`, of any object, and of `ObjectMeta` that lead to the mark.
#[derive(Message)]
struct Envelope {
    #[prost(message, optional, tag = "2")]
    object: Option<Object>,
}

#[derive(Message)]
struct Object {
    #[prost(message, optional, tag = "1")]
    metadata: Option<Metadata>,
}

#[derive(Message)]
struct Metadata {
    #[prost(bytes = "bytes", optional, tag = "9")]
    deletion_timestamp: Option<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "13")]
    owner_references: Vec<Bytes>,
}

/// Returns the put of a transaction that updates an existing object.
pub(super) fn update(txn: &TxnRequest) -> Option<&PutRequest> {
    let ([compare], [only]) = (&txn.compare[..], &txn.success[..]) else { return None };
    let Some(Request::RequestPut(put)) = &only.request else { return None };
    let is_update = compare.key == put.key
        && compare.range_end.is_empty()
        && compare.target == CompareTarget::Mod as i32
        && compare.result == CompareResult::Equal as i32
        && matches!(compare.target_union, Some(TargetUnion::ModRevision(1..)))
        && txn.failure.iter().all(|op| matches!(op.request, Some(Request::RequestRange(_))));
    is_update.then_some(put)
}

pub(super) fn shown_by(value: &[u8], stored: &[u8]) -> Option<Deletion> {
    if value.starts_with(ENCRYPTED) || value.starts_with(COMPRESSED) {
        return Some(Deletion::Possible);
    }
    let contains = |text: &[u8]| value.windows(text.len()).any(|window| window == text);
    let is_marked = match value.strip_prefix(PROTOBUF) {
        // An eviction gives a pod this condition before it deletes it.
        Some(envelope) => {
            metadata(envelope).is_some_and(|it| it.deletion_timestamp.is_some())
                || contains(b"DisruptionTarget")
        }
        // Custom resources are JSON or CBOR.
        None => contains(b"deletionTimestamp"),
    };
    (is_marked || owners(value) < owners(stored)).then_some(Deletion::Marked)
}

fn metadata(envelope: &[u8]) -> Option<Metadata> {
    Envelope::decode(envelope).ok()?.object?.metadata
}

/// Returns a number that falls when an object loses an owner. Each owner reference has a `uid`.
fn owners(value: &[u8]) -> usize {
    let count = |text: &[u8]| value.windows(text.len()).filter(|window| *window == text).count();
    match value.strip_prefix(PROTOBUF) {
        Some(envelope) => metadata(envelope).map_or(0, |it| it.owner_references.len()),
        None if count(b"ownerReferences") > 0 => count(b"uid"),
        None => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_is_found_in_every_encoding() {
        let cases: [(&[u8], _); 8] = [
            (b"k8s\0\x0a\x00\x12\x09\x0a\x07\x0a\x01p\x4a\x02\x08\x01", Some(Deletion::Marked)),
            (b"k8s\0\x0a\x00\x12\x09\x0a\x07\x0a\x01p\x42\x02\x08\x01", None),
            (b"k8s\0\x12\x14\x1a\x12\x0a\x10DisruptionTarget", Some(Deletion::Marked)),
            (br#"{"metadata":{"deletionTimestamp":"2026"}}"#, Some(Deletion::Marked)),
            (br#"{"metadata":{"creationTimestamp":"2026"}}"#, None),
            (b"k8s:enc:aescbc:v1:key1:...", Some(Deletion::Possible)),
            (b"\0k8s\x01...", Some(Deletion::Possible)),
            (b"k8s\0\x12\xff", None),
        ];
        for (value, expected) in cases {
            assert_eq!(shown_by(value, value), expected, "{}", value.escape_ascii());
        }
    }

    #[test]
    fn orphaning_a_dependent_belongs_to_the_deletion_of_its_owner() {
        let cases: [(&[u8], &[u8]); 3] = [
            (b"k8s\0\x12\x07\x0a\x05\x0a\x01p\x6a\x00", b"k8s\0\x12\x05\x0a\x03\x0a\x01p"),
            (br#"{"ownerReferences":[{"uid":"a"}],"uid":"c"}"#, br#"{"uid":"c"}"#),
            (
                br#"{"ownerReferences":[{"uid":"a"},{"uid":"b"}]}"#,
                br#"{"ownerReferences":[{"uid":"b"}]}"#,
            ),
        ];
        for (owned, orphaned) in cases {
            assert_eq!(shown_by(orphaned, owned), Some(Deletion::Marked));
            assert_eq!(shown_by(owned, orphaned), None);
            assert_eq!(shown_by(owned, owned), None);
        }
    }
}
