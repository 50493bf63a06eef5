//! Configures host name resolution for a binary that links glibc statically.
//!
//! By default, it would load the modules named in the host's `nsswitch.conf` (`myhostname`,
//! `resolve`, `mdns`). They are built for the host's glibc, and can crash with a different one.

/// Limits a static binary to `/etc/hosts` and DNS, which are built into glibc since 2.34. etcd's
/// static binaries use the same two sources.
pub(crate) fn use_built_in_sources() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if cfg!(target_feature = "crt-static") {
        use std::ffi::{c_char, c_int};

        unsafe extern "C" {
            fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        }
        // SAFETY: both strings are NUL-terminated, and no other thread is running yet.
        unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    }
}
