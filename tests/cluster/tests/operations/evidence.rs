//! Tests that the audit log is reliable evidence: it records what actually happened, and marks its
//! own gaps.

use std::{
    fs::{self, File},
    io::{Read, Seek, SeekFrom},
    os::unix::fs::FileExt,
    path::Path,
};

use anyhow::{Context, Result, ensure};
use api::{
    etcdserverpb::{self as pb, TxnRequest},
    oxetcdpb::{WritersRequest, usage_client::UsageClient},
};
use cluster::{
    cluster::{Cluster, Options, READY_LIMIT, patiently},
    requests::{delete, nested, success},
};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::{Value, json};

use super::{
    Ctl,
    audit::{count, records},
    measured, options,
    usage::channel,
};

fn audited(members: usize, path: &Path) -> Result<Options> {
    Ok(options(members)?.flag(&format!("--audit-log-path={}", path.display())))
}

/// Waits for a record that has all fields of `expected`, and returns its revision.
async fn recorded(path: &Path, expected: Value) -> Result<i64> {
    let look = async || {
        let all = records(path)?;
        let found = all.chunks(1).find(|it| count(it, &expected) == 1);
        let found = found.with_context(|| format!("no record has {expected}: {all:#?}"))?;
        Ok(found[0]["revision"].as_i64().unwrap_or(0))
    };
    patiently(look).await
}

async fn writer(cluster: &mut Cluster, slot: usize, revision: i64) -> Result<String> {
    let request = WritersRequest { revisions: vec![revision] };
    let found = UsageClient::new(channel(cluster, slot)?).writers(request).await?.into_inner();
    let writer = found.writers.first().context("the revision has no writer")?;
    Ok(format!("{} {}", writer.client, writer.method))
}

#[test]
fn records_have_the_branches_that_were_taken_and_the_keys_of_leases() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("audit.log");
    Cluster::with(audited(1, &path)?.flag("--audit-log-prefixes=/a/"), async |cluster| {
        let mut c = cluster.connection(0);
        c.put("/a/old", "").await?;
        let taken = success(vec![delete("/a/old", ""), delete("/a/none", "")]);
        let txn = success(vec![nested(TxnRequest { failure: vec![delete("/a/x", "")], ..taken })]);
        let revision = c.kv.txn(txn).await?.into_inner().header.context("a header")?.revision;
        let taken = [("/a/old", 1), ("/a/none", 0)]
            .map(|(key, deleted)| json!({"op": "delete", "key": key, "deleted": deleted}));
        recorded(&path, json!({"method": "KV/Txn", "revision": revision})).await?;
        ensure!(count(&records(&path)?, &json!({"keys": taken, "deleted": 1})) == 1);

        for (id, method) in [(26, "Lease/LeaseRevoke"), (27, "Lease/Expire")] {
            let key = format!("/a/{id}");
            let put = pb::PutRequest { key: key.clone().into(), lease: id, ..Default::default() };
            let grant = pb::LeaseGrantRequest { id, ttl: if id == 26 { 600 } else { 2 } };
            // The short lease may expire before the put.
            let attach = async || {
                c.lease.lease_grant(grant).await?;
                Ok(c.kv.put(put.clone()).await.map(drop)?)
            };
            patiently(attach).await?;
            if id == 26 {
                c.lease.lease_revoke(pb::LeaseRevokeRequest { id }).await?;
            }
            let lease = format!("{id:x}");
            recorded(&path, json!({"keys": [{"op": "put", "key": key, "lease": lease}]})).await?;
            let keys = json!([{"op": "delete", "key": key}]);
            let deletion = json!({"method": method, "lease": lease, "keys": keys, "deleted": 1});
            let writer = writer(cluster, 0, recorded(&path, deletion).await?).await?;
            let kind = if id == 26 { "addr:" } else { "member:" };
            ensure!(writer.starts_with(kind) && writer.ends_with(method), "{writer}");
        }
        Ok(())
    })
}

#[test]
fn a_write_whose_client_has_left_is_attributed_when_it_is_applied() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("audit.log");
    Cluster::with(audited(2, &path)?.steady().flag("--enable-v2"), async |cluster| {
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let c = cluster.connection(leader);
        let address = cluster.server(leader).address;
        cluster.member(1 - leader).pause()?;
        let addresses = [address];
        tokio::select! {
            ended = c.put("/hidden", "") => ensure!(ended.is_err(), "a put needs a quorum"),
            pending = measured(&addresses, &["etcd_server_proposals_pending 1"]) => pending?,
        }
        recorded(&path, json!({"method": "KV/Put", "uncertain": true})).await?;
        let abandon_v2 = async || {
            let put = cluster::http::ask(&addresses[0], "PUT /v2/keys/hidden", &[], "");
            let _abandoned = tokio::time::timeout(std::time::Duration::from_millis(300), put).await;
            ensure!(count(&records(&path)?, &json!({"method": "v2/PUT", "uncertain": true})) > 0);
            Ok(())
        };
        patiently(abandon_v2).await?;
        cluster.member(1 - leader).resume()?;
        let keys = json!([{"op": "put", "key": "/hidden"}]);
        let applied = json!({"method": "Audit/Applied", "request": "KV/Put", "keys": keys});
        let revision = recorded(&path, applied).await?;
        ensure!(writer(cluster, leader, revision).await? == "addr:127.0.0.1 KV/Put");
        Ok(())
    })
}

