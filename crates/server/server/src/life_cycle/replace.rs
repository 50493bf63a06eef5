//! Turns a corrupt, fenced or empty member into a new one, before it opens its data.
//!
//! While the member waits for its turn it holds no lock, so that `etcdutl` can work on its data dir. When the
//! leader agrees, it stages the new directories, and only then asks for the membership to be changed.

use std::{
    os::unix::fs::{DirBuilderExt, MetadataExt},
    time::Duration,
};

use anyhow::{Context, Result};
use api::{ids::MemberId, walpb::Metadata};
use datadir::{DataDir, Held, Repair, Roster, Staged};
use member_runtime::peers::client::PeerClient;
use repair::{
    founding::Stage,
    healing::{Decision, Request},
    record::Recovery,
};

use super::{
    listed::Standing,
    local::Origin,
    peers::{self, LeaderResponse},
};

/// The number of requests in one attempt. Healing takes three changes and a final response.
const STEPS_MAX: usize = 8;
/// The pause between two attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(200);

/// Identifies the state of a data dir well enough to notice that `etcdutl` has changed it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Version([Option<(u64, i64, i64)>; 2]);

impl Version {
    pub(super) fn of(dir: &DataDir) -> Version {
        Version([dir.root().join("member"), dir.snap()].map(|path| {
            path.metadata().ok().map(|file| (file.ino(), file.mtime(), file.mtime_nsec()))
        }))
    }
}

/// A member that asks to be replaced.
pub(super) struct Applicant<'a> {
    pub(super) client: &'a PeerClient,
    pub(super) dir: &'a DataDir,
    /// The state of the data dir that the request is based on.
    pub(super) version: Version,
    /// The path on the peer port that takes the request.
    pub(super) path: &'static str,
    pub(super) request: Request,
    /// The peer URLs at which the leader may be.
    pub(super) others: Vec<String>,
    /// The recoveries that led to the cluster.
    pub(super) origin: Vec<Recovery>,
    pub(super) aside: Aside,
    /// The stage at which the new member begins, with `--auto-membership`.
    pub(super) stage: Option<Stage>,
}

/// Which of the old directories that get this suffix are kept.
#[derive(Clone, Copy)]
pub(super) enum Aside {
    All(&'static str),
    Latest(&'static str),
}

/// The result of one attempt.
pub(super) enum Outcome {
    /// The data dir belongs to the new member.
    Replaced,
    /// The membership has not changed, for this reason.
    Wait(String),
    /// The attempt was interrupted, and the member may already have been removed.
    Interrupted,
    /// The cluster has no place for the member.
    Gone,
    /// The new directories cannot be prepared. This attempt has not changed the membership.
    Unable(anyhow::Error),
}

/// Locks the data dir and stages new directories, unless it has changed since `version`. They come
/// first in the result, so that they are removed while the lock is still held.
pub(super) async fn stage(
    dir: &DataDir,
    version: Version,
    repair: Repair,
) -> Result<Result<(Staged, Held), Outcome>> {
    let dir = dir.clone();
    let stage = move || {
        let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir.root());
        created.with_context(|| format!("mkdir {}", dir.root().display()))?;
        let held = dir.hold()?;
        let staged = (Version::of(&dir) == version).then(|| held.prepare(repair));
        anyhow::Ok(staged.transpose()?.map(|staged| (staged, held)))
    };
    let staged = executor::blocking(stage).await?.map_err(Outcome::Unable);
    Ok(staged.and_then(|staged| staged.ok_or(Outcome::Interrupted)))
}

impl Applicant<'_> {
    /// Asks for the member's turn and, if it has come, performs the replacement.
    pub(super) async fn attempt(&self) -> Result<Outcome> {
        if let Err(outcome) = self.ask(true).await {
            return Ok(outcome);
        }
        let prepared = match stage(self.dir, self.version, Repair::Heal).await? {
            Ok(prepared) => prepared,
            Err(outcome) => return Ok(outcome),
        };
        tracing::info!("staged a new data dir; asking the leader to change the membership");
        for _ in 0..STEPS_MAX {
            let (id, members) = match self.ask(false).await {
                Ok(Decision::Join { new_id, members }) => (new_id, members),
                Ok(_) => continue,
                Err(outcome) => return Ok(outcome),
            };
            let ids = Metadata { node_id: id, cluster_id: self.request.cluster };
            let (aside, standing) = (self.aside, self.stage.map(Standing::at));
            let origin = Origin(self.origin.clone());
            let swap = move || {
                let (staged, _held) = prepared;
                staged.write(&origin)?;
                if let Some(standing) = standing {
                    staged.write(&standing)?;
                }
                let label = match aside {
                    Aside::All(label) => label,
                    Aside::Latest(label) => staged.delete_aside(label).map(|()| label)?,
                };
                staged.replace_with_empty(&ids, &Roster(members), label)
            };
            let aside = executor::blocking(swap).await??;
            tracing::warn!(
                "local-member-id" = %MemberId(id),
                "old-data" = aside,
                "replaced the data dir; joining as a new member"
            );
            return Ok(Outcome::Replaced);
        }
        Ok(Outcome::Interrupted)
    }

    /// Returns the leader's response if it lets the member continue.
    async fn ask(&self, dry_run: bool) -> Result<Decision, Outcome> {
        let request = Request { dry_run, ..self.request.clone() };
        match peers::request(self.client, &self.others, self.path, &request).await {
            LeaderResponse::Leader(Decision::Wait(why)) => Err(Outcome::Wait(why)),
            LeaderResponse::Leader(Decision::Gone) => Err(Outcome::Gone),
            LeaderResponse::Leader(decision) => Ok(decision),
            LeaderResponse::NoLeader { is_removed: true } => Err(Outcome::Interrupted),
            LeaderResponse::NoLeader { .. } => Err(Outcome::Wait(match self.path {
                peers::HEAL_PATH | peers::REJOIN_PATH => peers::NO_LEADER.to_owned(),
                _ => peers::NO_AUTO_LEADER.to_owned(),
            })),
        }
    }
}
