//! `etcdutl snapshot restore`: a snapshot as the data dir of the first start of a new cluster.
//!
//! The order is that of etcd, with one difference: everything is read and checked before anything is
//! written to `member`, and what a failure leaves half-made is removed again. After an interruption, the
//! next restore removes it.
//!
//! ```text
//! member/snap/db                  the snapshot, with the members of the new cluster
//! member/snap/<term>-<n>.snap     the same members for releases up to 3.6
//! member/wal/0-0.wal              an entry per member, all committed, and a snapshot at the last
//! ```
//!
//! A new cluster begins with its members as entries 1 to n of term 1, and the database says that it
//! has applied them.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use api::{
    ids::{RaftIndex, Revision, Term},
    raftpb::{
        ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Snapshot,
        SnapshotMetadata,
    },
    walpb,
};
use backend::{
    Bucket, Op,
    image::key_value,
    schema::{self, key::RevisionKey, meta},
};
use bbolt::{Db, Source};
use datadir::{DataDir, RESTORE_DIR, shell_word};
use go_flags::exit::Failure;
use membership::{InitialCluster, Membership, member_to_json};
use prost::Message;
use serde_json::Value;
use vfs::os::OsFs;
use wal::{Keep, Wal};

use super::{Scratch, hash};
use crate::{
    console,
    copy::{Copy, Edit},
    defrag::sync_dir,
    exit::io,
};

const PLACE: &str = "snapshot/restore.rs";
/// The term of the first entries of a cluster.
const TERM: u64 = 1;
/// The only segment of a restored WAL.
const SEGMENT: &str = "0000000000000000-0000000000000000.wal";

/// What to restore, and as which member of which cluster.
#[derive(Clone, Debug, Default)]
pub struct Restore {
    /// The snapshot file, or a stopped member's backend.
    pub snapshot: PathBuf,
    /// The member's name.
    pub name: String,
    /// Where the data dir is to be made.
    pub data_dir: PathBuf,
    /// Where the log is to be made, if not in the data dir.
    pub wal_dir: Option<PathBuf>,
    /// The member's peer URLs, separated by commas.
    pub peer_urls: String,
    /// `name=url,...` of all members.
    pub initial_cluster: String,
    /// What tells clusters with the same URLs apart.
    pub token: String,
    /// Takes a file without a hash, or with a wrong one.
    pub skip_hash_check: bool,
    /// Told in the log; memory is mapped when a member starts.
    pub initial_mmap_bytes: u64,
    /// How far the newest revision is moved up, together with `mark_compacted`.
    pub bump_revision: u64,
    /// Marks all up to the newest revision as compacted.
    pub mark_compacted: bool,
}

/// Finds out whether the member can be made there, before anything is fetched for it.
pub fn check(config: &Restore) -> Result<(), Failure> {
    cluster(config)?;
    Places::of(config)?;
    Ok(())
}

/// Makes root create files as the owner of the data dir or, if that is new, of its nearest existing parent.
pub(crate) fn act_as_owner(config: &Restore) -> datadir::Acting {
    let dir = DataDir::new(&config.data_dir, None);
    datadir::create_files_like(nearest_existing(dir.root()))
}

fn nearest_existing(path: &Path) -> &Path {
    path.ancestors().find(|dir| dir.exists()).unwrap_or(path)
}

/// Makes the data dir.
pub fn restore(config: &Restore) -> Result<(), Failure> {
    if (config.bump_revision > 0) != config.mark_compacted {
        let message = "--mark-compacted required if --revision-bump > 0";
        return Err(Failure::bad_args(message));
    }
    check(config)?;
    let scratch = Scratch::create(&config.data_dir)?;
    let backend = super::from_backend::file_of(&config.snapshot);
    match &backend {
        Some(file) => super::from_backend::restore(config, file, &scratch)?,
        None => _ = restore_with_v2(config, None, &scratch)?,
    }
    // Unlike a snapshot, a member's own file shows which user the member runs as.
    if backend.is_some() || crate::open::data_dir_of(&config.snapshot).is_some() {
        advise_chown(config, owner(&config.snapshot));
    }
    scratch.finish()
}

fn owner(path: &Path) -> u32 {
    fs::metadata(path).map_or(0, |file| file.uid())
}

/// Warns if the restored files belong to root, although the member probably runs as `user`.
fn advise_chown(config: &Restore, user: u32) {
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    if user != 0 && owner(&dir.wal().join(SEGMENT)) == 0 {
        let word = |path: &Path| shell_word(&path.to_string_lossy());
        eprintln!(
            "Warning: the restored files belong to root. If the member runs as user {user}, run: \
             chown -R {user} {} {}",
            word(dir.root()),
            word(dir.wal())
        );
    }
}

