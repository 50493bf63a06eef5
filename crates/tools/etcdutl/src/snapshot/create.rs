//! Creates the data dir for the first start of a new cluster, from a snapshot or from a backend. Every kind of
//! restore ends in [`Creation::write`].
//!
//! Everything is read and checked before anything is written to `member`, and what a failure leaves half-made
//! is removed again. After an interruption, the next restore removes it.
//!
//! ```text
//! member/snap/db                  the data, with the members of the new cluster
//! member/snap/<term>-<n>.snap     the same members for releases up to 3.6
//! member/wal/0-0.wal              an entry per member, all committed, and a snapshot at the last
//! ```
//!
//! A new cluster begins with its members as entries 1 to n of term 1, and the database records that it
//! has applied them.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use api::{
    etcdserverpb::AlarmMember,
    ids::{MemberId, RaftIndex, Revision, Term},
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
use bytes::Bytes;
use datadir::DataDir;
use go_flags::{
    exit::Failure,
    progress::{self, Step},
};
use membership::{InitialCluster, Membership, member_to_json};
use prost::Message;
use vfs::os::OsFs;
use wal::Wal;

use super::{
    places::{Places, TERM, nearest_existing},
    scratch::Scratch,
};
use crate::{
    copy::{Copy, Edit, Rows, etcd_buckets},
    defrag::sync_dir,
    exit::make_dir,
};

/// The highest revision after a bump, which leaves enough for later writes.
const BUMPED_MAX: i64 = schema::key::REVISION_MAX - (1 << 40);

/// What to restore, and as which member of which cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restore {
    /// The snapshot file, or a stopped member's backend.
    pub(crate) snapshot: PathBuf,
    pub(crate) name: String,
    /// The data dir to create.
    pub(crate) data_dir: PathBuf,
    /// The WAL directory to create, if it is outside the data dir.
    pub(crate) wal_dir: Option<PathBuf>,
    /// The member's peer URLs, separated by commas.
    pub(crate) peer_urls: String,
    /// `name=url,...` of all members.
    pub(crate) initial_cluster: String,
    /// The cluster token, which distinguishes clusters that have the same URLs.
    pub(crate) token: String,
    /// Accepts a file whose hash is missing or wrong.
    pub(crate) skip_hash_check: bool,
    /// Accepted for compatibility, and only logged.
    pub(crate) initial_mmap_bytes: u64,
    /// The amount to add to the newest revision. Requires `mark_compacted`.
    pub(crate) bump_revision: u64,
    /// Marks all revisions up to the newest as compacted.
    pub(crate) mark_compacted: bool,
}

/// Makes root create files as the owner of the data dir or, if that is new, of its nearest existing parent.
pub(crate) fn act_as_owner(config: &Restore) -> datadir::Acting {
    let dir = DataDir::new(&config.data_dir, None);
    datadir::create_files_like(nearest_existing(dir.root()))
}

/// Returns the members of the new cluster, with the checks of a first start.
pub(crate) fn cluster(config: &Restore) -> Result<Membership, Failure> {
    let advertised = membership::urls::parse(config.peer_urls.split(','));
    let advertised = advertised.map_err(Failure::error)?;
    let initial = InitialCluster::parse(&config.initial_cluster)?;
    initial.verify_bootstrap(&config.name, &advertised)?;
    let members = initial.members(&config.token)?;
    let id = membership::cluster_id(members.iter().map(|member| member.id));
    Ok(Membership::from_members(id, 0, members))
}

/// A data dir that is being created. A member refuses to start on it until [`Creation::finish`].
pub(crate) struct Creation {
    pub(super) places: Places,
    scratch: Scratch,
}

pub(crate) struct Written {
    /// The revision of the source.
    pub(crate) revision: i64,
    pub(crate) cluster: Membership,
}

impl Creation {
    /// Checks the directories, without changing anything.
    pub(crate) fn check(config: &Restore) -> Result<(), Failure> {
        Places::of(&config.data_dir, config.wal_dir.as_deref()).map(drop)
    }

