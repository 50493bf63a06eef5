//! What all jobs of a shipper share: the member, the listing, and the requests with their results.

use super::{
    calls::{Call, Calls},
    event::Work,
    health::{Counters, Errors},
    listing::Listing,
    member::Member,
    schedule::Schedule,
    settings::Settings,
    status::Aspect,
};
use crate::{
    catalog::Contents,
    names::{Segment, Timeline},
    retention,
};

#[derive(Debug, Default)]
pub(super) struct Context {
    pub(super) settings: Settings,
    /// The monotonic time of the current event.
    pub(super) now_ms: u64,
    pub(super) member: Member,
    pub(super) listing: Listing,
    pub(super) schedule: Schedule,
    pub(super) calls: Calls,
    pub(super) errors: Errors,
    pub(super) counters: Counters,
}

impl Context {
    /// Makes a request with the usual time limit.
    pub(super) fn ask(&mut self, call: Call, work: Work) {
        self.calls.ask(call, work, self.now_ms + self.settings.request_ms);
    }

    /// Whether no request of a kind is in flight, and the pause after the last failure is over.
    pub(super) fn may_start(&self, aspect: Aspect) -> bool {
        !self.calls.has(aspect) && self.errors.may_try(aspect, self.now_ms)
    }

    pub(super) fn list_now(&mut self) {
        self.schedule.list_at_ms = self.now_ms;
    }

    /// Makes the next listing follow the last one within the leader's interval.
    pub(super) fn list_soon(&mut self) {
        let began_ms = self.calls.listing_since().or(self.schedule.listed_ms).unwrap_or(0);
        self.schedule.list_by(began_ms + self.settings.list_ms);
    }

    /// The first segment after which entries are missing that the WAL has and that a restore needs,
    /// or else the last segment if the WAL has its end.
    ///
    /// Retention leaves gaps of its own: a deletion can be refused, and a merge can finish after
    /// its parts have expired. No restore uses the entries before the first full backup, so the
    /// WAL is released without waiting for a listing to show them.
    pub(super) fn open_end(&self, timeline: Timeline, contents: &Contents) -> Option<Segment> {
        let is_unneeded = |end: &Segment| {
            let next = contents.segments.keys().find(|next| next.first > end.last);
            next.is_some_and(|next| {
                let catalog = &self.listing.catalog;
                let keep = &self.settings.keep;
                let expired =
                    retention::expired_through(catalog, timeline, self.member.time_ms(), keep);
                let oldest = contents.full_backups.keys().next().map_or(expired, |it| it.index);
                next.first <= expired.max(oldest).next()
            })
        };
        contents
            .ends()
            .into_iter()
            .find(|end| self.member.state.first <= end.last && !is_unneeded(end))
    }
}
