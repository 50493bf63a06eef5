//! The gRPC services, one file each: validate, call its ports, fill the header.

mod auth;
mod backup;
mod cluster;
mod election;
mod health;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod operations;
mod session;
mod snapshot;
mod usage;
pub(crate) mod watch;

pub(crate) use auth::AuthService;
pub(crate) use backup::BackupService;
pub(crate) use cluster::ClusterService;
pub(crate) use health::Health;
pub(crate) use kv::{Carried, KvService, Pieces, Reply};
pub(crate) use lease::LeaseService;
pub(crate) use maintenance::MaintenanceService;
pub(crate) use operations::OperationsService;
pub(crate) use session::Sessions;
pub(crate) use usage::UsageService;
pub(crate) use watch::WatchService;
