//! The latest results of the periodic checks of members, disks and certificates. Services and
//! metrics read them.

use api::oxetcdpb::{Certificate, Replication};
use config::Config;
use member_core::autopilot::Policy;
use membership::Membership;
use parking_lot::Mutex;

use super::setup::Setup;

#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The replication status of all members. It is empty unless this member leads.
    pub replication: Vec<Replication>,
    pub certificates: Vec<Certificate>,
    /// The mean duration of the recent WAL syncs in microseconds, or `None` if there were none.
    pub sync_us: Option<u64>,
    /// Why a member with `--auto-membership` serves no clients yet.
    pub unready: Option<String>,
    /// Whether a leader has counted on entries that this member's Raft log no longer has.
    pub has_lost_log: bool,
    /// The names of the former members that this recovered cluster still expects.
    pub expected: Vec<String>,
}

/// The findings, the autopilot's flags and the setup of a member.
pub struct Monitoring {
    flags: Policy,
    pub setup: Setup,
    findings: Mutex<Findings>,
}

impl Monitoring {
    pub(crate) fn new(config: &Config) -> Monitoring {
        let flags = Policy {
            enabled: config.autopilot(),
            dead_after_ms: config.autopilot_dead_after().to_std().as_millis() as u64,
            start_within_ms: config.autopilot_start_within().to_std().as_millis() as u64,
            permanent_learners: config.autopilot_permanent_learners().join(","),
        };
        Monitoring { flags, setup: Setup::new(config), findings: Mutex::default() }
    }

    /// Returns the effective autopilot settings: those of the cluster, with this member's flags as
    /// defaults.
    pub fn policy(&self, members: &Membership) -> Policy {
        self.flags.overridden(members.autopilot())
    }

    pub fn findings(&self) -> Findings {
        self.findings.lock().clone()
    }

    pub fn note(&self, change: impl FnOnce(&mut Findings)) {
        change(&mut self.findings.lock());
    }
}
