//! `etcdctl doctor` in one kind of trouble after another.

use anyhow::Result;
use api::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};
use cluster::cluster::{Cluster, Options};

use crate::{Ctl, add_learner, options};

#[test]
fn members_that_are_cut_off_or_down_are_named_until_none_is_left() -> Result<()> {
    Cluster::with(options(3)?.tls(), async |cluster| {
        let (ctl, third) = (Ctl::at(cluster, 0)?, cluster.member(2).name());
        ctl.says("doctor", 0, &["healthy: 3 of 3 voting members", "failure tolerance is 1"])
            .await?;
        cluster.member(2).terminate().await?;
        ctl.says("doctor", 10, &[&third, "is down", "will cause a loss of quorum"]).await?;

        let stranger = cluster.certificates().expect("the cluster has TLS").pair("stranger");
        cluster.member(2).once = vec![
            format!("--peer-cert-file={}", stranger.cert.display()),
            format!("--peer-key-file={}", stranger.key.display()),
        ];
        cluster.member(2).start()?;
        ctl.says("doctor", 10, &[&third, "has not responded to the leader"]).await?;
        cluster.member(1).kill();
        ctl.says("doctor", 20, &["2 of 3 voting members respond, but no leader"]).await?;
        cluster.member(2).kill();
        ctl.says("doctor", 20, &["quorum is lost", &third, "etcdutl recover"]).await?;
        cluster.member(0).kill();
        ctl.says("doctor", 2, &["no voting member responded", "connection refused"]).await
    })
}

#[test]
fn alarms_unstarted_members_and_missing_rights_are_told() -> Result<()> {
    let options =
        options(1)?.spare(1).flag("--quota-backend-bytes=2000000").flag("--bcrypt-cost=4");
    Cluster::with(options, async |cluster| {
        let (ctl, mut connection) = (Ctl::at(cluster, 0)?, cluster.connection(0));
        add_learner(cluster, 1).await?;
        let id = cluster.id_of(1).await?;
        let removal = format!("member remove {id:x}");
        ctl.says("doctor", 10, &["has never started", &removal]).await?;
        ctl.says("doctor -w json", 10, &[&format!(r#""code":"unstarted","member_id":"{id:x}""#)])
            .await?;
        ctl.says(&removal, 0, &[]).await?;

        let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::Corrupt.into());
        let member_id = cluster.id_of(0).await?;
        connection.maintenance.alarm(AlarmRequest { action, member_id, alarm }).await?;
        ctl.says("doctor", 20, &["critical: requests are rejected", "alarm CORRUPT"]).await?;
        ctl.says("alarm disarm", 0, &[]).await?;

        // The doctor's remedy cures it.
        while connection.put("key", &"x".repeat(100_000)).await.is_ok() {}
        let revision = connection.status().await?.header.unwrap_or_default().revision;
        let remedy =
            [&format!("compaction --physical {revision}"), "defrag --cluster", "alarm disarm"];
        ctl.says("doctor", 20, &remedy).await?;
        for command in remedy {
            ctl.says(command, 0, &[]).await?;
        }
        ctl.says("doctor", 0, &["healthy"]).await?;

        for command in ["user add root:secret", "user add guest:secret", "auth enable"] {
            ctl.says(command, 0, &[]).await?;
        }
        ctl.says("doctor", 2, &["authenticate with --user"]).await?;
        ctl.says("doctor --user=guest:secret", 0, &["healthy"]).await?;
        ctl.says("autopilot enable --user=guest:secret", 1, &["permission denied"]).await?;
        ctl.says("autopilot enable --user=root:secret", 0, &["is on"]).await
    })
}

#[test]
fn endpoints_of_two_clusters_are_told_apart() -> Result<()> {
    Cluster::with(Options { spare: 1, ..options(1)? }, async |cluster| {
        let stray = cluster.member(1);
        stray.join_as(&stray.initial_entry(), "new");
        stray.start()?;
        let both = format!("doctor --endpoints={}", stray.client_url());
        Ctl::at(cluster, 0)?.says(&both, 20, &["clients that use both see different data"]).await
    })
}
