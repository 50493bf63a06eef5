//! The state of a reversible migration, which `threads/mirror_loop.rs` maintains.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use datadir::DataDir;
use membership::{Membership, Version};
use parking_lot::Mutex;
use repair::export::reversible::{Activity, Mirror};

/// The initial state of a reversible migration.
pub struct Start {
    pub dir: DataDir,
    /// The release in the directory's marker.
    pub release: Version,
    /// The state of etcd's database.
    pub mirror: Mirror,
}

/// The part of a reversible migration that other threads see. By default there is none.
#[derive(Default)]
pub struct Reversible {
    /// The release in the marker, until the migration is finalized.
    release: Option<Version>,
    activity: Option<Arc<Activity>>,
    /// This is locked during a step.
    pub(crate) state: Mutex<Option<Start>>,
    pub(crate) is_finalizing: AtomicBool,
    pub(crate) is_finalized: AtomicBool,
    /// Whether the member may record its own snapshots, because etcd's database was removed.
    pub(crate) is_released: AtomicBool,
}

impl Reversible {
    pub(crate) fn new(start: Option<Start>) -> Reversible {
        let release = start.as_ref().map(|start| start.release);
        let activity = start.as_ref().map(|start| start.mirror.activity.clone());
        Reversible { release, activity, state: Mutex::new(start), ..Reversible::default() }
    }

    /// Returns the release of etcd that this member can be swapped for, which it also reports as its
    /// version to its peers. That holds the cluster version, whichever program leads.
    pub fn release(&self, members: &Membership) -> Option<Version> {
        let first = self.release.filter(|_| !self.is_finalized.load(Ordering::SeqCst))?;
        let is_decided = members.cluster_version() >= Some(repair::export::OLDEST);
        Some(if is_decided { repair::export::release_of(members) } else { first })
    }

    /// Returns the counters that the apply thread updates.
    pub(crate) fn activity(&self) -> Option<&Activity> {
        self.activity.as_deref()
    }

    /// Returns whether etcd may need a database from the leader that the backend has installed.
    pub(crate) fn is_holding(&self) -> bool {
        self.release.is_some() && !self.is_released.load(Ordering::SeqCst)
    }
}
