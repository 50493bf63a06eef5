//! Runs the [`Mirror`] of a reversible member, and checks at every start that etcd could have
//! started too.

use std::{io, sync::Arc};

use api::{
    ids::{RaftIndex, Term},
    range::KeyRange,
};
use apply::{Context, StateMachine};
use backend::{Backend, ReadTx, engine::DB_NAME, mem::MemBackend, schema, snapshot};
use export::{
    Files,
    reversible::{Facts, Limits, Member, Mirror, Step},
};
use member_core::{snapshots::Recording, transfer::received};
use mvcc::RangeQuery;
use vfs::Fs;
use wal::{Keep, LogOutline, Wal};

use super::{
    Checked,
    disk::Disk,
    member::{Identity, Live, Output, snap_dir, wal_dir},
    workers::{Environment, Feedback},
};
use crate::{
    allowance::Allowance,
    tally::{excuse, ran},
    verdict::{Check, RunError, UNREADABLE_WAL, fail},
};

/// Opens the mirror of a starting member, if the run has reversible members.
pub(super) fn open(
    identity: &Identity,
    fs: Arc<dyn Fs>,
    backend: &dyn Backend,
    log: &LogOutline,
) -> Checked<Option<Mirror>> {
    let tuning = &identity.tuning;
    if !tuning.is_reversible {
        return Ok(None);
    }
    let entries_min = tuning.snapshot_count;
    let bytes_min = tuning.raft.max_log_bytes;
    let limits = Limits {
        entries_min,
        bytes_min,
        quota: None,
        token_ttl_ms: None,
        retry_ms: 1_000,
        needs_file: false,
    };
    let files = Files::new(fs, snap_dir(), wal_dir());
    let applied = schema::read_consistent(&*backend.read()?)?.map(|(index, _)| index);
    let mut mirror = Mirror::open(files, log, applied.unwrap_or_default(), 0, limits)?;
    if applied.is_none() {
        mirror.create_empty(backend, 0)?;
    }
    Ok(Some(mirror))
}

/// Starts from the files as etcd does, if the member has claimed that it can, and compares the
/// result with the member's own state.
pub(super) fn check_swap(identity: &Identity, disk: &Disk, own: &StateMachine) -> Checked<()> {
    if !disk.is_swappable {
        return Ok(());
    }

    ran(Check::Rollback);
    let fs = &disk.fs;
    let backend = Arc::new(MemBackend::new());
    let record = Wal::valid_snapshots(fs, &wal_dir())?.pop().unwrap_or_default();
    let load = |path: std::path::PathBuf| -> Checked<StateMachine> {
        snapshot::restore(&*backend, &received::open_unverified(fs, &path)?)?;
        let config = apply::Config::new(identity.member, identity.cluster);
        Ok(StateMachine::open(backend.clone(), config)?.0)
    };
    let mut etcd = load(snap_dir().join(DB_NAME))?;
    if etcd.applied().0 < record.index {
        etcd = load(received::received_path(&snap_dir(), RaftIndex(record.index)))?;
    }

    let log = Wal::read_keeping(fs, &wal_dir(), &record, Keep::after(etcd.applied()))?;
    for entry in log.entries.iter().filter(|entry| entry.index <= own.applied().0) {
        etcd.apply(entry, Context { now_ms: 0, has_waiter: false, size_in_use: 0, unix_ns: 0 })?;
    }

    let state = |machine: &StateMachine| -> Checked<_> {
        let shared = machine.shared();
        let members = shared.membership().conf_state();
        let mut leases = shared.lessor.lock().leases();
        leases.sort();
        let keys = shared.store.range(&RangeQuery::new(KeyRange::From("\0".into())))?;
        Ok((machine.applied(), keys, shared.store.compact_revision(), members, leases))
    };
    let theirs = state(&etcd)?;
    let ours = state(own)?;
    if theirs != ours {
        return Err(format!("it reaches {theirs:?} instead of {ours:?}").into());
    }
    Ok(())
}

