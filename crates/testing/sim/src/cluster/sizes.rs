//! Sizes by prefix. Members begin to track them at varying times, change their patterns, and count
//! in small steps between writes, compactions and snapshots. The result must equal a full count of
//! the rows.

use std::ops::ControlFlow;

use api::{kv::RawKeyValue, prefix};
use backend::Bucket;
use bytes::Bytes;
use member_core::store::Parts;
use mvcc::{Size, SizeStep};

/// Patterns that match the keys of the simulated clients.
const PATTERNS: [&[u8]; 7] = [b"a", b"*/", b"b", b"ab", b"~", b"\0", b"~lock/"];
const TABLE_BYTES: usize = 1 << 20;

/// Does some work on the sizes of a member, and sometimes checks them. `choice` is arbitrary.
pub(super) fn step(parts: Parts<'_>, choice: u64) {
    let choice = choice.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    let is_tracked = parts.store.sizes().is_tracked();
    if choice.is_multiple_of(if is_tracked { 64 } else { 4 }) {
        let patterns = PATTERNS.into_iter().skip((choice >> 8) as usize % 4);
        parts.store.track_sizes(patterns.map(Bytes::from_static), TABLE_BYTES);
    }
    // A corrupt row stops the count until the member is repaired.
    let _corrupt = parts.store.count_sizes(1 + (choice >> 12) as usize % 24);
    if (choice >> 20).is_multiple_of(8) {
        compare(parts);
    }
}

/// Completes the count of a member that has nothing left to commit or compact, and checks it.
pub(super) fn finish(parts: Parts<'_>) {
    parts.store.track_sizes(PATTERNS.into_iter().skip(3).map(Bytes::from_static), TABLE_BYTES);
    while let Ok(step @ (SizeStep::Advanced | SizeStep::Blocked)) = parts.store.count_sizes(1000) {
        assert_eq!(step, SizeStep::Advanced, "the count of sizes waits for a commit forever");
    }
    compare(parts);
}

/// Compares the sizes with the rows, if these are the same versions and all can be read.
fn compare(Parts { store, window, backend }: Parts<'_>) {
    let sizes = store.sizes();
    let is_settled = window.pending_ops() == 0 && store.compacting().is_none();
    if !is_settled || !sizes.is_complete(None) || sizes.is_counting() {
        return;
    }
    let mut rows = Vec::new();
    let scanned = backend.read().and_then(|tx| {
        tx.scan(Bucket::Key, b"", &mut |stored, value| {
            let kv = RawKeyValue(Bytes::copy_from_slice(value)).decode().expect("a key-value");
            rows.push((kv.key, (16 + stored.len() + value.len()) as u64));
            ControlFlow::Continue(())
        })
    });
    if scanned.is_err() {
        return;
    }
    let count = |is_counted: &dyn Fn(&[u8]) -> bool| {
        let counted = rows.iter().filter(|(key, _)| is_counted(key));
        Size { bytes: counted.clone().map(|row| row.1).sum(), versions: counted.count() as u64 }
    };
    let groups = sizes.groups(usize::MAX).rows;
    for (group, size) in &groups {
        assert_eq!(*size, count(&|key| prefix::group(key) == group), "the size of {group:?}");
    }
    let versions: u64 = groups.iter().map(|(_, size)| size.versions).sum();
    assert_eq!(versions, rows.len() as u64, "the versions in all groups");
    for pattern in PATTERNS.into_iter().filter(|pattern| sizes.is_complete(Some(pattern))) {
        let prefix: &[u8] = if prefix::has_wildcard(pattern) { b"~lock/" } else { pattern };
        let expected = count(&|key| key.starts_with(prefix));
        assert_eq!(sizes.of(pattern, prefix), expected, "the size of the pattern {pattern:?}");
    }
}
