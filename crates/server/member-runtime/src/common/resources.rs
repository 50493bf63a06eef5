//! Finds out how many CPUs this process may use.

/// A larger `--max-cpus` counts as this.
const CPUS_MAX: u64 = 1024;

/// Returns the number of CPUs by which thread pools are sized. `flag` is `--max-cpus`.
pub(crate) fn cpus(flag: u64) -> usize {
    // The standard library takes the affinity mask and the quota of the cgroup into account.
    let available = std::thread::available_parallelism().map_or(1, usize::from);
    // An embedded member reads no environment variables.
    let variable = std::env::var("GOMAXPROCS").ok().filter(|_| !executor::is_embedded());
    choose_cpus(flag, variable.as_deref(), available)
}

/// Like Go, this ignores a `GOMAXPROCS` that is not a positive number.
fn choose_cpus(flag: u64, go_max_procs: Option<&str>, available: usize) -> usize {
    if flag > 0 {
        return flag.min(CPUS_MAX) as usize;
    }
    let variable = go_max_procs.and_then(|text| text.parse().ok()).filter(|count| *count > 0);
    available.min(variable.unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_decides_the_cpus_and_gomaxprocs_can_only_lower_them() {
        assert_eq!(choose_cpus(0, None, 96), 96);
        assert_eq!(choose_cpus(0, Some("4"), 96), 4);
        assert_eq!(choose_cpus(0, Some("96"), 2), 2);
        assert_eq!(choose_cpus(8, Some("4"), 2), 8);
        assert_eq!(choose_cpus(u64::MAX, None, 2), 1024);
        for invalid in ["", "0", "-1", "1.5", "many"] {
            assert_eq!(choose_cpus(0, Some(invalid), 96), 96);
        }
    }
}
