//! Runs clusters of real processes, injects faults into them, and checks the results.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`binary`], [`process`] | Locates executables, and starts them for all tests of the binary |
//! | [`cluster`] | Members with their flags and directories, and membership changes |
//! | [`network`] | Loopback ports, or one network namespace per member with faulty links |
//! | [`certificates`] | CAs and certificates for mutual TLS |
//! | [`connection`], [`http`] | gRPC and HTTP clients |
//! | [`requests`] | Builders for requests |
//! | [`throttle`] | Slow and paused clients |
//! | [`dataset`] | Many keys, and checks that results have all of them |
//! | [`age`] | The long history of an old store |
//! | [`disk`] | A disk that can stall |
//! | [`volatile`] | A disk that can lose unsynced data, or be full, slow or failing |
//! | [`cgroup`] | A memory limit for a member |
//! | [`injection`] | The proof that a fault has struck |
//! | [`load`] | Clients that record their requests and responses |
//! | [`history`] | Checkers for linearizability, watches and leases |
//! | [`judgement`] | Collects the record of a load, and runs the checkers on it |
//! | [`ledger`] | What a test has injected, and the errors that this excuses |
//! | [`measure`] | Fills a backend with incompressible values |
//! | [`chaos`] | Random faults under load |
//! | [`torture`] | Seeded schedules of faults, repairs and restores, checked against a model |
//! | [`upgrade`] | Rolling upgrades and downgrades under load |
//! | [`rollback`] | Migration from a real etcd to oxetcd, and back |
//! | [`backup`] | A point-in-time restore after the loss of all members |
//! | [`recovery`] | Recovery from a loss of quorum |
//! | [`advice`] | Runs the commands that a message suggests |
//! | [`kept`] | Data directories that commit 30cf536 wrote |
//!
//! A cluster can mix oxetcd and real etcd members. Network faults need namespaces, and therefore
//! root. Without them, members run on loopback.

pub mod advice;
pub mod age;
pub mod backup;
pub mod binary;
pub mod certificates;
pub mod cgroup;
pub mod chaos;
pub mod cluster;
pub mod connection;
mod corruption;
pub mod dataset;
pub mod disk;
pub mod history;
pub mod http;
pub mod injection;
pub mod judgement;
pub mod kept;
pub mod ledger;
pub mod load;
pub mod measure;
pub mod network;
pub mod process;
pub mod recovery;
pub mod requests;
pub mod rollback;
pub mod throttle;
pub mod torture;
pub mod upgrade;
pub mod volatile;
