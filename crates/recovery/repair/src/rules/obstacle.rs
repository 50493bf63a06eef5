//! Why a leader does not change the membership now. Its response has the reason as text.

use api::ids::MemberId;

use crate::reports::Peer;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("the leader, which would send the snapshot, has corrupt data")]
    CorruptLeader,
    #[error(
        "without this member, only {healthy} of {voters} voters are intact and up to date, which \
         is not a quorum"
    )]
    RemovalCostsQuorum { healthy: usize, voters: usize },
    #[error(
        "with this member, only {healthy} of {voters} voters would be intact and up to date, which \
         is not a quorum"
    )]
    PromotionCostsQuorum { healthy: usize, voters: usize },
    #[error("it has not caught up with the leader")]
    Behind,

    #[error(
        "the learner at {} must be promoted first, or --max-learners must allow another",
        .0.join(",")
    )]
    OtherLearner(Vec<String>),
    #[error("--max-learners allows no learner")]
    NoLearnerAllowed,
    #[error("member {0} must finish healing first")]
    OtherHeals(MemberId),
    #[error("{name} must finish rejoining first, as member {id}")]
    OtherRejoins { name: String, id: MemberId },
    #[error("the voters rejoin first, because --max-learners allows only one more learner")]
    VotersFirst,
    #[error("healing of this member has already been aborted {0} times")]
    AbortedTooOften(u8),

    #[error(
        "the leader cannot reach this member at {}; check DNS, the firewall and the names in the \
         peer certificates",
        .0.join(",")
    )]
    Unreachable(Vec<String>),
    #[error("a member with this ID is still running")]
    StillRunning,
    #[error("member {id} is running at {}", .urls.join(","))]
    OtherMember { id: MemberId, urls: Vec<String> },
    #[error("another process is running at {}", .0.join(","))]
    OtherProcess(Vec<String>),

    #[error(
        "the last `etcdutl resize` did not list this member; stop the member, or run that command \
         with a list that has it"
    )]
    Unlisted,
    #[error(
        "this member was removed from the cluster; to add it again, restart it or list it in \
         `etcdutl resize`"
    )]
    Removed,
    #[error(
        "the list has {} at {}, but the cluster has it at {}; keep the scheme, host and port, or \
         first change them with `etcdctl member update`; if a new machine has replaced that \
         member, first run `etcdctl member remove {}`",
        .member.name,
        .listed.join(","),
        .member.urls.join(","),
        .member.id
    )]
    OtherAddress { member: Peer, listed: Vec<String> },
}
