//! Tests a cluster with mutual TLS for peers and clients.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, patiently},
    connection::{Connection, Server},
};

const LIMIT: Duration = Duration::from_secs(5);

#[test]
fn members_and_clients_present_certificates() -> Result<()> {
    let options = Options::under_test(3)?.tls();
    Cluster::with(options, async |cluster| {
        cluster.put_patiently(0, "key", "value").await?;
        let members = patiently(async || Ok(cluster.connection(1).members().await?)).await?;
        ensure!(members.len() == 3);
        for member in &members {
            let urls = member.peer_urls.iter().chain(&member.client_urls);
            ensure!(urls.clone().all(|url| url.starts_with("https://")), "{member:?}");
        }
        strangers_are_refused(cluster).await?;
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        cluster.restart(leader).await?;
        ensure!(cluster.get_patiently(leader, "key").await?.as_deref() == Some("value"));
        cluster.wait_equal(READY_LIMIT).await?;
        Ok(())
    })
}

async fn strangers_are_refused(cluster: &mut Cluster) -> Result<()> {
    let certificates = cluster.certificates().expect("the cluster has TLS").clone();
    for holder in [None, Some("stranger"), Some("peer")] {
        for slot in 0..3 {
            let server =
                Server { tls: Some(certificates.connector(holder)?), ..cluster.server(slot) };
            let response = Connection::to(&server, LIMIT)?.get("key", false).await;
            ensure!(response.is_err(), "{holder:?} was served: {response:?}");
        }
    }
    let plain = Server { tls: None, ..cluster.server(0) };
    let response = Connection::to(&plain, LIMIT)?.get("key", false).await;
    ensure!(response.is_err(), "served in plain text: {response:?}");
    Ok(())
}

/// Runs etcdctl with the certificate flags that operators use.
#[test]
fn the_tool_lists_members_over_tls() -> Result<()> {
    let binary = Binary::under_test()?;
    Cluster::with(Options::under_test(3)?.tls(), async move |cluster| {
        let list = "ctl --dial-timeout=60s member list";
        let mut flags = cluster.client_flags(&[0]);
        let output =
            cluster.tool(&binary, &format!("{list} --command-timeout=60s"), &flags).await?;
        let text = output.success()?.stdout;
        ensure!(text.lines().count() == 3, "{text}");
        for line in text.lines() {
            // ID, status, name, peer URLs, client URLs, and whether it is a learner.
            let columns: Vec<&str> = line.split(", ").collect();
            ensure!(columns.len() == 6 && columns[1] == "started", "{line}");
        }
        // Without a certificate, the command retries until its timeout.
        flags.retain(|flag| !flag.starts_with("--cert=") && !flag.starts_with("--key="));
        let output = cluster.tool(&binary, &format!("{list} --command-timeout=2s"), &flags).await?;
        ensure!(!output.succeeded, "a client without a certificate was served");
        Ok(())
    })
}