#[test]
fn unauthenticated_calls_are_counted_and_add_few_audit_records() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("audit.log");
    Cluster::with(audited(1, &path)?.flag("--bcrypt-cost=4"), async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let mut c = cluster.connection(0);
        for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
            ctl.prints(line, 0, &[]).await?;
        }
        let txn = success(vec![delete(&"\x01".repeat(1024), ""); 4]);
        for _ in 0..200 {
            ensure!(c.kv.txn(txn.clone()).await.is_err());
        }
        ctl.prints("put /after v --user=root:pw", 0, &[]).await?;
        cluster.member(0).terminate().await?;
        let all = records(&path)?;
        let bytes = fs::metadata(&path)?.len();
        ensure!(bytes < 128 << 10, "the log has {bytes} bytes");
        let counts = all.iter().filter(|it| it["request"] == "KV/Txn");
        let suppressed: u64 = counts.filter_map(|it| it["suppressed"].as_u64()).sum();
        ensure!(count(&all, &json!({"method": "KV/Txn"})) + suppressed as usize == 200);
        ensure!(count(&all, &json!({"method": "KV/Put", "client": "user:root"})) >= 1);
        ensure!(count(&all, &json!({"method": "Auth/Authenticate", "code": "OK"})) >= 1);
        Ok(())
    })
}

/// The logs begin with a hole of this size, so that a limit on the size of files affects only them.
const HOLE: u64 = 1 << 30;

/// Returns the lines after the hole. Each must be complete JSON.
fn whole_lines(path: &Path) -> Result<Vec<Value>> {
    let mut file = File::open(path)?;
    let mut text = String::new();
    file.seek(SeekFrom::Start(HOLE))?;
    file.read_to_string(&mut text)?;
    let parse = |line| serde_json::from_str(line).with_context(|| format!("a broken line: {line}"));
    text.lines().map(parse).collect()
}

#[test]
fn after_a_full_disk_or_a_crash_every_line_is_whole_and_the_gap_is_marked() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [audit, server] = ["audit.log", "server.log"].map(|name| dir.path().join(name));
    for path in [&audit, &server] {
        File::create(path)?.write_all_at(b"\n", HOLE - 1)?;
    }
    let options = audited(1, &audit)?
        .flag(r#"--audit-log-rotation-config-json={"maxsize":9999}"#)
        .flag(&format!("--log-outputs=stderr,{}", server.display()));
    Cluster::with(options, async |cluster| {
        // The disk has space for the first bytes of a line of the server log, and of a long record.
        let end = fs::metadata(&server)?.len() + 10;
        let pid = Pid::from_raw(cluster.member(0).pid().context("a process")?.try_into()?);
        prlimit(pid, Resource::Fsize, Rlimit { current: Some(end), maximum: Some(end) })?;
        let long = success(vec![delete(&"k".repeat(1000), ""); 128]);
        cluster.connection(0).kv.txn(long).await?;
        cluster.connection(0).put("/lost", "").await?;
        measured(&[cluster.server(0).address], &["oxetcd_audit_failing 1"]).await?;
        cluster.member(0).terminate().await?;
        whole_lines(&server)?;

        let earlier = whole_lines(&audit)?.len();
        cluster.restart(0).await?;
        cluster.member(0).terminate().await?;
        cluster.restart(0).await?;
        cluster.member(0).kill();
        let file = File::options().write(true).open(&audit)?;
        file.write_all_at(br#"{"time":"20"#, file.metadata()?.len())?;
        cluster.restart(0).await?;
        cluster.member(0).kill();
        cluster.restart(0).await?;
        let all = whole_lines(&audit)?;
        let gaps = all[earlier..].iter().filter(|it| it["method"] == "Audit/Dropped");
        let gaps: Value = gaps.map(|it| json!([it["dropped"], it["at_least"]])).collect();
        ensure!(gaps == json!([[2, null], [0, true], [0, true]]), "{gaps}");
        Ok(())
    })
}
