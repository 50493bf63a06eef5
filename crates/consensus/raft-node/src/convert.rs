//! Converts between etcd's `raftpb` messages and the `eraftpb` messages of raft-rs. Functions named
//! `*_in` convert to raft-rs, and `*_out` from it. Both sides hold payloads as `Bytes`, so they are
//! moved. Only those of a peer's entries are copied ([`detached`]).
//!
//! The two protocols share their field numbers up to 12. etcd's `vote` (13) and `responses` (14)
//! never leave a member. The `request_snapshot`, `commit_term` and priorities of raft-rs are only
//! hints, so they are not sent and are read as absent.
//!
//! The types of conf changes differ too. Type 2 updates a member in etcd but adds a learner in
//! raft-rs, which cannot parse type 3. raft-rs parses proposed conf changes to detect joint ones.
//! Inside raft-rs, their payload is therefore kept in the entry's `context`, which etcd's entries
//! lack, and the empty `data` reads as a simple change.
//!
//! Messages from peers are validated here, because raft-rs panics on malformed ones ([`Refusal`]).

use api::raftpb;
use bytes::Bytes;

pub(crate) use raft::{
    Config as RaftConfig, Error as RaftError, GetEntriesContext, ProgressState, Raft, RaftState,
    RawNode, ReadOnlyOption, Ready, SnapshotStatus, StateRole, Storage, StorageError,
    eraftpb::{
        ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Message, MessageType,
        Snapshot as RaftSnapshot, SnapshotMetadata,
    },
};

use crate::output::{Refusal, Role};

/// Returns an entry to propose. Raft assigns its index and term.
pub(crate) fn proposal(data: Bytes) -> Entry {
    Entry { data, ..Entry::default() }
}

pub(crate) fn payload(entry: &Entry) -> &[u8] {
    if entry.entry_type == EntryType::EntryNormal { &entry.data } else { &entry.context }
}

/// Returns whether only the leader of the message's term can have sent it.
pub(crate) fn is_from_leader(message: &Message) -> bool {
    use MessageType::{MsgAppend, MsgHeartbeat, MsgSnapshot};
    matches!(message.msg_type, MsgAppend | MsgHeartbeat | MsgSnapshot)
}

/// Returns whether messages of this type carry a client's request to the leader.
pub(crate) fn is_forwarded(kind: MessageType) -> bool {
    matches!(kind, MessageType::MsgPropose | MessageType::MsgReadIndex)
}

pub(crate) fn payload_len(entry: &Entry) -> usize {
    entry.data.len() + entry.context.len()
}

/// Encodes a membership change for proposing. Until the leader appends it, the entry's index holds
/// the index at which it was checked. etcd sends 0 there, and ignores what it receives.
pub(crate) fn conf_change_proposal(change: &raftpb::ConfChange, checked_at: u64) -> Entry {
    let context = prost::Message::encode_to_vec(change).into();
    Entry { context, index: checked_at, entry_type: EntryType::EntryConfChange, ..Entry::default() }
}

/// Returns a local message with these entries. Raft fills in the other fields.
pub(crate) fn local_message(kind: MessageType, entries: Vec<Entry>) -> Message {
    Message { msg_type: kind, entries: entries.into(), ..Message::default() }
}

/// Returns a ReadIndex request. As in etcd, its context is the ID in 8 bytes.
pub(crate) fn read_request(id: u64) -> Message {
    let context = Bytes::copy_from_slice(&id.to_be_bytes());
    local_message(MessageType::MsgReadIndex, vec![proposal(context)])
}

