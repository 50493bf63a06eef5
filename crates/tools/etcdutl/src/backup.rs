//! The `backup` command of etcdctl's v2 mode: copies a member's data directory for a new cluster.
//! The copy has the WAL and the newest snapshot without the membership, and optionally the v3
//! database.
//!
//! The copy is started with `--force-new-cluster`. Membership entries, and v3 entries unless the
//! database is copied, are replaced with empty entries, as in etcd 3.5. Raft indexes therefore do
//! not change, and the database's applied index stays valid.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use api::{
    ids::{RaftIndex, Term},
    method::V2Method,
    raftpb::{Entry, EntryType, HardState, Snapshot},
    walpb,
};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use backend::{
    Backend, Bucket, Op,
    bbolt::{Db, Source},
    engine::{LmdbBackend, LmdbOptions, Share, open_db},
    schema::meta,
    snapshot::DbSnapshot,
};
use go_flags::{exit::Failure, flag::Flags};
use prost::Message;
use restore::copy::{Copy, Edit};
use restore_cli::REPORTER;
use vfs::os::OsFs;
use wal::{Keep, Wal};

use crate::{
    defrag::sync_dir,
    exit::{io, make_dir},
    open::{self, Database},
};

/// The size of the entries that are written to the new WAL with one sync.
const BATCH_BYTES: usize = 4 << 20;

#[derive(Clone, Debug)]
struct Backup {
    data_dir: PathBuf,
    /// The source's WAL directory, if it is outside the data directory.
    wal_dir: Option<PathBuf>,
    backup_dir: PathBuf,
    /// The copy's WAL directory, if it is outside `backup_dir`.
    backup_wal_dir: Option<PathBuf>,
    with_v3: bool,
}

pub fn run(flags: &Flags) -> Result<(), Failure> {
    let path = |name: &str| PathBuf::from(flags.text(name));
    let own = |name: &str| Some(path(name)).filter(|path| !path.as_os_str().is_empty());
    let config = Backup {
        data_dir: path("data-dir"),
        wal_dir: own("wal-dir"),
        backup_dir: path("backup-dir"),
        backup_wal_dir: own("backup-wal-dir"),
        with_v3: flags.bool("with-v3"),
    };
    backup(&config, &mut |line| eprintln!("{line}"))
}

/// Makes the copy, and calls `report` with a message for each entry that is left out.
fn backup(config: &Backup, report: &mut dyn FnMut(&str)) -> Result<(), Failure> {
    let within = |dir: &Path, name: &str| dir.join("member").join(name);
    let source_snap = within(&config.data_dir, "snap");
    let snap = within(&config.backup_dir, "snap");
    let source_wal = config.wal_dir.clone().unwrap_or_else(|| within(&config.data_dir, "wal"));
    let wal = config.backup_wal_dir.clone().unwrap_or_else(|| within(&config.backup_dir, "wal"));
    make_empty_dir(&snap)?;

    crate::open::warn_of_torn_tail(&source_wal);
    let snapshot = newest_snapshot(&source_snap)?;
    let at = snapshot.as_ref().map_or_else(walpb::Snapshot::default, record);
    let log = Wal::read_keeping(&OsFs, &source_wal, &at, Keep::NONE).map_err(|error| {
        Failure::error(datadir::DataDir::new(&config.data_dir, None).without_wal(error))
    })?;
    // The commit index is written lazily, and etcd's first start on the copy would discard the
    // acknowledged writes after it.
    let state = HardState { commit: log.outline.last().0.0, ..log.hard_state };
    let entries = log.outline.entries(&OsFs, &source_wal, RaftIndex(at.index)).map(|entry| {
        let mut entry = entry?;
        strip(&mut entry, config.with_v3, report);
        Ok(entry)
    });

    if let Some(snapshot) = &snapshot {
        wal::snap::save(&OsFs, &snap, snapshot)?;
    }
    copy_database(config, &snap, &state)?;
    write_log(&wal, &at, &state, entries)?;
    let member = config.backup_dir.join("member");
    for dir in [&snap, &member, &config.backup_dir] {
        sync_dir(dir)?;
    }
    Ok(())
}

