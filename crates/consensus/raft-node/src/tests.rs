//! Scenarios: one member alone, and several on a simulated network and disk.

mod chaos;
mod cluster;
mod election;
mod harness;
mod members;
mod network;
mod pace;
mod reads;
mod single;
mod snapshot;

/// Proposes a membership change without the index at which it was checked, as etcd does.
fn change_from_etcd(change: api::raftpb::ConfChange) -> crate::Input {
    crate::Input::ProposeConfChange { change, checked_at: api::ids::RaftIndex(0) }
}
