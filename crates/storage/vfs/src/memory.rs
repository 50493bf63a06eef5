//! Finds out how much memory this process may use, for itself and for the page cache.

use std::{fs, path::Path};

/// The memory that is assumed if the system reports none.
const UNKNOWN_BYTES: u64 = 4 << 30;

/// Returns the size of the page cache that this process can count on now.
pub fn cache_bytes() -> u64 {
    used_and_free(memory_bytes() as u64, &read).1
}

/// Returns the smallest of the machine's memory, the limits of the process's cgroup and its ancestors,
/// and half of its limit on data (`ulimit -d`), which also counts what is mapped but not resident.
pub fn memory_bytes() -> usize {
    usize::try_from(smallest_limit(&read).unwrap_or(UNKNOWN_BYTES)).unwrap_or(usize::MAX)
}

/// Returns the memory that the process uses, and how much more it can get under its `limit` and from the
/// machine.
pub fn used_and_free(limit: u64, read: Read<'_>) -> (u64, u64) {
    let used = field(read, "/proc/self/status", "RssAnon:").unwrap_or(0) << 10;
    let machine = field(read, "/proc/meminfo", "MemAvailable:").map_or(u64::MAX, |kib| kib << 10);
    (used, limit.saturating_sub(used).min(machine))
}

/// Reads a file of the kernel. Tests replace it.
pub type Read<'a> = &'a dyn Fn(&Path) -> Option<String>;

pub fn read(path: &Path) -> Option<String> {
    fs::read_to_string(path).ok()
}

pub fn field(read: Read<'_>, file: &str, name: &str) -> Option<u64> {
    let text = read(Path::new(file))?;
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

fn smallest_limit(read: Read<'_>) -> Option<u64> {
    let mut limits = vec![
        field(read, "/proc/meminfo", "MemTotal:").map(|kib| kib.saturating_mul(1024)),
        field(read, "/proc/self/limits", "Max data size").map(|bytes| bytes / 2),
    ];
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let (root, files, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..], group),
            [_, "memory", group] => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..], group)
            }
            _ => continue,
        };
        // A container may see its own group at the root, under a path that does not exist for it.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let texts = files.iter().map(|file| read(&Path::new(root).join(group).join(file)));
            limits.extend(texts.map(|text| text?.trim().parse().ok()));
        }
    }
    limits.into_iter().flatten().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        let machine = [("/proc/meminfo", "MemTotal:       8000 kB\nMemFree: 1 kB\n")];
        let find = |path: &Path| files.iter().chain(&machine).find(|(name, _)| path == *name);
        smallest_limit(&|path| find(path).map(|(_, text)| (*text).to_owned()))
    }

    #[test]
    fn the_smallest_limit_counts_wherever_it_is_set() {
        let unlimited = ("/proc/self/limits", "Max data size   unlimited  unlimited  bytes\n");
        assert_eq!(limit(&[unlimited]), Some(8_192_000));
        assert_eq!(limit(&[("/proc/self/limits", "Max data size  900  1000  bytes\n")]), Some(450));
        let version_2 = [
            ("/proc/self/cgroup", "0::/pods/a\n"),
            ("/sys/fs/cgroup/pods/a/memory.max", "max\n"),
            ("/sys/fs/cgroup/pods/memory.max", "700\n"),
        ];
        assert_eq!(limit(&version_2), Some(700));
        let high = [("/sys/fs/cgroup/pods/a/memory.high", "650\n")];
        assert_eq!(limit(&[&version_2[..], &high].concat()), Some(650));
        let version_1 = [
            ("/proc/self/cgroup", "3:cpu:/x\n4:memory:/docker/hidden\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "600\n"),
        ];
        assert_eq!(limit(&version_1), Some(600));
    }
}
