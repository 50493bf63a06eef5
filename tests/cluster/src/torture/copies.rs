//! Checks a member's claim that etcd can start, by starting etcd on a copy of its data directory.
//!
//! The copy runs in a network namespace of its own. Without a quorum it serves no clients, but it
//! replays its WAL, and reports its hash and its members on the peer port.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};
use api::oxetcdpb::InspectRequest;
use serde_json::Value;
use tokio::time::sleep;

use super::{
    run::{PATIENCE, Run},
    swaps::{FAST_POLL, pad},
};
use crate::{
    binary::{Binary, Kind},
    cluster::{READY_LIMIT, until},
    connection::Connection,
    http,
    ledger::{Allowance, Claim},
    network::Network,
    process::{self, Process},
};

/// The peer address of the copy, which no member has.
const PEER: &str = "127.0.0.2:2380";

/// What a copy and its cluster must agree on.
#[derive(Debug, PartialEq, Eq)]
struct State {
    /// The compacted revision and the result of `HashKV`.
    hash: (i64, u64),
    /// The ID and the peer URLs of each member, and whether it is a learner.
    members: Vec<(u64, Vec<String>, bool)>,
    /// The voters and the learners in Raft.
    raft: [Vec<u64>; 2],
}

impl Run<'_> {
    /// Returns whether a member claims that etcd can start on its data directory now.
    pub(super) async fn claims(&self, slot: usize) -> Result<bool> {
        Ok(self.claimed_release(slot).await?.is_some())
    }

    async fn claimed_release(&self, slot: usize) -> Result<Option<String>> {
        let mut operations = self.cluster.connection(slot).operations;
        let state = operations.inspect(InspectRequest::default()).await?.into_inner();
        Ok(state.reversibility.filter(|it| it.obstacle.is_empty()).map(|it| it.release))
    }

    /// Returns the etcd that a member's claim is about. That is the `reference`, unless the test
    /// has let the cluster version rise.
    async fn claimed_etcd(&self, slot: usize, reference: Binary) -> Result<Binary> {
        if self.is_reversible || !self.may_be_newer {
            return Ok(reference);
        }

        let (major, minor) = reference.release();
        let release = until(async || self.claimed_release(slot).await, PATIENCE).await?;
        let is_other = |release: &String| *release != format!("{major}.{minor}");
        let Some(release) = release.filter(|it| is_other(it) && it == api::version::API) else {
            return Ok(reference);
        };

        self.excuse(Allowance::NewerEtcd);
        let peers = reference.path.ancestors().nth(3).unwrap_or(Path::new("target/peers"));
        let path = peers.join(&release).join("bin/etcd");
        Binary::reference_at(&path)
            .with_context(|| format!("this seed also needs etcd {release} at {}", path.display()))
    }

    /// Waits until every member that runs oxetcd makes that claim.
    pub(super) async fn await_claims(&mut self) -> Result<()> {
        for slot in self.members_of(Kind::Oxetcd) {
            let look = async || {
                ensure!(self.claims(slot).await?, "slot {slot} reports that etcd cannot start");
                Ok(())
            };
            until(look, PATIENCE).await?;
        }
        Ok(())
    }

    /// Checks the claim of every member that makes it. No fault may be active.
    pub(super) async fn check_copies(&mut self) -> Result<()> {
        if self.is_reversible {
            self.await_claims().await?;
        }
        for slot in self.members_of(Kind::Oxetcd) {
            self.check_copy(slot, slot).await?;
        }
        Ok(())
    }

    /// Checks the claim of a member, if it makes it, against the state of the voter `reference`.
    pub(super) async fn check_copy(&mut self, slot: usize, reference: usize) -> Result<()> {
        let Some(etcd) = self.scenario.etcd.clone().filter(|_| self.scenario.has_namespaces) else {
            return Ok(());
        };
        let copy = self.scenario.directory.join("copy");
        let taken = until(async || self.take_copy(slot, reference, &copy).await, PATIENCE).await;
        let Some((revision, expected)) = taken.with_context(|| format!("copy slot {slot}"))? else {
            return Ok(());
        };
        let etcd = self.claimed_etcd(slot, etcd).await?;
        let compared = tokio::task::spawn_blocking(move || {
            Network::wired(0, 0)?.run(|| compare(&etcd.path, &copy, revision, &expected))
        });
        let what = format!("a copy of slot {slot} at revision {revision}");
        compared.await?.context(what.clone()).context(Claim::EtcdCanStart)?;
        self.nemesis.log(&format!("etcd has started on {what}"));
        self.tally.held(Claim::EtcdCanStart);
        Ok(())
    }

    /// Copies the files of a member, and returns a revision with the state that they must have at
    /// it. Returns `None` unless the member makes the claim both before and afterwards.
    async fn take_copy(
        &mut self,
        slot: usize,
        reference: usize,
        copy: &Path,
    ) -> Result<Option<(i64, State)>> {
        if !self.claims(slot).await? {
            return Ok(None);
        }
        let own = self.cluster.connection(slot);
        let other = self.cluster.connection(reference);
        // A copy that has reached this revision has replayed all earlier membership changes.
        let revision = self.load().put(reference, "probe", "").await?;
        let expected = state_of_cluster(&other, revision).await?;
        // A member records that an entry is committed only when it writes later ones.
        for _ in 0..3 {
            pad(&own, 0).await?;
        }
        let member = self.cluster.member(slot);
        let pid = member.pid().context("no process")?;
        let files = member.data_dir().join("member");
        let wal = member.wal_dir().unwrap_or_else(|| files.join("wal"));
        member.pause()?;
        let copied = copy_files(pid, &files.join("snap"), &wal, copy).await;
        member.resume()?;
        copied?;
        let claims = self.claims(slot).await?;
        pad(&other, 0).await?;
        ensure!(state_of_cluster(&other, revision).await? == expected, "the state keeps changing");
        if !claims {
            self.tally.note("a member withdrew its report that etcd can start");
        }
        Ok(claims.then_some((revision, expected)))
    }
}

