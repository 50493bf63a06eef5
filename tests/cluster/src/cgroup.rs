//! A memory limit for a member's processes, enforced by a cgroup of version 1 or 2. It requires root.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering},
};

use anyhow::{Context, Result};

const VERSION_1: &str = "/sys/fs/cgroup/memory";
const VERSION_2: &str = "/sys/fs/cgroup";

/// A memory cgroup without swap. Dropping it removes it, so its processes must have exited by then.
#[derive(Debug)]
pub struct Cgroup {
    path: PathBuf,
    /// The list of its processes, open for writing.
    processes: File,
}

impl Cgroup {
    /// Creates a cgroup whose processes may use `bytes` of memory, including their page cache.
    pub fn with_memory(bytes: u64) -> Result<Cgroup> {
        static CREATED: AtomicUsize = AtomicUsize::new(0);
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let (root, limit, swap) = match Path::new(VERSION_1).join("memory.limit_in_bytes").exists()
        {
            true => (VERSION_1, "memory.limit_in_bytes", "memory.swappiness"),
            false => (VERSION_2, "memory.max", "memory.swap.max"),
        };
        let path = Path::new(root).join(format!("oxetcd-test-{}-{number}", std::process::id()));
        fs::create_dir(&path).with_context(|| format!("create the cgroup {}", path.display()))?;
        let processes = File::options().write(true).open(path.join("cgroup.procs"))?;
        let cgroup = Cgroup { path, processes };
        fs::write(cgroup.path.join(limit), bytes.to_string()).context("set the memory limit")?;
        // A kernel without swap accounting lacks this file.
        if cgroup.path.join(swap).exists() {
            fs::write(cgroup.path.join(swap), "0").context("disable swap")?;
        }
        Ok(cgroup)
    }

    /// Moves the calling process into the cgroup. It allocates nothing, so it can run between fork and exec.
    pub(crate) fn enter(&self) -> io::Result<()> {
        (&self.processes).write_all(b"0")
    }

    /// Returns how many of its processes the kernel has killed for lack of memory.
    pub fn oom_kills(&self) -> Result<u64> {
        let read = |name| fs::read_to_string(self.path.join(name));
        let events = read("memory.events").or_else(|_| read("memory.oom_control"))?;
        let count = events.lines().find_map(|line| line.strip_prefix("oom_kill "));
        Ok(count.context("the kernel does not count OOM kills")?.parse()?)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _still_in_use = fs::remove_dir(&self.path);
    }
}