/// Makes the data dir, with keys of the v2 API if there are any: a snapshot file has none. Returns the
/// revision of the snapshot.
pub(crate) fn restore_with_v2(
    config: &Restore,
    v2: Option<&v2store::Store>,
    scratch: &Scratch,
) -> Result<i64, Failure> {
    let cluster = cluster(config)?;
    let places = Places::of(config)?;
    places.tell(config, "restoring snapshot");
    let file = hash::verified(&config.snapshot, config.skip_hash_check)?;
    let db = Db::open(file).map_err(Failure::error)?;
    let latest = latest_revision(&db)?;
    let copy = plan(config, &cluster, &db, latest)?;

    if places.is_resumed {
        places.remove()?;
    }
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    let wal_user = owner(nearest_existing(dir.wal()));
    let is_wal_dir_new = !places.wal_dir.exists();
    scratch.mark(&places.wal_dir)?;
    let made = make(config, &cluster, &places, &copy, v2);
    if made.is_err() && places.remove().is_ok() {
        if is_wal_dir_new {
            let _ = fs::remove_dir(&places.wal_dir);
        }
        let _ = scratch.unmark();
    }
    made?;
    advise_chown(config, wal_user);
    places.tell(config, "restored snapshot");
    Ok(latest)
}

/// The members of the new cluster, with the checks of a first start.
fn cluster(config: &Restore) -> Result<Membership, Failure> {
    let advertised = membership::urls::parse(config.peer_urls.split(','));
    let advertised = advertised.map_err(Failure::error)?;
    let initial = InitialCluster::parse(&config.initial_cluster).map_err(Failure::error)?;
    initial.verify_bootstrap(&config.name, &advertised).map_err(Failure::error)?;
    let members = initial.members(&config.token).map_err(Failure::error)?;
    let id = membership::cluster_id(members.iter().map(|member| member.id));
    Ok(Membership::from_members(id, 0, members))
}

/// What is in a folder already. A new file system has `lost+found`, which does not count.
fn first_of(entries: fs::ReadDir, is_own: impl Fn(&str) -> bool) -> Option<String> {
    let mut names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.find(|name| name != "lost+found" && name != RESTORE_DIR && !is_own(name.as_str()))
}

/// Returns whether a restore creates a file of this name in the WAL directory.
fn is_restored_wal_file(name: &str) -> bool {
    [SEGMENT, "0.tmp", "1.tmp"].contains(&name)
}

/// Returns whether a member has run on this WAL. etcd and earlier releases ignore the marker of a restore.
fn has_run(wal_dir: &Path) -> bool {
    let log = Wal::read_keeping(&OsFs, wal_dir, &walpb::Snapshot::default(), Keep::NONE);
    log.is_ok_and(|log| log.hard_state.term > TERM)
}

/// Where things go.
struct Places {
    data_dir: PathBuf,
    snap_dir: PathBuf,
    wal_dir: PathBuf,
    /// Whether `member` and the WAL are what an interrupted restore has left.
    is_resumed: bool,
}

impl Places {
    fn of(config: &Restore) -> Result<Places, Failure> {
        let data_dir = config.data_dir.clone();
        let wal_dir = config.wal_dir.clone().unwrap_or_else(|| data_dir.join("member/wal"));
        let is_resumed = Scratch::is_marked(&data_dir, &wal_dir) && !has_run(&wal_dir);
        let dir = DataDir::new(&data_dir, Some(wal_dir.as_path()));
        // The WAL may be inside the data dir, and is created under a temporary name.
        let leads_to_wal =
            |name: &str| dir.wal().starts_with(dir.root().join(name.trim_end_matches(".tmp")));
        let remedy = match data_dir.join(RESTORE_DIR).exists() {
            true => {
                "; to repeat the unfinished restore, use the same --wal-dir and move aside what it \
                 did not create"
            }
            false => "",
        };
        let entries = fs::read_dir(&data_dir);
        let data_dir_is_new = match &entries {
            Err(error) => error.kind() == std::io::ErrorKind::NotFound,
            Ok(_) => false,
        };
        let told = |why: String| {
            let dir = data_dir.display().to_string();
            Failure::error(format!("data-dir {dir:?} {why}"))
        };
        match entries {
            _ if data_dir_is_new => {}
            Err(error) => {
                return Err(told(format!("could not be read: {}", go_text::error::system(&error))));
            }
            Ok(entries) => {
                let is_own = |name: &str| is_resumed && (name == "member" || leads_to_wal(name));
                if let Some(name) = first_of(entries, is_own) {
                    return Err(told(format!("not empty: it contains {name:?}{remedy}")));
                }
            }
        }
        if wal_dir.exists() {
            let dir = wal_dir.display().to_string();
            let entries = fs::read_dir(&wal_dir).map_err(|error| io("read", &wal_dir, &error))?;
            if let Some(name) = first_of(entries, |name| is_resumed && is_restored_wal_file(name)) {
                let message =
                    format!("wal-dir {dir:?} exists and is not empty: it contains {name:?}");
                return Err(Failure::error(message));
            }
        }
        let snap_dir = data_dir.join("member/snap");
        Ok(Places { data_dir, snap_dir, wal_dir, is_resumed })
    }

