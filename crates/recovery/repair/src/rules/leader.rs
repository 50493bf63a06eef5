//! What a leader knows when it decides on a change of the membership, and whom it counts on.

use api::ids::{MemberId, RaftIndex};
use member_core::autopilot::Policy;
use membership::{InitialCluster, Member, Membership};
use mutants::{Mutant, is_on};

use crate::{
    reports::{MemberReport, Recovery, Stage},
    rules::{founding::may_vote, obstacle::Obstacle},
};

/// The number of entries by which a member may be behind the commit index and count as caught up. A
/// busy follower has about this many in flight.
const LAG_MAX: u64 = 1_000;
/// A learner that has not responded for this long gives up its place to an applicant.
pub(crate) const SILENT_MS: u64 = 15_000;

/// What a running member has just said about itself. The default is that of one that runs etcd.
#[derive(Clone, Copy, Debug, Default)]
pub struct Health {
    pub is_corrupt: bool,
    pub stage: Stage,
}

impl Health {
    /// Reads a report, if its sender takes part in Raft as the member `id`.
    pub fn of(id: MemberId, report: &MemberReport) -> Option<Health> {
        (report.member == id && report.is_running())
            .then_some(Health { is_corrupt: report.fault.is_some(), stage: report.stage })
    }

    /// Returns whether the member never abandons its data, so that any leader may promote it.
    pub fn keeps_data(self) -> bool {
        may_vote(Stage::Formed, self.stage)
    }
}

/// What a leader knows about one member, which may be itself.
#[derive(Clone, Copy, Debug)]
pub struct Contact {
    pub id: MemberId,
    /// The last entry on its disk.
    pub matched: RaftIndex,
    /// The time since its last Raft message.
    pub silent_ms: u64,
    /// `None` if it is not connected, or has not responded.
    pub health: Option<Health>,
}

/// The cluster as its leader sees it, after a quorum has confirmed a read.
///
/// A change must be proposed on the condition that the membership has not changed since before the
/// members were queried.
#[derive(Clone, Debug, Default)]
pub struct View {
    pub leader: MemberId,
    pub members: Membership,
    pub commit: RaftIndex,
    pub contacts: Vec<Contact>,
    /// Whether the leader runs with `--auto-membership`.
    pub auto: bool,
    /// The autopilot's settings, which name the permanent learners.
    pub policy: Option<Policy>,
    /// The list of the last `etcdutl resize`.
    pub wanted: Option<InitialCluster>,
    /// Whether an earlier process has received that list, so that it may be outdated.
    pub is_wanted_stored: bool,
    /// The recoveries that led to the cluster.
    pub recoveries: Vec<Recovery>,
    /// The report that has just arrived from the peer URLs in the request.
    pub applicant: Option<MemberReport>,
}

impl View {
    fn contact(&self, id: MemberId) -> Option<&Contact> {
        self.contacts.iter().find(|contact| contact.id == id)
    }

    pub(crate) fn health(&self, id: MemberId) -> Option<Health> {
        self.contact(id)?.health
    }

    fn is_intact(&self, id: MemberId) -> bool {
        self.health(id).is_some_and(|health| !health.is_corrupt)
    }

    /// Returns whether a member is intact and has caught up.
    pub(crate) fn is_healthy(&self, id: MemberId) -> bool {
        let is_caught_up =
            |it: &Contact| it.matched.0 > 0 && it.matched.0 + LAG_MAX >= self.commit.0;
        self.is_intact(id) && self.contact(id).is_some_and(is_caught_up)
    }

    pub(crate) fn healthy_voters(&self) -> impl Iterator<Item = &Member> {
        self.members.voters().filter(|voter| self.is_healthy(voter.id))
    }

    /// Returns whether only an operator removes this learner, such as that of a second site.
    pub(crate) fn is_permanent(&self, member: &Member) -> bool {
        member.is_learner && self.policy.as_ref().is_some_and(|it| it.is_permanent(member))
    }

    /// Returns a learner that has been silent for long enough to give up its place.
    pub(crate) fn lost_learner(&self) -> Option<MemberId> {
        let is_silent = |id| self.contact(id).is_some_and(|it| it.silent_ms >= SILENT_MS);
        let is_lost = |it: &&Member| is_silent(it.id) && !self.is_intact(it.id);
        self.members.learners().filter(is_lost).find(|it| !self.is_permanent(it)).map(|it| it.id)
    }

    /// Returns how many more learners `--max-learners` allows.
    pub(crate) fn free_places(&self) -> usize {
        self.members.learner_limit().saturating_sub(self.members.learners().count())
    }

    pub(crate) fn check_leader(&self) -> Result<(), Obstacle> {
        match self.is_healthy(self.leader) {
            true => Ok(()),
            false => Err(Obstacle::CorruptLeader),
        }
    }

    /// Fails with the reason unless the leader and a quorum are healthy without the member `old`.
    pub(crate) fn can_do_without(&self, old: MemberId) -> Result<(), Obstacle> {
        let voters = self.members.voters().count();
        let healthy = self.healthy_voters().filter(|voter| voter.id != old).count();
        if healthy <= voters / 2 && !is_on(Mutant::HealingCostsQuorum) {
            return Err(Obstacle::RemovalCostsQuorum { healthy, voters });
        }
        if self.leader == old { Err(Obstacle::CorruptLeader) } else { self.check_leader() }
    }
}

/// The change that an admission needs next.
pub(crate) enum Next {
    Retire(MemberId),
    Add(Member),
    /// Gives a learner these peer URLs.
    Move(Member),
    /// Lets a learner start with an empty WAL. No quorum depends on its votes or entries.
    Start(MemberId),
    Promote(MemberId),
    Gone,
}

impl Next {
    pub(crate) fn add_learner(id: MemberId, peer_urls: Vec<String>) -> Next {
        Next::Add(Member { id, peer_urls, is_learner: true, ..Member::default() })
    }
}

/// Fails if the last `etcdutl resize` has left out the member at `urls`.
pub(crate) fn check_wanted(view: &View, urls: &[String]) -> Result<(), Obstacle> {
    match &view.wanted {
        Some(list) if !is_listed(list, urls) && !is_on(Mutant::SurplusReturns) => {
            Err(Obstacle::Unlisted)
        }
        _ => Ok(()),
    }
}

pub fn is_listed(list: &InitialCluster, urls: &[String]) -> bool {
    list.iter().flat_map(|(_, listed)| listed).any(|url| urls.contains(url))
}
