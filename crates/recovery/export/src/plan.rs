//! Decides whether an etcd release can start from a backend and its WAL, and what the export must
//! write for it.

use api::{
    etcdserverpb::InternalRaftRequest,
    ids::{ClusterId, MemberId, RaftIndex},
    raftpb::{Entry, EntryType, HardState},
    release::Capability,
    walpb,
};
use backend::{
    Op, ReadTx,
    schema::{auth, meta},
};
use membership::{Downgrade, Membership, Version};
use prost::Message;
use repair::{readers::log::Log, reports::Position};

use crate::error::Error;

/// The oldest supported target.
pub const OLDEST: Version = Capability::Rollback.oldest();
pub const NEWEST: Version = Capability::Rollback.newest();

/// The etcd that will start from the data dir.
#[derive(Clone, Copy, Debug, Default)]
pub struct Target {
    /// Defaults to the cluster version.
    pub release: Option<Version>,
    /// Whether all members are stopped and exported the same way, so that the cluster version may
    /// be lowered.
    pub all_stopped: bool,
}

/// Everything that an export writes in addition to the backend's rows.
pub(crate) struct Plan {
    pub(crate) release: Version,
    /// The rows in which the database differs from the backend.
    pub(crate) changes: Vec<Op>,
    /// The snapshot record after which etcd replays the WAL.
    pub(crate) cut: walpb::Snapshot,
    /// The content of the `.snap` file, from which 3.5 reads its members.
    pub(crate) v2_store: String,
    /// A hard state whose commit index covers `cut`. Otherwise etcd ignores that record.
    pub(crate) hard_state: HardState,
}

impl Plan {
    /// Plans the export of a backend that has the committed entries of `log`. `read` is the result
    /// of opening that WAL.
    pub(crate) fn make(
        view: &dyn ReadTx,
        log: &Log,
        read: &wal::Recovered,
        target: Target,
    ) -> Result<Plan, Error> {
        let (applied, _) = meta::read_consistent(view)?.unwrap_or_default();
        let mut members = Membership::load(view, ClusterId(read.metadata.cluster_id), usize::MAX)?;
        let end = log.position(applied).filter(|_| members.members().next().is_some());
        let end = end.ok_or(Error::BackendBehind(applied))?;

        let cluster = release_of(&members);
        let release = target.release.unwrap_or(cluster);
        for version in [release, cluster] {
            if !version.has(Capability::Rollback) {
                return Err(Error::UnknownRelease(version));
            }
        }
        let v2 = v2store::Store::load(view)?;
        check_v2_keys(&v2, release)?;

        let lowers = release < cluster;
        // Permissions are checked before a proposal only while the cluster version is an older one.
        let is_unchecked = lowers && auth::read_enabled(view)?;
        let kind = |entry: &Entry| match kind(entry) {
            Kind::Txn { is_ambiguous }
                if !release.has(Capability::SameApplyRules) && (is_ambiguous || is_unchecked) =>
            {
                Kind::Ambiguous
            }
            kind => kind,
        };
        let previous = RaftIndex(applied.0.saturating_sub(1));
        let mut may_replay_last = false;
        for entry in log.entries(previous) {
            let entry = entry?;
            if entry.index > applied.0 {
                check_unapplied(entry.index, kind(&entry), release, lowers)?;
            } else {
                may_replay_last = end == log.last && may_be_replayed(kind(&entry), &v2);
            }
        }

        let mut changes = Vec::new();
        if lowers {
            if !target.all_stopped && !members.is_only(MemberId(read.metadata.node_id)) {
                return Err(Error::ClusterIsNewer(cluster));
            }
            members.set_version(release, &mut changes);
            members.set_downgrade(Downgrade::default(), &mut changes);
        }
        changes.extend(required_rows(&members));
        changes.extend(meta::put_consistent(applied, end.term));

        // etcd drops entries that a later leader has overwritten only if it reads a newer entry
        // after the snapshot record. The last applied entry therefore stays after the record if
        // replaying it is harmless.
        let before = log.position(previous).filter(|_| may_replay_last);
        let Position { index, term } = before.unwrap_or(end);
        Ok(Plan {
            release,
            changes,
            cut: walpb::Snapshot {
                index: index.0,
                term: term.0,
                conf_state: Some(members.conf_state()),
            },
            v2_store: v2.save(&members.to_v2_node()),
            // An entry in the backend is committed, even if the WAL has lost that commit index.
            hard_state: HardState {
                commit: read.hard_state.commit.max(applied.0),
                term: read.hard_state.term.max(end.term.0),
                vote: read.hard_state.vote,
            },
        })
    }
}