    fn tell(&self, config: &Restore, message: &str) {
        let text = |path: &Path| Value::from(path.display().to_string());
        let fields = [
            ("path", text(&config.snapshot)),
            ("wal-dir", text(&self.wal_dir)),
            ("data-dir", text(&self.data_dir)),
            ("snap-dir", text(&self.snap_dir)),
            ("initial-memory-map-size", config.initial_mmap_bytes.into()),
        ];
        console::info(PLACE, message, &fields);
    }

    /// Removes what a restore writes. A separate WAL directory stays, because it may have existed before.
    fn remove(&self) -> Result<(), Failure> {
        let member = self.data_dir.join("member");
        if member.exists() {
            fs::remove_dir_all(&member).map_err(|error| io("remove", &member, &error))?;
        }
        for entry in fs::read_dir(&self.wal_dir).into_iter().flatten().flatten() {
            if is_restored_wal_file(&entry.file_name().to_string_lossy()) {
                let path = entry.path();
                fs::remove_file(&path).map_err(|error| io("remove", &path, &error))?;
            }
        }
        Ok(())
    }
}

/// Reads all of the snapshot and decides what is changed on the way.
fn plan<'d, S: Source>(
    config: &Restore,
    cluster: &Membership,
    db: &'d Db<S>,
    latest: i64,
) -> Result<Copy<'d, S>, Failure> {
    let mut edits: BTreeMap<Vec<u8>, Edit> = BTreeMap::new();
    for bucket in Bucket::ALL.into_iter().filter(|bucket| bucket.is_of_etcd()) {
        edits.insert(bucket.name().as_bytes().to_vec(), Edit::default());
    }
    let mut ops = Vec::new();
    let members = cluster.members();
    ops.extend(members.map(|m| schema::members::put(m.id, member_to_json(m).into())));
    ops.extend(meta::put_consistent(RaftIndex(entries_of(cluster).len() as u64), Term(TERM)));
    if config.bump_revision > 0 {
        ops.extend(bump(latest, config.bump_revision)?);
    }
    for bucket in [Bucket::Members, Bucket::MembersRemoved] {
        edits.entry(bucket.name().as_bytes().to_vec()).or_default().clear = true;
    }
    for op in ops {
        let edit = edits.entry(op.bucket().name().as_bytes().to_vec()).or_default();
        match op {
            Op::Put { key, value, .. } => edit.put(key, value),
            Op::Delete { key, .. } => edit.delete(key),
        }
    }
    console::info(PLACE, "Trimming membership information from the backend...", &[]);
    Copy::plan(db, edits)
}

/// Returns the revision that a member would have with this database, and validates every key on the way.
/// The last row can be older: a recovery bumps the revision through the compaction mark alone.
fn latest_revision<S: Source>(db: &Db<S>) -> Result<i64, Failure> {
    let mut latest = 1;
    if let Some(meta) = db.bucket(Bucket::Meta.name().as_bytes()).map_err(Failure::error)? {
        for mark in ["scheduledCompactRev", "finishedCompactRev"] {
            let value = meta.get(mark.as_bytes()).map_err(Failure::error)?;
            let revision = value.and_then(|value| schema::key::decode(&value));
            latest = latest.max(revision.map_or(0, |(revision, _)| revision.main));
        }
    }
    let name = Bucket::Key.name().as_bytes();
    let Some(bucket) = db.bucket(name).map_err(Failure::error)? else { return Ok(latest) };
    let mut cursor = bucket.cursor();
    while let Some(entry) = cursor.next().map_err(Failure::error)? {
        let value = bytes::Bytes::copy_from_slice(entry.value);
        let (revision, _, _) = key_value(entry.key, &value).map_err(Failure::error)?;
        latest = latest.max(revision.main);
    }
    Ok(latest)
}

