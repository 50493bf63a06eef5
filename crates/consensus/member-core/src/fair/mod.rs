//! The rules that keep one client from hurting the others.
//!
//! Requests are compared by their cost, which is an estimate of the member's work in microseconds.
//! [`admission`] decides whether a request starts now, [`queue`] in which order those that wait follow,
//! and [`memory`] who may take more memory. All of them act before a request is proposed or after it has
//! been applied, so they never change the effect of an entry.

pub mod admission;
pub mod memory;
pub mod queue;

/// The cost of the smallest request.
pub const CALL_COST: u64 = 10;

/// Returns the cost of a request that receives and sends so many bytes, and visits so many keys.
/// Received bytes cost more than sent ones, because they are written to the WAL and the backend.
pub fn cost(bytes_in: u64, bytes_out: u64, keys: u64) -> u64 {
    CALL_COST + bytes_in / 300 + bytes_out / 1000 + keys / 5
}
