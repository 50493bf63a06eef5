//! The commands, one family a file. A command is a [`Command`] table; [`ROOT`] lists them.

pub(crate) mod alarm;
mod arguments;
pub(crate) mod auth;
pub(crate) mod autopilot;
pub(crate) mod backup;
pub(crate) mod check;
pub(crate) mod compaction;
pub(crate) mod completion;
pub(crate) mod defrag;
pub(crate) mod del;
pub(crate) mod doctor;
pub(crate) mod downgrade;
pub(crate) mod elect;
pub(crate) mod endpoint;
pub(crate) mod explorer;
mod finalize_migration;
pub(crate) mod get;
pub(crate) mod help;
pub(crate) mod lease;
pub(crate) mod lock;
pub(crate) mod make_mirror;
pub(crate) mod member;
pub(crate) mod move_leader;
pub(crate) mod options;
mod peer_urls;
pub(crate) mod put;
pub(crate) mod quota;
mod replication;
pub(crate) mod role;
pub(crate) mod snapshot;
pub(crate) mod top;
pub(crate) mod txn;
pub(crate) mod user;
pub(crate) mod version;
pub(crate) mod watch;

use go_flags::Command;

use explorer::runs;

use crate::global;

/// The tool itself.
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
        &version::COMMAND,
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
        &completion::COMMAND,
        &downgrade::COMMAND,
        &options::COMMAND,
        &help::COMMAND,
        &runs(crate::browser::LS),
        &runs(crate::browser::TREE),
        &runs(crate::browser::DU),
        &runs(crate::browser::HISTORY),
        &runs(crate::browser::DIFF),
        &runs(crate::browser::SHELL),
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
