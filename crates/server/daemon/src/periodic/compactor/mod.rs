//! Automatic compaction, as configured by `--auto-compaction-mode` and
//! `--auto-compaction-retention` (`docs/internals/spec/raft-server.md`, section 12).
//!
//! [`Periodic`] and [`ByRevision`] decide when to compact and at which revision, without reading a
//! clock. Only the leader proposes compactions. The other members keep sampling, so that a new
//! leader can continue the schedule.

mod by_revision;
mod periodic;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use api::{
    error::Error,
    etcdserverpb::{CompactionRequest, InternalRaftRequest},
};
use config::{GoDuration, Retention};

use by_revision::ByRevision;
use member_runtime::proposals::Proposer;
use periodic::Periodic;

/// The subject of the condition for a failed compaction.
const TASK: &str = "compact the history automatically";

pub(crate) enum Compactor {
    /// `--auto-compaction-mode=periodic`.
    Periodic(Periodic),
    /// `--auto-compaction-mode=revision`.
    ByRevision(ByRevision),
}

impl Compactor {
    /// Returns `None` if automatic compaction is disabled.
    pub(crate) fn new(retention: Retention) -> Option<Compactor> {
        if retention.is_off() {
            return None;
        }
        Some(match retention {
            Retention::Periodic(period) => {
                let period_ms = period.nanos().max(0) as u64 / 1_000_000;
                Compactor::Periodic(Periodic::new(period_ms, 0))
            }
            Retention::Revisions(count) => Compactor::ByRevision(ByRevision::new(count)),
        })
    }

    /// Proposes a compaction, and logs it as etcd does. It counts as a success if the revision is
    /// already compacted.
    async fn compact(&self, proposer: &Proposer, revision: i64) -> bool {
        let (mode, period, retention, retry_ms) = match self {
            Compactor::Periodic(it) => {
                ("periodic", Some(duration(it.period_ms)), None, it.sample_ms)
            }
            Compactor::ByRevision(it) => {
                ("revision", None, Some(it.retention), by_revision::INTERVAL_MS)
            }
        };
        let period = period.map(tracing::field::display);
        tracing::info!(
            revision,
            "compact-period" = period,
            "revision-compaction-retention" = retention,
            "starting auto {mode} compaction"
        );

        let start = Instant::now();
        let compaction = Some(CompactionRequest { revision, physical: false });
        let proposed =
            proposer.propose(InternalRaftRequest { compaction, ..Default::default() }).await;
        let failure = proposed.err().filter(|failure| !failure.is(Error::Compacted));

        match &failure {
            None => tracing::info!(
                revision,
                "compact-period" = period,
                "revision-compaction-retention" = retention,
                took = %GoDuration::from(start.elapsed()),
                "completed auto {mode} compaction"
            ),
            Some(failure) => conditions::raise!(
                WARN, TASK_FAILS[TASK],
                revision,
                "compact-period" = period,
                "revision-compaction-retention" = retention,
                "retry-interval" = %duration(retry_ms),
                error = failure.message(),
                "failed auto {mode} compaction"
            ),
        }
        if failure.is_none() {
            conditions::clear(&conditions::kinds::TASK_FAILS, TASK);
        }
        failure.is_none()
    }

    /// Samples the current revision, and returns how long to wait.
    fn begin_wait(&mut self, revision: i64) -> Duration {
        Duration::from_millis(match self {
            Compactor::Periodic(periodic) => periodic.begin_wait(revision),
            Compactor::ByRevision(_) => by_revision::INTERVAL_MS,
        })
    }

    /// Returns the revision to compact at, if a compaction is due.
    fn due(&mut self, revision: i64, now_ms: u64) -> Option<i64> {
        match self {
            Compactor::Periodic(periodic) => periodic.due(now_ms),
            Compactor::ByRevision(by_revision) => by_revision.due(revision),
        }
    }

    /// Records that the compaction from [`Compactor::due`] has succeeded.
    fn compacted(&mut self, revision: i64, now_ms: u64) {
        match self {
            Compactor::Periodic(periodic) => periodic.compacted(revision, now_ms),
            Compactor::ByRevision(by_revision) => by_revision.compacted(revision),
        }
    }
}

fn duration(ms: u64) -> GoDuration {
    GoDuration::from(Duration::from_millis(ms))
}

/// Compacts until the member stops.
pub(crate) async fn run(proposer: Arc<Proposer>, mut compactor: Compactor) {
    let began = Instant::now();
    let now_ms = || began.elapsed().as_millis() as u64;
    loop {
        let wait = compactor.begin_wait(proposer.status.shared.store.revision());
        if !proposer.status.progress.runs_after(tokio::time::sleep(wait)).await {
            return;
        }
        if proposer.status.progress.leader() != proposer.status.member {
            conditions::clear(&conditions::kinds::TASK_FAILS, TASK);
            continue;
        }
        let Some(revision) = compactor.due(proposer.status.shared.store.revision(), now_ms())
        else {
            continue;
        };
        if compactor.compact(&proposer, revision).await {
            compactor.compacted(revision, now_ms());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_of_zero_disables_compaction() {
        assert!(Compactor::new(Retention::Periodic(GoDuration::ZERO)).is_none());
        assert!(Compactor::new(Retention::Revisions(0)).is_none());
        let periodic = Compactor::new(Retention::Periodic(GoDuration::from_secs(3600)));
        assert!(matches!(periodic, Some(Compactor::Periodic(p)) if p.period_ms == 3_600_000));
        let by_revision = Compactor::new(Retention::Revisions(1000));
        assert!(matches!(by_revision, Some(Compactor::ByRevision(r)) if r.retention == 1000));
    }
}
