//! A simulated machine with one peer address and at most one data directory.

use ::repair::{fence::Fence, member_report::MemberReport, plan::Order, record::Recovery};
use api::ids::{ClusterId, MemberId};

use crate::{
    cluster::{
        disk::Disk,
        member::{Identity, Live, Output},
    },
    verdict::Failure,
};

pub(super) enum Process {
    /// The host has no data.
    Empty {
        has_waited: bool,
    },
    /// The member is about to start on this disk.
    Starting(Disk),
    Running(Box<Live>),
    /// It has a recovery order, and reports [`Activity::Claiming`] or [`Activity::Recovering`].
    Ordered(Disk, Order),
    Fenced(Disk, Fence),
}

pub(super) struct Host {
    pub(super) urls: Vec<String>,
    pub(super) identity: Identity,
    pub(super) process: Process,
    /// Its report while it does not run Raft.
    pub(super) standby: MemberReport,
    /// The recoveries of the cluster that it is joining.
    pub(super) origin: Vec<Recovery>,
    /// Hosts reach each other if they are on the same side.
    pub(super) side: u8,
    pub(super) down_until: u64,
    /// Whether its last attempt to rejoin ended with an error for the operator.
    pub(super) has_refused: bool,
}

impl Host {
    pub(super) fn new(identity: Identity, standby: MemberReport, disk: Disk) -> Host {
        let urls = standby.own().map(|own| own.urls.clone()).unwrap_or_default();
        let process = Process::Starting(disk);
        Host {
            urls,
            identity,
            process,
            standby,
            origin: Vec::new(),
            side: 0,
            down_until: 0,
            has_refused: false,
        }
    }

    /// Returns its cluster and member IDs.
    pub(super) fn ids(&self) -> (u64, u64) {
        (self.identity.cluster.0, self.identity.member.0)
    }

    pub(super) fn live(&self) -> Option<&Live> {
        match &self.process {
            Process::Running(live) => Some(live),
            _ => None,
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        matches!(self.process, Process::Starting(_) | Process::Ordered(..))
    }

    /// Takes the process out, and leaves the host empty.
    pub(super) fn take(&mut self) -> Process {
        std::mem::replace(&mut self.process, Process::Empty { has_waited: false })
    }

    pub(super) fn wipe(&mut self) {
        self.take();
        self.standby = MemberReport::default();
    }

    /// Makes it another member, which starts on `disk`.
    pub(super) fn become_member(&mut self, cluster: u64, member: u64, disk: Disk) {
        self.identity = Identity {
            cluster: ClusterId(cluster),
            member: MemberId(member),
            founders: Vec::new(),
            ..self.identity.clone()
        };
        self.standby = MemberReport { cluster, member, ..MemberReport::default() };
        (self.process, self.has_refused) = (Process::Starting(disk), false);
    }

    /// Loses what was not synced. A recovery order is not repeated.
    pub(super) fn lose_power(&mut self, seed: u64) {
        self.process = match self.take() {
            Process::Running(live) => Process::Starting(live.crash(Some(seed))),
            Process::Ordered(disk, _) | Process::Starting(disk) => Process::Starting(disk),
            Process::Empty { .. } => Process::Empty { has_waited: false },
            fenced @ Process::Fenced(..) => return self.process = fenced,
        };
        if !matches!(self.process, Process::Empty { .. }) {
            let (cluster, member) = self.ids();
            self.standby = MemberReport { cluster, member, ..MemberReport::default() };
        }
    }

    /// Runs all pending WAL and apply jobs of a running member, and returns its events.
    pub(super) fn work(&mut self, now_ms: u64) -> Result<Vec<Output>, Failure> {
        let Process::Running(live) = &mut self.process else { return Ok(Vec::new()) };
        live.work(now_ms)
    }

    /// Returns the report that the host serves on its peer port.
    pub(super) fn report(&self) -> MemberReport {
        let Some(live) = self.live() else { return self.standby.clone() };
        self.add_origin(live.report())
    }

    pub(super) fn add_origin(&self, own: MemberReport) -> MemberReport {
        match own.members.is_empty() {
            true => MemberReport { recoveries: self.origin.clone(), ..own },
            false => own,
        }
    }
}
