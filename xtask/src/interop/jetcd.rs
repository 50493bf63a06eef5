//! Runs `tests/clients/java`, which uses jetcd.

use std::{fs, path::Path};

use anyhow::{Context, Result};

use super::server::{Server, restart_under};
use crate::shell::{command, root, run as sh};

/// Restarts three members under a client of all of them, and then under a client of a gRPC proxy.
pub(super) fn run(oxetcd: &Path) -> Result<()> {
    let jars = root().join("target/peers/jetcd-classpath");
    let mut maven = command("mvn");
    maven.args(["--quiet", "--batch-mode", "--file", "tests/clients/java/pom.xml"]);
    maven.arg("org.apache.maven.plugins:maven-dependency-plugin:3.8.1:build-classpath");
    sh(maven.arg(format!("-Dmdep.outputFile={}", jars.display()))).context("fetch jetcd")?;
    for is_proxied in [false, true] {
        let mut three = Server::start_three(oxetcd, &["server"])?;
        let proxy = is_proxied.then(|| three[0].proxied(oxetcd)).transpose()?;
        let servers = if is_proxied { proxy.as_slice() } else { &three };
        let mut java = command("java");
        java.env("CLASSPATH", fs::read_to_string(&jars)?).arg("tests/clients/java/Restart.java");
        java.arg(servers.iter().map(Server::endpoint).collect::<Vec<_>>().join(","));
        let name = if is_proxied { "jetcd, through a proxy" } else { "jetcd" };
        restart_under(name, &mut java, &mut three)?;
    }
    Ok(())
}
