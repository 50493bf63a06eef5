//! Finds the writes and the membership changes in a stopped member's WAL.

use std::path::Path;

use api::{
    etcdserverpb::InternalRaftRequest,
    method::V2Method,
    raftpb::{ConfState, Entry, EntryType},
};
use apply::{Payload, V2Request};
use prost::Message;
use vfs::Fs;

use crate::{
    readers::log::{Log, newest_snapshot},
    reports::Position,
};

/// The parts of a member's Raft log that show which writes it has. It holds no keys or values.
#[derive(Debug, Default)]
pub struct Summary {
    /// The newest snapshot.
    pub(crate) first: Position,
    /// The members at that snapshot. The WALs of etcd 3.4 do not record them.
    pub(crate) first_members: ConfState,
    pub(crate) has_entries: bool,
    pub(crate) writes: Vec<Position>,
    /// The entries that add or remove members, or publish their client URLs.
    pub(crate) about_members: Vec<Entry>,
}

impl Summary {
    pub fn read(fs: &dyn Fs, dir: &Path) -> Result<Summary, wal::Error> {
        let log = Log::read(fs, dir)?;
        let first = log.position(log.first).unwrap_or_default();
        let first_members = newest_snapshot(fs, dir)?.and_then(|it| it.conf_state);
        Ok(Summary {
            first_members: first_members.unwrap_or_default(),
            ..Summary::of(first, log.entries(log.first))?
        })
    }

    pub(crate) fn of(
        first: Position,
        entries: impl Iterator<Item = Result<Entry, wal::Error>>,
    ) -> Result<Summary, wal::Error> {
        let mut summary = Summary { first, ..Summary::default() };
        for entry in entries {
            let entry = entry?;
            summary.has_entries = true;
            if is_write(&entry) {
                summary.writes.push(Position::of(&entry));
                continue;
            }
            let is_about_members = match Payload::decode(&entry) {
                Ok(Payload::Request(request)) => request.cluster_member_attr_set.is_some(),
                Ok(Payload::V2(request)) => request.path.starts_with(b"/0/"),
                Ok(Payload::ConfChange(_)) => true,
                Ok(Payload::Empty) | Err(_) => false,
            };
            summary.about_members.extend(is_about_members.then_some(entry));
        }
        Ok(summary)
    }
}

/// Returns whether an entry can change keys, leases, users or roles. Members add other entries on
/// their own.
pub fn is_write(entry: &Entry) -> bool {
    if entry.r#type != EntryType::EntryNormal as i32 || entry.data.is_empty() {
        return false;
    }

    match InternalRaftRequest::decode(entry.data.clone()) {
        Ok(request) => is_v3_write(&request),
        Err(_) => V2Request::decode(entry.data.clone()).map_or(true, |v2| is_v2_write(&v2)),
    }
}

fn is_v3_write(request: &InternalRaftRequest) -> bool {
    [
        request.put.is_some(),
        request.delete_range.is_some(),
        request.txn.is_some(),
        request.lease_grant.is_some(),
        request.lease_revoke.is_some(),
        request.auth_enable.is_some(),
        request.auth_disable.is_some(),
        request.auth_user_add.is_some(),
        request.auth_user_delete.is_some(),
        request.auth_user_change_password.is_some(),
        request.auth_user_grant_role.is_some(),
        request.auth_user_revoke_role.is_some(),
        request.auth_role_add.is_some(),
        request.auth_role_delete.is_some(),
        request.auth_role_grant_permission.is_some(),
        request.auth_role_revoke_permission.is_some(),
    ]
    .contains(&true)
}

fn is_v2_write(request: &V2Request) -> bool {
    use V2Method::{Delete, Get, Head, Post, Put, QuorumGet, Sync};
    match request.kind() {
        // The paths below `/0` describe the cluster itself.
        Some(Put | Post | Delete) => !request.path.starts_with(b"/0/"),
        Some(Get | Head | QuorumGet | Sync) | None => false,
    }
}