pub(crate) fn entry_out(entry: Entry) -> raftpb::Entry {
    let r#type = entry.entry_type as i32;
    let is_normal = entry.entry_type == EntryType::EntryNormal;
    let data = if is_normal { entry.data } else { entry.context };
    raftpb::Entry { term: entry.term, index: entry.index, r#type, data }
}

/// Returns `None` for an unknown entry type.
pub(crate) fn entry_in(entry: raftpb::Entry) -> Option<Entry> {
    let entry_type = match raftpb::EntryType::try_from(entry.r#type).ok()? {
        raftpb::EntryType::EntryNormal => EntryType::EntryNormal,
        raftpb::EntryType::EntryConfChange => EntryType::EntryConfChange,
        raftpb::EntryType::EntryConfChangeV2 => EntryType::EntryConfChangeV2,
    };
    let raftpb::Entry { term, index, data, .. } = entry;
    let (data, context) = match entry_type {
        EntryType::EntryNormal => (data, Bytes::new()),
        _ => (Bytes::new(), data),
    };
    Some(Entry { entry_type, term, index, data, context, ..Entry::default() })
}

pub(crate) fn hard_state_out(state: &HardState) -> raftpb::HardState {
    raftpb::HardState { term: state.term, vote: state.vote, commit: state.commit }
}

pub(crate) fn hard_state_in(state: raftpb::HardState) -> HardState {
    let raftpb::HardState { term, vote, commit } = state;
    HardState { term, vote, commit, ..HardState::default() }
}

/// Sorts the IDs, as etcd does. raft-rs keeps them in a hash set.
pub(crate) fn conf_state_out(state: &ConfState) -> raftpb::ConfState {
    let sorted = |ids: &[u64]| {
        let mut ids = ids.to_vec();
        ids.sort_unstable();
        ids
    };
    raftpb::ConfState {
        voters: sorted(&state.voters),
        learners: sorted(&state.learners),
        voters_outgoing: sorted(&state.voters_outgoing),
        learners_next: sorted(&state.learners_next),
        auto_leave: state.auto_leave,
    }
}

pub(crate) fn conf_state_in(state: raftpb::ConfState) -> ConfState {
    ConfState {
        voters: state.voters,
        learners: state.learners,
        voters_outgoing: state.voters_outgoing,
        learners_next: state.learners_next,
        auto_leave: state.auto_leave,
        ..ConfState::default()
    }
}

/// An update or an unknown type changes no voter, so it becomes a change of node 0, which Raft
/// ignores.
pub(crate) fn conf_change_in(change: &raftpb::ConfChange) -> ConfChange {
    use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
    use raftpb::ConfChangeType as Etcd;
    let (change_type, node_id) = match Etcd::try_from(change.r#type) {
        Ok(Etcd::ConfChangeAddNode) => (AddNode, change.node_id),
        Ok(Etcd::ConfChangeRemoveNode) => (RemoveNode, change.node_id),
        Ok(Etcd::ConfChangeAddLearnerNode) => (AddLearnerNode, change.node_id),
        Ok(Etcd::ConfChangeUpdateNode) | Err(_) => (AddNode, 0),
    };
    ConfChange { change_type, node_id, ..ConfChange::default() }
}

pub(crate) fn snapshot_metadata(index: u64, term: u64, conf_state: ConfState) -> SnapshotMetadata {
    let conf_state = Some(conf_state).into();
    SnapshotMetadata { conf_state, index, term, ..SnapshotMetadata::default() }
}

pub(crate) fn metadata_snapshot(metadata: SnapshotMetadata) -> RaftSnapshot {
    RaftSnapshot { metadata: Some(metadata).into(), ..RaftSnapshot::default() }
}

pub(crate) fn snapshot_out(snapshot: RaftSnapshot) -> raftpb::Snapshot {
    let metadata = snapshot.get_metadata();
    let metadata = raftpb::SnapshotMetadata {
        conf_state: Some(conf_state_out(metadata.get_conf_state())),
        index: metadata.index,
        term: metadata.term,
    };
    raftpb::Snapshot { data: snapshot.data, metadata: Some(metadata) }
}

fn snapshot_in(snapshot: raftpb::Snapshot) -> Option<RaftSnapshot> {
    let metadata = snapshot.metadata?;
    let conf_state = metadata.conf_state?;
    if metadata.index == 0 || !is_valid_conf_state(&conf_state) || conf_state.voters.is_empty() {
        return None;
    }
    let metadata = snapshot_metadata(metadata.index, metadata.term, conf_state_in(conf_state));
    Some(RaftSnapshot { data: snapshot.data, ..metadata_snapshot(metadata) })
}

/// Returns whether the IDs are distinct and not 0, and the configuration is not joint. etcd never
/// uses joint consensus.
pub(crate) fn is_valid_conf_state(state: &raftpb::ConfState) -> bool {
    let mut ids: Vec<u64> = state.voters.iter().chain(&state.learners).copied().collect();
    ids.sort_unstable();
    let distinct = ids.windows(2).all(|pair| pair[0] != pair[1]) && ids.first() != Some(&0);
    let joint =
        !state.voters_outgoing.is_empty() || !state.learners_next.is_empty() || state.auto_leave;
    distinct && !joint
}

pub(crate) fn role_out(role: StateRole) -> Role {
    match role {
        StateRole::Follower => Role::Follower,
        StateRole::PreCandidate => Role::PreCandidate,
        StateRole::Candidate => Role::Candidate,
        StateRole::Leader => Role::Leader,
    }
}

pub(crate) fn message_out(mut message: Message) -> raftpb::Message {
    let snapshot = message.has_snapshot().then(|| snapshot_out(message.take_snapshot()));
    let entries = message.take_entries().into_iter().map(entry_out).collect();
    raftpb::Message {
        r#type: message.msg_type as i32,
        to: message.to,
        from: message.from,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        entries,
        commit: message.commit,
        vote: 0,
        snapshot,
        reject: message.reject,
        reject_hint: message.reject_hint,
        context: message.context,
        responses: Vec::new(),
    }
}

/// Validates and converts a peer's message to the member `own`.
pub(crate) fn message_in(message: raftpb::Message, own: u64) -> Result<Message, Refusal> {
    let msg_type = message_type_in(message.r#type).ok_or(Refusal::WrongType)?;
    check_header(msg_type, &message, own)?;
    check_entries(msg_type, &message)?;

    let entries: Option<Vec<Entry>> =
        message.entries.into_iter().map(detached).map(entry_in).collect();
    let entries = entries.ok_or(Refusal::WrongEntries)?;
    let snapshot = match (msg_type, message.snapshot) {
        (MessageType::MsgSnapshot, snapshot) => {
            Some(snapshot.and_then(snapshot_in).ok_or(Refusal::WrongSnapshot)?)
        }
        _ => None,
    };

    Ok(Message {
        msg_type,
        to: message.to,
        from: message.from,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        entries: entries.into(),
        commit: message.commit,
        snapshot: snapshot.into(),
        reject: message.reject,
        reject_hint: message.reject_hint,
        context: message.context,
        ..Message::default()
    })
}

/// Gives a received entry an allocation of its own. Its payload is usually a slice of the
/// connection's read buffer, and would keep all of that buffer allocated for as long as it is in
/// the Raft log.
fn detached(entry: raftpb::Entry) -> raftpb::Entry {
    raftpb::Entry { data: Bytes::copy_from_slice(&entry.data), ..entry }
}

/// Checks the recipient, the sender and the term.
fn check_header(kind: MessageType, message: &raftpb::Message, own: u64) -> Result<(), Refusal> {
    if message.to != own {
        return Err(Refusal::WrongMember);
    }

    // The sender field of a leadership transfer names the transferee, and a former leader passes a
    // request on in the name of its first sender.
    let forwarded = is_forwarded(kind);
    let own_allowed = forwarded || kind == MessageType::MsgTransferLeader;
    if message.from == 0 || (message.from == own && !own_allowed) {
        return Err(Refusal::WrongSender);
    }

    // Raft takes a message without a term for a local one, as it should a forwarded request.
    if message.term == 0 && !forwarded {
        return Err(Refusal::NoTerm);
    }
    if message.term != 0 && kind == MessageType::MsgReadIndex {
        return Err(Refusal::WrongType);
    }
    Ok(())
}

/// raft-rs indexes into the entries without checking them.
fn check_entries(kind: MessageType, message: &raftpb::Message) -> Result<(), Refusal> {
    let entries = &message.entries;
    let is_valid = match kind {
        MessageType::MsgAppend => {
            let place = |i: usize| message.index.checked_add(1 + i as u64);
            let continuous = entries.iter().enumerate().all(|(i, e)| place(i) == Some(e.index));
            let terms = std::iter::once(message.log_term).chain(entries.iter().map(|e| e.term));
            continuous && terms.is_sorted() && entries.last().is_none_or(|e| e.term <= message.term)
        }
        MessageType::MsgPropose => !entries.is_empty(),
        MessageType::MsgReadIndex | MessageType::MsgReadIndexResp => entries.len() == 1,
        _ => true,
    };
    is_valid.then_some(()).ok_or(Refusal::WrongEntries)
}

/// Returns `None` for types that members never send to each other.
fn message_type_in(kind: i32) -> Option<MessageType> {
    use raftpb::MessageType as Etcd;
    Some(match Etcd::try_from(kind).ok()? {
        Etcd::MsgProp => MessageType::MsgPropose,
        Etcd::MsgApp => MessageType::MsgAppend,
        Etcd::MsgAppResp => MessageType::MsgAppendResponse,
        Etcd::MsgVote => MessageType::MsgRequestVote,
        Etcd::MsgVoteResp => MessageType::MsgRequestVoteResponse,
        Etcd::MsgSnap => MessageType::MsgSnapshot,
        Etcd::MsgHeartbeat => MessageType::MsgHeartbeat,
        Etcd::MsgHeartbeatResp => MessageType::MsgHeartbeatResponse,
        Etcd::MsgTransferLeader => MessageType::MsgTransferLeader,
        Etcd::MsgTimeoutNow => MessageType::MsgTimeoutNow,
        Etcd::MsgReadIndex => MessageType::MsgReadIndex,
        Etcd::MsgReadIndexResp => MessageType::MsgReadIndexResp,
        Etcd::MsgPreVote => MessageType::MsgRequestPreVote,
        Etcd::MsgPreVoteResp => MessageType::MsgRequestPreVoteResponse,

        Etcd::MsgHup
        | Etcd::MsgBeat
        | Etcd::MsgUnreachable
        | Etcd::MsgSnapStatus
        | Etcd::MsgCheckQuorum
        | Etcd::MsgStorageAppend
        | Etcd::MsgStorageAppendResp
        | Etcd::MsgStorageApply
        | Etcd::MsgStorageApplyResp
        | Etcd::MsgForgetLeader => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn received_entries_do_not_keep_the_read_buffer_allocated() {
        for (kind, term) in [(raftpb::MessageType::MsgApp, 1), (raftpb::MessageType::MsgProp, 0)] {
            let buffer = Bytes::from(vec![7; 8192]);
            let entry = raftpb::Entry { index: 1, data: buffer.slice(..3), ..Default::default() };
            let message = raftpb::Message {
                r#type: kind as i32,
                from: 2,
                to: 1,
                term,
                entries: vec![entry],
                ..Default::default()
            };
            let received = message_in(message, 1).unwrap();
            assert!(buffer.is_unique(), "{kind:?}");
            assert_eq!(received.entries[0].data[..], [7; 3]);
        }
    }
}
