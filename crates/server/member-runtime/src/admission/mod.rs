//! Admits requests to a member: their records, the limits and checks that they must pass, and the
//! wait for their results.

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
