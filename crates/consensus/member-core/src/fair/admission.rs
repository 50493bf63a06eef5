//! Decides whether a request starts immediately or waits in the fair queue.
//!
//! Raft, the WAL and the reader threads serve requests in arrival order, so a request waits for all
//! that started before it. The *window* bounds the cost of those. It is large enough to keep the
//! member busy, and everything beyond it waits where it can still be reordered.
//!
//! A light request passes the queue, but not the requests that have started. While light writes
//! compete with a flood, the window is therefore *narrowed*, which trades some of the flood's
//! throughput for their latency. A flood that is alone, or a load that is spread over many
//! connections, has the whole window.

use api::range::KeyRange;

pub const WRITE_WINDOW_MIN: u64 = 6_000;
const WRITE_WINDOW_MAX: u64 = 200_000;
/// The window for long reads, for each thread that runs them.
pub const READ_WINDOW: u64 = 32_000;
/// The cost of the waiting writes that are served in a narrowed window after each light one.
pub const NARROWED_COST: u64 = 1_000_000;
/// A transaction may always visit a key this often: to compare its revisions, to compare its value,
/// and to delete it.
pub const OVERLAP_MAX: usize = 3;
/// The keys that a transaction with more overlap may visit.
pub const VISITS_MAX: u64 = 1_000_000;
/// The bytes of values that it may compare.
pub const COMPARED_BYTES_MAX: u64 = 1 << 30;
/// The size of the largest write to a Kubernetes Lease object that counts as urgent.
const LEASE_OBJECT_BYTES_MAX: usize = 16 << 10;

/// The part of the member's capacity that a running request occupies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// The window itself. Every request that has waited runs here.
    Ordinary,
    /// A further quarter of the window, for connections that ask for very little.
    Light,
    /// A further window, for requests on which leader elections depend.
    Urgent,
}

/// The state of a queue at the moment when a request arrives.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub window: u64,
    /// The cost of the running requests in each [`Lane`].
    pub running: [u64; 3],
    pub has_waiting: bool,
    /// Whether ordinary requests may use only a third of the window.
    pub is_narrowed: bool,
}

impl Load {
    /// Returns the lane in which a new request starts, or `None` if it must wait. `outstanding` is
    /// the cost of its connection's running and waiting requests, including this one.
    pub fn lane(&self, outstanding: u64, is_urgent: bool) -> Option<Lane> {
        if is_urgent && self.running[Lane::Urgent as usize] < self.window {
            return Some(Lane::Urgent);
        }
        if !self.has_waiting && self.has_capacity() {
            return Some(Lane::Ordinary);
        }
        let has_capacity = self.running[Lane::Light as usize] < self.window / 4;
        (self.is_light(outstanding) && has_capacity).then_some(Lane::Light)
    }

    /// Returns whether a connection with this cost outstanding asks for very little.
    pub fn is_light(&self, outstanding: u64) -> bool {
        outstanding <= self.window / 32
    }

    pub fn is_flood(&self, outstanding: u64) -> bool {
        outstanding > self.window / 4
    }

    /// Returns whether the next waiting request may start. Its own cost does not matter, so a
    /// request that is larger than the window is served too.
    pub fn has_capacity(&self) -> bool {
        self.running[Lane::Ordinary as usize]
            < if self.is_narrowed { self.window / 3 } else { self.window }
    }
}

/// Returns the window for writes, if a write without load takes `latency` microseconds. Slow disks
/// and distant peers need more writes in flight for the same throughput.
pub fn write_window(latency: u64) -> u64 {
    latency.saturating_mul(4).clamp(WRITE_WINDOW_MIN, WRITE_WINDOW_MAX)
}

/// Returns whether a write that visits this many keys is *long*. Every member applies it in log
/// order, so no other write can overtake it.
pub fn is_long_write(keys: u64) -> bool {
    super::cost(0, 0, keys) > WRITE_WINDOW_MIN
}

/// Returns the largest number of ranges that have a key in common. Single keys are not counted.
pub fn overlap<'a>(ranges: impl IntoIterator<Item = &'a KeyRange>) -> usize {
    let mut edges = Vec::new();
    for range in ranges {
        match range {
            KeyRange::Span(start, end) if start < end => {
                edges.extend([(start, true), (end, false)])
            }
            KeyRange::From(start) => edges.push((start, true)),
            KeyRange::Span(..) | KeyRange::Single(_) => {}
        }
    }
    // A range excludes its end, so at one key the ends sort before the starts.
    edges.sort_unstable();
    let depths = edges.into_iter().scan(0, |depth, (_, is_start)| {
        *depth = if is_start { *depth + 1 } else { *depth - 1 };
        Some(*depth)
    });
    depths.max().unwrap_or(0)
}

/// Returns whether a write of `bytes` to `key` renews a Kubernetes Lease object or an API server's
/// endpoint lease, under any `--etcd-prefix`.
pub fn is_lease_object(key: &[u8], bytes: usize) -> bool {
    let is_lease = |segment: &[u8]| segment == b"leases" || segment == b"masterleases";
    bytes <= LEASE_OBJECT_BYTES_MAX && key.split(|byte| *byte == b'/').take(5).any(is_lease)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_light_and_urgent_requests_pass_a_full_window() {
        let idle = Load { window: 3200, running: [0; 3], has_waiting: false, is_narrowed: false };
        assert_eq!(idle.lane(1 << 40, false), Some(Lane::Ordinary));
        assert_eq!(Load { has_waiting: true, ..idle }.lane(101, false), None);
        let full = Load { running: [3200, 799, 3199], ..idle };
        assert_eq!([100, 101].map(|cost| full.lane(cost, false)), [Some(Lane::Light), None]);
        assert_eq!(full.lane(1 << 40, true), Some(Lane::Urgent));
        assert_eq!(Load { running: [3200, 800, 3200], ..idle }.lane(10, true), None);
    }

    #[test]
    fn ranges_that_only_touch_do_not_overlap() {
        let of = |ranges: &[(&'static str, &'static str)]| {
            let range =
                |&(key, end): &(&'static str, &'static str)| KeyRange::new(key.into(), end.into());
            overlap(&ranges.iter().map(range).collect::<Vec<_>>())
        };
        assert_eq!(of(&[("a", ""), ("z", "a")]), 0);
        assert_eq!(of(&[("b", "c"), ("a", "b"), ("c", "\0")]), 1);
        assert_eq!(of(&[("a", "\0"), ("b", "d"), ("c", "e"), ("d", "f")]), 3);
    }

    #[test]
    fn lease_objects_are_recognized_under_any_prefix() {
        for key in
            ["/registry/leases/kube-system/a", "/a/b/leases/n/a", "/registry/masterleases/ip"]
        {
            assert!(is_lease_object(key.as_bytes(), 600), "{key}");
            assert!(!is_lease_object(key.as_bytes(), 1 << 20), "{key}");
        }
        assert!(!is_lease_object(b"/registry/pods/default/releases", 600));
    }
}
