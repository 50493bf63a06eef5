//! Tests the metrics that exist only in a cluster.

use anyhow::{Result, ensure};
use cluster::{
    cluster::{Cluster, Options, patiently},
    http,
};

/// The series that the alerts and panels of etcd's mixin read, with the label that names the peer.
const MIXIN: [(&str, &str); 3] = [
    ("etcd_network_peer_received_bytes_total", "From"),
    ("etcd_network_peer_sent_bytes_total", "To"),
    ("etcd_network_peer_round_trip_time_seconds_count", "To"),
];

#[test]
fn the_peer_metrics_of_dashboards_and_alerts_have_values_for_every_peer() -> Result<()> {
    Cluster::with(Options::under_test(3)?, async |cluster| {
        for peer in 0..3 {
            let id = patiently(async || cluster.id_of(peer).await).await?;
            for slot in (0..3).filter(|slot| *slot != peer) {
                for (name, label) in MIXIN {
                    let series = format!(r#"{name}{{{label}="{id:x}"}}"#);
                    let has_grown = async || {
                        let value: f64 =
                            http::metric(&cluster.server(slot).address, &series).await?;
                        ensure!(value > 0.0, "{series} is {value} in slot {slot}");
                        Ok(())
                    };
                    patiently(has_grown).await?;
                }
            }
        }
        Ok(())
    })
}