/// Returns the oldest release of etcd that can be a member of this cluster.
pub fn release_of(members: &Membership) -> Version {
    members.cluster_version().map_or(OLDEST, Version::minor_only).max(OLDEST)
}

/// Returns rows that etcd needs, and that a backend imported from etcd 3.4 or 3.5 may lack.
pub(crate) fn required_rows(members: &Membership) -> Vec<Op> {
    let mut rows = Vec::new();
    members.store_all(&mut rows);
    rows.push(match release_of(members) {
        version if version.has(Capability::StorageVersion) => {
            meta::put_storage_version(&version.to_string())
        }
        _ => meta::delete_storage_version(),
    });
    rows
}

/// Refuses keys, users and roles of the v2 API for a release without it.
pub fn check_v2_keys(store: &v2store::Store, release: Version) -> Result<(), Error> {
    match first_v2_key(store) {
        Some(key) if !release.has(Capability::V2Api) => Err(Error::V2Keys(key)),
        _ => Ok(()),
    }
}

/// Checks the directories whose content makes etcd 3.6 refuse to start.
fn first_v2_key(store: &v2store::Store) -> Option<String> {
    ["/1", "/2/users", "/2/roles"].into_iter().find_map(|directory| {
        let listed = store.get(directory, false, 0).ok()?;
        // Clients see keys without this prefix.
        Some(listed.below.first()?.1.key["/1".len()..].to_owned())
    })
}

/// The kinds of entries that etcd releases handle differently.
enum Kind {
    /// etcd skips it if its database already has it.
    Plain,
    Txn {
        is_ambiguous: bool,
    },
    /// A transaction that an oxetcd member may reject although the target release applies it.
    Ambiguous,
    Attributes,
    Members,
    ClusterVersion(Option<Version>),
    Downgrade,
    /// An entry of etcd's downgrade tests, which claims to be of this version.
    Test(Option<Version>),
    V2,
}

fn kind(entry: &Entry) -> Kind {
    if entry.r#type != EntryType::EntryNormal as i32 {
        return Kind::Members;
    }
    if entry.data.is_empty() {
        return Kind::Plain;
    }
    use InternalRaftRequest as Request;
    match Request::decode(entry.data.clone()) {
        Err(_) | Ok(Request { header: None, .. }) => Kind::V2,
        Ok(Request { cluster_version_set: Some(set), .. }) => {
            Kind::ClusterVersion(Version::parse(&set.ver))
        }
        Ok(Request { downgrade_version_test: Some(test), .. }) => {
            Kind::Test(Version::parse(&test.ver))
        }
        Ok(Request { downgrade_info_set: Some(_), .. }) => Kind::Downgrade,
        Ok(Request { cluster_member_attr_set: Some(_), .. }) => Kind::Attributes,
        Ok(Request { txn: Some(txn), .. }) => {
            Kind::Txn { is_ambiguous: apply::compat::is_ambiguous(&txn) }
        }
        Ok(_) => Kind::Plain,
    }
}

/// Refuses an unapplied entry that the target release cannot apply. `lowers` is set if the export
/// lowers the cluster version, a decision that was based on the membership in the backend.
fn check_unapplied(index: u64, kind: Kind, release: Version, lowers: bool) -> Result<(), Error> {
    let what = match kind {
        Kind::Ambiguous => "a transaction that needs the checks of etcd 3.7",
        Kind::V2 if !release.has(Capability::V2Api) => "a v2 API request",
        Kind::ClusterVersion(version) if version > Some(release) => "a cluster version upgrade",
        Kind::Test(version)
            if version > Some(release) || !release.has(Capability::DowngradeTestRequest) =>
        {
            "from a newer etcd version"
        }
        Kind::Members | Kind::Downgrade if lowers => "a membership or downgrade change",
        _ => return Ok(()),
    };
    Err(Error::Entry(index, what))
}

/// Returns whether etcd can safely replay an entry that the backend has already applied.
fn may_be_replayed(kind: Kind, v2: &v2store::Store) -> bool {
    match kind {
        Kind::Plain | Kind::Txn { .. } => true,
        // It would count twice in the index of the v2 store.
        Kind::Attributes => first_v2_key(v2).is_none(),
        _ => false,
    }
}
