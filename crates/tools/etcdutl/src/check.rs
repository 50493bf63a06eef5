//! `etcdutl check`: reads and verifies all data of a stopped member.
//!
//! It checks:
//! - the checksum chain of the WAL, from its first segment
//! - the snapshot files
//! - the page structure of the backend
//! - the checksum and content of each row, and that the two rows of each revision agree
//! - that the backend's applied index is within the WAL, and has the same term there
//! - the structure of a database in etcd's format, if a start or a swap to etcd would load it
//!
//! Nothing is repaired. A torn write at the end of the WAL is reported, but is a fault only if
//! later writes show that it had been synced. Likewise, an unreadable `.snap` file is a fault only
//! if the WAL records its snapshot.

use std::{fmt::Write as _, path::Path};

use anyhow::{Context, bail, ensure};
use api::{
    ids::{RaftIndex, Term},
    raftpb::HardState,
};
use backend::{
    Backend, Bucket, Op, ReadTx,
    engine::{self, DB_NAME, DbFile, LmdbBackend, LmdbOptions, STORE_NAME, Share},
    schema::{self, revision},
    scrub::{self, Row},
    snapshot,
};
use datadir::DataDir;
use go_flags::exit::Failure;
use repair::readers::{log::Log, salvage, tail};
use vfs::{Fs, os::OsFs};
use wal::{Keep, Wal};

/// The maximum number of faults that are listed. Further ones are only counted.
const LISTED_MAX: usize = 100;

#[derive(Default)]
struct Findings {
    text: String,
    faults: usize,
    /// Whether the WAL is missing, corrupt or behind the backend.
    is_wal_lost: bool,
    /// Whether dropping corrupt rows would make the backend usable.
    can_drop_rows: bool,
}

impl Findings {
    fn note(&mut self, what: &str) {
        let _ = writeln!(self.text, "{what}");
    }

    fn fault(&mut self, what: &str) {
        self.faults += 1;
        if self.faults <= LISTED_MAX {
            self.note(&format!("FAULT: {what}"));
        }
    }
}

/// Checks a data directory, and returns the report. If there are faults, prints the report and
/// fails.
pub(crate) fn check(dir: &DataDir) -> Result<String, Failure> {
    dir.check_restore_finished().map_err(crate::exit::chain)?;
    let snap_dir = dir.snap();
    let mut findings = Findings::default();
    let log = log(dir.wal(), &mut findings);
    snapshots(&snap_dir, dir.wal(), &mut findings)?;
    // The next start replaces older data with this snapshot, so that need not reach the WAL.
    let pending = log.as_ref().map(|log| snap_dir.join(format!("{:016x}.snap.db", log.first.0)));
    let has_snapshot = pending.is_some_and(|path| check_snap_db(&path).is_ok());
    let start = Start { log: log.as_ref(), has_snapshot };

    let other_faults = findings.faults;
    let has_backend = dir.has_current_backend();
    if has_backend {
        check_store(dir, start, &mut findings)?;
    } else if dir.has_database() {
        check_database(&snap_dir, start, &mut findings)?;
    } else if !has_snapshot && log.as_ref().is_none_or(|log| log.last.index > RaftIndex(0)) {
        findings.fault(&format!("backend: {} is missing", snap_dir.join(DB_NAME).display()));
    }
    let data_faults = findings.faults;
    if has_backend && dir.is_reversible() && dir.has_database() {
        check_database(&snap_dir, start, &mut findings)?;
        if findings.faults == other_faults {
            compare_database(&snap_dir, &mut findings)?;
        }
    }

    let Findings { text, faults, is_wal_lost, can_drop_rows } = findings;
    if faults == 0 {
        let limit = if has_backend {
            ""
        } else {
            " in the files from which the next start builds the backend"
        };
        return Ok(format!("{text}no fault found{limit}\n"));
    }
    print!("{text}");
    let summary = format!("{faults} {} found", if faults == 1 { "fault" } else { "faults" });
    Err(Failure::error(if is_wal_lost {
        dir.without_wal(summary)
    } else if data_faults > other_faults {
        let salvage = can_drop_rows.then(|| dir.command("recover --drop-corrupt-rows"));
        dir.without_backend(summary, salvage.as_deref())
    } else if faults > data_faults {
        format!(
            "{summary}. The backend is intact, so oxetcd can start. Before you start etcd, run `{}`",
            dir.command("export")
        )
    } else {
        summary
    }))
}

