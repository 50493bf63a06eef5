//! Counts what a member reads from the disk when its backend is far larger than its memory cgroup.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};
use api::etcdserverpb as pb;
use cluster::{
    cluster::{Cluster, Options, READY_LIMIT},
    connection::Connection,
    dataset::{Dataset, key, next_response, watch},
    requests::{delete_request, put_request, range_request},
};

const MEMORY: u64 = 128 << 20;
const KEYS: usize = 16_000;
const VALUE_BYTES: usize = 15_000;
/// The number of keys that a step reads.
const SOME: usize = 400;
/// The threads that all clients depend on.
const SHARED: [&str; 5] = ["client", "node", "apply", "watch", "range"];

/// Returns the bytes that a process has read from the disk, and the part of its [`SHARED`] threads.
fn read_bytes(pid: u32) -> Result<[usize; 2]> {
    let of = |dir: &Path| -> Option<usize> {
        let text = fs::read_to_string(dir.join("io")).ok()?;
        text.lines().find_map(|line| line.strip_prefix("read_bytes: "))?.parse().ok()
    };
    let process = Path::new("/proc").join(pid.to_string());
    let mut shared = Vec::new();
    for thread in fs::read_dir(process.join("task"))?.flatten() {
        let name = fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
        shared.extend(of(&thread.path()).filter(|_| SHARED.iter().any(|it| name.starts_with(it))));
    }
    // Range threads exist only while they have work.
    ensure!(shared.len() >= SHARED.len() - 1, "the threads have other names");
    Ok([of(&process).context("the kernel does not count reads")?, shared.iter().sum()])
}

/// Checks that `work` reads at most the size of so many `values`, and hardly any of it on a shared
/// thread. Returns the bytes.
async fn at_most(
    values: usize,
    pid: u32,
    name: &str,
    work: impl Future<Output = Result<()>>,
) -> Result<usize> {
    // The pages of the program would count too.
    fs::read(format!("/proc/{pid}/exe"))?;
    let before = read_bytes(pid)?;
    work.await?;
    let after = read_bytes(pid)?;
    let [all, shared] = [0, 1].map(|at| after[at].saturating_sub(before[at]));
    println!("{name} read {all} bytes, {shared} of them on shared threads");
    ensure!(all <= values * VALUE_BYTES, "{name} read {all} bytes");
    ensure!(
        shared <= (SOME * VALUE_BYTES / 4).max(all / 10),
        "{name} read {shared} bytes on shared threads"
    );
    Ok(all)
}

#[test]
#[ignore = "needs root and memory cgroups"]
fn reads_take_what_they_return_and_scans_keep_the_working_set() -> Result<()> {
    let options = Options { memory_limit: Some(MEMORY), ..Options::under_test(1)? };
    // No write is repeated, so the request timeout, which grows with this, must outlast any stall.
    let options = options.flag("--election-timeout=20000");
    // The scrub would add its own reads to those of every step.
    let prepare =
        |cluster: &mut Cluster| cluster.member(0).oxetcd_flags.push("--scrub-interval=0".into());
    Cluster::with_prepared(options, prepare, async |cluster| {
        let pid = cluster.member(0).pid().context("the member runs")?;
        let client = &Connection::to(&cluster.server(0), 10 * READY_LIMIT)?;
        let data = Dataset::new(KEYS, VALUE_BYTES);
        data.put(client, 0..KEYS, 0).await?;
        // Each step has keys of its own, from the part that was written first.
        let scattered = |offset| (0..SOME).map(move |at| key(3 * SOME + 16 * at + offset));
        let gets = async || {
            for key in scattered(0) {
                ensure!(
                    client.kv.clone().range(range_request(&key, "")).await?.get_ref().kvs.len()
                        == 1
                );
            }
            Ok(())
        };
        let bytes = at_most(2 * SOME, pid, "gets", gets()).await?;
        ensure!(bytes > SOME * VALUE_BYTES / 2, "the keys were in memory");

        let list = async {
            let range = range_request(&key(2 * SOME), &key(3 * SOME));
            ensure!(client.kv.clone().range(range).await?.get_ref().kvs.len() == SOME);
            Ok(())
        };
        at_most(2 * SOME, pid, "a list", list).await?;

        for (name, offset, prev_kv) in
            [("previous values of puts", 4, true), ("previous values of events", 8, false)]
        {
            let updates = async {
                let mut stream = watch(client, Dataset::watcher(!prev_kv), 1).await?;
                for key in scattered(offset) {
                    let put = client
                        .kv
                        .clone()
                        .put(pb::PutRequest { prev_kv, ..put_request(&key, "") })
                        .await?;
                    let event = next_response(&mut stream).await?.events.remove(0);
                    ensure!(
                        put.into_inner()
                            .prev_kv
                            .or(event.prev_kv)
                            .is_some_and(|it| it.0.len() > VALUE_BYTES)
                    );
                }
                Ok(())
            };
            at_most(2 * SOME, pid, name, updates).await?;
        }

        // The first row of each transaction is in memory, and most of the others are not.
        for first in (0..KEYS).step_by(data.puts_per_txn()) {
            client.kv.clone().range(range_request(&key(first), "")).await?;
        }

        // The watcher cannot skip any of the history, and its only event is this deletion.
        client.kv.clone().delete_range(delete_request(&key(0), "")).await?;
        let revision = client.put("last", "").await?;
        let catch_up = async {
            let create = pb::WatchCreateRequest {
                start_revision: 1,
                filters: vec![pb::watch_create_request::FilterType::Noput as i32],
                ..Dataset::watcher(false)
            };
            next_response(&mut watch(client, create, 1).await?).await.map(drop)
        };
        let pass = KEYS * 5 / 4;
        let bytes = at_most(pass, pid, "a watcher", catch_up).await?;
        ensure!(bytes > KEYS * VALUE_BYTES / 4, "the watcher has skipped the history");

        at_most(pass, pid, "a hash", async { Ok(client.hash_kv(0).await.map(drop)?) }).await?;
        let compaction = pb::CompactionRequest { revision, physical: true };
        at_most(pass, pid, "a compaction", async {
            Ok(client.kv.clone().compact(compaction).await.map(drop)?)
        })
        .await?;
        let snapshot = async {
            let mut chunks =
                client.maintenance.clone().snapshot(pb::SnapshotRequest {}).await?.into_inner();
            while chunks.message().await?.is_some() {}
            Ok(())
        };
        at_most(2 * pass, pid, "a snapshot", snapshot).await?;
        at_most(SOME / 4, pid, "the gets after the scans", gets()).await?;
        let defragment = async {
            Ok(client.maintenance.clone().defragment(pb::DefragmentRequest {}).await.map(drop)?)
        };
        at_most(pass, pid, "a defragmentation", defragment).await.map(drop)
    })
}
