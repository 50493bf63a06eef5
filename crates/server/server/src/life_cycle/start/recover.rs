//! Carries out the recovery that `etcdutl recover` has requested of a running member.

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Result, bail, ensure};
use api::ids::{ClusterId, MemberId};
use datadir::Failure;
use repair::{
    fence::{self, Claim},
    member_report::{Activity, MemberReport},
    plan::{self, ORDER_VALID, Order},
};
use tokio::time::{Instant, sleep};

use super::{Starter, outline};
use crate::life_cycle::{peers, replace::PAUSE};

/// The time for another survivor with a recovery request to withdraw it.
const CLAIM_LIMIT: Duration = Duration::from_secs(10);

impl Starter<'_> {
    /// Completes an interrupted swap, and carries out the request of `etcdutl recover`. Returns whether it has
    /// recovered the cluster. After a failure, the member is unchanged.
    pub(super) async fn run_requested_recovery(&self) -> Result<bool> {
        let dir = &self.local.dir;
        let owned = dir.clone();
        let held = Arc::new(executor::blocking(move || owned.hold()).await??);
        let Some(order) = dir.read::<Order>().transpose() else { return Ok(false) };
        let order = check_age(&dir.path_of::<Order>()).and(order);
        // A request that crashes the process, or that returns with the old data, must not run again.
        dir.remove::<Order>()?;
        let old = outline(self.settings, dir);
        let recovered = async {
            let (order, held) = (order?, held.clone());
            self.claim(&old, &order).await?;
            self.standby.report(&old, Activity::Recovering);
            let planned = order.clone();
            let recovered = executor::blocking(move || held.recover(&planned)).await??;
            self.recheck(&old, &order).await?;
            executor::blocking(move || recovered.commit()).await?
        };
        match recovered.await {
            Ok((new, aside)) => {
                self.standby.report(&new, Activity::None);
                tracing::warn!(
                    "cluster-id" = %ClusterId(new.cluster),
                    "local-member-id" = %MemberId(new.member),
                    revision = new.revision,
                    "old-data" = aside,
                    "recovered as a new cluster of one member"
                );
                Ok(true)
            }
            Err(error) if dir.is_in_repair() => Err(error),
            Err(error) => {
                self.standby.report(&old, Activity::None);
                let error = format!("{error:#}");
                tracing::error!(error, "failed to recover the cluster; the member is unchanged");
                // If the disk is full, the server log is the only report.
                let _ = dir.write(&Failure(error));
                Ok(false)
            }
        }
    }

    /// Makes sure that the cluster still needs the recovery.
    async fn recheck(&self, own: &MemberReport, order: &Order) -> Result<()> {
        let (_, others) = self.local.addresses(own, &[]);
        let limit = 3 * self.settings.limits.election_timeout;
        let reports = peers::reports(self.client, &others, Some(limit)).await;
        Ok(plan::recheck(order, &reports)?)
    }

    /// Makes sure that no member within reach is recovering the same cluster.
    async fn claim(&self, own: &MemberReport, order: &Order) -> Result<()> {
        self.standby.report(own, Activity::Claiming);
        let (_, others) = self.local.addresses(own, &[]);
        let deadline = Instant::now() + CLAIM_LIMIT;
        loop {
            match fence::claim(order, &peers::reports(self.client, &others, None).await) {
                Claim::Granted => return Ok(()),
                Claim::LostTo(other) => {
                    bail!(
                        "member {} is recovering the cluster, or has already recovered it",
                        MemberId(other)
                    )
                }
                Claim::Undecided => {
                    ensure!(
                        Instant::now() < deadline,
                        "another member was also asked to recover the cluster"
                    );
                    sleep(PAUSE).await;
                }
            }
        }
    }
}

/// Refuses a request that `etcdutl` no longer waits for, because the old cluster may have continued since.
fn check_age(order: &Path) -> Result<()> {
    let age = order.metadata()?.modified()?.elapsed().unwrap_or_else(|ahead| ahead.duration());
    ensure!(age < ORDER_VALID, "the recovery request has expired: run `etcdutl recover` again");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_recovery_request_is_refused() {
        let order = tempfile::NamedTempFile::new().unwrap();
        check_age(order.path()).unwrap();
        order.as_file().set_modified(std::time::SystemTime::now() - 2 * ORDER_VALID).unwrap();
        assert!(check_age(order.path()).unwrap_err().to_string().contains("has expired"));
    }
}
