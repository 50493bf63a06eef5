//! The machine's actions, and the observations that they return.

#![allow(async_fn_in_trait, reason = "each driver is a concrete type, which decides about `Send`")]

use std::fmt::Display;

use api::ids::{ClusterId, MemberId, RaftIndex};
use member_core::autopilot::Policy;
use membership::Membership;

use super::{Declined, Flags, Notes, Standing, Stop};
use crate::{
    readers::summary::Summary,
    reports::{Activity, Fault, MemberReport, Peer, Recovery, Service, Stage},
    rules::{
        admission::Route,
        advice::Advice,
        fence::Fence,
        healing::{Decision, Request},
        outdated,
        plan::Order,
        survey::{Caller, Seen},
    },
};

/// The actions that are possible at any time.
pub trait Host {
    /// The error of an action. It is displayed as a complete sentence, with all of its causes.
    type Error: Display;

    fn flags(&self) -> &Flags;
    fn log(&self, event: Event);
    /// Reads a monotonic clock.
    async fn now_ms(&self) -> u64;
    async fn sleep(&self, ms: u64);
    /// Asks all of these URLs at once, and returns the replies in the same order.
    async fn ask(&self, urls: &[String], query: Query) -> Vec<Reply>;
    /// Asks these members at once. Also returns the error of each one that has sent no report
    /// within `limit_ms`.
    async fn survey(&self, peers: Vec<Peer>, limit_ms: u64) -> (Vec<Seen>, Vec<String>);
    /// Returns the cluster of the etcd member at `url`, if that cluster was recovered from `own`.
    async fn probe_etcd(&self, url: &str, own: ClusterId) -> Option<ClusterId>;
    /// Sends a request to all of these URLs, of which only a leader decides it.
    async fn request(&self, urls: &[String], route: Route, request: &Request) -> LeaderResponse;
    /// Waits until the peer port has responded for [`crate::rules::founding::LISTEN_MS`].
    async fn listen(&self);
    async fn callers(&self) -> Vec<Caller>;
    /// Reads the last membership that included this member.
    async fn roster(&self) -> Vec<Peer>;
    async fn store(&self, standing: &Standing) -> Result<(), Self::Error>;
}

/// The actions of a member that has not started Raft.
pub trait Starting: Host {
    /// New directories and the data dir's lock. Dropping them leaves the data dir unchanged.
    type Staged;
    type Lock;
    /// Like `Staged`, with the result of a recovery.
    type Recovered;

    /// Returns a random ID other than 0.
    async fn random_id(&self) -> MemberId;
    /// Replaces the report on the peer port.
    async fn show(&self, own: &MemberReport, activity: Activity);
    /// Adds the reason for waiting to that report.
    async fn wait_for(&self, advice: &Advice);

    /// Returns whether a swap, a recovery order or a note other than [`Standing`] is present.
    async fn is_marked(&self) -> bool;
    /// Returns whether a swap or a recovery order is present.
    async fn is_in_repair(&self) -> bool;
    /// Makes the present state of the data dir the one that `has_changed` and `stage` compare with.
    async fn watch_dir(&self);
    async fn has_changed(&self) -> bool;
    async fn notes(&self) -> Result<Notes, Self::Error>;
    async fn erase(&self, marker: Marker) -> Result<(), Self::Error>;
    async fn mark_fenced(&self, mark: &Fence) -> Result<(), Self::Error>;
    /// Returns what is known about the member without reading its backend.
    async fn brief_report(&self) -> MemberReport;
    /// Fails while a restore into the data dir is unfinished.
    async fn check_restore(&self) -> Result<(), Self::Error>;
    async fn files(&self) -> Files;
    /// Reads all data under the lock, and then acts as `watch_dir`.
    async fn verify(&self) -> Result<Verified, Self::Error>;

