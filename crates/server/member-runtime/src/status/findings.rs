//! The last findings of the loops that watch members, disk and certificates, for services and metrics.

use api::oxetcdpb::{Certificate, Replication, Reversibility};
use config::Config;
use member_core::autopilot::Policy;
use membership::Membership;
use parking_lot::Mutex;

use super::setup::Setup;

/// The findings at one moment.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The members as this one sees them; empty unless it leads.
    pub replication: Vec<Replication>,
    /// The certificates in use.
    pub certificates: Vec<Certificate>,
    /// Mean time of the recent syncs of the log.
    pub sync_ms: u64,
    /// The same in microseconds, however few syncs there were; `None` without any.
    pub sync_us: Option<u64>,
    /// How far self-healing of this member has come, or why it cannot heal.
    pub repair: Option<String>,
    /// The names of the former members that this recovered cluster still expects.
    pub expected: Vec<String>,
    /// One sentence for each cluster that was recovered from the same one, and that this process has met.
    pub twins: Vec<String>,
    /// Whether etcd can start on the data directory, unless the migration is not reversible.
    pub reversibility: Option<Reversibility>,
}

/// The findings, and the flags of the autopilot.
pub struct Oversight {
    flags: Policy,
    setup: Setup,
    findings: Mutex<Findings>,
}

impl Oversight {
    pub(crate) fn new(config: &Config) -> Oversight {
        let flags = Policy {
            enabled: config.autopilot(),
            dead_after_ms: config.autopilot_dead_after().to_std().as_millis() as u64,
            start_within_ms: config.autopilot_start_within().to_std().as_millis() as u64,
            permanent_learners: config.autopilot_permanent_learners().join(","),
        };
        Oversight { flags, setup: Setup::new(config), findings: Mutex::default() }
    }

    /// Returns how the member was started.
    pub fn setup(&self) -> &Setup {
        &self.setup
    }

    /// Returns the autopilot's settings in force: the cluster's, and this member's flags for the rest.
    pub fn policy(&self, members: &Membership) -> Policy {
        self.flags.overridden(members.autopilot())
    }

    /// Returns the last findings.
    pub fn findings(&self) -> Findings {
        self.findings.lock().clone()
    }

    /// Changes them.
    pub fn note(&self, change: impl FnOnce(&mut Findings)) {
        change(&mut self.findings.lock());
    }
}
