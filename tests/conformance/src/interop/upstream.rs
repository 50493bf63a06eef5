//! Finds what clients notice when oxetcd takes over from an upstream build of etcd.
//!
//! Two members of a release receive the same requests, and one of them is swapped for oxetcd on
//! the way. Their differences must be those in `transcripts/upstream`, which `UPDATE=1` records
//! again. `docs/start/migrate.md` must tell operators of any new one that can break a client.

mod http;

use std::{collections::BTreeSet, fmt::Write as _, fs};

use anyhow::{Context, Result, ensure};
use api::etcdserverpb::MemberListRequest;

use super::{Attempt, Check, peer, root};
use crate::{
    authentication::matrix::{self, CALLERS},
    client::Client,
    member::{Binary, Member},
    plain::ask,
};

pub(super) const CHECKS: &[Check] = &[
    ("upstream", "an early 3.4", |it| check(it, "3.4-early")),
    ("upstream", "an early 3.5", |it| check(it, "3.5-early")),
    ("upstream", "a late 3.5", |it| check(it, "3.5-late")),
    ("upstream", "a late 3.6", |it| check(it, "3.6")),
];

fn check(attempt: &Attempt<'_>, name: &str) -> Result<String> {
    let etcd = Binary::at(&peer(&format!("{name}/bin/etcd"))?)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let found = runtime.block_on(differences(&etcd, attempt.oxetcd))?;
    let path = root().join(format!("tests/conformance/transcripts/upstream/{name}.txt"));
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, found.concat())?;
    }
    let recorded = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
    let new: String = found.iter().filter(|it| !recorded.contains(*it)).cloned().collect();
    ensure!(new.is_empty(), "{} lacks these differences:\n{new}", path.display());
    ensure!(recorded == found.concat(), "{} has differences that are gone", path.display());
    Ok(format!("{} differs only in the {} recorded ways", etcd.describe(), found.len()))
}

async fn differences(etcd: &Binary, oxetcd: &Binary) -> Result<Vec<String>> {
    let mut pair = Pair::start(etcd).await?;
    let (before, after) = http::requests();
    let early = http::differences(&pair, before).await?;
    ensure!(early.is_empty(), "etcd differs from itself:\n{}", early.concat());
    pair.swap(oxetcd).await?;
    let mut found = peer_port(&pair).await;
    found.extend(http::differences(&pair, after).await?);
    found.extend(metrics(&pair).await?);
    // The matrix of permissions crashes etcd 3.4.13.
    if etcd.release() < (3, 5) {
        return Ok(found);
    }
    // It needs members without users.
    let mut pair = Pair::start(etcd).await?;
    pair.swap(oxetcd).await?;
    found.extend(permissions(&pair).await?);
    Ok(found)
}

/// Two members of one release, each in a cluster of its own.
struct Pair {
    etcd: Member,
    swapped: Member,
}

impl Pair {
    async fn start(etcd: &Binary) -> Result<Pair> {
        let start = async || {
            let member = Member::start(etcd, &["--bcrypt-cost=4"]).await?;
            member.await_cluster_version(&format!("3.{}", etcd.release().1)).await?;
            anyhow::Ok(member)
        };
        Ok(Pair { etcd: start().await?, swapped: start().await? })
    }

    /// Swaps one member. The other restarts, so that a restart's effects are not a difference.
    async fn swap(&mut self, oxetcd: &Binary) -> Result<()> {
        let etcd = self.etcd.binary.clone();
        self.etcd.swap(&etcd, &[]).await?;
        self.swapped.swap(oxetcd, &[]).await?;
        self.swapped.await_cluster_version(&format!("3.{}", etcd.release().1.max(5))).await
    }
}

/// Describes two results of a request, if they differ.
fn difference(request: &str, etcd: &str, oxetcd: &str) -> Option<String> {
    (etcd != oxetcd).then(|| format!("{request}\n    etcd:   {etcd}\n    oxetcd: {oxetcd}\n"))
}

/// Compares whether gRPC clients are served at the peer URL.
async fn peer_port(pair: &Pair) -> Vec<String> {
    let result = async |member: &Member| {
        let Ok(mut client) = Client::connect(member.peer_url()).await else { return "not served" };
        match client.cluster.member_list(MemberListRequest::default()).await {
            Ok(_) => "served",
            Err(_) => "not served",
        }
    };
    let request = "Cluster/MemberList at the peer URL";
    Vec::from_iter(difference(request, result(&pair.etcd).await, result(&pair.swapped).await))
}

/// Lists the metrics that only etcd has, or has with other labels, apart from those of Go.
async fn metrics(pair: &Pair) -> Result<Vec<String>> {
    let series = async |member: &Member| {
        let page = ask(member, "GET /metrics", &[], "").await?.body;
        let samples =
            page.lines().filter(|line| !line.starts_with('#') && !line.starts_with("go_"));
        anyhow::Ok(samples.map(name_and_labels).collect::<BTreeSet<_>>())
    };
    let ours = series(&pair.swapped).await?;
    let theirs = series(&pair.etcd).await?;
    Ok(theirs.difference(&ours).map(|it| format!("Only etcd has the metric {it}\n")).collect())
}

/// Reduces a line of `/metrics` to its name and the names of its labels.
fn name_and_labels(sample: &str) -> String {
    let series = sample.rsplit_once(' ').map_or(sample, |(series, _)| series);
    series.split('"').step_by(2).collect::<String>().replace('=', "")
}

/// Compares the results of all gRPC methods for callers with different permissions.
async fn permissions(pair: &Pair) -> Result<Vec<String>> {
    let theirs = matrix::run(&pair.etcd).await?;
    ask(&pair.etcd, "GET /version", &[], "").await.context("etcd has stopped")?;
    let ours = matrix::run(&pair.swapped).await?;
    let mut found = Vec::new();
    for (call, ours) in &ours {
        let mut text = String::new();
        for ((caller, theirs), ours) in CALLERS.iter().zip(&theirs[call]).zip(ours) {
            if theirs != ours {
                writeln!(text, "    {caller}: {theirs} => {ours}")?;
            }
        }
        if !text.is_empty() {
            found.push(format!("{}\n{}", call.trim_end(), text.replace("etcdserver: ", "")));
        }
    }
    Ok(found)
}
