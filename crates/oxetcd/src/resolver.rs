//! Configures the lookup of hosts, users and groups for a binary that links glibc statically.
//!
//! By default, it would load the modules named in the host's `nsswitch.conf` (`myhostname`,
//! `systemd`, `sss`). They need the host's shared glibc, and can crash a static binary.

/// Limits a static binary to the files in `/etc` and DNS, which are built into glibc since 2.34.
/// etcd's static binaries use the same two sources.
pub(crate) fn use_built_in_sources() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if cfg!(target_feature = "crt-static") {
        use std::ffi::{c_char, c_int};

        unsafe extern "C" {
            fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        }
        for database in [c"hosts", c"services", c"passwd", c"group", c"initgroups"] {
            let sources = if database == c"hosts" { c"files dns" } else { c"files" };
            // SAFETY: both strings are NUL-terminated, and no other thread is running yet.
            unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
        }
    }
}
