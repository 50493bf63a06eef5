//! A row of the table of flags.

use super::kind::Kind;
use crate::settings::Config;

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

/// Whether the members of a cluster must have the same value for a flag.
#[derive(Clone, Copy)]
pub(crate) enum Agreement {
    /// Each member may have its own value.
    Own,
    /// They must have the same value.
    Same,
    /// This function must return the same text for all. It is for flags that have several spellings of one
    /// value, or that may contain a secret.
    SameBy(fn(&Config) -> String),
}

/// One flag.
pub(crate) struct Flag {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) group: Group,
    pub(crate) help: &'static str,
    pub(crate) status: Status,
    pub(crate) agreement: Agreement,
}

/// Makes the rows of one group: `"name", kind, status, "help";`. An [`Agreement`] may follow the help.
macro_rules! rows {
    (@agreement) => { $crate::flags::row::Agreement::Own };
    (@agreement $agreement:expr) => { $agreement };
    ($group:expr; $($name:literal, $kind:expr, $status:expr, $help:literal $(, $agreement:expr)?;)*) => {
        &[$($crate::flags::row::Flag {
            name: $name,
            kind: $kind,
            group: $group,
            help: $help,
            status: $status,
            agreement: $crate::flags::row::rows!(@agreement $($agreement)?),
        }),*]
    };
}
pub(super) use rows;
