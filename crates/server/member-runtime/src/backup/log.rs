//! Gives the shipper the member's log positions, and reads committed entries from the WAL files.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use ::backup::shipper::{LogState, Readiness, Response};
use api::ids::RaftIndex;
use wal::{Followed, Follower};

use crate::{common::clock::unix_ms, handle::Handle};

/// The interval at which the size of the WAL is measured.
const MEASURE: Duration = Duration::from_secs(5);

pub(super) struct LogOnDisk {
    handle: Handle,
    dir: PathBuf,
    /// The reader that continues after the last entry read.
    follower: Option<Follower>,
    bytes: u64,
    measured: Option<Instant>,
    readiness: Readiness,
}

impl LogOnDisk {
    pub(super) fn new(handle: &Handle, dir: PathBuf) -> LogOnDisk {
        handle.progress().start_recording_appends();
        LogOnDisk {
            handle: handle.clone(),
            dir,
            follower: None,
            bytes: 0,
            measured: None,
            readiness: Readiness::default(),
        }
    }

    pub(super) fn state(&mut self) -> LogState {
        if self.measured.is_none_or(|measured| measured.elapsed() >= MEASURE) {
            self.measured = Some(Instant::now());
            self.bytes = size(&self.dir);
        }

        let progress = self.handle.progress();
        // Read the clock first: entries committed by this time are then covered by the reads below.
        let time_ms = unix_ms();
        let term = progress.term();
        let leader = progress.leader();
        // In this order, the revision is exact whenever every committed entry is applied.
        let applied = progress.applied();
        let revision = self.handle.shared().store.revision();
        let committed = progress.committed();
        let is_primary = self.handle.shared().lessor.lock().primary_term() == Some(term);
        let readable = committed.min(progress.durable.get().0);
        let ready_at = progress.is_ready().then(|| progress.applied());
        let is_ready = self.readiness.is_reached(ready_at, applied.min(readable));

        LogState {
            time_ms,
            term,
            leads: is_ready && is_primary && leader == self.handle.member(),
            last: progress.log_end(),
            committed,
            readable,
            first: RaftIndex(0),
            applied,
            revision,
            log_bytes: self.bytes,
            backend_bytes: progress.db_size().0,
        }
    }

    /// Reads committed entries.
    pub(super) fn read(&mut self, from: RaftIndex, to: RaftIndex, bytes_max: usize) -> Response {
        let follower = self.follower.take().filter(|follower| follower.next() == from);
        let new = || Follower::new(self.handle.fs.clone(), &self.dir, from);
        let mut follower = follower.unwrap_or_else(new);
        match follower.read(self.handle.progress().durable.get(), to, bytes_max) {
            Ok(Followed::Entries(entries)) => {
                self.follower = Some(follower);
                Response::Entries(entries)
            }
            Ok(Followed::Gone) => Response::Gone,
            Err(error) => Response::Failed(error.to_string()),
        }
    }
}

/// Returns the total size of the files in a directory, ignoring files that are deleted meanwhile.
fn size(dir: &Path) -> u64 {
    let files = std::fs::read_dir(dir).into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}
