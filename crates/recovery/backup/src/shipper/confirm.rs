//! Confirms uploads by reading them back.
//!
//! The segments that were uploaded since the last listing are first combined into one object, from
//! memory. One read then confirms them all, and replaces any of them that the storage has lost or
//! corrupted.

use std::collections::BTreeSet;

use api::ids::RaftIndex;
use bytes::Bytes;

use super::{
    calls::Call,
    context::Context,
    event::Work,
    listing::{Layers, Listing},
    settings::Settings,
    status::Aspect,
};
use crate::{
    catalog::Contents,
    merge,
    names::{Object, Segment, Timeline},
    pack,
};

/// The most segments that one request reads back.
const READ_COUNT_MAX: usize = 128;
/// A new leader reads this much of the newest segments again, because its predecessor may not have.
const REREAD_BYTES: u64 = 64 << 20;
/// The time allowed for each segment of a request, beyond its bytes.
const SEGMENT_MS: u64 = 200;

/// Which segments of the written timeline are known to be intact.
#[derive(Debug)]
pub(super) struct Confirmations {
    timeline: Timeline,
    /// Earlier leaders have read the segments up to this entry back.
    pub(super) presumed: RaftIndex,
    /// The segments that this member has read back.
    pub(super) read: BTreeSet<Segment>,
    /// The segments that were uploaded since the last listing, as they are stored.
    recent: Vec<(Segment, Bytes)>,
    combined_ms: Option<u64>,
}

impl Confirmations {
    pub(super) fn new(timeline: Timeline) -> Confirmations {
        Confirmations {
            timeline,
            presumed: RaftIndex(0),
            read: BTreeSet::new(),
            recent: Vec::new(),
            combined_ms: None,
        }
    }

    /// Keeps an uploaded segment to be combined, unless that takes too much memory.
    pub(super) fn uploaded(&mut self, segment: Segment, pack: Bytes, bytes_max: usize) {
        self.recent.push((segment, pack));
        if self.recent.iter().map(|(_, pack)| pack.len()).sum::<usize>() > bytes_max {
            self.recent.clear();
        }
    }

    /// Notes that the uploads continue after another entry than the last one.
    pub(super) fn restart_after(&mut self, index: RaftIndex) {
        self.presumed = self.presumed.min(index);
        self.recent.clear();
    }

    /// A segment that was lost may be uploaded again under the same name.
    pub(super) fn forget_unlisted(&mut self, contents: &Contents) {
        let mut listed = contents.segments.keys().peekable();
        self.read.retain(|read| {
            while listed.next_if(|listed| *listed < read).is_some() {}
            listed.peek() == Some(&read)
        });
    }

    /// Combines the recent segments before a listing. Returns whether the listing should wait for
    /// that.
    pub(super) fn combine(&mut self, cx: &mut Context) -> bool {
        if let Some(began_ms) =
            self.combined_ms.filter(|at_ms| Some(*at_ms) > cx.schedule.listed_ms)
        {
            // A slow upload delays the listing only briefly.
            return cx.calls.has(Aspect::MergeNewest)
                && cx.now_ms < began_ms + cx.settings.list_ms / 5;
        }

        let mut recent = std::mem::take(&mut self.recent);
        recent.sort_by_key(|(segment, _)| *segment);
        let recent = merge::mergeable(&recent);
        let parts: Vec<Segment> = recent.iter().map(|(segment, _)| *segment).collect();
        let is_chain = parts.windows(2).all(|pair| pair[0].last.next() == pair[1].first);
        let Some(into) = merge::name(&parts).filter(|_| is_chain && parts.len() > 1) else {
            return false;
        };
        if cx.member.is_stopping || cx.calls.has(Aspect::MergeNewest) {
            return false;
        }

        let mut packs = recent.iter().map(|(_, pack)| &pack[..]);
        let mut bytes = Vec::new();
        if pack::merge(&parts, |_| Ok(packs.next().unwrap_or_default()), &mut bytes).is_err() {
            return false;
        }
        let name = Object::Segment(self.timeline, into).to_string();
        let work = Work::Store { name, bytes: bytes.into() };
        cx.ask(Call::MergeNewest(parts), work);
        self.combined_ms = Some(cx.now_ms);
        true
    }

