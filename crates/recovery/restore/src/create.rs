//! Writes the files with which a member of a restored cluster first starts.
//!
//! ```text
//! member/snap/db                  the data with the new members, unless `crate::direct` writes it
//! member/snap/<term>-<n>.snap     the same members for releases up to 3.6
//! member/wal/0-0.wal              an entry per member, all committed, and a snapshot at the last
//! ```
//!
//! A new cluster begins with its members as entries 1 to n of term 1, and the database records that
//! it has applied them.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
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
    schema::{self, key::RevisionKey, meta},
    snapshot::record,
};
use backup::succession::Installation;
use bytes::Bytes;
use membership::{InitialCluster, Membership, member_to_json};
use prost::Message;
use repair::readers::state::StateId;
use vfs::os::OsFs;
use wal::Wal;

use crate::{
    Error, Reporter,
    copy::{Copy, Edit, Rows, etcd_buckets},
};

/// The term of the first entries of a cluster.
pub const TERM: u64 = repair::readers::unused::FIRST_TERM.0;
/// The highest revision after a bump, which leaves enough for later writes.
const BUMPED_MAX: i64 = schema::key::REVISION_MAX - (1 << 40);

/// Returns the members of the new cluster, with the checks of a first start.
pub fn cluster(
    name: &str,
    peer_urls: &str,
    initial_cluster: &str,
    token: &str,
) -> Result<Membership, Error> {
    let advertised = membership::urls::parse(peer_urls.split(','));
    let advertised = advertised.map_err(Error::other)?;
    let initial = InitialCluster::parse(initial_cluster).map_err(Error::other)?;
    // No name is resolved, and a URL that one of the lists repeats is no difference.
    let same = |these: &[String], those: &[String]| {
        if BTreeSet::from_iter(these) == BTreeSet::from_iter(those) {
            return Ok(());
        }
        membership::urls::same(these, those)
    };
    initial.verify_bootstrap(name, &advertised, same).map_err(Error::other)?;
    Membership::from_initial_cluster(initial_cluster, token, 0).map_err(Error::other)
}

pub fn installation(cluster: &Membership) -> Installation {
    Installation::at(cluster.members().flat_map(|member| &member.peer_urls))
}

/// Reads the identity of the data in `source`, and of the keys in `v2`.
pub fn identify(source: &dyn Rows, v2: Option<&v2store::Store>) -> Result<StateId, Error> {
    let mut state = StateId::default();
    for bucket in StateId::BUCKETS {
        source.scan(bucket.name().as_bytes(), &mut |key, value| {
            state.add(bucket, key, value);
            Ok(())
        })?;
    }

    let keys = v2.and_then(|v2| v2.get("/1", true, 0).ok());
    if let Some(keys) = keys.filter(|it| !it.below.is_empty()) {
        state.add(Bucket::V2, b"", keys.to_json("", true).as_bytes());
    }
    Ok(state)
}

/// The data of a new cluster, which has been checked but not written yet.
pub struct NewData<'a> {
    /// The revision of the source.
    pub revision: i64,
    copy: Copy<'a>,
    /// The alarms that are dropped.
    alarms: Vec<(Bytes, AlarmMember)>,
}

impl<'a> NewData<'a> {
    /// Reads all of `source`. `bump` maps its revision to the higher one at which `cluster` starts.
    pub fn check(
        source: &'a dyn Rows,
        cluster: &Membership,
        bump: Option<impl FnOnce(i64) -> i64>,
    ) -> Result<NewData<'a>, Error> {
        let compacted = compacted_revision(source)?;
        let alarms = alarms_of_others(source, cluster)?;
        // The row of a bump is the last one whatever its revision, so one pass finds both the
        // layout and the latest revision.
        let draft = edits(cluster, bump.is_some().then_some(BUMPED_MAX), &alarms)?;
        let (mut copy, last_row) = plan(source, draft)?;
        let revision = compacted.max(last_row);
        copy.edits = edits(cluster, bump.map(|bump| bump(revision)), &alarms)?;
        Ok(NewData { revision, copy, alarms })
    }

    pub fn drops_alarms(&self) -> bool {
        !self.alarms.is_empty()
    }

    /// Writes and syncs the member's files. `v2` has the keys of the v2 API, which a snapshot file
    /// lacks.
    pub fn write(&self, files: &NewFiles<'_>, v2: Option<&v2store::Store>) -> Result<(), Error> {
        self.copy.write(&files.snap_dir.join("db"), files.reporter)?;
        files.complete(v2, &self.alarms)
    }
}

/// Plans a copy, validates the key-values, and returns the revision of the last one.
fn plan(source: &dyn Rows, edits: BTreeMap<Vec<u8>, Edit>) -> Result<(Copy<'_>, i64), Error> {
    let mut revision = 0;
    let copy = Copy::plan_checked(Some(source), edits, &mut |key, value| {
        revision = revision.max(record(key, value)?.0.main);
        Ok(())
    })?;
    Ok((copy, revision))
}

/// The member whose files a restore writes. The caller creates and syncs `snap_dir` and the parent
/// of `wal_dir`.
pub struct NewFiles<'a> {
    pub name: &'a str,
    pub cluster: &'a Membership,
    pub snap_dir: &'a Path,
    pub wal_dir: &'a Path,
    pub reporter: Reporter,
}

