//! Finds out how much memory this process may use, for itself and for the page cache.
//!
//! Sandboxes imitate the kernel's files, and not always well. A figure that cannot be true is
//! treated as missing. The fields are read one by one, because `procfs` rejects all of `status` or
//! `meminfo` if one that it expects is absent, as several are in gVisor.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read as _},
    ops::Range,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;

/// The memory that is assumed if the system reports none.
const UNKNOWN_BYTES: u64 = 4 << 30;
/// The sizes that a machine's memory or a limit can have. With less, this process would not run.
const POSSIBLE_BYTES: Range<u64> = 8 << 20..1 << 50;

/// Returns the size of the page cache that this process can count on now.
pub fn cache_bytes() -> u64 {
    used_and_free(memory_bytes() as u64, &read).1
}

/// Returns the smallest of the machine's memory, the limits of the process's cgroup and its
/// ancestors, and half of its limit on data (`ulimit -d`), which also counts what is mapped but not
/// resident.
pub fn memory_bytes() -> usize {
    usize::try_from(smallest_limit(&read).unwrap_or(UNKNOWN_BYTES)).unwrap_or(usize::MAX)
}

/// Returns the memory that the process uses, and how much more it can get under its `limit` and
/// from the machine. If its use is unknown, the whole limit counts as free.
pub fn used_and_free(limit: u64, read: Read<'_>) -> (u64, u64) {
    // The process can be above a limit that has just been lowered, but not above the machine.
    let is_possible =
        |&used: &u64| used > 0 && (used <= limit || Some(used) <= machine_bytes(read));
    let Some(used) = bytes(read, "/proc/self/status", "RssAnon:").filter(is_possible) else {
        // gVisor has no such figure, and subtracts the backend's whole map from `MemAvailable`.
        return (0, limit);
    };
    let machine = bytes(read, "/proc/meminfo", "MemAvailable:").unwrap_or(u64::MAX);
    (used, limit.saturating_sub(used).min(machine))
}

/// Reads a file of the kernel. Tests replace it.
pub type Read<'a> = &'a dyn Fn(&Path) -> Option<String>;

/// Returns the text of a file. If it exists but cannot be read now, as when the process has run out
/// of descriptors, this returns its previous text, so that a limit does not seem to be gone.
pub fn read(path: &Path) -> Option<String> {
    static PREVIOUS: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());
    let result = read_unsized(path);
    let mut previous = PREVIOUS.lock();
    match result {
        Ok(bytes) if !bytes.is_empty() => {
            previous.insert(path.to_owned(), String::from_utf8_lossy(&bytes).into_owned());
        }
        // A cgroup loses its files when its memory controller is turned off.
        Err(error) if error.kind() == io::ErrorKind::NotFound => drop(previous.remove(path)),
        _ => {}
    }
    previous.get(path).cloned()
}