/// The files with which a start continues a backend or a database.
#[derive(Clone, Copy)]
struct Start<'a> {
    log: Option<&'a Log<'a>>,
    /// Whether there is an intact snapshot from a peer at the beginning of the Raft log.
    has_snapshot: bool,
}

impl Start<'_> {
    /// Returns why the WAL does not continue this data. An unreadable WAL is a fault of its own.
    fn mismatch(self, data: &dyn Backend) -> Option<tail::Error> {
        let error = tail::check(data, self.log?).err();
        error.filter(|error| !(self.has_snapshot && matches!(error, tail::Error::BackendBehind(_))))
    }
}

fn check_store(dir: &DataDir, start: Start, findings: &mut Findings) -> Result<(), Failure> {
    let store_dir = dir.store();
    // LMDB does not validate pages and could crash on a corrupt one, so they are checked first.
    if !are_pages_intact(&store_dir, findings)? {
        findings.note("backend: rows were not checked because pages are corrupt");
        findings.can_drop_rows = engine::has_intact_outline(&store_dir);
        return Ok(());
    }
    let _explained = engine::explain_signals(dir.root(), &dir.rebuild_advice());
    match LmdbBackend::open(&store_dir, LmdbOptions::default()) {
        Ok(store) => check_backend(&store, start, findings)?,
        Err(error @ (backend::Error::Locked(_) | backend::Error::Full(_))) => {
            return Err(Failure::error(error));
        }
        Err(error) => findings.fault(&format!("backend: {error}")),
    }
    Ok(())
}

/// Checks `db`, which is in etcd's format.
fn check_database(snap_dir: &Path, start: Start, findings: &mut Findings) -> Result<(), Failure> {
    let path = snap_dir.join(DB_NAME);
    let file = DbFile::open(&path).map_err(Failure::error)?;
    if !file.try_lock(Share::Readers).map_err(|error| crate::exit::io("lock", &path, &error))? {
        return Err(Failure::error(backend::Error::Locked(path)));
    }
    let read = check_snap_db(&path).and_then(|()| Ok(engine::read_cluster_buckets(&path)?));
    match read.map(|rows| start.mismatch(&rows)) {
        Ok(None) => findings.note("db: all rows read; their values have no checksums to verify"),
        // A takeover accepts some of these cases, and explains the others.
        Ok(Some(error @ tail::Error::WalBehind(_))) if !findings.is_wal_lost => {
            print!("{}", findings.text);
            return Err(Failure::error(format!(
                "db: {error}, as after a crash of etcd: start the member, and check it again"
            )));
        }
        Ok(Some(error)) => findings.fault(&format!("db: {error}")),
        Err(error) => findings.fault(&format!("db: {error}")),
    }
    Ok(())
}

/// Compares the key-values that are both in `db` and in the intact backend.
fn compare_database(snap_dir: &Path, findings: &mut Findings) -> Result<(), backend::Error> {
    let store = LmdbBackend::open(&snap_dir.join(STORE_NAME), LmdbOptions::default())?;
    let view = store.read()?;
    let db = engine::open_db(&snap_dir.join(DB_NAME))?;
    for op in snapshot::import(&db) {
        if let Op::Put { bucket: Bucket::Key, key, value } = op?
            && view.get(Bucket::Key, &key)?.is_some_and(|ours| ours[..] != value[..])
        {
            let row = backend::CorruptRow { bucket: Bucket::Key, key: key.to_vec() };
            findings.fault(&format!("db: {row}: the row differs from the backend's"));
        }
    }
    Ok(())
}

