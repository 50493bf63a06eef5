//! Starts a member that has no data. It may be new, may have lost its volume, or may replace a lost machine.

use anyhow::{Result, anyhow};
use api::ids::ClusterId;
use backend::{
    Backend,
    engine::{LmdbBackend, LmdbOptions, STORE_NAME, has_data},
};
use datadir::{DataDir, Superseded};
use membership::InitialCluster;
use repair::{
    member_report::{Activity, MemberReport},
    rejoin::{EmptyStart, empty_start},
};
use tokio::time::sleep;

use super::{Next, START, Starter};
use crate::{
    life_cycle::{
        peers::{self, REJOIN_PATH},
        replace::{Outcome, PAUSE, Version},
    },
    settings::Settings,
};

impl Starter<'_> {
    /// Starts a member without data normally, rejoins it to a recovered cluster that expects it, or
    /// waits for a recovery.
    pub(super) async fn start_empty(&self) -> Result<Next> {
        let (own, version) = (MemberReport::default(), Version::of(&self.local.dir));
        let (urls, others) = self.local.addresses(&own, &[]);
        // `None` until the member has waited. Only then is it worth the delay to ask about quorum.
        let (mut quorum_limit, mut has_waited) = (None, false);
        loop {
            let has_asked_quorum = quorum_limit.is_some();
            let reports = peers::reports(self.client, &others, quorum_limit.take()).await;
            let decision = empty_start(&urls, founded_cluster(self.settings), has_waited, &reports);
            if decision != EmptyStart::Ordinary && !std::mem::replace(&mut has_waited, true) {
                self.standby.report(&own, Activity::Empty);
            }
            let unexpected = |cluster| {
                anyhow!(
                    "the data dir is empty, and the recovered cluster {} does not expect this member: if \
                     its volume is not mounted, mount it; otherwise remove it from the cluster (etcdctl \
                     member remove), add it again (etcdctl member add --learner), and start it with the \
                     flags that this prints",
                    ClusterId(cluster)
                )
            };
            match decision {
                EmptyStart::Ordinary => return Ok(START),
                EmptyStart::Refuse(cluster) => return Err(unexpected(cluster)),
                EmptyStart::Wait => {
                    quorum_limit = Some(3 * self.settings.limits.election_timeout);
                    if has_asked_quorum {
                        self.standby.wait_for(
                        "the data dir is empty, and the member's cluster exists but has no quorum; restore \
                         the quorum, or run `etcdutl recover` on a surviving member",
                    );
                    }
                }
                EmptyStart::Rejoin(cluster) => {
                    let winner = reports
                        .iter()
                        .filter(|other| other.cluster == cluster)
                        .max_by_key(|other| other.applied);
                    let mark = Superseded::of(winner.expect("the decision is based on a report"));
                    match self.applicant(&own, REJOIN_PATH, &mark, version).attempt().await? {
                        Outcome::Replaced => return Ok(START),
                        Outcome::Gone => return Err(unexpected(cluster)),
                        Outcome::Unable(error) => {
                            return Err(
                                error.context("the member cannot rejoin the recovered cluster")
                            );
                        }
                        Outcome::Wait(why) => self.standby.wait_for(&why),
                        Outcome::Interrupted => {}
                    }
                }
            }
            sleep(PAUSE).await;
            if Version::of(&self.local.dir) != version {
                return Ok(Next::Examine);
            }
        }
    }
}

/// Returns whether a data dir without a WAL has no data either. A refused start leaves an empty backend.
pub(super) fn is_empty(dir: &DataDir) -> bool {
    let store = dir.snap().join(STORE_NAME);
    let applied = || {
        let backend = LmdbBackend::open(&store, LmdbOptions::default())?;
        backend::schema::meta::read_consistent(&*backend.read()?)
    };
    !dir.has_database() && (!has_data(&store) || matches!(applied(), Ok(None)))
}

/// Returns the cluster that the flags would create on an empty data dir.
fn founded_cluster(settings: &Settings) -> Option<u64> {
    let initial = InitialCluster::parse(settings.config.initial_cluster())
        .ok()
        .filter(|_| settings.config.is_new_cluster())?;
    let members = initial.members(settings.config.initial_cluster_token()).ok()?;
    Some(membership::cluster_id(members.iter().map(|member| member.id)).0)
}
