//! Uploads idle markers ([`Idle`]), so that a restore can tell a period without writes from one
//! whose writes were never uploaded.
//!
//! The interval doubles while the cluster stays idle, and each marker replaces the previous one. A
//! missing marker loses no data, so a failed upload is only retried, and has no error state.

use bytes::Bytes;

use super::{active::ActiveTimeline, calls::Call, context::Context, event::Work};
use crate::names::{Idle, Object};

/// The first marker follows the last write after this many segment intervals.
const FIRST_INTERVALS: u64 = 4;
/// The longest interval between markers, unless that between segments is longer.
const INTERVAL_MAX_MS: u64 = 60_000;
/// With more markers than this, deletes are being refused, and there is only one marker per hour.
const LISTED_MAX: usize = 100;

#[derive(Debug, Default)]
pub(super) struct IdleMarkers {
    idling: Option<Idling>,
    /// The last marker that the storage has accepted.
    stored: Option<Object>,
}

/// The markers of the current period without writes.
#[derive(Clone, Copy, Debug)]
struct Idling {
    confirmed: Idle,
    /// The time of the first confirmation.
    since_ms: u64,
    sent_ms: Option<u64>,
}

impl IdleMarkers {
    /// Notes that a quorum has confirmed the end of the Raft log.
    pub(super) fn confirm(&mut self, cx: &Context, confirmed: Idle) {
        if cx.member.has_wrong_clock() {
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
                *other = Some(Idling { confirmed, since_ms, sent_ms: None });
            }
        }
    }

    /// Uploads a marker if one is due and the backup has all entries before it.
    pub(super) fn upload(&mut self, cx: &mut Context, active: &ActiveTimeline) {
        let Some(idling) = &mut self.idling else { return };
        let Some(contents) = cx.listing.catalog.timelines.get(&active.timeline) else { return };
        let Idle { index, time_ms } = idling.confirmed;
        let covered_ms = idling.sent_ms.unwrap_or(idling.since_ms);
        let interval_ms = match contents.idle.len() {
            0..=LISTED_MAX => (covered_ms - idling.since_ms)
                .max(FIRST_INTERVALS * cx.settings.cut_ms)
                .min(INTERVAL_MAX_MS.max(cx.settings.cut_ms)),
            _ => 60 * INTERVAL_MAX_MS,
        };
        let is_last = cx.member.is_finishing() && idling.sent_ms != Some(time_ms);
        if IdleMarkers::is_uploading(cx)
            || active.shipped() != index
            || !(is_last || covered_ms + interval_ms <= time_ms)
        {
            return;
        }

        idling.sent_ms = Some(time_ms);
        let marker = Object::Idle(active.timeline, idling.confirmed);
        let work = Work::Store { name: marker.to_string(), bytes: Bytes::new() };
        cx.ask(Call::Idle(Some(marker)), work);
    }

    pub(super) fn is_uploading(cx: &Context) -> bool {
        cx.calls.any(|call| matches!(call, Call::Idle(Some(_))))
    }

    /// Deletes the markers that an accepted one replaces.
    pub(super) fn uploaded(&mut self, cx: &mut Context, marker: Object) {
        let timeline = marker.timeline();
        let previous = self.stored.replace(marker);
        cx.schedule.has_idled = true;
        let contents = cx.listing.catalog.timelines.get(&timeline);
        let listed = contents.into_iter().flat_map(|contents| &contents.idle).take(LISTED_MAX);
        let mut older: Vec<Object> = listed.map(|idle| Object::Idle(timeline, *idle)).collect();
        older.extend(previous.filter(|of| of.timeline() == timeline && !older.contains(of)));
        let names: Vec<String> =
            older.iter().filter(|of| **of < marker).map(Object::to_string).collect();
        if !names.is_empty() {
            cx.ask(Call::Idle(None), Work::Delete { names });
        }
    }
}