fn make_empty_dir(dir: &Path) -> Result<(), Failure> {
    make_dir(dir)?;
    let mut entries = fs::read_dir(dir).map_err(|error| io("open", dir, &error))?;
    let name = dir.display();
    match entries.next() {
        None => Ok(()),
        Some(_) => Err(Failure::error(format!(
            "failed creating backup snapshot dir {name}: the directory is not empty"
        ))),
    }
}

/// Returns the newest `.snap` file that can be decoded, without changing the directory.
fn newest_snapshot(dir: &Path) -> Result<Option<Snapshot>, Failure> {
    for name in wal::snap::list(&OsFs, dir)? {
        let path = dir.join(name);
        let content = fs::read(&path).map_err(|error| io("open", &path, &error))?;
        if let Ok(snapshot) = wal::snap::decode(&content) {
            return Ok(Some(snapshot));
        }
    }
    Ok(None)
}

/// Returns the WAL record of a snapshot.
fn record(snapshot: &Snapshot) -> walpb::Snapshot {
    let metadata = snapshot.metadata.clone().unwrap_or_default();
    let conf_state = Some(metadata.conf_state.unwrap_or_default());
    walpb::Snapshot { index: metadata.index, term: metadata.term, conf_state }
}

/// The fields of `InternalRaftRequest` that decide whether an entry is copied.
#[derive(Clone, PartialEq, prost::Message)]
struct Internal {
    #[prost(message, optional, tag = "2")]
    v2: Option<V2>,
    #[prost(bytes = "vec", optional, tag = "100")]
    header: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "1301")]
    member_attributes: Option<Vec<u8>>,
}

/// A request to the v2 store.
#[derive(Clone, PartialEq, prost::Message)]
struct V2 {
    #[prost(bytes = "vec", optional, tag = "2")]
    method: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "3")]
    path: Option<Vec<u8>>,
}

/// Empties an entry that must not be in the copy.
fn strip(entry: &mut Entry, with_v3: bool, report: &mut dyn FnMut(&str)) {
    let why = match entry.r#type {
        kind if kind != EntryType::EntryNormal as i32 => {
            "ignoring EntryConfChange raft entry".to_owned()
        }
        _ => match unwanted(&entry.data, with_v3) {
            Some(why) => why,
            None => return,
        },
    };
    report(&why);
    entry.r#type = EntryType::EntryNormal as i32;
    entry.data = bytes::Bytes::new();
}

/// Returns the message for a request that is left out, or `None` if it is copied.
fn unwanted(data: &[u8], with_v3: bool) -> Option<String> {
    let internal = Internal::decode(data).ok();
    let v2 = match &internal {
        Some(internal) => internal.v2.clone(),
        // Before 3.5, v2 requests are not wrapped in an `InternalRaftRequest`.
        None => V2::decode(data).ok(),
    };
    if let Some(V2 { method, path }) = v2 {
        let path = String::from_utf8_lossy(&path.unwrap_or_default()).into_owned();
        let put = method.as_deref().and_then(V2Method::find) == Some(V2Method::Put);
        return (put && is_member_attributes(&path))
            .then(|| format!("ignoring member attribute update on {path}"));
    }
    let internal = internal?;
    if internal.member_attributes.is_some() {
        return Some("ignoring cluster_member_attr_set".to_owned());
    }
    (!with_v3 && internal.header.is_some()).then(|| "ignoring v3 raft entry".to_owned())
}

/// Whether a path of the v2 store is `/0/members/ID/attributes`.
fn is_member_attributes(path: &str) -> bool {
    let parts: Vec<&str> = path.split('/').collect();
    let ["", "0", "members", id, rest] = parts[..] else { return false };
    let is_id = (1..=16).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id && rest == "attributes"
}

