//! Sizes by prefix. Members begin to track them at varying times, change their patterns, and count
//! in small steps between writes, compactions and snapshots. The result must equal a full count of
//! the rows.

use std::ops::ControlFlow;

use api::{kv::RawKeyValue, prefix};
use backend::Bucket;
use bytes::Bytes;
use member_core::store::Parts;
use mvcc::{Size, SizeStep};

use crate::{
    tally::ran,
    verdict::{Check, RunError, fail},
};

/// Patterns that match the keys of the simulated clients.
const PATTERNS: [&[u8]; 7] = [b"a", b"*/", b"b", b"ab", b"~", b"\0", b"~lock/"];
const TABLE_BYTES: usize = 1 << 20;

/// Does some work on the sizes of a member, and sometimes checks them. `choice` is arbitrary.
pub(super) fn step(parts: Parts<'_>, choice: u64) -> Result<(), RunError> {
    let choice = choice.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    let is_tracked = parts.store.sizes().is_tracked();
    if choice.is_multiple_of(if is_tracked { 64 } else { 4 }) {
        let patterns = PATTERNS.into_iter().skip((choice >> 8) as usize % 4);
        parts.store.track_sizes(patterns.map(Bytes::from_static), TABLE_BYTES);
    }
    parts.store.count_sizes(1 + (choice >> 12) as usize % 24)?;
    if (choice >> 20).is_multiple_of(8) && is_comparable(&parts) {
        compare(parts)?;
    }
    Ok(())
}

/// Completes the count of a member that has nothing left to commit or compact, and checks it.
pub(super) fn finish(parts: Parts<'_>) -> Result<(), RunError> {
    parts.store.track_sizes(PATTERNS.into_iter().skip(3).map(Bytes::from_static), TABLE_BYTES);
    while parts.store.count_sizes(1000)? == SizeStep::Advanced {}
    if !is_comparable(&parts) {
        return fail(Check::Sizes, "the count of sizes never completes");
    }
    compare(parts)
}

/// Returns whether the sizes and the rows cover the same versions.
fn is_comparable(Parts { store, window, .. }: &Parts<'_>) -> bool {
    let sizes = store.sizes();
    let is_settled = window.pending_ops() == 0 && store.compacting().is_none();
    is_settled && sizes.is_complete(None) && !sizes.is_counting()
}

fn compare(Parts { store, backend, .. }: Parts<'_>) -> Result<(), RunError> {
    let sizes = store.sizes();
    let mut rows = Vec::new();
    backend.read()?.scan(Bucket::Key, b"", &mut |stored, value| {
        let kv = RawKeyValue(Bytes::copy_from_slice(value)).decode().expect("a key-value");
        rows.push((kv.key, (16 + stored.len() + value.len()) as u64));
        ControlFlow::Continue(())
    })?;
    let count = |is_counted: &dyn Fn(&[u8]) -> bool| {
        let counted = rows.iter().filter(|(key, _)| is_counted(key));
        Size { bytes: counted.clone().map(|row| row.1).sum(), versions: counted.count() as u64 }
    };

    ran(Check::Sizes);
    let groups = sizes.groups(usize::MAX).rows;
    for (group, size) in &groups {
        check_size(group, *size, count(&|key| prefix::group(key) == group))?;
    }
    let versions: u64 = groups.iter().map(|(_, size)| size.versions).sum();
    if versions != rows.len() as u64 {
        return fail(Check::Sizes, format!("the groups have {versions} of {} rows", rows.len()));
    }

    for pattern in PATTERNS.into_iter().filter(|pattern| sizes.is_complete(Some(pattern))) {
        let prefix: &[u8] = if prefix::has_wildcard(pattern) { b"~lock/" } else { pattern };
        let expected = count(&|key| key.starts_with(prefix));
        check_size(pattern, sizes.of(pattern, prefix), expected)?;
    }
    Ok(())
}

fn check_size(name: &[u8], got: Size, expected: Size) -> Result<(), RunError> {
    if got == expected {
        return Ok(());
    }
    fail(Check::Sizes, format!("{} has {got:?} instead of {expected:?}", name.escape_ascii()))
}
