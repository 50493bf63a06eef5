//! Fair queuing and memory limits, which keep one client from starving the others.
//!
//! Requests are compared by their cost, which is an estimate of the member's work in microseconds.
//! [`admission`] decides whether a request starts immediately, [`queue`] orders the waiting
//! requests, [`long_writes`] shares the apply thread, and [`memory`] shares the memory budget. All
//! of them act before a request is proposed or after it has been applied, so they never change the
//! effect of an entry.

pub mod admission;
pub mod long_writes;
pub mod memory;
pub mod queue;

/// The cost of the smallest request.
pub const CALL_COST: u64 = 10;

/// Returns the cost of a request from the bytes that it receives and sends, and the keys that it
/// visits. Received bytes cost more than sent ones, because they are written to the WAL and the
/// backend.
pub fn cost(bytes_in: u64, bytes_out: u64, keys: u64) -> u64 {
    CALL_COST + bytes_in / 300 + bytes_out / 1000 + keys / 5
}
