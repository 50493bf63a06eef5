//! Checks that healthy means restorable: a restore reaches the point that a member reports, and a
//! member reports no problem only if that point is recent.

use std::collections::{BTreeSet, VecDeque};

use ::backup::{
    catalog::Catalog,
    names::Timeline,
    shipper::{Doing, Request, Scope, Settings, Status, Work},
};
use api::ids::RaftIndex;

use super::Backup;
use crate::{
    allowance::Allowance,
    cluster::bucket::{Bucket, Harm},
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

/// What a member has been shown and has reported since it started.
#[derive(Default)]
pub(super) struct Claims {
    life: u64,
    /// The restore point at the last tick, and whether the member was shipping.
    index: RaftIndex,
    was_shipping: bool,
    /// Its commit index at recent ticks.
    committed: VecDeque<(u64, RaftIndex)>,
    /// When it last began to ship, and when its restore point last fell back.
    joined_ms: Option<u64>,
    fell_ms: Option<u64>,
    listing: Option<Listing>,
    /// The positions in [`Bucket::damage`] of the losses that a listing has shown to it.
    shown: BTreeSet<usize>,
    /// The number of losses, and of those shown, at the last tick.
    losses: (usize, usize),
}

/// A request for a listing of whole timelines.
struct Listing {
    number: u64,
    scope: Scope,
    deadline_ms: u64,
    /// The length of [`Bucket::damage`] when the bucket handled it.
    damage: usize,
}

impl Claims {
    pub(super) fn new(life: u64) -> Claims {
        Claims { life, ..Claims::default() }
    }

    pub(super) fn note_request(&mut self, request: &Request) {
        // The end of a timeline proves no loss, because its segments may have been merged.
        if let Request { number, deadline_ms, work: Work::List { ref scope } } = *request
            && scope.tail.is_none()
        {
            self.listing = Some(Listing { number, scope: scope.clone(), deadline_ms, damage: 0 });
        }
    }

    pub(super) fn note_served(&mut self, life: u64, number: u64, bucket: &Bucket) {
        if let Some(listing) = &mut self.listing
            && (self.life, listing.number) == (life, number)
        {
            listing.damage = bucket.damage.len();
        }
    }

    pub(super) fn listing_received(&mut self, number: u64, now_ms: u64, bucket: &Bucket) {
        let listing = self.listing.take_if(|it| it.number == number && now_ms < it.deadline_ms);
        let Some(Listing { scope, damage, .. }) = listing else { return };
        self.shown.extend((0..damage).filter(|at| scope.contains(&bucket.damage[*at].name)));
    }

    /// Records a status, and returns whether its restore point must be checked again.
    fn note_status(&mut self, status: &Status, now_ms: u64, bucket: &Bucket) -> bool {
        let is_shipping = status.doing == Doing::Shipping;
        // A leader can begin to ship and start over between two ticks, which only its point shows.
        let has_started_over = status.doing == Doing::Joining && status.index < self.index;
        if is_shipping && !self.was_shipping || has_started_over {
            self.joined_ms = Some(now_ms);
        }
        if status.index < self.index {
            self.fell_ms = Some(now_ms);
        }

        let before = (self.index, self.was_shipping, self.losses);
        self.index = status.index;
        self.was_shipping = is_shipping;
        self.losses = (bucket.damage.len(), self.shown.len());
        before != (self.index, self.was_shipping, self.losses)
    }

    /// Records the commit index, and returns the one from more than `limit_ms` ago.
    fn due(&mut self, committed: RaftIndex, now_ms: u64, limit_ms: u64) -> Option<RaftIndex> {
        let is_old = |(at_ms, _): &(u64, RaftIndex)| at_ms + limit_ms < now_ms;
        self.committed.push_back((now_ms, committed));
        while self.committed.get(1).is_some_and(is_old) {
            self.committed.pop_front();
        }
        self.committed.front().copied().filter(is_old).map(|(_, index)| index)
    }
}

impl Backup {
    /// Checks the status of a member after a tick.
    pub(super) fn check_status(
        &mut self,
        member: u64,
        status: &Status,
        committed: RaftIndex,
        now_ms: u64,
    ) -> Result<(), RunError> {
        let limit_ms = self.lag_limit_ms();
        let claims = self.claims.entry(member).or_default();
        let due = claims.due(committed, now_ms, limit_ms);
        if claims.note_status(status, now_ms, &self.bucket) && status.index > RaftIndex(0) {
            self.check_point(member, status)?;
        }
        match due {
            Some(due) if status.problems.is_empty() => self.check_lag(member, status, due, now_ms),
            _ => Ok(()),
        }
    }

    fn lag_limit_ms(&self) -> u64 {
        let Settings { lag_max_ms, cut_ms, follow_ms, list_ms, .. } = self.settings;
        lag_max_ms + cut_ms + follow_ms + list_ms
    }

    fn check_point(&self, member: u64, status: &Status) -> Result<(), RunError> {
        ran(Check::Restorable);
        let reach = self.reach(status.timeline, []);
        if status.index <= reach {
            return Ok(());
        }

        let claims = &self.claims[&member];
        let unlisted = self.unlisted_losses(member);
        let listed = self.bucket.all().map(|(name, _)| name);
        if status.index <= self.reach(status.timeline, unlisted.clone()) {
            excuse(Allowance::UnlistedLoss);
        } else if !claims.was_shipping
            && status.index <= self.reach(status.timeline, unlisted.chain(listed))
        {
            excuse(Allowance::UnreadCorruption);
        } else {
            let what = format!("member {member} reports entry {} as restorable", status.index);
            return fail(
                Check::Restorable,
                format!("{what}, but a restore reaches {reach}: {status:?}"),
            );
        }
        Ok(())
    }

    fn check_lag(
        &self,
        member: u64,
        status: &Status,
        due: RaftIndex,
        now_ms: u64,
    ) -> Result<(), RunError> {
        ran(Check::Restorable);
        if due <= status.index {
            return Ok(());
        }

        let Claims { joined_ms, fell_ms, .. } = self.claims[&member];
        let is_recent = |at_ms: u64| now_ms <= at_ms + self.lag_limit_ms();
        let damaged = self.bucket.damage.iter().map(|it| &it.name[..]);
        let rereads = joined_ms.is_some_and(is_recent);
        if rereads && due <= self.reach(status.timeline, []) {
            excuse(Allowance::RereadSegments);
        } else if rereads && due <= self.reach(status.timeline, self.unlisted_losses(member)) {
            excuse(Allowance::RereadSegments);
            excuse(Allowance::UnlistedLoss);
        } else if joined_ms.max(fell_ms).is_some_and(is_recent)
            && self.has_damage(status.index.next(), RaftIndex(u64::MAX))
            && due <= self.reach(status.timeline, damaged)
        {
            excuse(Allowance::LagAfterLoss);
        } else {
            let what = format!("member {member} reports health without entry {due}: {status:?}");
            return fail(Check::Restorable, what);
        }
        Ok(())
    }

    /// The names of the lost objects that no listing has shown to a member as missing.
    fn unlisted_losses(&self, member: u64) -> impl Iterator<Item = &str> + Clone {
        let shown = &self.claims[&member].shown;
        let damage = self.bucket.damage.iter().enumerate();
        let unlisted = damage.filter(|(at, it)| it.harm != Harm::Corrupted && !shown.contains(at));
        unlisted.map(|(_, it)| &it.name[..])
    }

    /// The last entry that a restore of a timeline reaches, through the intact objects and `more`.
    fn reach<'a>(
        &'a self,
        timeline: Option<Timeline>,
        more: impl IntoIterator<Item = &'a str>,
    ) -> RaftIndex {
        let Some(timeline) = timeline else { return RaftIndex(0) };
        let intact = self.bucket.all().filter(|(name, _)| self.bucket.is_intact(name));
        let catalog = Catalog::read(intact.chain(more.into_iter().map(|name| (name, 0))));

        let own = catalog.timelines.iter().filter(|(it, _)| !self.promises.rivals.contains(it));
        let mut usable = catalog.lineage(timeline);
        // Until a new timeline has a full backup, a restore uses the previous one, even if the
        // marker that links them is still being uploaded.
        if catalog.timelines.get(&timeline).is_none_or(|it| it.full_backups.is_empty()) {
            usable.extend(catalog.heads());
        }
        let reaches = own.filter(|(it, _)| **it >= timeline || usable.contains(it));
        let reaches =
            reaches.filter_map(|(_, it)| Some(it.reach(it.full_backups.keys().next_back()?.index)));
        reaches.max().unwrap_or_default()
    }
}
