//! `--leader-priority` with real processes. `member_core::priority` tests the rule itself.

use anyhow::{Result, bail, ensure};
use cluster::cluster::{Cluster, READY_LIMIT, patiently};

use super::{logged, options};

#[test]
fn a_member_with_a_low_priority_gives_up_leadership_but_still_votes() -> Result<()> {
    let options = options(3)?.flag("--heartbeat-interval=50").flag("--election-timeout=500");
    Cluster::with(options, async |cluster| {
        cluster.member(0).once = vec!["--leader-priority=-1".to_owned()];
        cluster.restart(0).await?;
        patiently(async || cluster.move_leader(0).await).await?;
        let moved = async || {
            // An election on a busy machine can take leadership away first.
            if !cluster.member(0).log().contains("has a higher priority") {
                cluster.move_leader(0).await?;
                bail!("the member has not given up leadership because of its priority");
            }
            ensure!(cluster.leader().await.is_some_and(|leader| leader != 0));
            Ok(())
        };
        patiently(moved).await?;
        logged(cluster, &["transferring leadership", "has a higher priority"]).await?;
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        cluster.member(leader.max(1)).kill();
        patiently(async || Ok(cluster.connection(0).put("key", "value").await.map(drop)?)).await
    })
}
