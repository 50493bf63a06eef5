//! A pod: its server, and what the leader's side and the checks keep about its process.

use std::{collections::BTreeMap, fmt};

use ::repair::reports::{MemberReport, Peer, Service};

use super::list::{List, ordinal};
use crate::cluster::{
    member::Live,
    world::server::{Copied, Server},
};

#[derive(Default)]
pub(super) struct Pod {
    pub(super) server: Server,
    pub(super) process: Process,
    /// Pods reach each other if they are on the same side.
    pub(super) side: u8,
    /// The round from which it is started if it is down.
    pub(super) starts: u64,
    /// The first list that it had at its address.
    pub(super) first_list: Option<List>,
    /// Whether it starts with that list instead of the current one.
    pub(super) keeps_first_list: bool,
    /// Whether it has acknowledged a write on an old copy, which no other volume has.
    pub(super) has_forked_writes: bool,
}

#[derive(Default)]
pub(super) struct Process {
    /// Its list, which is empty while the pod is down.
    pub(super) list: List,
    /// The round until which one of its actions is delayed.
    pub(super) late_until: u64,
    /// The rounds for which it has served another history within reach of its cluster's leader.
    pub(super) forked_rounds: u64,
    /// The list of the last `etcdutl resize`.
    pub(super) wanted: Option<List>,
    /// The voters when it last checked whether that list is outdated.
    pub(super) voters: Vec<Peer>,
    /// A leader takes no other step until then, unless its membership change is applied.
    pub(super) locked_until: u64,
    /// The ID of that change.
    pub(super) change: u64,
    /// The round of each member's last message.
    pub(super) heard: BTreeMap<u64, u64>,
    /// The round of its last acknowledged write.
    pub(super) written: u64,
    /// Whether all listed volumes have been empty at once since it drew its nonce.
    pub(super) were_all_empty: bool,
    /// Whether it has had no unlisted caller at some time since then, after it had listened.
    pub(super) was_uncalled: bool,
    /// Whether it has put the empty data of a new member in place.
    pub(super) has_joined: bool,
}

impl Pod {
    /// Returns whether it has an old copy of a cluster of one, which begins a second history.
    pub(super) fn is_fork(&self) -> bool {
        self.server.data().is_some_and(|it| it.copied == Some(Copied::Alone))
    }

    pub(super) fn live(&self) -> Option<&Live> {
        self.server.live()
    }

    pub(super) fn leads(&self) -> bool {
        self.server.leads()
    }

    pub(super) fn ids(&self) -> (u64, u64) {
        self.server.ids()
    }

    pub(super) fn members(&self) -> Vec<Peer> {
        self.server.members()
    }

    pub(super) fn service(&self) -> Service {
        self.server.service()
    }

    /// Returns the report that it serves on its peer port.
    pub(super) fn report(&self) -> MemberReport {
        let admitted = self.process.wanted.iter().flat_map(List::peers);
        MemberReport {
            admits: admitted.flat_map(|peer| peer.urls).collect(),
            ..self.server.report()
        }
    }

    /// Forgets what a process loses when it starts its program again.
    pub(super) fn restart(&mut self) {
        self.process = Process { list: self.process.list, ..Process::default() };
    }
}

impl fmt::Display for Pod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let own = self.report();
        let Process { list, wanted, .. } = &self.process;
        write!(f, "has {list:?}, admits {wanted:?}, {:?}", own.activity)?;
        if let Some(volume) = &self.server.volume {
            let standing = &volume.notes.standing;
            write!(
                f,
                ", {:x} of {:x}, {standing:?}, {:?}",
                volume.member, volume.cluster, own.service
            )?;
            write!(f, ", applied {} of {:?},", own.applied, own.last.map(|last| last.index))?;
        }
        if let Some(volume) = self.server.data().filter(|it| it.copied.is_some()) {
            write!(f, " old copy, marked as outdated: {},", volume.notes.outdated.is_some())?;
        }
        for peer in &own.members {
            let role = if peer.is_learner { "(learner)" } else { "" };
            write!(f, " {}={}{role}", ordinal(&peer.urls), peer.id)?;
        }
        write!(f, "; {:?}", self.server.process.advice)
    }
}
