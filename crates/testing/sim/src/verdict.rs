//! Classifies the failure of a run: by its kind, and by the check that reported it.

use std::fmt;

/// A failure message is cut to this length, because it may quote large values.
const FAILURE_CHARS_MAX: usize = 6_000;

/// The reason why a run failed. Neither kind is ever excused: the simulator only injects faults after which
/// a cluster can recover.
#[derive(Debug)]
pub enum Failure {
    /// Something happened that must never happen. Every check that is not a deadline reports this.
    Safety(String),
    /// The faults have ended, but the cluster did not make progress in time.
    Liveness(String),
}

impl From<String> for Failure {
    fn from(what: String) -> Failure {
        Failure::Safety(what)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Safety(what) => write!(f, "safety: {what:.FAILURE_CHARS_MAX$}"),
            Failure::Liveness(what) => write!(f, "liveness: {what:.FAILURE_CHARS_MAX$}"),
        }
    }
}

/// Fragments of failure messages, each with the name of its check. The first match wins.
const CHECKERS: &[(&str, &str)] = &[
    // These come first because some of them quote a status, whose field names would match below.
    ("reports health without", "backup: healthy means restorable"),
    ("as restorable, but", "backup: healthy means restorable"),
    ("the backup has heads", "backup: problems clear after faults stop"),
    ("of another cluster is deleted", "backup: the last good copy is kept"),
    ("data is superseded", "backup: the last good copy is kept"),
    ("within the retention period", "backup: the last good copy is kept"),
    ("a restore starts at revision", "backup: revisions never repeat"),
    ("both keep accepting writes", "recovery: one of two twins stops"),
    ("the quorum of a recovered cluster", "recovery: rejoining preserves quorum"),
    ("than the plan said", "recovery: no unplanned data loss"),
    ("two clusters accept", "recovery: unique cluster IDs"),
    ("a recovery failed", "recovery: the new cluster works"),
    ("at the cost of the quorum", "self-healing: quorum is preserved"),
    ("was checked at", "membership: a check holds when its change takes effect"),
    ("forgotten the membership change", "membership: an applied change is durable"),
    ("still waits for compaction", "liveness: compactions release their waiters"),
    ("before it has finished", "compaction: durable when reported"),
    ("the quota counts", "quota: at most the size of etcd's file"),
    ("a snapshot is not installed", "snapshot transfer"),
    ("not linearizable", "linearizability: real-time order"),
    ("acknowledged change is lost", "durability of acknowledged writes"),
    ("was applied twice", "linearizability: writes apply exactly once"),
    ("took effect at entry", "linearizability: writes apply exactly once"),
    ("refused and yet applied", "linearizability: writes apply exactly once"),
    ("answer to entry", "linearizability: responses match the model"),
    ("read RangeRequest", "linearizability: reads match the model"),
    ("lock was given", "locks: the holder owns the key"),
    ("count under a lock", "locks: no lost updates"),
    ("was ended early", "leases: no early expiry"),
    ("was renewed", "leases: no early expiry"),
    ("said to be gone", "leases: no existing lease is reported missing"),
    ("are forgotten", "leases: eventual expiry"),
    ("has another effect", "replication: entries have equal effects"),
    ("applied another entry", "replication: Raft logs match"),
    ("before those under it", "replication: Raft logs match"),
    ("differs from others", "replication: backend hashes match"),
    ("is never even with its log", "replication: backend hashes match"),
    ("members differ", "replication: backend hashes match"),
    ("the autopilot of", "autopilot: safe promotion and removal"),
    ("watcher", "watch: ordered, unique, atomic, complete"),
    ("progress", "watch: progress notifications"),
    ("compacted at", "watch: resumption after a compaction"),
    ("cannot start", "crash recovery"),
    ("which no backup has", "backup: WAL retained until uploaded"),
    ("the backup does not catch up", "backup: liveness after faults stop"),
    ("restored", "backup: point-in-time restore"),
    ("a restore failed", "backup: point-in-time restore"),
    ("nothing can be restored", "backup: point-in-time restore"),
    ("the bucket has lost nothing", "backup: no gaps unless objects were lost"),
    ("does not recover", "liveness after faults stop"),
    ("do not become even", "liveness after faults stop"),
    ("a broken invariant", "internal assertion"),
];

/// Returns the name of the check that reported a failure.
pub fn checker(failure: &str) -> &'static str {
    // The parameters of the run follow the message, and their field names would match too.
    let message = failure.rsplit_once("\nSwarm {").map_or(failure, |(message, _)| message);
    let found = CHECKERS.iter().find(|(text, _)| message.contains(text));
    found.map_or("corruption detection", |(_, checker)| checker)
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::StdRng};

    use super::*;
    use crate::cluster::Swarm;

    #[test]
    fn the_parameters_of_a_run_do_not_affect_its_classification() {
        let swarm = Swarm::draw(&mut StdRng::seed_from_u64(1));
        let failure = format!("seed 1: safety: member 2 cannot start: bad checksum\n{swarm:?}");
        assert_eq!(checker(&failure), "crash recovery");
    }
}