/// Waits until all threads of a paused process have stopped, and copies its files.
async fn copy_files(pid: u32, snap: &Path, wal: &Path, copy: &Path) -> Result<()> {
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let stat = thread?.path().join("stat");
        while fs::read_to_string(&stat).is_ok_and(|it| !it.contains(") T ") && !it.contains(") Z "))
        {
            sleep(FAST_POLL).await;
        }
    }
    if copy.exists() {
        fs::remove_dir_all(copy)?;
    }
    fs::create_dir_all(copy.join("member"))?;
    for (from, to) in [(snap, "member/snap"), (wal, "member/wal")] {
        let mut command = process::command("cp");
        process::stdout_of(command.args(["-r", "--sparse=always"]).arg(from).arg(copy.join(to)))?;
    }
    Ok(())
}

/// Starts etcd on a copy, and waits until it has the expected state.
async fn compare(etcd: &Path, copy: &Path, revision: i64, expected: &State) -> Result<()> {
    let mut command = process::command(etcd);
    let log = copy.join("etcd.log");
    command.arg("--data-dir").arg(copy).arg(format!("--listen-peer-urls=http://{PEER}"));
    let mut process = Process::start(command, &log)?;
    let look = async || {
        let exit = process.status()?;
        if exit.is_none() {
            let found = state_of_copy(&log, revision).await?;
            ensure!(found == *expected, "etcd has {found:?}, but the cluster {expected:?}");
        }
        Ok(exit)
    };
    let exit = until(look, READY_LIMIT).await?;
    ensure!(exit.is_none(), "etcd has exited; its log is {}", log.display());
    Ok(())
}

async fn state_of_cluster(connection: &Connection, revision: i64) -> Result<State> {
    let members = connection.members().await?.into_iter();
    let mut members: Vec<_> = members.map(|it| (it.id, it.peer_urls, it.is_learner)).collect();
    members.sort();
    let ids =
        |learners: bool| members.iter().filter(|it| it.2 == learners).map(|it| it.0).collect();
    let raft: [Vec<u64>; 2] = [false, true].map(ids);
    let hash = connection.hash_kv(revision).await?;
    Ok(State { hash: (hash.compact_revision, hash.hash.into()), members, raft })
}

async fn state_of_copy(log: &Path, revision: i64) -> Result<State> {
    let hash = ask("GET /members/hashkv", &format!(r#"{{"revision":{revision}}}"#)).await?;
    let hash = (hash["compact_revision"].as_i64().unwrap_or(0), hash["hash"].as_u64().unwrap_or(0));
    let mut members = Vec::new();
    for member in ask("GET /members", "").await?.as_array().context("no member list")? {
        let urls: Vec<String> = serde_json::from_value(member["peerURLs"].clone())?;
        members.push((member["id"].as_u64().context("no ID")?, urls, member["isLearner"] == true));
    }
    members.sort();
    let listed: Vec<u64> = members.iter().map(|it| it.0).collect();
    Ok(State { hash, members, raft: raft_configuration(&process::read_log(log), &listed) })
}

async fn ask(line: &str, body: &str) -> Result<Value> {
    let body = http::ask(PEER, line, &[], body).await?.body;
    serde_json::from_str(&body).with_context(|| format!("{line}: {body}"))
}

/// Returns the voters and the learners of the last configuration in etcd's log. No API has them.
fn raft_configuration(log: &str, listed: &[u64]) -> [Vec<u64>; 2] {
    // etcd 3.5 prints decimal IDs, and 3.7 hexadecimal ones.
    let parse = |id: &str| {
        let decimal = id.parse::<u64>().ok();
        let hex = u64::from_str_radix(id, 16).ok();
        hex.filter(|id| listed.contains(id)).or(decimal).or(hex)
    };
    let line = log.lines().rfind(|it| it.contains("switched to configuration")).unwrap_or_default();
    ["voters=(", "learners=("].map(|name| {
        let ids = line.split_once(name).and_then(|(_, rest)| rest.split(')').next());
        ids.unwrap_or_default().split(' ').filter_map(parse).collect()
    })
}
