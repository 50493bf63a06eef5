//! A memory limit for a member's processes, enforced by a cgroup of version 1 or 2. It requires
//! root.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering},
};

use anyhow::{Context, Result, ensure};

const VERSION_1: &str = "/sys/fs/cgroup/memory";
const VERSION_2: &str = "/sys/fs/cgroup";
/// The variable that names the file in which limits are set. With `memory.high` of version 2, the
/// kernel stalls a process above its limit instead of killing it.
const LIMIT_FILE: &str = "OXETCD_MEMORY_LIMIT_FILE";

/// A memory cgroup without swap. Dropping it removes it, so its processes must have exited by then.
#[derive(Debug)]
pub struct Cgroup {
    path: PathBuf,
    /// The file that holds its limit.
    limit: PathBuf,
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
        let limit = std::env::var(LIMIT_FILE).unwrap_or_else(|_| limit.to_owned());
        let path = Path::new(root).join(format!("oxetcd-test-{}-{number}", std::process::id()));
        fs::create_dir(&path).with_context(|| format!("create the cgroup {}", path.display()))?;
        let processes = File::options().write(true).open(path.join("cgroup.procs"))?;
        let cgroup = Cgroup { limit: path.join(limit), path, processes };
        let limit = &cgroup.limit;
        ensure!(
            limit.exists(),
            "{} does not exist: enable the memory controller for the children of {root}",
            limit.display()
        );
        cgroup.set_memory(Some(bytes))?;
        // A kernel without swap accounting lacks this file.
        if cgroup.path.join(swap).exists() {
            fs::write(cgroup.path.join(swap), "0").context("disable swap")?;
        }
        Ok(cgroup)
    }

    /// Changes the limit, or removes it.
    pub fn set_memory(&self, bytes: Option<u64>) -> Result<()> {
        let unlimited = if self.path.starts_with(VERSION_1) { "-1" } else { "max" };
        let text = bytes.map_or(unlimited.to_owned(), |bytes| bytes.to_string());
        fs::write(&self.limit, text).context("set the memory limit")?;

        let Some(bytes) = bytes else { return Ok(()) };
        let applied: u64 = fs::read_to_string(&self.limit)?.trim_end().parse()?;
        let is_applied = applied.abs_diff(bytes) < rustix::param::page_size() as u64;
        ensure!(is_applied, "the kernel has set a memory limit of {applied} instead of {bytes}");
        Ok(())
    }

    /// Moves the calling process into the cgroup. It allocates nothing, so it can run between fork
    /// and exec.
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
