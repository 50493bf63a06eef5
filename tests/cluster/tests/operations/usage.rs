//! Quotas by prefix, and `etcdctl top`.

use anyhow::{Context, Result, ensure};
use api::{
    etcdserverpb::{
        AlarmRequest, CompactionRequest, Compare, LeaseGrantRequest, PutRequest, RequestOp,
        TxnRequest, WatchCreateRequest,
    },
    oxetcdpb::{TopRequest, WatchersRequest, WritersRequest, usage_client::UsageClient},
};
use cluster::{
    advice::Shell,
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, patiently},
    connection::Connection,
    requests::{self, put_op, put_request, watch_request},
};
use tonic::transport::{Channel, Endpoint};

use super::{Ctl, add_learner, logged, measured, options};

/// Returns a channel to a member, for the services that `Connection` does not have.
pub(crate) fn channel(cluster: &Cluster, slot: usize) -> Result<Channel> {
    Ok(Endpoint::from_shared(format!("http://{}", cluster.server(slot).address))?.connect_lazy())
}

pub(crate) fn is_full(status: &tonic::Status) -> bool {
    status.code() == tonic::Code::ResourceExhausted
        && status.message() == "etcdserver: mvcc: database space exceeded"
}

/// Rewrites one key with 1,000 bytes until that is rejected, and returns how often it succeeded.
pub(crate) async fn fill(connection: &Connection, key: &str) -> Result<usize> {
    for count in 0..100 {
        match connection.put(key, &"v".repeat(1000)).await {
            Err(status) if is_full(&status) => return Ok(count),
            result => drop(result?),
        }
    }
    anyhow::bail!("the puts to {key} were never rejected")
}

/// Waits until a member rejects a put to `key` that would fit in an empty prefix.
async fn rejects(cluster: &mut Cluster, slot: usize, key: &str) -> Result<()> {
    Ctl::at(cluster, slot)?.prints("quota list", 0, &["/events/ uses 9.4 kB of 10 kB"]).await?;
    ensure!(fill(&cluster.connection(slot), key).await? == 0);
    Ok(())
}

fn txn(op: RequestOp) -> TxnRequest {
    let compare = vec![Compare { key: "/absent".into(), ..Compare::default() }];
    TxnRequest { compare, success: vec![op], failure: Vec::new() }
}

#[test]
fn a_full_prefix_rejects_only_its_own_puts_until_it_is_compacted() -> Result<()> {
    Cluster::with(options(1)?.flag("--quota-prefixes=/t/*/=5kB,/t/big/=20kB"), async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let mut c = cluster.connection(0);
        ctl.prints("quota list", 0, &["/t/*/ uses 0 B of 5.0 kB (0%): ok, set by flag"]).await?;
        let filled =
            [fill(&c, "/t/a/k").await?, fill(&c, "/t/b/k").await?, fill(&c, "/t/big/k").await?];
        ensure!(filled == [4, 4, 19], "{filled:?}");
        let nested = txn(requests::nested(txn(put_op(put_request("/t/a/x", vec![0; 1000])))));
        ensure!(c.kv.txn(nested).await.is_err_and(|status| is_full(&status)));
        c.put("/other", &"v".repeat(50_000)).await?;
        ensure!(c.maintenance.alarm(AlarmRequest::default()).await?.into_inner().alarms.is_empty());
        ctl.prints("doctor", 10, &["puts under /t/a/ are rejected", "quota set /t/a/ 10000"])
            .await?;
        let series =
            [r#"oxetcd_prefix_quota_bytes{prefix="/t/*/"} 5000"#, "quota_rejections_total 4"];
        measured(&[cluster.server(0).address], &series).await?;
        logged(cluster, &["rejecting writes that exceed a prefix quota", "/t/b/"]).await?;
        ctl.prints("quota set /t/big/ 40kB", 0, &["/t/big/ uses"]).await?;
        ctl.prints("quota list", 0, &["rejecting, set by flag", "ok, set by etcdctl"]).await?;
        ctl.prints("quota remove /t/big/", 0, &["set by flag"]).await?;

        let deleted = c.kv.txn(txn(requests::delete("/t/a/k", ""))).await?.into_inner();
        ensure!(deleted.succeeded && fill(&c, "/t/a/k").await? == 0, "history still counts");
        let revision = c.put("/other", "").await?;
        c.kv.compact(CompactionRequest { revision, physical: true }).await?;
        let findings = String::from_utf8(ctl.run("doctor", &[]).await?.stdout)?;
        ensure!(findings.contains("refused") && !findings.contains("under /t/a/"), "{findings}");
        ensure!([fill(&c, "/t/a/k").await?, fill(&c, "/t/b/k").await?] == [4, 3]);

        let mut flood = tokio::task::JoinSet::new();
        for _ in 0..40 {
            let c = c.clone();
            flood.spawn(async move { c.put("/t/flood/k", &"v".repeat(1000)).await.is_ok() });
        }
        let accepted = flood.join_all().await.into_iter().filter(|is_ok| *is_ok).count();
        ensure!((1..=4).contains(&accepted), "writes in flight count: {accepted}");
        c.put("/t/copy/k", &"v".repeat(3000)).await?;
        let again = PutRequest { ignore_value: true, ..put_request("/t/copy/k", "") };
        ensure!(c.kv.put(again).await.is_err_and(|status| is_full(&status)));

        ctl.prints("quota set /t/a 1x", 128, &["not a valid size"]).await?;
        ctl.prints("quota set /t/* 1", 1, &["whole path segment"]).await?;
        ctl.prints("quota remove /t/big/", 1, &["set it to 0"]).await?;
        ctl.prints("quota set /t/a/ 0", 0, &["unlimited, set by etcdctl"]).await?;
        c.put("/t/a/k", &"v".repeat(50_000)).await?;
        ctl.prints("quota remove /t/a/", 0, &["Removed"]).await?;
        ensure!(fill(&c, "/t/a/k").await? == 0);
        Ok(())
    })
}