/// Checks the backend's page structure, and returns whether it is intact.
fn are_pages_intact(store_dir: &Path, findings: &mut Findings) -> Result<bool, Failure> {
    let _held = engine::hold(store_dir)?;
    let before = findings.faults;
    let checked = engine::check_pages(store_dir, &mut |what| {
        findings.fault(&format!("backend: {what}"));
    });
    match checked {
        Ok(pages) => findings.note(&format!("backend: {pages} pages in use")),
        Err(error) => findings.fault(&format!("backend: {error}")),
    }
    Ok(findings.faults == before)
}

/// Returns the Raft log after the newest valid snapshot record.
fn log(wal_dir: &Path, findings: &mut Findings) -> Option<Log<'static>> {
    let (first, log) = match read_wal(wal_dir) {
        Ok(read) => read,
        Err(error) => {
            findings.fault(&format!("WAL: {error}"));
            findings.is_wal_lost = true;
            return None;
        }
    };

    let (last, _) = log.outline.last();
    let count = log.outline.count();
    let HardState { term, vote, commit } = log.hard_state;
    findings.note(&format!(
        "WAL: snapshot at index {first}, followed by {count} entries up to index {last}; term \
         {term}, vote {vote:x}, commit {commit}"
    ));
    if let Err(error) = tolerated_damage(wal_dir, &log, findings) {
        findings.fault(&format!("WAL: {error}"));
    }
    Some(Log::of(&OsFs, wal_dir, &log))
}

/// Reports the damage with which a WAL can still be read.
fn tolerated_damage(
    wal_dir: &Path,
    log: &wal::Recovered,
    findings: &mut Findings,
) -> Result<(), wal::Error> {
    match Wal::torn_tail(&OsFs, wal_dir)? {
        Some(torn) if torn.was_synced => {
            findings.fault(&format!("WAL: {torn}"));
            findings.is_wal_lost = true;
        }
        Some(torn) => findings.note(&format!("WAL: {torn}")),
        None => {}
    }
    if let Some(copy) = Wal::copy_with_lost_writes(&OsFs, wal_dir)? {
        findings.note(&format!(
            "WAL: a repair has cut off the records behind a hole, so acknowledged writes \
             may be lost; they are in {copy}"
        ));
    }

    for (segment, position) in &log.flipped {
        findings.note(&format!(
            "WAL: the next start corrects a flipped bit in {} at position {position}; check the disk",
            segment.display()
        ));
    }
    if let Some(segment) = Wal::last_corrupt_segment(&OsFs, wal_dir)? {
        findings.note(&format!("WAL: the obsolete segment {segment} is corrupt; check the disk"));
    }
    Ok(())
}

/// Verifies all segments. Returns the index of the newest snapshot, and what follows it.
fn read_wal(wal_dir: &Path) -> Result<(RaftIndex, wal::Recovered), wal::Error> {
    let records = Wal::valid_snapshots(&OsFs, wal_dir)?;
    let at = records.into_iter().max_by_key(|record| record.index).unwrap_or_default();
    Ok((RaftIndex(at.index), Wal::read_keeping(&OsFs, wal_dir, &at, Keep::NONE)?))
}

fn snapshots(snap_dir: &Path, wal_dir: &Path, findings: &mut Findings) -> Result<(), Failure> {
    let names = OsFs.list(snap_dir).map_err(|error| crate::exit::io("open", snap_dir, &error))?;
    let mut intact = 0;
    for name in names {
        let path = snap_dir.join(&name);
        let outcome = if name.ends_with(".snap") {
            check_snap(&path)
        } else if name.ends_with(".snap.db") {
            check_snap_db(&path)
        } else {
            continue;
        };
        match outcome {
            Ok(()) => intact += 1,
            Err(error) if is_unused(&name, wal_dir) => findings.note(&format!(
                "{name}: {error}; no start uses this file, because the WAL does not record it. A \
                 member that is killed while it writes such a file leaves it incomplete"
            )),
            Err(error) => findings.fault(&format!("{name}: {error}")),
        }
    }
    findings.note(&format!("snapshot files: {intact} read"));
    Ok(())
}

