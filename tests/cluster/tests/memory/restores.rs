//! A member restores its backup and its snapshot within the memory in which it wrote them.

use std::ops::Range;

use anyhow::{Context, Result, ensure};
use api::{etcdserverpb as pb, kv::RawKeyValue};
use cluster::{
    age::Age,
    backup::is_shipped,
    binary::Binary,
    cluster::{Cluster, Options, until},
    connection::Connection,
    dataset::key,
    measure::noise,
    requests::{delete_request, put_op, put_request, range_request, success},
};

use super::{PATIENCE, survive};

const LIMIT: u64 = 64 << 20;
/// The variable that selects all shapes, which take an unoptimized member too long.
const ALL_SHAPES: &str = "OXETCD_LARGE_RESTORES";
const SECRET_KEY: &str =
    include_str!("../../../../crates/recovery/object-storage/src/envelope/testdata/key.txt");

/// What a backup holds.
#[derive(Clone, Copy, Debug)]
struct Shape {
    value_bytes: usize,
    keys_in_full_backup: usize,
    keys_in_segments: usize,
    /// The old versions in the full backup. The segments delete their keys and compact them.
    versions: usize,
    is_encrypted: bool,
}

fn shapes() -> Vec<Shape> {
    let shape = |value_bytes, keys_in_full_backup, keys_in_segments, versions| Shape {
        value_bytes,
        keys_in_full_backup,
        keys_in_segments,
        versions,
        is_encrypted: false,
    };
    if std::env::var_os(ALL_SHAPES).is_none() {
        return vec![shape(100_000, 500, 300, 2000)];
    }
    vec![
        shape(3000, 50_000, 0, 0),
        shape(100_000, 1000, 1000, 0),
        shape(1_000_000, 100, 100, 0),
        Shape { is_encrypted: true, ..shape(1_000_000, 100, 100, 0) },
        shape(4, 50_000, 50_000, 0),
        shape(3000, 1000, 1000, 1_000_000),
    ]
}

async fn etcdctl(cluster: &mut Cluster, words: &str) -> Result<()> {
    let words = format!("etcdctl {words} --command-timeout={}s", PATIENCE.as_secs());
    let output = cluster.tool(&Binary::under_test()?, &words, &cluster.client_flags(&[0])).await;
    survive(cluster, async { output?.success().map(drop) }).await
}

/// Puts values that have nothing in common, so that the backup is as large as the data.
async fn put(connection: &Connection, numbers: Range<usize>, value_bytes: usize) -> Result<()> {
    for numbers in Vec::from_iter(numbers).chunks((1_000_000 / value_bytes).min(128)) {
        let puts = numbers.iter().map(|it| put_op(put_request(&key(*it), noise(value_bytes))));
        connection.kv.clone().txn(success(puts.collect())).await?;
    }
    Ok(())
}

async fn list(cluster: &mut Cluster) -> Result<Vec<RawKeyValue>> {
    let mut kv = Connection::to(&cluster.server(0), PATIENCE)?.kv;
    survive(cluster, async { Ok(kv.range(range_request("a", "z")).await?.into_inner().kvs) }).await
}

/// Writes the data, and waits until the backup has all of it.
async fn back_up(cluster: &mut Cluster, shape: Shape) -> Result<()> {
    let Shape { value_bytes, keys_in_full_backup: first, keys_in_segments, .. } = shape;
    let mut connection = Connection::to(&cluster.server(0), PATIENCE)?;
    let age = Age { versions: shape.versions, kept: "j/", deleted: "j/deleted/" };
    survive(cluster, age.write(&connection)).await?;
    survive(cluster, put(&connection, 0..first, value_bytes)).await?;
    etcdctl(cluster, "backup now").await?;

    let rest = async {
        put(&connection, first..first + keys_in_segments, value_bytes).await?;
        connection.kv.delete_range(delete_request("j", "k")).await?;
        let revision = connection.put("other", "").await?;
        connection.kv.compact(pb::CompactionRequest { revision, physical: false }).await?;
        Ok(connection.put("last", "written").await?)
    };
    survive(cluster, rest).await?;

    // A member that shuts down uploads the entries that its metrics do not show yet.
    until(async || is_shipped(cluster).await, PATIENCE).await
}

/// Replaces the member with one that restores `source`, and checks its keys.
async fn restore(cluster: &mut Cluster, source: &str, data: &[RawKeyValue]) -> Result<()> {
    cluster.member(0).terminate().await?;
    cluster.member(0).wipe()?;
    cluster.member(0).once.push(format!("--restore-from={source}"));
    cluster.member(0).start()?;
    cluster.wait_ready(PATIENCE).await?;

    ensure!(list(cluster).await? == data, "the restored keys differ");
    Ok(())
}

fn back_up_and_restore(shape: Shape) -> Result<()> {
    let options = Options::under_test(1)?.flag("--auto-membership");
    let prepare = |cluster: &mut Cluster| {
        let key = cluster.directory.join("key");
        std::fs::write(&key, SECRET_KEY).expect("the directory is writable");
        let mut flags = vec![format!("--backup-url=file://{}/backup", cluster.directory.display())];
        if shape.is_encrypted {
            flags.push(format!("--backup-encryption-key={}", key.display()));
        }
        cluster.member(0).oxetcd_flags = flags;
    };

    Cluster::with_prepared(Options { memory_limit: Some(LIMIT), ..options }, prepare, async |it| {
        let snapshot = it.directory.join("snapshot").display().to_string();
        back_up(it, shape).await.context("back up")?;
        etcdctl(it, &format!("snapshot save {snapshot}")).await?;
        let data = list(it).await?;
        ensure!(data.len() == shape.keys_in_full_backup + shape.keys_in_segments + 2);

        restore(it, "latest", &data).await.context("restore the backup")?;
        it.member(0).oxetcd_flags.clear();
        restore(it, &snapshot, &data).await.context("restore the snapshot")
    })
}

#[test]
#[ignore = "needs root and memory cgroups and disk space"]
fn a_member_restores_within_the_memory_in_which_it_ran() -> Result<()> {
    let run = |shape| back_up_and_restore(shape).with_context(|| format!("{shape:?}"));
    shapes().into_iter().try_for_each(run)
}
