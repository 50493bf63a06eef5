//! The wal thread: runs the jobs of `member_core::log`. Everything that queued while one sync ran goes out
//! with the next: one write, one fdatasync.

use std::{
    sync::mpsc,
    time::{Duration, Instant},
};

use api::ids::RaftIndex;
use config::GoDuration;
use member_core::log::{Keep, Log, LogDone, LogJob, Purged};
use wal::Wal;

use super::{NodeEvent, loan::Borrower, snapshots, spread::Spread};
use crate::{fatal::fatal, handle::Handle};

/// A change of the log. Of a snapshot of the leader the channel tells when the store may follow.
pub(crate) type WalJob = LogJob<mpsc::Sender<()>>;

/// Bytes written to a segment from which on the next one is prepared.
const PREPARE_AFTER_BYTES: u64 = 24 << 20;
/// Bytes a second at which that is done: the log would have to grow by 30 MB/s to overtake it.
const PREPARE_RATE: f64 = (48 << 20) as f64;
/// With less room than two segments none is prepared: it would take what the store needs sooner.
const PREPARE_ROOM_BYTES: u64 = 128 << 20;
/// A write and sync that takes longer is worth a warning.
const SYNC_SLOW: Duration = Duration::from_secs(1);

/// The log and what is under way with it.
pub(crate) struct Logger {
    log: Log<mpsc::Sender<()>>,
    /// Bytes of the log when its last segment was begun.
    segment_began_at: u64,
    segments_cut: u64,
}

/// The wal thread.
pub(crate) fn run(handle: &Handle, borrower: Borrower<Logger, WalJob>) {
    borrower.run(|logger, batch| {
        logger.run(handle, batch.drain(..).flatten(), |ready| {
            handle.proposer().node().push_always(NodeEvent::Persisted { ready });
        });
    });
}

impl Logger {
    /// A log with nothing to be written.
    pub(crate) fn new(handle: &Handle, wal: Wal) -> Logger {
        let keep =
            Keep { segments: handle.limits().wals_max, snapshots: handle.limits().snapshots_max };
        let log = Log::new(wal, handle.fs().clone(), handle.snap_dir().to_owned(), keep);
        Logger { log, segment_began_at: 0, segments_cut: 0 }
    }

    /// Does jobs. `saved` hears of each ready that is durable.
    pub(crate) fn run(
        &mut self,
        handle: &Handle,
        mut jobs: impl Iterator<Item = WalJob>,
        saved: impl Fn(u64),
    ) {
        while let Some(done) = self.step(handle, &mut jobs) {
            match done {
                LogDone::Saved { ready, .. } => saved(ready),
                LogDone::Written | LogDone::Recorded => {}
                LogDone::Released(index, purged) => {
                    // The store is beyond it: databases that the leader sent before are history.
                    snapshots::remove_covered(handle.snap_dir(), index);
                    released(handle, index, &purged);
                }
                LogDone::Restored(index, purged, saved) => {
                    released(handle, index, &purged);
                    let _stopping = saved.send(());
                }
            }
        }
        self.look_ahead(handle);
    }

    /// Takes a step of the log, and measures it.
    fn step(
        &mut self,
        handle: &Handle,
        jobs: &mut impl Iterator<Item = WalJob>,
    ) -> Option<LogDone<mpsc::Sender<()>>> {
        let log = &mut self.log;
        log.hold_from(handle.progress().log_held_from());
        let syncs = log.stats().syncs;
        let began = Instant::now();
        let done = handle.room().log_pulse().during(|| log.step(jobs));
        let done = done.unwrap_or_else(|failed| fatal(failed.what, &failed.error))?;
        let elapsed = began.elapsed();
        let took = elapsed.as_secs_f64();
        match &done {
            LogDone::Saved { bytes, .. } => {
                handle.progress().remove_unsynced(*bytes);
                let stats = log.stats();
                if stats.syncs > syncs {
                    warn_of_sync(elapsed);
                    handle.observers().metrics().wal_fsync.observe(took);
                }
                handle.observers().metrics().store.wal_write.observe(took);
                handle.observers().metrics().wal_bytes.set(stats.bytes as i64);
            }
            LogDone::Written => {
                handle.observers().metrics().snapshots.save.observe(took);
                handle.observers().metrics().snapshots.fsync.observe(took);
            }
            LogDone::Recorded | LogDone::Released(..) | LogDone::Restored(..) => {}
        }
        Some(done)
    }

    /// Has the next segment prepared when this one is well used.
    fn look_ahead(&mut self, handle: &Handle) {
        let stats = self.log.stats();
        if stats.segments_cut > self.segments_cut {
            self.segments_cut = stats.segments_cut;
            self.segment_began_at = stats.bytes;
        }
        if stats.bytes - self.segment_began_at > PREPARE_AFTER_BYTES
            && handle.room().log_room() > PREPARE_ROOM_BYTES
        {
            prepare_segment(&mut self.log, handle);
        }
    }

    /// Writes what is left. Nothing is written after this.
    pub(crate) fn close(self) {
        if let Err(error) = self.log.close() {
            tracing::warn!(%error, "failed to close the WAL");
        }
    }
}

/// Has the next segment made and filled with zeros aside, so that no save waits for it.
fn prepare_segment(log: &mut Log<mpsc::Sender<()>>, handle: &Handle) {
    let Some(preparation) = log.preparation() else { return };
    let handle = handle.clone();
    let work = move || {
        let mut spread = Spread::at_rate(PREPARE_RATE);
        let mut pause = |bytes| spread.pass(handle.progress().stopping(), bytes as usize);
        match preparation.run_in_pieces(&mut pause) {
            Ok(segment) => handle.proposer().node().push_always(NodeEvent::Prepared(segment)),
            // The save that fills the segment makes the next one itself, or fails as this did.
            Err(error) => tracing::warn!(%error, "failed to prepare the next WAL segment"),
        }
    };
    if let Err(error) = std::thread::Builder::new().name("wal-next".to_owned()).spawn(work) {
        tracing::warn!(%error, "failed to start a thread for the next WAL segment");
    }
}

/// A disk that takes so long endangers leadership.
fn warn_of_sync(took: Duration) {
    if took > SYNC_SLOW {
        tracing::warn!(
            took = %GoDuration::from(took),
            "expected-duration" = %GoDuration::from(SYNC_SLOW),
            "slow fdatasync"
        );
    }
}

/// The log is opened at `index` from now on: databases of the leader from before it go, too.
fn released(handle: &Handle, index: RaftIndex, purged: &Purged) {
    let Purged { segments, snapshots, error } = purged;
    if segments + snapshots > 0 {
        tracing::info!(segments, snapshots, "purged old WAL segments and snapshot files");
    }
    if let Some(error) = error {
        tracing::warn!(%error, "failed to purge old WAL segments and snapshot files");
    }
    if handle.limits().snapshots_max > 0 {
        snapshots::purge(handle.snap_dir(), handle.limits().snapshots_max, index);
    }
}
