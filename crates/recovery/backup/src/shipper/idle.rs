//! Uploads idle markers ([`Idle`]), so that a restore can tell a period without writes from one
//! whose writes were never uploaded.
//!
//! The interval doubles while the cluster stays idle, and each marker replaces the previous one. A
//! missing marker loses no data, so a failed upload is only retried, and has no error state.

use bytes::Bytes;

use super::{Request, Shipper, Work, calls::Call};
use crate::names::{Idle, Object};

/// The first marker follows the last write after this many segment intervals.
const FIRST_INTERVALS: u64 = 4;
/// The longest interval between markers, unless that between segments is longer.
const INTERVAL_MAX_MS: u64 = 60_000;
/// With more markers than this, deletes are being refused, and there is only one marker per hour.
const LISTED_MAX: usize = 100;

/// The markers of the current period without writes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Idling {
    confirmed: Idle,
    /// The time of the first confirmation.
    since_ms: u64,
    sent_ms: Option<u64>,
    /// The last marker that the storage has accepted.
    stored: Option<Object>,
}

impl Shipper {
    /// Notes that a quorum has confirmed the end of the Raft log.
    pub(super) fn confirmed_idle(&mut self, confirmed: Idle) {
        if self.clocks.ahead_ms() != 0 {
            return;
        }
        match &mut self.idling {
            Some(idling)
                if idling.confirmed.index == confirmed.index
                    && idling.confirmed.time_ms <= confirmed.time_ms =>
            {
                idling.confirmed = confirmed;
            }
            other => {
                let since_ms = confirmed.time_ms;
                let stored = other.and_then(|of| of.stored);
                *other = Some(Idling { confirmed, since_ms, sent_ms: None, stored });
            }
        }
    }

    /// Uploads a marker if one is due and the backup has all entries before it.
    pub(super) fn mark_idle(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        let shipped = self.shipped();
        let is_busy = self.is_marking_idle();
        let (Some(active), Some(idling)) = (&self.active, &mut self.idling) else { return };
        let Some(contents) = self.listing.catalog.timelines.get(&active.timeline) else { return };
        let Idle { index, time_ms } = idling.confirmed;
        let covered_ms = idling.sent_ms.unwrap_or(idling.since_ms);
        let interval_ms = match contents.idle.len() {
            0..=LISTED_MAX => (covered_ms - idling.since_ms)
                .max(FIRST_INTERVALS * self.settings.cut_ms)
                .min(INTERVAL_MAX_MS.max(self.settings.cut_ms)),
            _ => 60 * INTERVAL_MAX_MS,
        };
        let is_last = (self.is_stopping || self.drain.is_some()) && idling.sent_ms != Some(time_ms);
        if is_busy || shipped != Some(index) || !(is_last || covered_ms + interval_ms <= time_ms) {
            return;
        }
        idling.sent_ms = Some(time_ms);
        let marker = Object::Idle(active.timeline, idling.confirmed);
        let work = Work::Store { name: marker.to_string(), bytes: Bytes::new() };
        self.calls.ask(Call::Idle(Some(marker)), work, now_ms + self.settings.request_ms, out);
    }

    pub(super) fn is_marking_idle(&self) -> bool {
        self.calls.any(|call| matches!(call, Call::Idle(Some(_))))
    }

    /// Deletes the markers that an accepted one replaces.
    pub(super) fn marked_idle(&mut self, marker: Object, now_ms: u64, out: &mut Vec<Request>) {
        let timeline = marker.timeline();
        let previous = self.idling.as_mut().and_then(|idling| idling.stored.replace(marker));
        let contents = self.listing.catalog.timelines.get(&timeline);
        let listed = contents.into_iter().flat_map(|contents| &contents.idle).take(LISTED_MAX);
        let mut older: Vec<Object> = listed.map(|idle| Object::Idle(timeline, *idle)).collect();
        older.extend(previous.filter(|of| of.timeline() == timeline && !older.contains(of)));
        let names: Vec<String> =
            older.iter().filter(|of| **of < marker).map(Object::to_string).collect();
        if !names.is_empty() {
            let deadline_ms = now_ms + self.settings.request_ms;
            self.calls.ask(Call::Idle(None), Work::Delete { names }, deadline_ms, out);
        }
    }
}
