//! The commands. Each module declares one [`Command`] with its subcommands, and [`ROOT`] lists
//! them.

mod alarm;
mod apply;
mod arguments;
mod auth;
mod autopilot;
mod backup;
mod check;
mod compaction;
mod defrag;
mod del;
mod doctor;
mod downgrade;
mod elect;
mod endpoint;
mod export;
mod finalize_migration;
pub(crate) mod get;
mod help;
mod import;
mod lease;
mod lock;
mod make_mirror;
mod member;
mod move_leader;
pub(crate) mod put;
mod quota;
mod replication;
mod role;
pub(crate) mod snapshot;
mod top;
mod txn;
mod user;
mod watch;

use go_flags::Command;

use crate::{browser, global};

pub(crate) static ROOT: Command = Command::parent(
    "etcdctl",
    "A command line client for etcd and oxetcd.",
    &[
        &get::COMMAND,
        &put::COMMAND,
        &del::COMMAND,
        &txn::COMMAND,
        &compaction::COMMAND,
        &alarm::COMMAND,
        &defrag::COMMAND,
        &endpoint::COMMAND,
        &move_leader::COMMAND,
        &watch::COMMAND,
        &help::VERSION,
        &lease::COMMAND,
        &member::COMMAND,
        &snapshot::COMMAND,
        &make_mirror::COMMAND,
        &lock::COMMAND,
        &elect::COMMAND,
        &auth::COMMAND,
        &user::COMMAND,
        &role::COMMAND,
        &check::COMMAND,
        &help::COMPLETION,
        &downgrade::COMMAND,
        &help::OPTIONS,
        &help::HELP,
        &browser::tree::ls::COMMAND,
        &browser::tree::walk::COMMAND,
        &browser::tree::du::COMMAND,
        &browser::history::log::COMMAND,
        &browser::history::diff::COMMAND,
        &browser::shell::COMMAND,
        &export::COMMAND,
        &import::COMMAND,
        &backup::COMMAND,
        &doctor::COMMAND,
        &autopilot::COMMAND,
        &finalize_migration::COMMAND,
        &top::COMMAND,
        &quota::COMMAND,
    ],
)
.persistent(global::FLAGS)
.flags_apart();
