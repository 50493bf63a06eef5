//! Tests one oxetcd member in a cluster with two real etcd members: `cargo run -p cluster --bin
//! mixed`.
//!
//! The etcd members start first, and oxetcd then joins them. If a step fails, the reason is printed
//! and the next step still runs.

#![forbid(unsafe_code)]

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use api::etcdserverpb as pb;
use clap::Parser;
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, until},
    connection::Connection,
    requests::{delete_request, put_op, put_request, success},
};

/// A cluster of two members of etcd and one of oxetcd.
#[derive(Parser)]
struct Arguments {
    /// What the first two run: `etcd`, `oxetcd` or the path of a real etcd from 3.5 to 3.7.
    #[arg(long, default_value = "etcd")]
    others: String,
    /// What is added.
    #[arg(long, default_value = "oxetcd")]
    joining: String,
    /// Prints the ends of all logs when a step fails.
    #[arg(long)]
    logs: bool,
}

/// The slot of the oxetcd member.
const OURS: usize = 2;
/// The slot for a learner.
const LEARNER: usize = 3;
/// The values of `--snapshot-count` and `--snapshot-catchup-entries`.
const SNAPSHOT: (u64, u64) = (200, 50);

/// How long a membership change is retried.
const CHANGE_LIMIT: Duration = Duration::from_secs(30);

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let others = match arguments.others.as_str() {
        "oxetcd" => Binary::under_test()?,
        etcd => Binary::named(etcd)?.into_reference()?,
    };
    let joining = Binary::named(&arguments.joining)?;
    let mut options = Options::of(others.clone(), 2).spare(2);
    options.binaries = vec![others.clone(), others.clone(), joining.clone(), others.clone()];
    // oxetcd understands the older names too.
    options.flags = others.short_log_flags(SNAPSHOT.0, SNAPSHOT.1);
    println!(
        "mixed: two members of {}, joined by one of {}",
        others.describe(),
        joining.describe()
    );
    let failed = Cluster::with(options, async move |cluster| {
        let mut run = Run { cluster, failed: 0, logs: arguments.logs };
        run.all().await;
        Ok(run.failed)
    })?;
    println!(
        "{}",
        if failed == 0 { "everything works".into() } else { format!("{failed} steps failed") }
    );
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

struct Run<'a> {
    cluster: &'a mut Cluster,
    failed: usize,
    logs: bool,
}

/// Runs one step and prints its result.
macro_rules! step {
    ($run:ident, $name:literal, $step:expr) => {{
        let began = Instant::now();
        let result: Result<()> = $step.await;
        $run.report($name, began, result).await;
    }};
}