#[test]
fn a_quota_set_at_run_time_counts_existing_data_and_survives_restarts_and_snapshots() -> Result<()>
{
    let mut options = options(1)?.spare(1);
    options.flags.extend(Binary::under_test()?.short_log_flags(5, 1));
    Cluster::with(options, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let c = cluster.connection(0);
        for _ in 0..9 {
            c.put("/events/k", &"v".repeat(990)).await?;
        }
        ctl.prints("quota set /events/ 10kB", 0, &["/events/ uses"]).await?;
        rejects(cluster, 0, "/events/new").await?;
        cluster.restart(0).await?;
        rejects(cluster, 0, "/events/new").await?;
        let c = cluster.connection(0);
        for _ in 0..thresholds::LOG_TRIM_ENTRIES {
            c.put("/other", "").await?;
        }
        cluster.trim_raft_logs(None).await?;
        add_learner(cluster, 1).await?;
        cluster.member(1).start()?;
        cluster.promote(1, READY_LIMIT).await?;
        logged(cluster, &["applied snapshot"]).await?;
        ctl.prints("doctor", 10, &["/events/"]).await?;
        Ctl::at(cluster, 1)?.prints("get /other", 0, &[]).await?;
        rejects(cluster, 1, "/events/new").await?;
        let top = ctl.remedy("prefix-full").await?.follow("").await?;
        ensure!(top.contains("REFUSED CLIENT") && top.contains("addr:127.0.0.1"), "{top}");
        ctl.prints("put /events/new v", 0, &["OK"]).await?;
        cluster.member(1).kill();
        let texts = ["1 of 2 members", "is not included (unreachable)", "/events/"];
        ctl.prints("top --command-timeout=3s", 0, &texts).await
    })
}

#[test]
#[ignore = "needs etcd"]
fn members_that_run_etcd_ignore_quotas_and_are_listed_as_such() -> Result<()> {
    let binaries = vec![Binary::under_test()?, Binary::reference()?];
    Cluster::with(Options { binaries, ..options(2)?.steady() }, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        Ctl::at(cluster, 1)?.prints("quota set /events/ 5kB", 1, &["it is etcd"]).await?;
        ctl.prints("quota set /events/ 5kB", 0, &["ok, set by etcdctl", "does not enforce quotas"])
            .await?;
        ensure!(fill(&cluster.connection(0), "/events/k").await? == 4);
        cluster.connection(1).put("/events/k", &"v".repeat(5000)).await?;
        cluster.wait_equal(READY_LIMIT).await?;
        let texts = ["1 of 2 members", "(not-supported): it runs etcd", "9.3 kB"];
        Ctl::at(cluster, 1)?.prints("top", 0, &texts).await
    })
}

