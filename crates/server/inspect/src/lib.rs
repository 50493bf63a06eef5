//! What `etcdctl` and the web console both show of a cluster: its health, its load and its keys.

#![forbid(unsafe_code)]

pub mod doctor;
pub mod key_view;
pub mod top;
