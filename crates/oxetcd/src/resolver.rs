//! The look-up of host names in a binary that holds its own glibc.
//!
//! Such a binary would load the modules that the host's `nsswitch.conf` names (`myhostname`,
//! `resolve`, `mdns`). They are built for the host's glibc, and can crash with another one.

/// Limits a static binary to `/etc/hosts` and DNS, which glibc has built in since 2.34. The static
/// binaries of etcd ask the same two.
pub(crate) fn keep_to_built_in() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if cfg!(target_feature = "crt-static") {
        use std::ffi::{c_char, c_int};

        unsafe extern "C" {
            fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        }
        // SAFETY: both texts end with a zero byte, and no other thread runs yet.
        unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    }
}
