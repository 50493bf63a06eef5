//! A snapshot that was downloaded from a peer: its verification, and its installation in a data
//! dir.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, ensure};
use api::{
    ids::{ClusterId, MemberId, RaftIndex},
    raftpb::{HardState, Snapshot, SnapshotMetadata},
    release::Capability,
};
use backend::{Backend, Bucket, DbSum, engine::Share, mem::MemBackend, schema::meta, snapshot};
use go_flags::progress::Step;
use membership::Membership;
use vfs::os::OsFs;
use wal::Wal;

use crate::{defrag::sync_dir, open};

/// A snapshot that has been verified.
pub(super) struct Received {
    path: PathBuf,
    pub(super) index: u64,
    pub(super) term: u64,
    members: Membership,
    /// The keys of the v2 API; `None` in a cluster that cannot have any.
    v2: Option<v2store::Store>,
}

impl Received {
    /// Reads and verifies the whole file.
    pub(super) fn check(path: &Path, cluster: ClusterId) -> Result<Received> {
        let len = backend::bbolt::Source::len(
            &open::verified(path, false).map_err(|why| anyhow!("{why}"))?,
        );
        let _step = Step::begin("Verifying the snapshot");
        // The hash at the end is not part of the database.
        let opened = fs::File::options().write(true).open(path);
        let cut = opened.and_then(|file| file.set_len(len).and_then(|()| file.sync_all()));
        cut.with_context(|| format!("truncate {}", path.display()))?;

        // Every row is read, but only the small buckets are kept in memory.
        let db = open::open_db(path, Share::Readers, None).map_err(|why| anyhow!("{why}"))?;
        let small = MemBackend::new();
        let kept = [Bucket::Meta, Bucket::Members, Bucket::MembersRemoved, Bucket::Cluster];
        for op in snapshot::import(&db) {
            let op = op?;
            if kept.contains(&op.bucket()) {
                small.commit(&[op])?;
            }
        }
        let v2 = snapshot::import_v2(&db)?;
        let has_v2 = v2.is_some();
        for op in v2.into_iter().flatten() {
            small.commit(&[op?])?;
        }

        let view = small.read()?;
        let consistent = meta::read_consistent(&*view)?.filter(|(_, term)| term.0 > 0);
        let (RaftIndex(index), term) =
            consistent.context("the snapshot does not record its last applied index and term")?;
        let members = Membership::load(&*view, cluster, 0)?;
        // etcd leaves the v2 keys out, and has none since 3.6.
        ensure!(
            has_v2 || !members.release().has(Capability::V2Api),
            "the peer's snapshot does not include the v2 API keys, which a member requires: try \
             another peer, or remove this member (etcdctl member remove) and add it again with an \
             empty data directory"
        );
        let v2 = has_v2.then(|| v2store::Store::load(&*view)).transpose()?;
        Ok(Received { path: path.to_owned(), index, term: term.0, members, v2 })
    }

    pub(super) fn has_member(&self, id: MemberId) -> bool {
        self.members.member(id).is_some()
    }

    /// Renames the file to the name under which the next start finds it.
    pub(super) fn place(&self, snap_dir: &Path) -> Result<()> {
        let place = snap_dir.join(format!("{:016x}.snap.db", self.index));
        let moved = DbSum::of(&OsFs, &self.path).and_then(|sum| {
            DbSum::forget(&OsFs, &place)?;
            fs::rename(&self.path, &place)?;
            sum.save(&OsFs, &place)
        });
        moved.with_context(|| format!("save the snapshot as {}", place.display()))?;
        sync_dir(snap_dir).map_err(|why| anyhow!("{why}"))
    }

    /// Writes the `.snap` file, the snapshot's WAL record, and a Raft state that covers it.
    pub(super) fn record(&self, wal: &mut Wal, snap_dir: &Path, state: &HardState) -> Result<()> {
        let index = self.index;
        let term = self.term;
        let conf_state = Some(self.members.conf_state());
        let metadata = Some(SnapshotMetadata { conf_state, index, term });
        let data = match &self.v2 {
            Some(v2) => v2.save(&self.members.to_v2_node()).into(),
            None => self.members.to_v2_store().into(),
        };
        Ok(repair::rules::recreate::record(
            wal,
            &OsFs,
            snap_dir,
            &Snapshot { data, metadata },
            state,
        )?)
    }
}
