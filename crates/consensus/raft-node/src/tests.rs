//! Tests of single nodes and of clusters, on a simulated network and disk.

mod chaos;
mod cluster;
mod election;
mod failover;
mod harness;
mod members;
mod network;
mod pace;
mod reads;
mod single;
mod snapshot;
mod sole_voter;

use api::{
    ids::RaftIndex,
    raftpb::{ConfChange, ConfChangeType},
};

use crate::Input;

/// Proposes a membership change without the index at which it was checked, as etcd does.
fn change_from_etcd(kind: ConfChangeType, node_id: u64) -> Input {
    let change = ConfChange { r#type: kind as i32, node_id, ..ConfChange::default() };
    Input::ProposeConfChange { change, checked_at: RaftIndex(0) }
}
