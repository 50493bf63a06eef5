//! A private disk for a member that drops unsynced data on a simulated power loss.
//!
//! It is a file system in the memory of the test process, mounted through FUSE. Killing a member
//! alone would lose nothing, because the kernel's page cache outlives the process. With this disk,
//! the member loses what a real machine would. The disk can also be full, or have slow or failing
//! syncs.

mod content;
mod mount;
mod tree;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::{Context, Result};
use fuser::{BackgroundSession, Config, MountOption, SessionACL};
use rand::{SeedableRng, rngs::SmallRng};

use self::{
    mount::{Mounted, Slowness},
    tree::Tree,
};
use crate::{
    disk::Unmounter,
    injection::{Injection, Injections},
};

pub use tree::Lost;

/// The number of FUSE threads. It exceeds the number of syncs that can be slow at the same time.
const THREADS: usize = 4;

/// The state that is shared with the FUSE threads.
struct Shared {
    tree: Mutex<Tree>,
    slowness: Slowness,
}

impl Shared {
    fn tree(&self) -> MutexGuard<'_, Tree> {
        self.tree.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub struct Volatile {
    mount: PathBuf,
    shared: Arc<Shared>,
    rng: SmallRng,
    pub(crate) injections: Injections,
    /// Dropped before the session, whose threads exit once the disk is unmounted.
    _unmounter: Unmounter,
    _session: BackgroundSession,
}

impl Volatile {
    /// Creates a disk and mounts it below `directory`. `seed` determines what a power loss drops.
    pub fn make(directory: &Path, name: &str, seed: u64) -> Result<Volatile> {
        let mount = directory.join(format!("{name}.volatile"));
        std::fs::create_dir_all(&mount)?;
        let shared =
            Arc::new(Shared { tree: Mutex::new(Tree::new()), slowness: Slowness::default() });
        let mut config = Config::default();
        config.mount_options = vec![MountOption::FSName("volatile".to_owned())];
        config.acl = SessionACL::All;
        config.n_threads = Some(THREADS);
        let session = fuser::spawn_mount(Mounted(shared.clone()), &mount, &config)
            .context("mount a file system in memory")?;
        let _unmounter = Unmounter::start(&mount)?;
        let rng = SmallRng::seed_from_u64(seed);
        let injections = Injections::default();
        Ok(Volatile { mount, shared, rng, injections, _unmounter, _session: session })
    }

    /// Returns the reason why this machine cannot mount such a disk, or `None` if it can.
    pub fn is_impossible() -> Option<String> {
        let attempt = || -> Result<()> {
            let directory = tempfile::TempDir::with_prefix("volatile-")?;
            let disk = Volatile::make(directory.path(), "probe", 1)?;
            std::fs::write(disk.path().join("probe"), b"probe").context("write to it")
        };
        attempt().err().map(|error| format!("{error:#}"))
    }

    pub fn path(&self) -> PathBuf {
        self.mount.clone()
    }

    /// Drops some or all of the unsynced changes. No process may be using the disk.
    pub fn lose_power(&mut self) -> Lost {
        self.shared.tree().lose_power(&mut self.rng)
    }

    /// Refuses renames that involve an open file, as SMB does, and overwrites while the disk is
    /// full, as btrfs does.
    pub fn make_strict(&self) {
        self.shared.tree().strict = true;
    }

    /// Fills the disk. That strikes when a program is refused space, or asks how much is left.
    pub fn fill(&self) -> Injection {
        self.shared.tree().full.insert(self.begin("no space")).clone()
    }

    /// Makes every sync fail, and drop the data that it should have written.
    pub fn fail(&self) -> Injection {
        self.shared.tree().failing.insert(self.begin("failing syncs")).clone()
    }

    /// Delays every sync by `each`.
    pub fn slow(&self, each: Duration) -> Injection {
        let injection = self.begin("slow syncs");
        self.shared.slowness.set(Some((each, injection.clone())));
        injection
    }

    /// Removes all faults.
    pub fn heal(&self) {
        self.shared.slowness.set(None);
        let mut tree = self.shared.tree();
        tree.full = None;
        tree.failing = None;
    }

    fn begin(&self, what: &str) -> Injection {
        self.injections.begin(format!("{what} on {}", self.mount.display()))
    }
}

impl Drop for Volatile {
    fn drop(&mut self) {
        self.heal();
    }
}
