//! A round in which members heal. A member is replaced by beginning to heal with one release, and
//! completing that with the other. While the cluster is mixed, a leader of each release also
//! replaces a member of the other.

use std::{fs, os::unix::fs::PermissionsExt};

use anyhow::{Context, Result, bail, ensure};
use go_text::quote::shell_word;

use super::{Run, STEP_PAUSE, check_http};
use crate::{
    binary::Binary,
    cluster::{READY_LIMIT, until},
    corruption,
    ledger::Cause,
};

/// The flag that makes members heal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Healing {
    SelfHeal,
    AutoMembership,
}

impl Healing {
    pub(super) fn flag(self) -> &'static str {
        match self {
            Healing::SelfHeal => "--self-heal",
            Healing::AutoMembership => "--auto-membership",
        }
    }

    fn repairs(self) -> &'static [Harm] {
        match self {
            Healing::SelfHeal => &[Harm::CorruptWal, Harm::CorruptBackend],
            Healing::AutoMembership => &[Harm::CorruptWal, Harm::CorruptBackend, Harm::LostVolume],
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    CorruptWal,
    CorruptBackend,
    LostVolume,
}

/// The system call and its first file for each step that replaces a data directory. The first step
/// looks for a free name, after the leader's decision and before the journal is written.
const SWAP: [(&str, &str); 4] = [
    ("statx", "member.damaged"),
    ("rename", "member"),
    ("rename", "member.staged"),
    ("unlink", "oxetcd.swap"),
];
/// How often a required situation is attempted. An unplanned election can prevent it.
const ATTEMPTS: usize = 5;

impl Run<'_> {
    /// Replaces all members, which run `from`, by `to`, in the order of their slots.
    pub(super) async fn round_with_healing(
        &mut self,
        healing: Healing,
        from: &Binary,
        to: &Binary,
    ) -> Result<()> {
        let last = self.plan.members - 1;
        self.replace_at_each_step(0, last, from, to).await?;
        for &harm in healing.repairs() {
            self.heal_under(last, 0, harm).await?;
            self.heal_under(0, last, harm).await?;
        }
        for slot in 1..last {
            self.step("a member", slot, to, false).await?;
        }
        self.replace_at_each_step(last, 0, from, to).await
    }

    /// Kills a healing member that runs `from` before each step of its swap, and continues with
    /// `to`.
    async fn replace_at_each_step(
        &mut self,
        slot: usize,
        leader: usize,
        from: &Binary,
        to: &Binary,
    ) -> Result<()> {
        // The search for a free name starts at the highest number that an earlier repair has left.
        for entry in self.cluster.member(slot).data_dir().read_dir()? {
            let path = entry?.path();
            if path.file_stem() == Some("member.damaged".as_ref()) {
                fs::remove_dir_all(path)?;
            }
        }
        for (call, file) in SWAP {
            self.cluster.make_leader(leader, READY_LIMIT).await?;
            let former = self.harm(slot, Harm::CorruptWal).await?;
            let doomed = self.killed_before(call, file, slot, from)?;
            let member = self.cluster.member(slot);
            member.install(&doomed);
            member.begin(Cause::Tracer);
            member.start()?;
            let code = member.wait_exit(READY_LIMIT).await;
            let code = code.with_context(|| format!("member {slot} made no {call} of {file}"))?;
            ensure!(code.is_none(), "member {slot} exited: {}", member.log_tail(5));
            member.end(&[Cause::Tracer]);
            member.install(to);
            self.start_replacement(slot, former).await?;
            println!("  {slot}: the other release continued to heal before the {call} of {file}");
        }
        self.summary.replaced += 1;
        Ok(())
    }

    /// Returns an executable that runs `binary` until it is about to make a system call on a file
    /// of the member's data directory.
    fn killed_before(
        &mut self,
        call: &str,
        file: &str,
        slot: usize,
        binary: &Binary,
    ) -> Result<Binary> {
        let file = self.cluster.member(slot).data_dir().join(file);
        let script = format!(
            "#!/bin/sh\nexec strace -D -f -o /dev/null -P {} -e 'trace=/^{call}' \
             -e 'inject=/^{call}:error=EIO:signal=KILL' {} \"$@\"\n",
            shell_word(&file.to_string_lossy()),
            shell_word(&binary.path.to_string_lossy())
        );
        let path = self.cluster.directory.join("killed-before");
        fs::write(&path, script)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
        Ok(Binary { path, ..binary.clone() })
    }

    /// Fails unless `leader` replaces the member in `slot`.
    async fn heal_under(&mut self, leader: usize, slot: usize, harm: Harm) -> Result<()> {
        for _ in 0..ATTEMPTS {
            self.cluster.make_leader(leader, READY_LIMIT).await?;
            let before = self.cluster.connection(leader).status().await?;
            let former = self.harm(slot, harm).await?;
            self.start_replacement(slot, former).await?;
            let after = self.cluster.connection(leader).status().await?;
            if self.cluster.leader().await == Some(leader) && before.raft_term == after.raft_term {
                println!(
                    "  {slot}: healed after {harm:?}, while {leader} led with the other release"
                );
                return Ok(());
            }
        }
        bail!("member {leader} never led for as long as member {slot} healed")
    }

    /// Stops and harms a member. Returns its ID.
    async fn harm(&mut self, slot: usize, harm: Harm) -> Result<u64> {
        let id = until(async || self.cluster.id_of(slot).await, READY_LIMIT).await?;
        let now = self.load.clock().now();
        let key = format!("marker/{now}");
        let marker = format!("<marker {now}>");
        // The second write keeps the corrupt record from looking like a torn end of the WAL.
        for (key, value) in [(&key[..], &marker[..]), ("probe", "")] {
            until(async || self.load.put(slot, key, value).await, READY_LIMIT).await?;
        }
        let member = self.cluster.member(slot);
        member.terminate().await?;
        if harm == Harm::LostVolume {
            member.wipe()?;
        } else {
            corruption::flip_marker(member, &marker, harm == Harm::CorruptWal)?.ensure_struck()?;
        }
        Ok(id)
    }

    /// Starts a member, and waits until it votes in place of `former` and has the same data as all
    /// others.
    async fn start_replacement(&mut self, slot: usize, former: u64) -> Result<()> {
        self.cluster.member(slot).start()?;
        let other = (slot + 1) % self.plan.members;
        let is_replaced = async || {
            let members = self.cluster.connection(other).members().await?;
            let is_complete = members.len() == self.plan.members
                && members.iter().all(|member| member.id != former && !member.is_learner);
            ensure!(is_complete, "member {slot} has not been replaced: {members:?}");
            Ok(())
        };
        until(is_replaced, READY_LIMIT * 2).await?;
        self.cluster.wait_ready(READY_LIMIT).await?;
        check_http(self.cluster, slot).await?;
        tokio::time::sleep(STEP_PAUSE).await;
        self.cluster.wait_equal_at(self.load.newest(), READY_LIMIT).await?;
        self.summary.pause = self.summary.pause.max(self.load.pause());
        self.summary.faults.extend(self.cluster.crashes());
        Ok(())
    }
}
