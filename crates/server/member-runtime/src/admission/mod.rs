//! A request's way in: its record, the limits and checks that it must pass, and the wait for its result.

pub mod calls;
pub mod checks;
pub mod limits;
mod lists;
mod proposal;
mod reader;
pub mod slow;
mod waiters;

pub use self::{
    lists::{Lists, Payer, RangeReaders, Read, TimedPin, WHOLE_BYTES_MAX},
    proposal::{Outcome, Proposal, Proposer, expire_waits},
    reader::Reader,
};