#[test]
fn top_attributes_load_watchers_leases_and_writes_and_requires_root() -> Result<()> {
    let options = options(1)?.flag("--warning-unary-request-duration=1ns").flag("--bcrypt-cost=4");
    Cluster::with(options, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let mut c = cluster.connection(0);
        let mut usage = UsageClient::new(channel(cluster, 0)?);
        let create = WatchCreateRequest { key: "/registry/pods/a".into(), ..Default::default() };
        let mut events =
            c.watch.watch(tokio_stream::iter([watch_request(create)])).await?.into_inner();
        events.message().await?;
        let lease =
            c.lease.lease_grant(LeaseGrantRequest { ttl: 600, id: 7 }).await?.into_inner().id;
        let put = PutRequest { key: "/registry/pods/a".into(), lease, ..Default::default() };
        let revision = c.kv.put(put).await?.into_inner().header.context("a header")?.revision;
        events.message().await?;

        // Each attempt has a prefix of its own, because a busy machine may take longer than the
        // window.
        let mut attempt = 0;
        let exact = async || {
            attempt += 1;
            let prefix = format!("/load/{attempt}/");
            for number in 0..20 {
                c.put(&format!("{prefix}{number}"), &"v".repeat(500)).await?;
            }
            let top = usage.top(TopRequest {}).await?.into_inner();
            let of =
                |name: &str| top.prefixes.iter().find(|it| it.name == name).context("a prefix");
            let load = of(&prefix)?;
            let pods = of("/registry/pods/")?;
            ensure!(load.requests == 20 && (10_000..12_000).contains(&load.bytes), "{load:?}");
            ensure!((pods.watchers, pods.leases) == (1, 1), "{pods:?}");
            let client = &top.clients[0];
            ensure!(client.name == "addr:127.0.0.1" && (client.watchers, client.leases) == (1, 1));
            ensure!(top.slow[0].method == "KV/Put" && top.slow[0].key == format!("{prefix}19"));
            let sizes = top.sizes.context("sizes")?.prefixes;
            ensure!(sizes.iter().any(|it| it.prefix == prefix && it.versions == 20), "{sizes:?}");
            Ok(())
        };
        patiently(exact).await?;
        let watchers = usage.watchers(WatchersRequest::default()).await?.into_inner().watchers;
        ensure!(watchers[0].client == "addr:127.0.0.1" && watchers[0].key == "/registry/pods/a");
        let writers = usage.writers(WritersRequest { revisions: vec![1, revision] }).await?;
        let writers: Vec<_> =
            writers.get_ref().writers.iter().map(|it| (it.revision, &*it.method)).collect();
        ensure!(writers == [(revision, "KV/Put")], "{writers:?}");

        c.put("/\x1b[2J\n/x/y", "").await?;
        ctl.prints("top --limit=99", 0, &["1 of 1 members", r"/\x1b[2J\n/x/", "SLOW REQUEST"])
            .await?;
        let first = r#""prefixes":[{"name":"/registry/pods/""#;
        ctl.prints("top -w json --sort-by=leases", 0, &[first]).await?;
        ctl.prints("quota set /full/ 1", 0, &[]).await?;
        ensure!(fill(&c, "/full/k").await? == 0);
        for line in ["user add root:r", "user add u:u", "user grant-role root root", "auth enable"]
        {
            ctl.prints(line, 0, &[]).await?;
        }
        ctl.prints("top --user=u:u", 1, &["permission denied", "root role"]).await?;
        ctl.prints("quota set /a 1 --user=u:u", 1, &["permission denied"]).await?;
        ctl.prints("quota set /a 1 --user=root:r", 0, &[]).await?;
        ctl.prints("put /a v --user=u:u", 1, &["permission denied"]).await?;
        ctl.prints("quota list", 1, &["user name is empty"]).await?;
        ensure!(usage.watchers(WatchersRequest::default()).await.is_err());
        ensure!(usage.writers(WritersRequest::default()).await.is_err());
        ctl.prints("top --user=root:r", 0, &["user:root"]).await?;

        // The doctor names the client that was refused last, and its command lists the other one
        // too.
        ctl.prints("put /full/k v --user=root:r", 1, &["database space exceeded"]).await?;
        let mut shell = Shell::new()?;
        shell.environment.push(("ETCDCTL_USER".to_owned(), "root:r".to_owned()));
        let doctor = shell.run(&format!("etcdctl doctor {}", ctl.1.join(" ")), "").await?.stdout;
        let finding = doctor.lines().find(|line| line.contains("lists other clients"));
        let top = shell.follow(finding.context("no refusals")?, " top").await?.success()?.stdout;
        for client in ["user:root", "addr:127.0.0.1"] {
            let is_refused = |line: &str| line.split_whitespace().take(2).eq([client, "quota"]);
            ensure!(top.lines().any(is_refused), "{top}");
        }
        Ok(())
    })
}