/// An empty revision above all others, and the mark that all up to there is compacted: clients that
/// remember newer revisions than the snapshot has learn that theirs are gone.
fn bump(latest: i64, amount: u64) -> Result<[Op; 2], Failure> {
    let new = i64::try_from(amount).ok().and_then(|amount| latest.checked_add(amount));
    // Leave room for the writes that follow.
    let Some(main) = new.filter(|main| *main <= backend::schema::key::REVISION_MAX - (1 << 40))
    else {
        return Err(Failure::error("--bump-revision is too large: the revision would overflow"));
    };
    let fields = [
        ("latest-revision", latest.into()),
        ("bump-amount", amount.into()),
        ("new-latest-revision", main.into()),
    ];
    console::info(PLACE, "bumping latest revision", &fields);
    console::info(PLACE, "marking revision compacted", &[("revision", main.into())]);
    let key = RevisionKey::new(Revision { main, sub: 0 }, false).to_bytes();
    let put = Op::Put { bucket: Bucket::Key, key, value: bytes::Bytes::new() };
    Ok([put, meta::put_scheduled_compact(main)])
}

/// One entry per member, by ascending id.
fn entries_of(cluster: &Membership) -> Vec<Entry> {
    let of_member = |(member, index): (&membership::Member, u64)| {
        let change = ConfChange {
            r#type: ConfChangeType::ConfChangeAddNode as i32,
            node_id: member.id.0,
            context: member_to_json(member).into(),
            ..ConfChange::default()
        };
        Entry {
            r#type: EntryType::EntryConfChange as i32,
            term: TERM,
            index,
            data: change.encode_to_vec().into(),
        }
    };
    cluster.members().zip(1..).map(of_member).collect()
}

fn make<S: Source>(
    config: &Restore,
    cluster: &Membership,
    places: &Places,
    copy: &Copy<'_, S>,
    v2: Option<&v2store::Store>,
) -> Result<(), Failure> {
    make_dir(&places.snap_dir)?;
    copy.write(&places.snap_dir.join("db"))?;
    for member in cluster.members() {
        let fields = [
            ("cluster-id", Value::from(cluster.cluster_id().to_string())),
            ("local-member-id", "0".into()),
            ("added-peer-id", member.id.to_string().into()),
            ("added-peer-peer-urls", member.peer_urls.clone().into()),
            ("added-peer-is-learner", false.into()),
        ];
        console::info(PLACE, "added member", &fields);
    }
    write_log(config, cluster, places, v2)?;
    // Every name on the way, from the inside out.
    let member_dir = places.data_dir.join("member");
    let parent = places.data_dir.parent().unwrap_or(Path::new(""));
    for dir in [&places.snap_dir, &member_dir, &places.data_dir, parent] {
        sync_dir(dir)?;
    }
    Ok(())
}

fn make_dir(dir: &Path) -> Result<(), Failure> {
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
    made.map_err(|error| io("mkdir", dir, &error))
}

fn write_log(
    config: &Restore,
    cluster: &Membership,
    places: &Places,
    v2: Option<&v2store::Store>,
) -> Result<(), Failure> {
    let own = cluster.member_by_name(&config.name);
    let own = own.expect("the initial cluster was checked to have this member");
    let metadata = walpb::Metadata { node_id: own.id.0, cluster_id: cluster.cluster_id().0 };
    let entries = entries_of(cluster);
    let commit = entries.len() as u64;
    let first = cluster.members().next().expect("a cluster has a member").id;
    let hard_state = HardState { term: TERM, vote: first.0, commit };
    let voters = cluster.members().map(|member| member.id.0).collect();
    let conf_state = Some(ConfState { voters, ..ConfState::default() });

    if let Some(parent) = places.wal_dir.parent() {
        make_dir(parent)?;
    }
    // One short segment; nothing is to be won by filling it ahead.
    let options = wal::Options { zero_fill: false, ..wal::Options::default() };
    let mut log =
        Wal::create(Arc::new(OsFs), &places.wal_dir, &metadata, options).map_err(Failure::error)?;
    log.save(Some(&hard_state), &entries).map_err(Failure::error)?;
    let snapshot = Snapshot {
        data: v2.map_or_else(
            || cluster.to_v2_store().into(),
            |v2| v2.save(&cluster.to_v2_node()).into(),
        ),
        metadata: Some(SnapshotMetadata {
            conf_state: conf_state.clone(),
            index: commit,
            term: TERM,
        }),
    };
    wal::snap::save(&OsFs, &places.snap_dir, &snapshot).map_err(Failure::error)?;
    let record = walpb::Snapshot { index: commit, term: TERM, conf_state };
    log.save_snapshot(&record).map_err(Failure::error)?;
    log.close().map_err(Failure::error)
}
