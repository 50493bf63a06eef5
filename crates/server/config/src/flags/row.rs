//! A row of the table of flags.

use super::kind::Kind;

/// The headings of `--help`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    /// The member and its store.
    Member,
    /// Starting and forming a cluster.
    Clustering,
    /// TLS and who may connect.
    Security,
    /// Tokens of authentication.
    Auth,
    /// Metrics and profiles.
    Monitoring,
    /// The web console.
    Console,
    /// The log.
    Logging,
    /// Traces.
    Tracing,
    /// The continuous backup.
    Backup,
    /// Tuning.
    Features,
    /// What may lose data.
    Unsafe,
    /// About the invocation itself.
    Invocation,
    /// Names of older versions.
    Older,
}

impl Group {
    /// The heading.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Group::Member => "Member",
            Group::Clustering => "Clustering",
            Group::Security => "Security",
            Group::Auth => "Authentication",
            Group::Monitoring => "Profiling and monitoring",
            Group::Console => "Web console",
            Group::Logging => "Logging",
            Group::Tracing => "Distributed tracing",
            Group::Backup => "Backup",
            Group::Features => "Maintenance and tuning",
            Group::Unsafe => "Unsafe",
            Group::Invocation => "General",
            Group::Older => "Aliases and obsolete flags",
        }
    }
}

/// How a flag relates to etcd's flag of the same name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    /// Works as in etcd, except for the difference that the text describes, if any.
    Built(&'static str),
    /// Accepted without effect; the text explains why that is safe.
    Harmless(&'static str),
    /// Exists only in oxetcd.
    Extension,
    /// An earlier name of an extension, accepted everywhere without a warning.
    Alias,
}

/// The status of a flag that works exactly as in etcd.
pub(super) const AS_IN_ETCD: Status = Status::Built("");

/// One flag.
pub(crate) struct Flag {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) group: Group,
    pub(crate) help: &'static str,
    pub(crate) status: Status,
}

/// Makes the rows of one group: `"name", kind, status, "help";`.
macro_rules! rows {
    ($group:expr; $($name:literal, $kind:expr, $status:expr, $help:literal;)*) => {
        &[$($crate::flags::row::Flag {
            name: $name,
            kind: $kind,
            group: $group,
            help: $help,
            status: $status,
        }),*]
    };
}
pub(super) use rows;
