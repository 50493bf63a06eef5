//! A pod: its volume, which outlasts it, and its process.

use std::{collections::BTreeMap, fmt};

use ::repair::{
    fence::Fence,
    founding::{Hold, Seen, Service, Stage},
    healing::Decision,
    member_report::{MemberReport, Peer},
    record::Recovery,
};
use api::ids::MemberId;

use super::list::{List, ordinal};
use crate::cluster::{disk::Disk, member::Live};

#[derive(Default)]
pub(super) struct Pod {
    pub(super) volume: Option<Volume>,
    pub(super) process: Process,
    /// Pods reach each other if they are on the same side.
    pub(super) side: u8,
    /// The first list that it had at its address.
    pub(super) first_list: Option<List>,
    /// Whether it starts with that list instead of the current one.
    pub(super) keeps_first_list: bool,
}

/// A data directory, and the notes that the server keeps in it.
#[derive(Default)]
pub(super) struct Volume {
    pub(super) cluster: u64,
    pub(super) member: u64,
    pub(super) is_founder: bool,
    /// The disk while the member does not run Raft.
    pub(super) disk: Option<Disk>,
    pub(super) stage: Stage,
    pub(super) hold: Option<Hold>,
    pub(super) fence: Option<Fence>,
    pub(super) roster: Vec<Peer>,
    pub(super) origin: Vec<Recovery>,
    pub(super) is_outdated: bool,
    /// Set if the operator has put an old copy in place, which the member cannot know.
    pub(super) copied: Option<Copied>,
}

/// What a member was when its volume was copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Copied {
    /// It was the only member, so it begins another history if it runs.
    Alone,
    /// It was one of the present members, and has forgotten entries.
    Member,
}

#[derive(Default)]
pub(super) struct Process {
    /// Its list, which is empty while the pod is down.
    pub(super) list: List,
    /// Whether the process has started its program again, as opposed to being new.
    pub(super) has_restarted: bool,
    /// The round since which it has listened for callers.
    pub(super) began: u64,
    /// The ID of a read, and the reports that show it to be outdated unless that read refutes them.
    pub(super) suspicion: Option<(u64, Vec<MemberReport>)>,
    /// The member without a quorum whose evidence keeps it from starting Raft.
    pub(super) witness: Option<Peer>,
    /// The rounds for which it has served another history within reach of its cluster's leader.
    pub(super) forked_rounds: u64,
    pub(super) live: Option<Box<Live>>,
    /// Its report while it does not run Raft.
    pub(super) standby: MemberReport,
    pub(super) task: Task,
    /// The round in which the task continues.
    pub(super) due: u64,
    pub(super) nonce: u64,
    pub(super) confirmed: Vec<u64>,
    pub(super) service: Service,
    pub(super) had_served: bool,
    pub(super) was_voter: bool,
    /// The list of the last `etcdutl resize`.
    pub(super) wanted: Option<List>,
    /// The voters when it last checked whether that list is outdated.
    pub(super) voters: Vec<u64>,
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
    /// Whether it is fenced, and may have writes that the recovered cluster lacks.
    pub(super) has_refused: bool,
    pub(super) waiting_for: String,
}

#[derive(Default)]
pub(super) enum Task {
    #[default]
    Examine,
    Idle,
    /// It collects reports, and has yet to hear from the pods in `pending`.
    Survey {
        own: Box<MemberReport>,
        pending: Vec<usize>,
        seen: Vec<Seen>,
    },
    /// It has asked the leader of `target` to add it.
    Apply {
        call: u64,
        target: Fence,
        stage: Stage,
        response: Option<Decision>,
    },
}

impl Pod {
    pub(super) fn is_up(&self) -> bool {
        self.process.list.size > 0
    }

    /// Returns whether it has an old copy of a cluster of one, whose writes no check protects.
    pub(super) fn is_fork(&self) -> bool {
        self.volume.as_ref().is_some_and(|it| it.copied == Some(Copied::Alone))
    }

    pub(super) fn live(&self) -> Option<&Live> {
        self.process.live.as_deref()
    }

    pub(super) fn leads(&self) -> bool {
        self.live().is_some_and(Live::leads)
    }

    pub(super) fn volume(&mut self) -> &mut Volume {
        self.volume.as_mut().expect("the pod has data")
    }

    /// Returns its cluster and member IDs, which are 0 without data.
    pub(super) fn ids(&self) -> (u64, u64) {
        self.volume.as_ref().map_or((0, 0), |volume| (volume.cluster, volume.member))
    }

    pub(super) fn members(&self) -> Vec<Peer> {
        let Some(live) = self.live() else { return Vec::new() };
        live.workers.env.shared.membership().members().map(Peer::from).collect()
    }

    pub(super) fn knows_removed(&self, id: u64) -> bool {
        self.live().is_some_and(|it| it.workers.env.shared.membership().is_removed(MemberId(id)))
    }

    pub(super) fn service(&self) -> Service {
        let is_formed = self.volume.as_ref().is_some_and(|it| it.stage == Stage::Formed);
        let has_leader = self.live().is_some_and(|live| live.workers.env.leader.0 != 0);
        if is_formed && has_leader { self.process.service } else { Service::None }
    }

    /// Returns the report that it serves on its peer port.
    pub(super) fn report(&self) -> MemberReport {
        let mut own = self.live().map_or_else(|| self.process.standby.clone(), Live::report);
        if let Some(volume) = &self.volume {
            own.list = self.process.list.peers();
            let admitted = self.process.wanted.iter().flat_map(List::peers);
            own.admits = admitted.flat_map(|peer| peer.urls).collect();
            own.has_served = self.process.service == Service::Serving;
            (own.cluster, own.member) = self.ids();
            (own.stage, own.service) = (volume.stage, self.service());
            if own.members.is_empty() {
                own.recoveries.clone_from(&volume.origin);
            }
        }
        own
    }

    /// Ends the process. With a seed, the machine loses power.
    pub(super) fn stop(&mut self, seed: Option<u64>) {
        if let Some(live) = std::mem::take(&mut self.process).live {
            self.volume().disk = Some(live.crash(seed));
        }
    }

    /// Starts the process again in place, with the same list.
    pub(super) fn restart(&mut self) {
        let list = self.process.list;
        self.stop(None);
        self.process.list = list;
        self.process.has_restarted = true;
    }
}

impl fmt::Display for Pod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (own, Process { list, wanted, waiting_for, .. }) = (self.report(), &self.process);
        write!(f, "has {list:?}, admits {wanted:?}, {:?}", own.activity)?;
        if let Some(Volume { cluster, member, stage, hold, .. }) = &self.volume {
            write!(f, ", {member:x} of {cluster:x}, {stage:?}, {hold:?}, {:?}", own.service)?;
            write!(f, ", applied {} of {:?},", own.applied, own.last.map(|last| last.index))?;
        }
        if let Some(volume) = self.volume.as_ref().filter(|it| it.copied.is_some()) {
            write!(f, " old copy, marked as outdated: {},", volume.is_outdated)?;
        }
        for peer in &own.members {
            let role = if peer.is_learner { "(learner)" } else { "" };
            write!(f, " {}={:x}{role}", ordinal(&peer.urls), peer.id)?;
        }
        write!(f, "; {waiting_for}")
    }
}