/// Returns whether a readable WAL has no record of a `.snap` file. A member syncs the file before
/// it writes that record, so only the record proves that the file was ever complete.
fn is_unused(name: &str, wal_dir: &Path) -> bool {
    let is_unrecorded = |records: Vec<api::walpb::Snapshot>| {
        records.iter().all(|it| wal::snap::name(Term(it.term), RaftIndex(it.index)) != name)
    };
    name.ends_with(".snap") && Wal::valid_snapshots(&OsFs, wal_dir).is_ok_and(is_unrecorded)
}

fn check_snap(path: &Path) -> anyhow::Result<()> {
    Ok(wal::snap::decode(&OsFs.read(path)?).map(drop)?)
}

fn check_snap_db(path: &Path) -> anyhow::Result<()> {
    backend::DbSum::verify(&OsFs, path)?;
    let db = engine::open_db(path)?;
    Ok(snapshot::import(&db).try_for_each(|op| op.map(drop))?)
}

fn check_backend(
    store: &LmdbBackend,
    start: Start,
    findings: &mut Findings,
) -> Result<(), Failure> {
    let view = store.read()?;
    let mut rows = 0_u64;
    let before = findings.faults;
    for bucket in Bucket::ALL {
        rows += check_bucket(&*view, bucket, findings)?;
    }
    findings.note(&format!("backend: {rows} rows read"));

    let index = match schema::read_consistent(&*view) {
        Ok(consistent) => consistent.map_or(0, |(RaftIndex(index), _)| index),
        Err(error) => {
            findings.fault(&format!("backend: {error}"));
            return Ok(());
        }
    };
    findings.note(&format!("backend: applied index {index}"));
    drop(view);

    if let Some(error) = start.mismatch(store) {
        findings.fault(&error.to_string());
        findings.is_wal_lost |= !matches!(error, tail::Error::BackendBehind(_));
    } else if findings.faults > before {
        findings.can_drop_rows = salvage::survey(store).is_ok_and(|it| !it.rows.is_empty());
    }
    Ok(())
}

/// Checks the rows of a bucket, and continues after corrupt ones. Returns the number of rows that
/// were read.
fn check_bucket(
    view: &dyn ReadTx,
    bucket: Bucket,
    findings: &mut Findings,
) -> Result<u64, Failure> {
    let mut rows = 0;
    let scanned = scrub::scan(view, bucket, &mut |row| match row {
        Row::Intact { key, value } => {
            rows += 1;
            if let Err(what) = check_row(view, bucket, key, value) {
                let key = backend::CorruptRow { bucket, key: key.to_vec() };
                findings.fault(&format!("backend: {key}: {what}"));
            }
        }
        Row::Corrupt(row) => {
            findings.fault(&format!("backend: {row}: the checksum does not match"));
        }
    });

    if let Err(error) = scanned {
        if !error.is_corruption() {
            return Err(Failure::error(error));
        }
        findings.fault(&format!("backend: {error}"));
    }
    Ok(rows)
}

/// Checks that the two rows of a revision, in the key and revision buckets, agree.
fn check_row(view: &dyn ReadTx, bucket: Bucket, key: &[u8], value: &[u8]) -> anyhow::Result<()> {
    match bucket {
        Bucket::Key => check_key_value(view, key, value),
        Bucket::Revision => match view.get(Bucket::Key, key) {
            Ok(None) => bail!("the revision index refers to a row that does not exist"),
            Err(error) if !error.is_corruption() => Err(error.into()),
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}

fn check_key_value(view: &dyn ReadTx, key: &[u8], value: &[u8]) -> anyhow::Result<()> {
    let (_, deleted, derived) = snapshot::record(key, value)?;
    let row = match view.get(Bucket::Revision, key) {
        // The scan of that bucket reports it.
        Err(error) if error.is_corruption() => return Ok(()),
        row => row?.context("the row is missing from the revision index")?,
    };
    let record =
        revision::decode(&row).context("its record in the revision index cannot be decoded")?;

    ensure!(
        record == derived || (deleted && record.key == derived.key),
        "the row does not match its record in the revision index"
    );
    Ok(())
}