impl Run<'_> {
    async fn all(&mut self) {
        step!(self, "member add, start as existing", self.join());
        step!(self, "log replication; equal HashKV", self.replication());
        step!(self, "its name and URLs are in everyone's member list", self.attributes());
        step!(self, "writes and linearizable reads through it", self.through_us());
        step!(self, "leases through it: grant, keep alive, revoke", self.leases());
        step!(self, "transactions, deletions, compaction; equal HashKV", self.transactions());
        step!(self, "its vote: an etcd becomes leader with it", self.vote());
        step!(self, "move-leader to it; it leads", self.lead_by(OURS));
        step!(self, "etcd follows it: writes at every member", self.led_by_us());
        step!(self, "leases while it leads", self.leases());
        step!(self, "a snapshot from it to etcd", self.snapshot(OURS, 0));
        step!(self, "move-leader away from it", self.lead_by(0));
        step!(self, "a snapshot from etcd to it", self.snapshot(0, OURS));
        step!(self, "it starts again from its directory", self.restart());
        step!(self, "a learner added through it, promoted, removed", self.learner());
        step!(self, "it leads, is killed, comes back", self.killed());
        step!(self, "all killed, all back; equal HashKV", self.all_killed());
        step!(self, "it is removed and ends by itself", self.removed());
    }

    async fn report(&mut self, name: &str, began: Instant, result: Result<()>) {
        let took = began.elapsed();
        match result {
            Ok(()) => println!("  works    {name} ({took:.1?})"),
            Err(error) => {
                self.failed += 1;
                println!("  FAILS    {name} ({took:.1?}): {error:#}");
                if self.logs {
                    self.cluster.print_logs();
                }
            }
        }
        for crash in self.cluster.crashes() {
            self.failed += 1;
            println!("  CRASHED  {crash}");
        }
        for slot in self.cluster.configured() {
            let member = self.cluster.member(slot);
            if !member.is_running()
                && let Err(error) = member.start()
            {
                println!("  member {slot} cannot be started: {error:#}");
            }
        }
        if let Err(error) = self.cluster.wait_ready(Duration::from_secs(20)).await {
            println!("  not all members serve: {error:#}");
        }
    }

    fn ours(&self) -> Connection {
        self.cluster.connection(OURS)
    }

    async fn put(&self, slot: usize, key: &str, value: &str) -> Result<()> {
        let connection = self.cluster.connection(slot);
        let put = until(async || Ok(connection.put(key, value).await?), Duration::from_secs(20));
        put.await.map(drop).with_context(|| format!("put at {slot}"))
    }

    async fn equal(&self) -> Result<()> {
        self.cluster.wait_equal(Duration::from_secs(20)).await?;
        Ok(())
    }

    async fn join(&mut self) -> Result<()> {
        for i in 0..20 {
            self.put(0, &format!("before/{i}"), "value").await?;
        }
        let change = async || self.cluster.add(OURS, false).await;
        until(change, CHANGE_LIMIT).await.context("member add")?;
        self.cluster.start(OURS).await
    }

    async fn replication(&mut self) -> Result<()> {
        self.put(0, "replicated", "1").await?;
        self.equal().await?;
        let read = self.ours().get("replicated", true).await?;
        ensure!(read.as_deref() == Some("1"), "read {read:?}");
        let read = self.ours().get("before/19", true).await?;
        ensure!(read.as_deref() == Some("value"), "from before it joined: {read:?}");
        Ok(())
    }

    async fn attributes(&mut self) -> Result<()> {
        let name = self.cluster.member(OURS).name();
        let url = self.cluster.member(OURS).client_url().to_owned();
        let mut lists = Vec::new();
        for slot in self.cluster.running() {
            let mut members = self.cluster.connection(slot).members().await?;
            members.sort_by_key(|member| member.id);
            let found = members.iter().any(|m| m.name == name && m.client_urls.contains(&url));
            ensure!(found, "member {slot} lists {members:?}");
            lists.push(members);
        }
        ensure!(lists.windows(2).all(|pair| pair[0] == pair[1]), "lists differ: {lists:?}");
        Ok(())
    }

    async fn through_us(&mut self) -> Result<()> {
        for i in 0..50 {
            self.put(OURS, &format!("through/{i}"), &i.to_string()).await?;
            let read = self.ours().get(&format!("through/{i}"), false).await?;
            ensure!(read == Some(i.to_string()), "read {read:?}");
        }
        self.equal().await
    }

    async fn leases(&mut self) -> Result<()> {
        let mut lease = self.ours().lease;
        let granted = lease.lease_grant(pb::LeaseGrantRequest { ttl: 30, id: 0 }).await?;
        let id = granted.into_inner().id;
        for slot in [0, 1, OURS] {
            let ttl = self.cluster.connection(slot).renew(id).await?;
            ensure!(ttl == 30, "renewed at {slot} for {ttl} s");
            let mut lease = self.cluster.connection(slot).lease;
            let request = pb::LeaseTimeToLiveRequest { id, keys: true };
            let response = lease.lease_time_to_live(request).await?.into_inner();
            ensure!(response.granted_ttl == 30, "asked at {slot}: {response:?}");
        }
        let request = pb::PutRequest { lease: id, ..put_request("leased", "value") };
        self.ours().kv.put(request).await?;
        lease.lease_revoke(pb::LeaseRevokeRequest { id }).await?;
        self.equal().await?;
        let read = self.cluster.connection(0).get("leased", false).await?;
        ensure!(read.is_none(), "the leased key is still there");
        Ok(())
    }

    async fn transactions(&mut self) -> Result<()> {
        for slot in [0, OURS] {
            let mut kv = self.cluster.connection(slot).kv;
            for i in 0..30 {
                let put = put_request(&format!("txn/{}", i % 5), i.to_string());
                kv.txn(success(vec![put_op(put)])).await?;
            }
            kv.delete_range(delete_request("txn/3", "txn/5")).await?;
            let revision = self.ours().put("compact", "here").await?;
            kv.compact(pb::CompactionRequest { revision, physical: true }).await?;
        }
        self.equal().await
    }

    /// With one etcd member down, the other needs oxetcd's vote.
    async fn vote(&mut self) -> Result<()> {
        for killed in [0, 1] {
            self.cluster.member(killed).kill();
            self.put(1 - killed, "vote", &killed.to_string()).await?;
            self.cluster.start_members(&[killed]).await?;
        }
        self.equal().await
    }

    async fn lead_by(&mut self, slot: usize) -> Result<()> {
        self.cluster.make_leader(slot, Duration::from_secs(20)).await
    }

    async fn led_by_us(&mut self) -> Result<()> {
        for i in 0..60 {
            self.put(i % 3, &format!("led/{i}"), "value").await?;
        }
        for slot in [0, 1, OURS] {
            let read = self.cluster.connection(slot).get("led/59", false).await?;
            ensure!(read.as_deref() == Some("value"), "read at {slot}: {read:?}");
        }
        tokio::time::sleep(Duration::from_secs(3)).await;
        ensure!(self.cluster.leader().await == Some(OURS), "it does not lead any more");
        self.equal().await
    }

    /// Keeps `to` down until the leader `from` has to send it a snapshot.
    async fn snapshot(&mut self, from: usize, to: usize) -> Result<()> {
        self.lead_by(from).await?;
        self.cluster.member(to).kill();
        for i in 0..SNAPSHOT.0 * 4 {
            let (key, value) = (format!("snapshot/{}", i % 300), format!("{from} {i}"));
            self.put(from, &key, &value).await?;
        }
        let before = self.cluster.member(to).log().len();
        self.cluster.member(to).start()?;
        self.cluster.wait_member(to, Instant::now() + Duration::from_secs(40)).await?;
        self.equal().await?;
        let log = self.cluster.member(to).log();
        ensure!(log[before..].contains("applied snapshot"), "no snapshot was applied");
        Ok(())
    }

    async fn restart(&mut self) -> Result<()> {
        self.cluster.restart(OURS).await?;
        self.equal().await
    }

    async fn learner(&mut self) -> Result<()> {
        self.lead_by(OURS).await?;
        let change = async || self.cluster.add(LEARNER, true).await;
        until(change, CHANGE_LIMIT).await.context("member add --learner")?;
        self.cluster.member(LEARNER).start()?;
        self.cluster.promote(LEARNER, Duration::from_secs(30)).await?;
        self.put(LEARNER, "learner", "voter").await?;
        self.equal().await?;
        let change = async || self.cluster.remove(LEARNER).await;
        until(change, CHANGE_LIMIT).await.context("member remove")?;
        self.cluster.member(LEARNER).wait_exit(Duration::from_secs(20)).await?;
        self.cluster.member(LEARNER).replace()
    }

    async fn killed(&mut self) -> Result<()> {
        self.lead_by(OURS).await?;
        self.cluster.member(OURS).kill();
        self.put(0, "killed", "value").await?;
        self.cluster.start_members(&[OURS]).await?;
        let read = self.ours().get("killed", false).await?;
        ensure!(read.as_deref() == Some("value"), "read {read:?}");
        self.equal().await
    }

    async fn all_killed(&mut self) -> Result<()> {
        self.equal().await?;
        self.cluster.restart_all().await?;
        self.equal().await
    }

    async fn removed(&mut self) -> Result<()> {
        let change = async || self.cluster.remove(OURS).await;
        until(change, CHANGE_LIMIT).await.context("member remove")?;
        self.cluster.member(OURS).wait_exit(Duration::from_secs(20)).await?;
        self.cluster.member(OURS).replace()?;
        self.put(0, "without", "it").await?;
        self.equal().await
    }
}