/// The buckets that hold the membership.
const MEMBERS: [Bucket; 3] = [Bucket::Members, Bucket::MembersRemoved, Bucket::Cluster];

fn copy_database(config: &Backup, snap: &Path, state: &HardState) -> Result<(), Failure> {
    let target = snap.join("db");
    if !config.with_v3 {
        return empty_database(&target, state);
    }
    match open::find(&config.data_dir)? {
        Database::File(path) => {
            let db = open::open_db(&path, Share::Readers, None)?;
            without_members(&db, &target)
        }
        Database::Store(path) => {
            let whole = snap.join("db.tmp");
            let store = LmdbBackend::open(&path, LmdbOptions::default())?;
            write_snapshot(&store, &whole)?;
            let db = open_db(&whole)?;
            without_members(&db, &target)?;
            drop(db);
            fs::remove_file(&whole).map_err(|error| io("remove", &whole, &error))
        }
    }
}

/// Writes a backend as a new bbolt file, which is not synced.
fn write_snapshot(store: &dyn Backend, path: &Path) -> Result<(), Failure> {
    let view = store.read()?;
    let file = fs::File::create_new(path).map_err(|error| io("open", path, &error))?;
    let mut file = std::io::BufWriter::new(file);
    let snapshot = DbSnapshot::plan(&*view)?;
    snapshot.write(&mut |chunk| std::io::Write::write_all(&mut file, &chunk))?;
    std::io::Write::flush(&mut file).map_err(|error| io("write", path, &error))
}

fn without_members<S: Source>(db: &Db<S>, target: &Path) -> Result<(), Failure> {
    let clear = |bucket: Bucket| {
        let edit = Edit { clear: true, ..Edit::default() };
        (bucket.name().as_bytes().to_vec(), edit)
    };
    Ok(Copy::plan(Some(db), MEMBERS.map(clear).into())?.write(target, REPORTER)?)
}

/// Writes a database that has only the applied index and term.
fn empty_database(target: &Path, state: &HardState) -> Result<(), Failure> {
    let mut edits: BTreeMap<Vec<u8>, Edit> = BTreeMap::new();
    for op in meta::put_consistent(RaftIndex(state.commit), Term(state.term)) {
        let edit = edits.entry(op.bucket().name().as_bytes().to_vec()).or_default();
        if let Op::Put { key, value, .. } = op {
            edit.put(key, value);
        }
    }
    Ok(Copy::plan(None, edits)?.write(target, REPORTER)?)
}

/// Writes a WAL with new random member and cluster IDs.
fn write_log(
    dir: &Path,
    at: &walpb::Snapshot,
    state: &HardState,
    entries: impl Iterator<Item = Result<Entry, wal::Error>>,
) -> Result<(), Failure> {
    let metadata = walpb::Metadata { node_id: random_id()?, cluster_id: random_id()? };
    let options = wal::Options { zero_fill: false, ..wal::Options::default() };
    let mut log = Wal::create(Arc::new(OsFs), dir, &metadata, options)?;
    if at.index > 0 {
        log.save_snapshot(at)?;
    }

    let mut batch = Vec::new();
    let mut bytes = 0;
    for entry in entries {
        let entry = entry?;
        bytes += size_of::<Entry>() + entry.data.len();
        batch.push(entry);
        if bytes >= BATCH_BYTES {
            log.save(None, &std::mem::take(&mut batch))?;
            bytes = 0;
        }
    }

    log.save(Some(state), &batch)?;
    log.close().map_err(Failure::error)
}

pub(crate) fn random_id() -> Result<u64, Failure> {
    let mut id = [0; 8];
    let filled = SystemRandom::new().fill(&mut id);
    filled.map_err(|_| Failure::error("the system's random number generator failed"))?;
    // Zero is not a valid ID.
    Ok(u64::from_be_bytes(id).max(1))
}

#[cfg(test)]
mod tests;
