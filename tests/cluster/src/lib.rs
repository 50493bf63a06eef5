//! Clusters of real processes: started, cut off, delayed, paused, killed, wiped, and judged.
//!
//! | module | what |
//! |---|---|
//! | [`network`] | loopback ports, or a network namespace per member with a wire that can fail |
//! | [`binary`], [`process`] | what a member runs, and the running of it |
//! | [`cluster`] | members with their flags and directories; changes of membership |
//! | [`certificates`] | of members and clients |
//! | [`connection`] | gRPC stubs of one endpoint |
//! | [`disk`] | a disk of its own for a member, which can hang |
//! | [`volatile`] | one that loses what was not synced, or is full, slow or failing |
//! | [`cgroup`] | a memory limit for a member |
//! | [`load`] | clients that write down what they asked for and were answered |
//! | [`judgement`] | whether it may be so |
//! | [`measure`] | latencies of puts |
//! | [`chaos`] | faults at random while the load runs |
//! | [`torture`] | seeded schedules of faults, repairs and restores, checked against a model |
//! | [`upgrade`] | members of one release replaced by another's while the load runs |
//! | [`way_back`] | from a real etcd to oxetcd and back |
//! | [`backup`] | everything lost under load, and restored as it was at a second |
//! | [`recovery`] | a quorum lost and brought back |
//! | [`advice`] | the commands in a message, run as printed |
//! | [`http`] | requests to what has no gRPC |
//! | [`kept`] | data dirs that earlier releases left |
//!
//! Members may be oxetcd or real etcd, mixed in one cluster. Namespaces need root; without it
//! everything but faults of the network works on loopback, and what needs them says so.

pub mod advice;
pub mod backup;
pub mod binary;
pub mod certificates;
pub mod cgroup;
pub mod chaos;
pub mod cluster;
pub mod connection;
pub mod disk;
pub mod history;
pub mod http;
pub mod judgement;
pub mod kept;
pub mod load;
pub mod measure;
pub mod network;
pub mod process;
pub mod recovery;
pub mod torture;
pub mod upgrade;
pub mod volatile;
pub mod way_back;
