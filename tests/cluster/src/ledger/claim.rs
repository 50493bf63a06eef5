//! The promises that the chaos test and the torture test check.

use std::fmt;

use clap::ValueEnum;

/// Something that the product promises, and that a run checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Claim {
    /// Responses are linearizable, watches and leases keep their guarantees, and hashes agree.
    History,
    /// A member does not panic, and ends only if the test has ended it.
    Exits,
    /// No line in the server log of oxetcd has the level `error` or a higher one.
    ServerLog,
    /// A request succeeds.
    Requests,
    /// A command of `etcdctl` or `etcdutl` does not crash, and does its job at the first attempt.
    Commands,
    /// A compaction succeeds.
    Compaction,
    /// A defragmentation succeeds.
    Defragmentation,
    /// A response that is too large to keep within the memory budget has every key.
    Paging,
    /// If the doctor finds nothing, every endpoint takes a write and hashes agree.
    Doctor,
    /// If the backup's status is healthy, a restore succeeds and reaches the reported revision.
    BackupStatus,
    /// A restore of the latest state has the state of the model.
    Restore,
    /// A restore with `--revision` succeeds, and has the state of the model at that revision.
    RestoreToRevision,
    /// A restore with `--at` succeeds, and has the state of the model at that time.
    RestoreToTime,
    /// A recovery has the state of the model, and loses no more than it reports.
    Recovery,
    /// Concurrent recoveries leave one cluster that accepts writes.
    OneCluster,
    /// Corruption is found, and the member is repaired.
    Repair,
    /// After concurrent membership changes a quorum serves, and all members list what was
    /// acknowledged.
    Membership,
    /// An acknowledged write or membership change outlasts an immediate crash.
    Durability,
    /// After a member has changed its program, all members take a write and have the same hash.
    Swap,
    /// The same holds for a member that was stopped while it renewed the etcd database.
    Renewal,
    /// If a member reports that etcd can start, etcd has the same data and members on a copy of it.
    EtcdCanStart,
    /// A defragmentation gives a backend the pages that suit its size, and hashes agree afterwards.
    Conversion,
    /// The same holds after a loss of power that has hit the copy or has undone its rename.
    ConversionPowerLoss,
}

/// A claim is the context of the error that refutes it.
impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the claim {:?} does not hold", name(self))
    }
}

/// Returns the name that a value has on the command line.
pub fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().expect("no variant is hidden").get_name().to_owned()
}