    /// Stages the directories of a replacement member, or of a founder. Returns `None` if the data
    /// dir has changed.
    async fn stage(&self, is_founder: bool) -> Result<Option<Self::Staged>, Self::Error>;
    /// Puts the staged directories in place, with an empty WAL.
    async fn replace(&self, staged: Self::Staged, new: Replacement) -> Result<(), Self::Error>;
    /// Restores what `--restore-from` names, and returns whether it names anything.
    async fn seed(&self, staged: &Self::Staged) -> Result<bool, Self::Error>;
    /// Puts the staged directories in place as a cluster of one with random IDs, at
    /// [`Stage::Forming`].
    async fn found(&self, staged: Self::Staged, is_restored: bool) -> Result<(), Self::Error>;
    /// Stores the value of `--restore-from` that the member's cluster was restored from.
    async fn record_source(&self, value: &str) -> Result<(), Self::Error>;

    /// Locks the data dir, which completes an interrupted swap.
    async fn lock(&self) -> Result<Self::Lock, Self::Error>;
    /// Reads the recovery order, if there is one. It is an error if it has expired.
    async fn order(&self) -> Option<Result<Order, Self::Error>>;
    async fn recover(
        &self,
        lock: &Self::Lock,
        order: &Order,
    ) -> Result<Self::Recovered, Self::Error>;
    /// Puts a recovery in place.
    async fn commit(&self, recovered: Self::Recovered) -> Result<(), Self::Error>;
    /// Tells `etcdutl recover` that its order has failed.
    async fn decline(&self, reason: Declined<Self::Error>);
}

/// The actions of a member that takes part in Raft.
pub trait Running: Host {
    /// Sleeps for at most [`super::INTERVAL_MS`].
    async fn tick(&self);
    async fn view(&self) -> View;
    /// Returns the member's report, unless it is stopping.
    async fn report(&self) -> Option<MemberReport>;
    /// Waits until the member has applied this entry and knows a leader, which it returns.
    async fn await_leader(&self, applied: RaftIndex) -> MemberId;
    /// Returns whether a quorum confirms a read within three election timeouts.
    async fn confirm_read(&self) -> bool;
    async fn hand_over_leadership(&self);

    async fn show_stage(&self, stage: Stage);
    /// Reports the service. At [`Service::Serving`], it lets clients in.
    async fn show_service(&self, service: Service);
    /// Reports why the member serves no clients, until it reports [`Service::Serving`].
    async fn wait_for(&self, advice: &Advice);
    /// Reports the state of healing, of a promotion, or of members that wait to join.
    async fn show_repair(&self, state: Option<String>);
    /// Reports the former members that have not rejoined, the twins that have been found, and the
    /// members that cannot be fenced now.
    async fn show_recovery(&self, expected: Vec<String>, twins: Vec<String>, unfenced: Vec<String>);
    /// Reports the peer URLs at which another history runs under this cluster's ID.
    async fn show_forks(&self, urls: &[String]);

    /// Waits for a caller that is not among the recent ones.
    async fn new_caller(&self);
    /// Remembers which callers have sent a report. `replies` are in the order of `urls`.
    async fn note_replies(&self, urls: &[String], replies: &[Reply]);
    /// Sends this member's report to one whose cluster must stop. Returns whether it accepts.
    async fn fence(&self, url: &str, own: &MemberReport) -> bool;
    /// Returns the peer URLs in the list that this process has received from `etcdutl resize`.
    async fn resized(&self) -> Option<Vec<String>>;

    /// Returns whether the file has these members now.
    async fn store_roster(&self, members: Vec<Peer>) -> bool;
    /// Returns [`Stop::Ordered`] or [`Stop::Marked`], if another process has left that note.
    async fn mail(&self) -> Option<Stop>;
    /// Stages the directories that healing needs, and removes them again.
    async fn rehearse(&self) -> Result<(), Self::Error>;
}