    /// Reads the listed segments back. Returns whether none is left that could advance the restore
    /// point.
    pub(super) fn read_back(&self, cx: &mut Context, layers: &Layers) -> bool {
        // The next listing will combine the recent ones.
        let is_recent = |segment: &Segment| self.recent.iter().any(|(it, _)| it == segment);
        let unread = layers.outer.iter().filter(|(it, _)| !self.is_confirmed(it) && !is_recent(it));
        let read_to = self.read.last().map_or(RaftIndex(0), |it| it.last);
        let (new, old): (Vec<_>, Vec<_>) = unread.partition(|(it, _)| it.last > read_to);

        // Older ones have their own requests, so that a large merge does not delay the restore
        // point.
        let new = batch(&cx.settings, new.into_iter());
        let old = batch(&cx.settings, old.into_iter());
        self.copy(cx, Call::Confirm, &new);
        self.copy(cx, Call::ReadMerged, &old);

        if !self.recent.is_empty() {
            cx.list_soon();
        }
        if new.is_empty() && !cx.calls.has(Aspect::Read) {
            cx.errors.clear(Aspect::Read);
        }
        new.is_empty()
    }

    /// Reads segments back, or merges them if `call` makes a merge.
    pub(super) fn copy(
        &self,
        cx: &mut Context,
        call: fn(Vec<Segment>) -> Call,
        segments: &[(Segment, u64)],
    ) {
        let chain: Vec<Segment> = segments.iter().map(|(segment, _)| *segment).collect();
        let call = call(chain.clone());
        if segments.is_empty() || !cx.may_start(call.aspect()) {
            return;
        }

        let into = merge::name(&chain).filter(|_| matches!(call, Call::MergeStored(_)));
        let time_ms = segments.iter().map(|(_, bytes)| SEGMENT_MS + Settings::transfer_ms(*bytes));
        let deadline_ms = cx.now_ms + cx.settings.request_ms + time_ms.sum::<u64>();
        cx.calls.ask(call, Work::Copy { timeline: self.timeline, chain, into }, deadline_ms);
    }

    fn is_confirmed(&self, segment: &Segment) -> bool {
        segment.last <= self.presumed || self.read.contains(segment)
    }

    pub(super) fn confirmed_prefix<'a>(&self, layers: &'a Layers) -> &'a [(Segment, u64)] {
        let count = layers.outer.iter().take_while(|(it, _)| self.is_confirmed(it)).count();
        &layers.outer[..count]
    }

    /// Returns the listed full backups and confirmed segments.
    pub(super) fn contents(&self, listing: &Listing) -> Option<Contents> {
        let listed = listing.contents(self.timeline)?;
        let segments = listed.segments.iter().filter(|(it, _)| self.is_confirmed(it));
        let segments = segments.map(|(segment, bytes)| (*segment, *bytes)).collect();
        Some(Contents {
            full_backups: listed.full_backups.clone(),
            segments,
            ..Contents::default()
        })
    }
}

/// Returns the entry up to which a new leader assumes that its predecessors have read the
/// segments back.
pub(super) fn presumed(listing: &Listing, timeline: Timeline) -> RaftIndex {
    let outer = listing.layers(timeline).outer;
    let full_backup = listing.newest_full_backup(timeline).map(|it| it.index);
    let mut newer_bytes = 0;
    let mut older = outer.iter().rev().skip_while(|(segment, bytes)| {
        newer_bytes += bytes;
        newer_bytes - bytes < REREAD_BYTES && full_backup < Some(segment.last)
    });
    older.next().map_or(RaftIndex(0), |(segment, _)| segment.last)
}

/// Takes as many segments as one request should read.
pub(super) fn batch<'a>(
    settings: &Settings,
    segments: impl Iterator<Item = &'a (Segment, u64)>,
) -> Vec<(Segment, u64)> {
    let mut bytes = 0;
    let fits = |(_, size): &&(Segment, u64)| {
        bytes += size;
        bytes - size < settings.merge.full_bytes
    };
    segments.take(READ_COUNT_MAX).take_while(fits).copied().collect()
}