    /// Checks the directories, and marks the data dir as unfinished.
    pub(crate) fn begin(config: &Restore) -> Result<Creation, Failure> {
        let places = Places::of(&config.data_dir, config.wal_dir.as_deref())?;
        Ok(Creation { places, scratch: Scratch::create(&config.data_dir)? })
    }

    /// Returns the directory for temporary files.
    pub(crate) fn scratch(&self) -> &Path {
        &self.scratch.path
    }

    /// Writes `member` and the WAL durably. `v2` has the keys of the v2 API, which a snapshot file lacks.
    pub(crate) fn write(
        &self,
        config: &Restore,
        source: &dyn Rows,
        v2: Option<&v2store::Store>,
    ) -> Result<Written, Failure> {
        let cluster = cluster(config)?;
        let step = Step::begin("Checking the data");
        let mut revision = compacted_revision(source)?;
        let alarms = alarms_of_others(source, &cluster)?;
        // The row of a bump is the last one whatever its revision, so one pass finds both the layout and
        // the latest revision.
        let highest = BUMPED_MAX.saturating_sub_unsigned(config.bump_revision);
        let draft = edits(config, &cluster, highest, &alarms)?;
        let mut copy = Copy::plan_checked(Some(source), draft, &mut |key, value| {
            revision = revision.max(key_value(key, &Bytes::copy_from_slice(value))?.0.main);
            Ok(())
        })?;
        copy.edits = edits(config, &cluster, revision, &alarms)?;
        drop(step);

        // The directories may have changed while the data was read.
        let places = Places::of(&config.data_dir, config.wal_dir.as_deref())?;
        if places.is_resumed {
            places.remove()?;
        }
        let is_wal_dir_new = !places.wal_dir.exists();
        self.scratch.mark(&places.wal_dir)?;
        let made = make(config, &cluster, &places, &copy, v2);
        if made.is_err() && places.remove().is_ok() {
            if is_wal_dir_new {
                let _ = fs::remove_dir(&places.wal_dir);
            }
            let _ = self.scratch.unmark();
        }
        made?;
        for (_, alarm) in alarms {
            progress::warn(&format!(
                "dropped the {} alarm of member {}, which is not in the restored cluster",
                alarm.alarm().as_str_name(),
                MemberId(alarm.member_id)
            ));
        }
        Ok(Written { revision, cluster })
    }

    /// Lets a member start on the data dir. `user` is the user that it runs as, or 0 if that is unknown.
    pub(crate) fn finish(self, user: u32) -> Result<(), Failure> {
        self.scratch.finish()?;
        self.places.advise_chown(user);
        Ok(())
    }
}

/// Returns the changes that make the data that of the new cluster, without `alarms`.
fn edits(
    config: &Restore,
    cluster: &Membership,
    latest: i64,
    alarms: &[(Bytes, AlarmMember)],
) -> Result<BTreeMap<Vec<u8>, Edit>, Failure> {
    let edit = |bucket: Bucket| {
        let clear = matches!(bucket, Bucket::Members | Bucket::MembersRemoved);
        (bucket.name().into(), Edit { clear, ..Edit::default() })
    };
    let mut edits: BTreeMap<Vec<u8>, Edit> = etcd_buckets().map(edit).collect();
    let delete = |(key, _): &(Bytes, _)| Op::Delete { bucket: Bucket::Alarm, key: key.clone() };
    let mut ops = Vec::from_iter(alarms.iter().map(delete));
    ops.extend(cluster.members().map(|m| schema::members::put(m.id, member_to_json(m).into())));
    ops.extend(meta::put_consistent(RaftIndex(cluster.members().count() as u64), Term(TERM)));
    if config.bump_revision > 0 {
        ops.extend(bump(latest, config.bump_revision)?);
    }
    for op in ops {
        let edit = edits.entry(op.bucket().name().into()).or_default();
        match op {
            Op::Put { key, value, .. } => edit.put(key, value),
            Op::Delete { key, .. } => edit.delete(key),
            Op::Generated(_) => unreachable!("only a deletion of keys generates rows"),
        }
    }
    Ok(edits)
}