/// A line for the server log.
pub enum Event<'a> {
    Corrupt(&'a Fault),
    /// The data dir could not be examined, and the member starts anyway.
    Unexamined(&'a dyn Display),
    /// A fenced member rejoins automatically, for this reason.
    Rejoining(&'a str),
    Staged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Query {
    Plain,
    /// Each member first has three election timeouts to find out whether it has a quorum.
    Quorum,
}

/// The result of asking a member for its report.
pub enum Reply {
    Report(Box<MemberReport>),
    /// It has no path for reports, like etcd.
    Unsupported,
    Silent,
}

impl Reply {
    pub fn into_report(self) -> Option<MemberReport> {
        match self {
            Reply::Report(report) => Some(*report),
            Reply::Unsupported | Reply::Silent => None,
        }
    }
}

impl Route {
    /// Returns the reason that is reported for [`LeaderResponse::NoLeader`].
    pub(super) fn no_leader(self) -> &'static str {
        match self {
            Route::Heal | Route::Rejoin => "no leader that runs with --self-heal has responded",
            _ => "no leader that runs with --auto-membership has responded",
        }
    }
}

/// The result of a request that only a leader can decide.
pub enum LeaderResponse {
    Leader(Decision),
    /// No leader has responded. `is_removed` is set if another member knows that this one was
    /// removed.
    NoLeader {
        is_removed: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marker {
    Standing,
    Outdated,
    Order,
}

/// What a data dir contains, as far as that shows without reading the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Files {
    /// It has no WAL, and no data.
    None,
    /// It has a backend with data, but no WAL.
    BackendOnly,
    /// It has a separate WAL, and no member is known to have run in it.
    ForeignWal,
    Wal,
    /// It is unreadable, or has only a database of etcd.
    Other,
}

/// The result of reading a stopped member's data.
pub struct Verified {
    pub own: MemberReport,
    pub mark: Option<Fence>,
    /// The Raft log of a fenced member, unless it is unreadable.
    pub log: Option<Summary>,
}

/// The identity under which a member starts again with an empty WAL.
pub struct Replacement {
    pub cluster: ClusterId,
    pub member: MemberId,
    pub roster: Vec<Peer>,
    /// The recoveries that led to the cluster.
    pub origin: Vec<Recovery>,
    /// The stage at which it begins, with `--auto-membership`.
    pub stage: Option<Stage>,
    pub aside: Aside,
}

/// The reason why old directories are set aside, which decides their name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aside {
    Corrupt,
    Fenced,
    Removed,
    Abandoned,
}

/// What a running member knows without asking Raft or its peers.
pub struct View {
    pub cluster: ClusterId,
    pub member: MemberId,
    pub members: Membership,
    /// The other members that have a connection to it. They come from the roster while `members` is
    /// empty.
    pub connected: Vec<MemberId>,
    pub policy: Policy,
    pub leads: bool,
    pub has_leader: bool,
    pub stage: Stage,
    pub service: Service,
    /// Whether it has corrupt rows.
    pub is_corrupt: bool,
    /// Whether a leader has shown that it had acknowledged more entries than it has.
    pub has_lost_log: bool,
}

impl View {
    pub(super) fn peers(&self) -> Vec<Peer> {
        self.members.members().map(Peer::from).collect()
    }

    /// Returns whether a member at these URLs is connected to this one.
    pub(super) fn is_connected_at(&self, urls: &[String]) -> bool {
        let member = self.peers().into_iter().find(|member| member.is_at(urls));
        member.is_some_and(|it| self.connected.contains(&it.id))
    }

    /// Returns whether this is the member itself, or one that is connected to it.
    pub(super) fn is_present(&self, id: MemberId) -> bool {
        id == self.member || self.connected.contains(&id)
    }

    pub(super) fn is_voter(&self) -> bool {
        self.members.voters().any(|voter| voter.id == self.member)
    }

    /// Returns whether the member is one of several voters that have a leader.
    pub(super) fn is_in_quorum(&self) -> bool {
        self.has_leader && self.is_voter() && !self.is_sole_voter()
    }

    pub(super) fn is_sole_voter(&self) -> bool {
        outdated::is_sole_voter(&self.members, self.member)
    }
}
