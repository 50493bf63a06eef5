//! Asks every member of a cluster for its usage, and merges the responses into one report, for
//! `etcdctl top` and the web console (docs/operate/top.md).

mod gather;
mod report;

use api::oxetcdpb::TopResponse;
use client::{Error, EtcdError};

pub use gather::Gatherer;
pub use report::{MemberRow, Order, QuotaRow, Rate, RefusalRow, Report, SizeRow, SlowRow, merge};

/// The reason why a member is missing from a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Absence {
    /// It runs etcd, which lacks the method or peer path.
    NotSupported,
    /// The caller does not have the root role.
    Denied(String),
    /// It did not respond, for this reason.
    Unreachable(String),
}

impl From<&Error> for Absence {
    fn from(error: &Error) -> Absence {
        use EtcdError::{AuthFailed, InvalidAuthToken, PermissionDenied, UserEmpty};
        match (error.etcd(), error) {
            _ if error.is_unimplemented() => Absence::NotSupported,
            (Some(AuthFailed | InvalidAuthToken | PermissionDenied | UserEmpty), _) => {
                Absence::Denied(error.message())
            }
            (_, Error::DeadlineExceeded { connecting: Some(why) }) => {
                let why = why.rsplit("Error while dialing: ").next().unwrap_or(why);
                Absence::Unreachable(why.trim_matches('"').to_owned())
            }
            _ => Absence::Unreachable(error.message()),
        }
    }
}

/// The response of one member.
#[derive(Clone, Debug)]
pub struct Sample {
    /// The member's name; empty if it is unknown.
    pub name: String,
    /// The member's ID; 0 if it is unknown.
    pub id: u64,
    /// The endpoint that was queried.
    pub endpoint: String,
    pub outcome: Result<TopResponse, Absence>,
}

/// Returns bytes that a client chose as printable text, which is safe to show in a terminal.
pub fn text(bytes: &[u8]) -> String {
    go_text::quote::escape(bytes).into_owned()
}
