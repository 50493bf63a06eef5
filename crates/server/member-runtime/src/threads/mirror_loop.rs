//! The thread that maintains etcd's database while a migration is reversible, by the rules of
//! `repair::export::reversible`.

use std::{
    io,
    sync::{atomic::Ordering, mpsc},
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use api::{ids::RaftIndex, oxetcdpb::Reversibility};
use backend::{
    ReadTx,
    engine::{DB_NAME, DbFile, Share, free_disk_space},
};
use config::GoDuration;
use member_core::snapshots::Recording;
use repair::export::reversible::{Facts, Member, Mirror, Step};

use super::snapshots;
use crate::{
    common::{NodeEvent, Pacer},
    disk,
};
use crate::{
    disk::{reversible::Start, space::keeper},
    handle::Handle,
    peers::versions::shown,
};

/// The pause between two steps.
const PAUSE: Duration = Duration::from_millis(500);
/// The pause after a failed renewal, which may have read the whole backend.
pub const RETRY_MS: u64 = 30_000;

/// Ends the reversible migration of this member, and returns whether there was one. It blocks.
pub fn finalize(handle: &Handle) -> Result<bool> {
    let reversible = &handle.store.reversible;
    reversible.is_finalizing.store(true, Ordering::SeqCst);
    let mut state = reversible.state.lock();
    reversible.is_finalizing.store(false, Ordering::SeqCst);
    let Some(Start { dir, mirror, .. }) = &mut *state else { return Ok(false) };
    let (backend, mut host) = (&handle.store.backend, Host::new(handle));
    // With the marker and without the file, a restart would only write the file again.
    mirror
        .remove("the migration is being finalized".into(), &**backend, &mut host)
        .context("failed to remove etcd's database")?;
    dir.remove::<datadir::Reversible>()?;
    *state = None;
    reversible.is_finalized.store(true, Ordering::SeqCst);
    handle.monitoring.note(|findings| findings.reversibility = None);
    tracing::info!("finalized the migration; returning to etcd now needs etcdutl export");
    Ok(true)
}

/// Runs until the sender of `ended` is dropped, or the migration is finalized.
pub(crate) fn run(handle: &Handle, ended: &mpsc::Receiver<()>) {
    let mut _lock = lock(handle);
    loop {
        let mut state = handle.store.reversible.state.lock();
        let Some(Start { mirror, .. }) = &mut *state else { return };
        let (facts, began) = (facts(handle), Instant::now());
        report(handle, mirror, facts, false);
        let step = mirror.step(facts, &*handle.store.backend, &mut Host::new(handle));
        report(handle, mirror, facts, matches!(step, Some(Step::Renewed)));
        match (&step, mirror.database()) {
            (Some(Step::Renewed), Some(database)) => tracing::info!(
                index = database.index.0,
                bytes = database.bytes,
                release = shown(database.release),
                took = %GoDuration::from(began.elapsed()),
                "renewed the etcd database"
            ),
            (Some(Step::Failed(error)), _) if !handle.progress().stopping() => {
                tracing::warn!(%error, "failed to renew the etcd database");
            }
            (Some(Step::Removed), _) => tracing::warn!(
                reason = mirror.obstacle(),
                "removed the etcd database; until it can be written again, starting etcd needs \
                 etcdutl export"
            ),
            _ => {}
        }
        drop(state);
        if matches!(step, Some(Step::Renewed | Step::Removed)) {
            _lock = lock(handle);
        }
        if ended.recv_timeout(PAUSE) != Err(mpsc::RecvTimeoutError::Timeout) {
            return;
        }
    }
}

/// Takes bbolt's lock as etcd would, so that an etcd which is started too early waits.
fn lock(handle: &Handle) -> Option<DbFile> {
    let file = DbFile::open(&handle.snap_dir.join(DB_NAME)).ok()?;
    file.try_lock(Share::Nobody).ok()?.then_some(file)
}

fn facts(handle: &Handle) -> Facts {
    let release = handle.store.reversible.release(&handle.shared().membership());
    let release = release.unwrap_or(repair::export::NEWEST);
    let has_v2_keys = repair::export::check_v2_keys(&handle.shared().v2(), release).is_err();
    Facts {
        applied: handle.progress().applied(),
        release,
        uses_v2: has_v2_keys || handle.monitoring.setup.serves_v2,
        size: handle.progress().db_counted(),
        free_bytes: free_disk_space(&handle.snap_dir).unwrap_or(u64::MAX),
        is_disk_low: handle.store.disks.is_wal_disk_low(),
        is_disk_full: keeper::trouble(&handle.store).is_some(),
        now_ms: handle.status.clock.now_ms(),
    }
}

/// Publishes the state for metrics and the doctor.
fn report(handle: &Handle, mirror: &Mirror, facts: Facts, is_renewed: bool) {
    let database = mirror.database();
    handle.monitoring.note(|findings| {
        let renewals = findings.reversibility.as_ref().map_or(0, |last| last.renewals);
        findings.reversibility = Some(Reversibility {
            release: shown(database.map_or(facts.release, |it| it.release.max(facts.release))),
            obstacle: mirror.obstacle().unwrap_or_default().to_owned(),
            database_bytes: database.map_or(0, |database| database.bytes),
            wal_bytes: database.map_or(0, |_| mirror.wal_bytes()),
            renewals: renewals + u64::from(is_renewed),
        });
    });
}

struct Host<'a> {
    handle: &'a Handle,
    pacer: Option<Pacer>,
}

impl Host<'_> {
    fn new(handle: &Handle) -> Host<'_> {
        Host { handle, pacer: None }
    }
}

impl Member for Host<'_> {
    fn set_recording(&mut self, recording: Recording) {
        let is_released = matches!(recording, Recording::All);
        self.handle.store.reversible.is_released.store(is_released, Ordering::SeqCst);
        // Backend commits are reported through the same queue.
        self.handle.node_inbox.push_quietly(NodeEvent::Recording(recording));
    }

    fn flush(&mut self) {
        disk::flush(&self.handle.store);
    }

    fn pace(&mut self, view: &dyn ReadTx, bytes: u64, total: u64) -> io::Result<()> {
        let store = &self.handle.store;
        if self.handle.progress().stopping()
            || store.reversible.is_finalizing.load(Ordering::SeqCst)
        {
            return Err(io::Error::other("the renewal was cancelled"));
        }
        if keeper::pins_too_much(store, view) || keeper::trouble(store).is_some() {
            return Err(io::Error::other("writes need the disk space that the renewal takes"));
        }
        self.pacer.get_or_insert_with(|| Pacer::over(total)).pass(false, bytes as usize);
        Ok(())
    }

    fn remove_received(&mut self, index: RaftIndex) {
        snapshots::remove_covered(&self.handle.snap_dir, index);
    }
}
