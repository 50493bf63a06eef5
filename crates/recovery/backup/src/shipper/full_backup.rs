//! Decides when to take a full backup.

use api::ids::RaftIndex;

use super::{Aspect, Request, Settings, Shipper, Work, calls::Call};

impl Shipper {
    /// Takes a full backup if one was requested, if there is none, if the last one is old or far
    /// behind, or if a corrupt segment follows it.
    pub(super) fn take_full_backup(&mut self, now_ms: u64, out: &mut Vec<Request>) {
        let Some(active) = &self.active else { return };
        let Some(contents) = self.listing.catalog.timelines.get(&active.timeline) else { return };
        let settings = &self.settings;
        // A full backup from a clock that was ahead must not postpone all later ones.
        let is_recent =
            |time_ms: u64| time_ms.abs_diff(self.time_ms()) < settings.full_backup_every_ms;
        let is_needed =
            contents.full_backups.last_key_value().is_none_or(|(full_backup, bytes)| {
                let (chain, _) = contents.chain(full_backup.index, |_| false);
                let after = chain.iter().filter(|(segment, _)| full_backup.index < segment.first);
                after.map(|(_, bytes)| bytes).sum::<u64>()
                    > settings.full_backup_after_bytes.max(*bytes)
                    || !contents
                        .full_backups
                        .keys()
                        .any(|full_backup| is_recent(full_backup.time_ms))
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
        let work =
            Work::FullBackup { timeline: active.timeline, clock_ahead_ms: self.clocks.ahead_ms() };
        let limit_ms =
            settings.full_backup_limit_ms + Settings::transfer_ms(self.state.backend_bytes);
        self.calls.ask(Call::FullBackup, work, now_ms + limit_ms, out);
    }

    pub(super) fn full_backup_done(&mut self, now_ms: u64) {
        self.status.full_backups += 1;
        self.wants_full_backup = false;
        self.full_backup_at_ms = now_ms + self.settings.late_ms;
        self.upkeep.changed = Some(RaftIndex(0));
        self.list_at_ms = now_ms;
    }
}
