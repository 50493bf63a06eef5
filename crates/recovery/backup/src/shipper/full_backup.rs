//! Decides when to take a full backup.

use api::ids::RaftIndex;

use super::{Aspect, Request, Settings, Shipper, Work, calls::Call};

impl Shipper {
    /// Takes a full backup if one was requested, if there is none, if the last one is old or far behind, or if a
    /// corrupt segment follows it.
    pub(super) fn take_full_backup(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        let Some(active) = &self.active else { return };
        let Some(contents) = self.listing.catalog.histories.get(&active.history) else { return };
        let settings = &self.settings;
        // A full backup from a clock that was ahead must not postpone all later ones.
        let is_recent = |time_ms: u64| time_ms.abs_diff(self.time_ms()) < settings.base_every_ms;
        let is_needed = contents.bases.last_key_value().is_none_or(|(base, bytes)| {
            let (chain, _) = contents.chain(base.index, |_| false);
            let after = chain.iter().filter(|(segment, _)| base.index < segment.first);
            after.map(|(_, bytes)| bytes).sum::<u64>() > settings.base_after_bytes.max(*bytes)
                || !contents.bases.keys().any(|base| is_recent(base.time_ms))
        }) || self.blocking_corruption().is_some();
        if !(self.wants_full_backup || is_needed && self.full_backup_at_ms <= now_ms)
            || !self.state.leads
            || self.is_stopping
            || self.calls.has(Aspect::FullBackup)
        {
            return;
        }
        if !self.errors.may_try(Aspect::FullBackup, now_ms) {
            return self.list_soon();
        }
        self.wants_full_backup = false;
        let work = Work::Base { history: active.history, clock_ahead_ms: self.clocks.ahead_ms() };
        let limit_ms = settings.base_ms + Settings::transfer_ms(self.state.backend_bytes);
        self.calls.ask(Call::Base, work, now_ms + limit_ms, out);
    }

    pub(super) fn full_backup_done(&mut self, now_ms: u64) {
        self.status.bases += 1;
        self.wants_full_backup = false;
        self.full_backup_at_ms = now_ms + self.settings.late_ms;
        self.upkeep.changed = Some(RaftIndex(0));
        self.list_at_ms = now_ms;
    }
}
