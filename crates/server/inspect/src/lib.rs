//! Inspects a cluster's health and load, for both `etcdctl` and the web console. It also has the
//! remedies for errors, which they share with the server and with the manual.

#![forbid(unsafe_code)]

pub mod doctor;
pub mod hints;
pub mod manual;
pub mod obstacle;
pub mod peer_error;
#[cfg(test)]
mod reference;
pub mod solutions;
pub mod top;