/// The kernel's files report no size, so `fs::read` would ask for it and then begin with 32 bytes.
fn read_unsized(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(4096);
    fs::File::open(path)?.take(u64::MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

pub fn field(read: Read<'_>, file: &str, name: &str) -> Option<u64> {
    let text = read(Path::new(file))?;
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// Reads a field that is given in KiB.
pub fn bytes(read: Read<'_>, file: &str, name: &str) -> Option<u64> {
    field(read, file, name)?.checked_mul(1024)
}

/// Prefers `/proc/meminfo`, which LXC adapts to a container, but systemd's `ProcSubset=pid` hides.
fn machine_bytes(read: Read<'_>) -> Option<u64> {
    let listed = bytes(read, "/proc/meminfo", "MemTotal:");
    listed.filter(|bytes| POSSIBLE_BYTES.contains(bytes)).or_else(|| {
        // SAFETY: A `sysinfo` may be all zeros, and the call writes only to it.
        unsafe {
            let mut info: libc::sysinfo = std::mem::zeroed();
            (libc::sysinfo(&raw mut info) == 0)
                .then(|| info.totalram.saturating_mul(info.mem_unit.into()))
        }
    })
}

fn smallest_limit(read: Read<'_>) -> Option<u64> {
    let mut limits = vec![
        machine_bytes(read),
        field(read, "/proc/self/limits", "Max data size").map(|bytes| bytes / 2),
    ];
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let (root, files, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..], group),
            [_, controllers, group] if controllers.split(',').any(|name| name == "memory") => {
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
    limits.into_iter().flatten().filter(|bytes| POSSIBLE_BYTES.contains(bytes)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MACHINE: u64 = 8_192_000_000;
    /// Figures that are missing or absurd. The first of the large ones is 2^64 bytes, in KiB.
    const UNUSABLE: [&str; 6] =
        ["", "-1", "many", "18014398509481984", "9000000000000000", "18446744073709551615"];

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        let machine = [("/proc/meminfo", "MemTotal:       8000000 kB\nMemFree: 1 kB\n")];
        let find = |path: &Path| files.iter().chain(&machine).find(|(name, _)| path == *name);
        smallest_limit(&|path| find(path).map(|(_, text)| (*text).to_owned()))
    }

    #[test]
    fn the_smallest_limit_counts_wherever_it_is_set() {
        let unlimited = ("/proc/self/limits", "Max data size   unlimited  unlimited  bytes\n");
        assert_eq!(limit(&[unlimited]), Some(MACHINE));
        assert_eq!(
            limit(&[("/proc/self/limits", "Max data size  900000000  1000000000  bytes\n")]),
            Some(450_000_000)
        );
        let version_2 = [
            ("/proc/self/cgroup", "0::/pods/a\n"),
            ("/sys/fs/cgroup/pods/a/memory.max", "max\n"),
            ("/sys/fs/cgroup/pods/memory.max", "700000000\n"),
        ];
        assert_eq!(limit(&version_2), Some(700_000_000));
        let high = [("/sys/fs/cgroup/pods/a/memory.high", "650000000\n")];
        assert_eq!(limit(&[&version_2[..], &high].concat()), Some(650_000_000));
        let version_1 = [
            ("/proc/self/cgroup", "3:cpu:/x\n4:memory:/docker/hidden\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "600000000\n"),
        ];
        assert_eq!(limit(&version_1), Some(600_000_000));
        let shared_mount = ("/proc/self/cgroup", "4:cpu,memory:/a\n");
        assert_eq!(limit(&[shared_mount, version_1[1]]), Some(600_000_000));
    }

    #[test]
    fn the_memory_of_the_machine_is_known_without_its_file() {
        assert!(smallest_limit(&|_| None) >= machine_bytes(&read));
    }

    #[test]
    fn a_container_finds_its_limit_at_the_root_of_its_cgroup_namespace() {
        let groups = ("/proc/self/cgroup", "0::/\n");
        assert_eq!(
            limit(&[groups, ("/sys/fs/cgroup/memory.max", "700000000\n")]),
            Some(700_000_000)
        );
        assert_eq!(limit(&[groups, ("/sys/fs/cgroup/memory.max", "max\n")]), Some(MACHINE));
    }

    #[test]
    fn a_limit_that_is_missing_zero_or_absurd_hides_no_other() {
        let groups = ("/proc/self/cgroup", "0::/a\n4:memory:/a\n");
        let parent = ("/sys/fs/cgroup/memory.max", "70000000");
        for figure in UNUSABLE.into_iter().chain(["0", "4096"]) {
            for (file, name) in [
                ("/proc/self/limits", "Max data size"),
                ("/sys/fs/cgroup/a/memory.max", ""),
                ("/sys/fs/cgroup/a/memory.high", ""),
                ("/sys/fs/cgroup/memory/a/memory.limit_in_bytes", ""),
            ] {
                let wrong = (file, &*format!("{name} {figure}\n"));
                assert_eq!(limit(&[groups, wrong]), Some(MACHINE), "{wrong:?}");
                assert_eq!(limit(&[groups, wrong, parent]), Some(70_000_000), "{wrong:?}");
            }

            let wrong = ("/proc/meminfo", &*format!("MemTotal: {figure} kB\n"));
            assert_eq!(limit(&[wrong]), machine_bytes(&|_| None), "{wrong:?}");
        }
    }

    #[test]
    fn the_limit_counts_as_free_unless_the_use_is_known() {
        const LIMIT: u64 = 100_000 << 10;
        let measure = |used: &str, available: &str| {
            let text = format!("MemTotal: 8000000\nMemAvailable: {available}\nRssAnon: {used}\n");
            used_and_free(LIMIT, &|_| Some(text.clone()))
        };
        assert_eq!(used_and_free(LIMIT, &|_| None), (0, LIMIT));
        assert_eq!(measure("0", "0"), (0, LIMIT));
        for figure in UNUSABLE {
            assert_eq!(measure(figure, "0"), (0, LIMIT), "{figure}");
            assert_eq!(measure("1", figure), (1024, LIMIT - 1024), "{figure}");
        }

        // A machine can run out of memory, and a process can exceed `memory.high`.
        assert_eq!(measure("1", "0"), (1024, 0));
        assert_eq!(measure("200000", "5"), (2 * LIMIT, 0));
    }

    #[test]
    fn an_unreadable_file_keeps_its_text_and_a_removed_one_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("memory.max");
        for text in ["700", "600"] {
            fs::write(&path, text).unwrap();
            assert_eq!(read(&path).unwrap(), text);
        }
        fs::write(&path, "").unwrap();
        assert_eq!(read(&path).unwrap(), "600");
        fs::remove_file(&path).unwrap();
        // Not even root can read a directory.
        fs::create_dir(&path).unwrap();
        assert_eq!(read(&path).unwrap(), "600");
        fs::remove_dir(&path).unwrap();
        assert_eq!(read(&path), None);
    }
}