impl Live {
    /// Checks that etcd can read the WAL of a member that has just started.
    pub(super) fn check_wal_for_etcd(&self) -> Result<(), RunError> {
        let env = &self.workers.env;
        let Some(mirror) = &env.mirror else { return Ok(()) };
        ran(Check::Rollback);
        if let Some(failure) = reported_wal_error(mirror) {
            return Err(failure);
        }
        match Wal::valid_snapshots(&env.disk.fs, &wal_dir()) {
            Ok(_) => Ok(()),
            Err(error) => fail(Check::Rollback, format!("an error is not reported: {error}")),
        }
    }

    /// Checks that the snapshot at which a member has just started has its file. oxetcd can do
    /// without that, but etcd up to 3.6 reads the members from it.
    pub(super) fn check_snapshot_file(&self) -> Result<(), RunError> {
        let fs = &self.workers.env.disk.fs;
        let newest = Wal::newest_snapshots(fs, &wal_dir()).unwrap_or_default().pop();
        let Some(record) = newest.filter(|record| record.index > 0) else { return Ok(()) };

        ran(Check::Rollback);
        let name = wal::snap::name(Term(record.term), RaftIndex(record.index));
        match fs.read(&snap_dir().join(&name)).map(|file| wal::snap::decode(&file)) {
            Ok(Ok(_)) => Ok(()),
            _ => fail(Check::Rollback, format!("the WAL records {name}, which is missing or torn")),
        }
    }

    /// Takes a step of the mirror. The disk is full for one second in every 13.
    pub(super) fn run_mirror(&mut self, now_ms: u64) -> Result<(), RunError> {
        let applied = self.applied();
        let env = &mut self.workers.env;
        let Some(mut mirror) = env.mirror.take() else { return Ok(()) };
        let facts = Facts {
            applied,
            release: export::OLDEST,
            has_v2_data: false,
            is_corrupt: false,
            // A run is too short to write twice the size of its backend more than once.
            size: 0,
            free_bytes: u64::MAX,
            is_disk_low: false,
            is_disk_full: now_ms / 1_000 % 13 == 7,
            log_held_from: None,
            now_ms,
            unix_ms: now_ms,
        };

        let had_database = mirror.status.database.is_ok();
        let backend = env.backend.clone();
        let mut host = Host { env, flushed: Ok(()) };
        mirror.inspect(facts);
        let step = mirror.step(facts, &*backend, &mut host);
        host.flushed?;

        match step {
            Some(Step::Renewed) => env.outputs.push(Output::Counted("renewals of etcd's database")),
            Some(Step::Failed(error)) => {
                env.report(RunError::new(Check::Storage, error).at("renewing etcd's database"))
            }
            _ => {}
        }

        // A member that withdraws its claim escapes `check_swap`, so it needs a reason.
        if had_database && let Err(why) = &mirror.status.database {
            ran(Check::Rollback);
            match facts.is_disk_full {
                true => excuse(Allowance::NoSpaceForRollback),
                false => env.report(RunError::new(Check::Rollback, why)),
            }
        }
        if env.disk.is_swappable
            && let Some(failure) = reported_wal_error(&mirror)
        {
            env.report(failure);
        }

        env.disk.is_swappable = mirror.status.database.is_ok() && mirror.status.wal_error.is_none();
        env.mirror = Some(mirror);
        self.settle(now_ms)
    }
}

fn reported_wal_error(mirror: &Mirror) -> Option<RunError> {
    let error = mirror.status.wal_error.as_ref()?;
    Some(RunError::new(Check::Rollback, format!("{UNREADABLE_WAL}: {error:?}")))
}

struct Host<'a> {
    env: &'a mut Environment,
    flushed: Result<(), RunError>,
}

impl Member for Host<'_> {
    fn set_recording(&mut self, recording: Recording) {
        self.env.is_holding = !matches!(recording, Recording::All);
        self.env.feedback.push(Feedback::Recording(recording));
    }

    fn flush(&mut self) {
        self.flushed = self.env.flush();
    }

    fn pace(&mut self, _: &dyn ReadTx, _: u64, _: u64) -> io::Result<()> {
        self.flushed.as_ref().copied().map_err(|fatal| io::Error::other(fatal.what.clone()))
    }

    fn release_database(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn remove_received(&mut self, index: RaftIndex) {
        self.env.disk.remove_covered(index);
    }
}
