//! What a member with `--auto-membership` sees of the others, and what it concludes while it runs.

use api::ids::ClusterId;

use crate::{
    reports::{Confirmation, Hold, MemberReport, Peer, Stage},
    rules::fence::Fence,
};

/// The sender of a Raft request that the receiver does not know as a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub cluster: ClusterId,
    pub urls: Vec<String>,
}

impl Caller {
    /// Returns it as a peer whose name is its URLs.
    pub fn peer(&self) -> Peer {
        Peer { name: self.urls.join(","), urls: self.urls.clone(), ..Peer::default() }
    }

    /// Returns the peer with this name, if that is the name of a caller.
    pub fn named(name: &str) -> Option<Peer> {
        let urls = name.split(',').map(str::to_owned).collect();
        name.contains("://").then(|| Caller { cluster: ClusterId(0), urls }.peer())
    }

    pub fn is_in(&self, list: &[Peer]) -> bool {
        list.iter().any(|peer| peer.is_at(&self.urls))
    }
}

/// Another member, and the report that it has just sent.
#[derive(Clone, Debug)]
pub struct Seen {
    pub peer: Peer,
    pub report: Option<MemberReport>,
}

impl Seen {
    pub(crate) fn with_data(&self) -> Option<&MemberReport> {
        self.report.as_ref().filter(|report| report.has_data())
    }

    /// An outdated DNS record can lead to a stranger, so the member must have the listed URL.
    pub(crate) fn running(&self) -> Option<&MemberReport> {
        self.with_data().filter(|report| {
            report.is_running() && report.own().is_some_and(|own| own.is_at(&self.peer.urls))
        })
    }

    pub(crate) fn confirmation(&self) -> Option<&Confirmation> {
        self.report.as_ref()?.empty.as_ref().filter(|it| it.name == self.peer.name)
    }
}

/// The next action of a running member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Review {
    Serve,
    /// It serves no client yet, for this reason.
    Wait(String),
    /// It stores this stage.
    Advance(Stage),
    /// It stores this reason, and stops taking part in Raft.
    Leave(Hold),
    /// It stores this marker and stops, because a recovered cluster has replaced its own.
    Fence(Fence),
}