/// Returns the alarms that name no member of `cluster`, each with its stored key. They would block writes.
fn alarms_of_others(
    source: &dyn Rows,
    cluster: &Membership,
) -> Result<Vec<(Bytes, AlarmMember)>, Failure> {
    let mut alarms = Vec::new();
    source.scan(Bucket::Alarm.name().as_bytes(), &mut |key, _| {
        let is_of_other = |alarm: &AlarmMember| cluster.member(MemberId(alarm.member_id)).is_none();
        let alarm = AlarmMember::decode(key).ok().filter(is_of_other);
        alarms.extend(alarm.map(|alarm| (Bytes::copy_from_slice(key), alarm)));
        Ok(())
    })?;
    Ok(alarms)
}

/// Returns the revision of the last compaction, or 1 if there was none.
/// The last row can be older: a recovery bumps the revision through the compaction mark alone.
fn compacted_revision(source: &dyn Rows) -> Result<i64, Failure> {
    let mut latest = 1;
    source.scan(Bucket::Meta.name().as_bytes(), &mut |key, value| {
        if matches!(key, b"scheduledCompactRev" | b"finishedCompactRev") {
            latest =
                latest.max(schema::key::decode(value).map_or(0, |(revision, _)| revision.main));
        }
        Ok(())
    })?;
    Ok(latest)
}

/// Adds an empty revision above all others, and marks everything up to it as compacted. Clients
/// that remember newer revisions than the snapshot has then get a compaction error.
fn bump(latest: i64, amount: u64) -> Result<[Op; 2], Failure> {
    let new = i64::try_from(amount).ok().and_then(|amount| latest.checked_add(amount));
    let Some(main) = new.filter(|main| *main <= BUMPED_MAX) else {
        return Err(Failure::error("--bump-revision is too large: the revision would overflow"));
    };
    let key = RevisionKey::new(Revision { main, sub: 0 }, false).to_bytes();
    let put = Op::Put { bucket: Bucket::Key, key, value: Bytes::new() };
    Ok([put, meta::put_scheduled_compact(main)])
}

/// Returns an entry that adds each member, in ascending order of ID.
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

fn make(
    config: &Restore,
    cluster: &Membership,
    places: &Places,
    copy: &Copy<'_>,
    v2: Option<&v2store::Store>,
) -> Result<(), Failure> {
    make_dir(&places.snap_dir)?;
    copy.write(&places.snap_dir.join("db"))?;
    write_wal(config, cluster, places, v2)?;
    // Sync every directory on the path, innermost first.
    let member_dir = places.data_dir.join("member");
    let parent = places.data_dir.parent().unwrap_or(Path::new(""));
    for dir in [&places.snap_dir, &member_dir, &places.data_dir, parent] {
        sync_dir(dir)?;
    }
    Ok(())
}

fn write_wal(
    config: &Restore,
    cluster: &Membership,
    places: &Places,
    v2: Option<&v2store::Store>,
) -> Result<(), Failure> {
    let own = cluster.member_by_name(&config.name);
    let own = own.expect("the initial cluster was checked to have this member");
    let metadata = walpb::Metadata { node_id: own.id.0, cluster_id: cluster.cluster_id.0 };
    let entries = entries_of(cluster);
    let commit = entries.len() as u64;
    let first = cluster.members().next().expect("a cluster has a member").id;
    let hard_state = HardState { term: TERM, vote: first.0, commit };
    let voters = cluster.members().map(|member| member.id.0).collect();
    let conf_state = Some(ConfState { voters, ..ConfState::default() });

    if let Some(parent) = places.wal_dir.parent() {
        make_dir(parent)?;
    }
    // Only one short segment is written, so zero-filling it would gain nothing.
    let options = wal::Options { zero_fill: false, ..wal::Options::default() };
    let mut log = Wal::create(Arc::new(OsFs), &places.wal_dir, &metadata, options)?;
    log.save(None, &entries)?;
    let snapshot = Snapshot {
        data: v2.map_or_else(
            || cluster.to_v2_store().into(),
            |v2| v2.save(&cluster.to_v2_node()).into(),
        ),
        metadata: Some(SnapshotMetadata { conf_state, index: commit, term: TERM }),
    };
    repair::recreate::record(&mut log, &OsFs, &places.snap_dir, &snapshot, &hard_state)?;
    log.close().map_err(Failure::error)
}
