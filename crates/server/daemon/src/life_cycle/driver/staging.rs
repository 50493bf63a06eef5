//! Writes the directories of a founder or a replacement member, and puts them in place. Each
//! function keeps the data dir locked until it returns.

use std::os::unix::fs::DirBuilderExt;

use anyhow::{Context, Result};
use api::{ids::MemberId, walpb::Metadata};
use datadir::{DataDir, Held, Repair, Roster, Staged};
use membership::Member;
use repair::{
    life::{Aside, Flags, Replacement, Standing},
    reports::Stage,
};

use super::starting::Version;
use crate::life_cycle::notes::{Origin, StandingNote};

/// Locks the data dir and stages new directories, unless it has changed since `version`.
pub(super) fn stage(
    dir: &DataDir,
    version: Version,
    is_founder: bool,
) -> Result<Option<(Staged, Held)>> {
    let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir.root());
    created.with_context(|| format!("mkdir {}", dir.root().display()))?;
    let held = dir.hold()?;
    let repair = if is_founder { Repair::Recover } else { Repair::Heal };
    let staged = (Version::of(dir) == version).then(|| held.prepare(repair));
    Ok(staged.transpose()?.map(|staged| (staged, held)))
}

/// Returns where the old data is.
pub(super) fn replace(locked: (Staged, Held), new: Replacement) -> Result<String> {
    let _held = locked.1;
    let staged = locked.0;
    staged.write(&Origin(new.origin))?;
    if let Some(stage) = new.stage {
        staged.write(&StandingNote(Standing::at(stage)))?;
    }
    let label = make_room(&staged, new.aside)?;
    let ids = Metadata { node_id: new.member.0, cluster_id: new.cluster.0 };
    staged.replace_with_empty(&ids, &Roster(new.roster), label)
}

pub(super) fn found(locked: (Staged, Held), flags: &Flags, is_restored: bool) -> Result<String> {
    let _held = locked.1;
    let staged = locked.0;
    if !is_restored {
        write_first_entry(&staged, flags)?;
    }
    staged.write(&Roster::default())?;
    staged.write(&StandingNote(Standing::at(Stage::Forming)))?;
    let label = make_room(&staged, Aside::Abandoned)?;
    staged.swap(label)
}

/// Returns the suffix of the old directories. Of removed and abandoned data, only the latest is
/// kept.
fn make_room(staged: &Staged, aside: Aside) -> Result<&'static str> {
    let only_latest = |label| staged.delete_aside(label).map(|()| label);
    match aside {
        Aside::Corrupt => Ok("damaged"),
        Aside::Fenced => Ok("before-recovery"),
        Aside::Removed => only_latest("removed"),
        Aside::Abandoned => only_latest("abandoned"),
    }
}

fn write_first_entry(staged: &Staged, flags: &Flags) -> Result<()> {
    let founder = Member {
        id: MemberId(random_id()),
        name: flags.name.clone(),
        peer_urls: flags.urls.clone(),
        ..Member::default()
    };
    let context = membership::member_to_json(&founder).into();
    let (state, entries) = raft_node::bootstrap_entries(&[(founder.id, context)]);
    let mut wal =
        staged.create_wal(&Metadata { node_id: founder.id.0, cluster_id: random_id() })?;
    wal.save(Some(&state), &entries)?;
    wal.sync()?;
    Ok(wal.close()?)
}

pub(super) fn random_id() -> u64 {
    let mut bytes = [0; 8];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system provides random bytes");
    u64::from_le_bytes(bytes).max(1)
}
