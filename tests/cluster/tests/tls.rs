//! Tests a cluster with mutual TLS for peers and clients.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, patiently},
    connection::{Connection, Server},
    process,
};

const LIMIT: Duration = Duration::from_secs(5);

#[test]
fn members_and_clients_present_certificates() -> Result<()> {
    let options = Options::of(Binary::under_test()?, 3).tls();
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
    let options = Options::of(binary.clone(), 3).tls();
    Cluster::with(options, async move |cluster| {
        let certificates = cluster.certificates().expect("the cluster has TLS").clone();
        let user = certificates.pair("user");
        let run = async |with_certificate: bool| {
            let mut command = process::command(binary.path());
            command.args(["ctl", "--dial-timeout=60s"]);
            // Without a certificate, the command retries until its timeout.
            command.arg(if with_certificate {
                "--command-timeout=60s"
            } else {
                "--command-timeout=2s"
            });
            command.arg(format!("--endpoints=https://{}", cluster.server(0).address));
            command.arg(format!("--cacert={}", certificates.ca("client").display()));
            if with_certificate {
                command.arg(format!("--cert={}", user.cert.display()));
                command.arg(format!("--key={}", user.key.display()));
            }
            command.args(["member", "list"]);
            process::run_async(command, b"").await
        };
        let output = run(true).await?;
        let text = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        ensure!(text.lines().count() == 3, "{text}");
        for line in text.lines() {
            // ID, status, name, peer URLs, client URLs, and whether it is a learner.
            let columns: Vec<&str> = line.split(", ").collect();
            ensure!(columns.len() == 6 && columns[1] == "started", "{line}");
        }
        ensure!(!run(false).await?.status.success(), "a client without a certificate was served");
        Ok(())
    })
}
