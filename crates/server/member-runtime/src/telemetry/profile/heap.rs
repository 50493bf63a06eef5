//! Memory by who has it. Allocations are not sampled, so there are no call stacks: the parts that
//! the allocator, the kernel and the member itself can count.

use std::fs;

use crate::telemetry::profile::{
    format::Profile,
    memory::{Memory, status_bytes},
};

/// A part of the allocated memory that the program itself can count.
#[derive(Clone, Copy, Debug)]
pub struct HeapPart {
    /// Its name in the profile.
    pub name: &'static str,
    /// Number of allocations, or of things in them.
    pub objects: usize,
    /// Their size.
    pub bytes: usize,
}

/// All parts: name, allocations, bytes.
fn parts(known: HeapPart) -> [(&'static str, i64, i64); 5] {
    let memory = Memory::now();
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let known_bytes = known.bytes as u64;
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let of = |name| bytes(status_bytes(&status, name).unwrap_or(0));
    [
        (known.name, known.objects as i64, bytes(known_bytes)),
        ("heap.other_allocations", 1, bytes(memory.in_use.saturating_sub(known_bytes))),
        ("private.not_allocated", 0, bytes(memory.idle())),
        ("mapped_files.resident", 0, of("RssFile")),
        ("stacks", 0, of("VmStk")),
    ]
}

/// The profile.
pub(crate) fn heap(known: HeapPart) -> Vec<u8> {
    let mut profile = Profile::new(&[
        ("alloc_objects", "count"),
        ("alloc_space", "bytes"),
        ("inuse_objects", "count"),
        ("inuse_space", "bytes"),
    ]);
    profile.comment(
        "allocations are not sampled: the frames are components of the process, not call stacks",
    );
    for (name, objects, bytes) in parts(known) {
        profile.add_named(name, vec![objects, bytes, objects, bytes]);
    }
    profile.gzipped()
}
