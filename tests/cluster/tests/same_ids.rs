//! Restores members as etcd's tool does, under the IDs that they were founded with.

use std::{fs, path::Path};

use anyhow::{Context, Result, anyhow};
use backend::bbolt::Db;
use cluster::cluster::Cluster;
use restore::{
    Reporter,
    create::{self, NewData, NewFiles},
    snapshot,
};

/// Replaces a member's data directory with a restored one, and leaves the member stopped.
pub(crate) fn restore_with_same_ids(cluster: &mut Cluster, slot: usize, file: &Path) -> Result<()> {
    let member = cluster.member(slot);
    member.kill();
    fs::remove_dir_all(member.data_dir())?;
    let snap_dir = &member.data_dir().join("member/snap");
    let wal_dir = &member.data_dir().join("member/wal");
    fs::create_dir_all(snap_dir)?;

    let flags = member.arguments()?;
    let flag = |name| flags.iter().find_map(|it| it.strip_prefix(name)).context(name);
    let listed = flag("--initial-cluster=")?;
    let token = flag("--initial-cluster-token=")?;
    let name = &member.name();
    let reporter = Reporter::SILENT;

    let write = || {
        let cluster = &create::cluster(name, member.peer_url(), listed, token)?;
        let db = Db::open(snapshot::verified(snapshot::open(file)?, file, false, reporter)?)?;
        let data = NewData::check(&db, cluster, None::<fn(i64) -> i64>)?;
        data.write(&NewFiles { name, cluster, snap_dir, wal_dir, reporter }, None)
    };
    write().map_err(|failure| anyhow!("{failure}"))
}
