//! What members say about themselves. These types are sent and stored as JSON, so their names and
//! fields there must stay as `tests/formats.rs` has them.

mod condition;
mod member;
mod peer;
mod recovery;

pub use self::{
    condition::{Activity, Hold, Service, Stage},
    member::{Confirmation, Fault, MemberReport, PATH, QUORUM_QUERY, RESPONSE_BYTES_MAX},
    peer::{Peer, Position},
    recovery::{Expected, Recovery, expected},
};
