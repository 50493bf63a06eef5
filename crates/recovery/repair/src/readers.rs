//! Reads a member's WAL and backend. Only [`tail`] writes, and only entries that the WAL has.

pub mod log;
mod member;
pub mod pairing;
pub mod record;
pub mod salvage;
pub mod state;
pub mod summary;
pub mod tail;
pub mod unused;
