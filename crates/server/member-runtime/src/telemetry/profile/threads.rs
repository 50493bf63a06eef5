//! Lists the threads of this process, in place of Go's goroutines.

use std::{collections::BTreeMap, fmt::Write as _, fs};

use procfs::process::{Process, Stat};

use crate::telemetry::profile::format::Profile;

fn all() -> Vec<Stat> {
    let tasks = Process::myself().and_then(|process| process.tasks()).into_iter().flatten();
    let mut threads: Vec<Stat> = tasks.filter_map(|task| task.ok()?.stat().ok()).collect();
    threads.sort_by_key(|thread| thread.pid);
    threads
}

/// Returns a profile that counts the threads by name.
pub(crate) fn threads(kind: &str) -> Vec<u8> {
    let mut profile = Profile::new(&[(kind, "count")]);
    let mut counts: BTreeMap<String, i64> = BTreeMap::new();
    for thread in all() {
        *counts.entry(thread.comm).or_default() += 1;
    }
    for (name, count) in counts {
        profile.add_named(&name, vec![count]);
    }
    profile.gzipped()
}

/// Lists each thread with its state, such as `R` for running, `S` for sleeping or `D` for waiting
/// on a disk, and with the kernel function in which it waits.
pub(crate) fn list(kind: &str) -> String {
    let threads = all();
    let mut text = format!("{kind} profile: total {}\n", threads.len());
    for Stat { pid: id, comm: name, state, .. } in threads {
        let waits_in =
            fs::read_to_string(format!("/proc/self/task/{id}/wchan")).unwrap_or_default();
        let waits = if waits_in.is_empty() || waits_in == "0" { "-" } else { &*waits_in };
        writeln!(text, "{id} [{state}] {name} {waits}").expect("writing to a string cannot fail");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_listed_by_its_name() {
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let named = std::thread::Builder::new().name("listed".into());
        let thread = named.spawn(move || ended.recv()).unwrap();
        let listed = || list("goroutine").lines().any(|line| line.contains("] listed "));
        // A thread sets its name only once it runs.
        while !listed() {
            std::thread::yield_now();
        }
        drop(end);
        assert!(thread.join().unwrap().is_err());
    }
}