impl NewFiles<'_> {
    /// Writes the WAL and the `.snap` file that belong to the data, and reports the dropped alarms.
    pub(crate) fn complete(
        &self,
        v2: Option<&v2store::Store>,
        alarms: &[(Bytes, AlarmMember)],
    ) -> Result<(), Error> {
        write_wal(self.name, self.cluster, self.snap_dir, self.wal_dir, v2)?;
        for (_, alarm) in alarms {
            (self.reporter.warn)(&format!(
                "dropped the {} alarm of member {}, which was raised before the restore",
                alarm.alarm().as_str_name(),
                MemberId(alarm.member_id)
            ));
        }
        Ok(())
    }
}

/// Returns the operations that make data without members that of the new cluster, without `alarms`.
pub(crate) fn changes(
    cluster: &Membership,
    start: Option<i64>,
    alarms: &[(Bytes, AlarmMember)],
) -> Result<Vec<Op>, Error> {
    let delete = |(key, _): &(Bytes, _)| Op::Delete { bucket: Bucket::Alarm, key: key.clone() };
    let mut ops = Vec::from_iter(alarms.iter().map(delete));
    ops.extend(cluster.members().map(|m| schema::members::put(m.id, member_to_json(m).into())));
    ops.extend(meta::put_consistent(RaftIndex(cluster.members().count() as u64), Term(TERM)));
    if let Some(start) = start {
        ops.extend(bump(start)?);
    }
    Ok(ops)
}

/// Returns the [`changes`] for a copy, which also drops the old members.
fn edits(
    cluster: &Membership,
    start: Option<i64>,
    alarms: &[(Bytes, AlarmMember)],
) -> Result<BTreeMap<Vec<u8>, Edit>, Error> {
    let edit = |bucket: Bucket| {
        let clear = matches!(bucket, Bucket::Members | Bucket::MembersRemoved);
        (bucket.name().into(), Edit { clear, ..Edit::default() })
    };
    let mut edits: BTreeMap<Vec<u8>, Edit> = etcd_buckets().map(edit).collect();
    for op in changes(cluster, start, alarms)? {
        let edit = edits.entry(op.bucket().name().into()).or_default();
        match op {
            Op::Put { key, value, .. } => edit.put(key, value),
            Op::Delete { key, .. } => edit.delete(key),
            Op::Generated(_) => unreachable!("only a deletion of keys generates rows"),
        }
    }
    Ok(edits)
}

/// Returns the alarms to drop, each with its stored key. Those of former members would block
/// writes. Several members keep none, because their sources may differ in them.
pub(crate) fn alarms_of_others(
    source: &dyn Rows,
    cluster: &Membership,
) -> Result<Vec<(Bytes, AlarmMember)>, Error> {
    let mut alarms = Vec::new();
    source.scan(Bucket::Alarm.name().as_bytes(), &mut |key, _| {
        let is_of_other = |alarm: &AlarmMember| !cluster.is_only(MemberId(alarm.member_id));
        let alarm = AlarmMember::decode(key).ok().filter(is_of_other);
        alarms.extend(alarm.map(|alarm| (Bytes::copy_from_slice(key), alarm)));
        Ok(())
    })?;
    Ok(alarms)
}

/// Returns the revision of the last compaction, or 1 if there was none.
/// The last row can be older: a recovery bumps the revision through the compaction mark alone.
fn compacted_revision(source: &dyn Rows) -> Result<i64, Error> {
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
fn bump(main: i64) -> Result<[Op; 2], Error> {
    if main > BUMPED_MAX {
        return Err(Error::other("--bump-revision is too large: the revision would overflow"));
    }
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

fn write_wal(
    name: &str,
    cluster: &Membership,
    snap_dir: &Path,
    wal_dir: &Path,
    v2: Option<&v2store::Store>,
) -> Result<(), Error> {
    let own = cluster.member_by_name(name);
    let own = own.expect("the initial cluster was checked to have this member");
    let metadata = walpb::Metadata { node_id: own.id.0, cluster_id: cluster.cluster_id.0 };
    let entries = entries_of(cluster);
    let commit = entries.len() as u64;
    let first = cluster.members().next().expect("a cluster has a member").id;
    let hard_state = HardState { term: TERM, vote: first.0, commit };
    let voters = cluster.members().map(|member| member.id.0).collect();
    let conf_state = Some(ConfState { voters, ..ConfState::default() });

    // Only one short segment is written, so zero-filling it would gain nothing.
    let options = wal::Options { zero_fill: false, ..wal::Options::default() };
    let mut log = Wal::create(Arc::new(OsFs), wal_dir, &metadata, options).map_err(Error::other)?;
    log.save(None, &entries).map_err(Error::other)?;
    let snapshot = Snapshot {
        data: v2.map_or_else(
            || cluster.to_v2_store().into(),
            |v2| v2.save(&cluster.to_v2_node()).into(),
        ),
        metadata: Some(SnapshotMetadata { conf_state, index: commit, term: TERM }),
    };
    repair::rules::recreate::record(&mut log, &OsFs, snap_dir, &snapshot, &hard_state)
        .map_err(Error::other)?;
    log.close().map_err(Error::other)
}
