//! The heap profile. Allocations are not sampled, so it has no call stacks. It shows the parts of
//! memory that the allocator, the kernel and the member can measure.

use crate::telemetry::profile::{
    format::Profile,
    memory::{Memory, status_bytes},
};

/// A part of the allocated memory that the program itself can count.
#[derive(Clone, Copy, Debug)]
pub struct HeapPart {
    pub name: &'static str,
    /// The number of allocations or items.
    pub objects: usize,
    pub bytes: usize,
}

/// Returns the name, the number of objects and the size of each part.
fn parts(known: HeapPart) -> [(&'static str, i64, i64); 5] {
    let memory = Memory::now();
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let known_bytes = known.bytes as u64;
    [
        (known.name, known.objects as i64, bytes(known_bytes)),
        ("heap.other_allocations", 1, bytes(memory.in_use.saturating_sub(known_bytes))),
        ("private.not_allocated", 0, bytes(memory.idle())),
        ("mapped_files.resident", 0, bytes(status_bytes("RssFile:"))),
        ("stacks", 0, bytes(status_bytes("VmStk:"))),
    ]
}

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
