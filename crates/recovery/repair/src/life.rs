//! A member's life cycle: the state machine that decides how it starts, founds, joins, heals,
//! rejoins and waits. The server and the simulator drive the same code.
//!
//! The machine does no I/O. An **action** is a call of a method of [`Host`], [`Starting`] or
//! [`Running`], and its result is the next **observation**. The machine is written as `async`
//! functions, so that the order of its actions reads from top to bottom. It needs no runtime: it is
//! suspended at each action, where a driver may delay it, run other members, or drop it as a crash
//! would.
//!
//! A driver runs these parts in order:
//!
//! 1. [`start`] makes the data dir fit to be opened, or fails with [`crate::advice::Advice`].
//! 2. [`check_before_raft`] holds back a member whose data is a copy.
//! 3. Beside Raft, [`Gate::run`] lets clients in, and [`monitor`] looks for a reason to stop.
//!    [`Gate::removed`] follows the member's removal, and [`accept_fence`] a peer's notice.
//!
//! Directories are replaced only in the first part. The others return a [`Stop`], after which the
//! driver stores its note and begins again with [`start`].

mod enter;
mod fencing;
mod gate;
mod history;
mod host;
mod monitor;
mod notes;
mod recover;
mod replace;
mod start;
mod stuck;

use std::task::Poll;

pub use self::{
    fencing::accept_fence,
    gate::{Gate, NO_QUORUM_YET, reported_service},
    history::check_before_raft,
    host::{
        Aside, Event, Files, Host, LeaderResponse, Marker, Query, Replacement, Reply, Running,
        Starting, Verified, View,
    },
    monitor::{monitor, outdates_list},
    notes::{Notes, Outdated, Standing, Stop},
    start::{Opening, start},
};
use crate::{
    admission::Route,
    fence::former_urls,
    member_report::{MemberReport, Peer},
};

/// The pause between two attempts.
const PAUSE_MS: u64 = 200;
/// The pause between two checks of a member that runs, or that may wait for days.
pub const INTERVAL_MS: u64 = 1_000;

/// What a process knows without asking its disk or its peers.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    pub name: String,
    /// `--initial-advertise-peer-urls`.
    pub urls: Vec<String>,
    /// `--advertise-client-urls`.
    pub client_urls: Vec<String>,
    /// The members in `--initial-cluster`, ordered by name.
    pub list: Vec<Peer>,
    /// The cluster that the flags would create on an empty data dir, without `--auto-membership`.
    pub founds: Option<u64>,
    /// `--self-heal`, which `--auto-membership` implies.
    pub heals: bool,
    /// `--auto-membership`.
    pub auto: bool,
    /// `--force-new-cluster`.
    pub is_forced: bool,
    /// `--restore-from`, redacted.
    pub restore_from: String,
    /// Whether the process follows a [`Stop`], as opposed to having been started by an operator.
    pub has_restarted: bool,
}

impl Flags {
    fn other_listed(&self) -> Vec<Peer> {
        self.list.iter().filter(|peer| peer.name != self.name).cloned().collect()
    }

    /// Returns the peer URLs of this member and those of all others, from every source that is
    /// still readable.
    pub fn addresses(
        &self,
        roster: &[Peer],
        own: &MemberReport,
        more: &[String],
    ) -> (Vec<String>, Vec<String>) {
        let known = || roster.iter().chain(&own.members);
        let listed = known().find(|peer| peer.id == own.member);
        let urls = listed.map_or(&self.urls, |peer| &peer.urls).clone();
        let others = known().chain(&self.list).flat_map(|peer| &peer.urls);
        let mut others: Vec<String> =
            others.chain(former_urls(&own.recoveries)).chain(more).cloned().collect();
        others.retain(|url| !urls.contains(url) && !self.urls.contains(url));
        others.sort_unstable();
        others.dedup();
        (urls, others)
    }
}

/// Returns the peer URLs of all other members that are known, and `more`.
async fn other_urls(host: &impl Host, own: &MemberReport, more: &[String]) -> Vec<String> {
    let roster = host.roster().await;
    host.flags().addresses(&roster, own, more).1
}

/// Returns the reports of those members at these URLs that send one.
async fn reports(host: &impl Host, urls: &[String], query: Query) -> Vec<MemberReport> {
    let replies = host.ask(urls, query).await;
    replies.into_iter().filter_map(Reply::into_report).collect()
}

/// Runs two parts of the machine side by side, until one of them ends.
pub fn race<T>(
    one: impl Future<Output = T>,
    other: impl Future<Output = T>,
) -> impl Future<Output = T> {
    let mut one = Box::pin(one);
    let mut other = Box::pin(other);
    std::future::poll_fn(move |context| match one.as_mut().poll(context) {
        Poll::Pending => other.as_mut().poll(context),
        ended => ended,
    })
}
