//! Runs `tests/clients/go`, which uses etcd's Go client.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::server::{Server, restart_under};
use crate::shell::{capture, command, root, run as sh};

/// The oldest minor release of Go that builds the client library.
const GO_MINOR: u32 = 26;

/// Runs the checks against one member, through a gRPC proxy, against three members, and with TLS.
pub(super) fn run(oxetcd: &Path) -> Result<()> {
    let program = build()?;
    let one = Server::start(oxetcd, &["server"])?;
    check(&program, &[], &[&one]).context("Go client, one member")?;
    let proxy = one.proxied(oxetcd)?;
    check(&program, &["-through-proxy"], &[&proxy]).context("Go client, through a proxy")?;
    drop((proxy, one));
    // The client does not repeat a write that an election has interrupted.
    let mut three = Server::start_three(oxetcd, &["server", "--election-timeout=5000"])?;
    check(&program, &[], &three.iter().collect::<Vec<_>>()).context("Go client, three members")?;
    let endpoints = three.iter().map(Server::endpoint).collect::<Vec<_>>().join(",");
    restart_under("Go client", command(&program).args(["-restart", &endpoints]), &mut three)?;
    drop(three);
    let secure = Server::start_as(oxetcd, &["server"], true)?;
    // The names of etcdctl's flags, with one dash.
    let flag = |pair: &[String]| format!("{}={}", &pair[0][1..], pair[1]);
    let flags: Vec<String> = secure.etcdctl_flags().chunks(2).map(flag).collect();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    check(&program, &flags, &[&secure]).context("Go client, TLS")
}

fn check(program: &Path, flags: &[&str], members: &[&Server]) -> Result<()> {
    let endpoints: Vec<String> = members.iter().map(|member| member.endpoint()).collect();
    sh(command(program).args(flags).arg(endpoints.join(",")))
}

/// Builds the program, and returns its path.
fn build() -> Result<PathBuf> {
    let version = capture(command("go").args(["env", "GOVERSION"]))?;
    let minor = version.trim().strip_prefix("go1.").and_then(|rest| rest.split('.').next());
    let minor = minor.and_then(|minor| minor.parse::<u32>().ok());
    ensure!(minor >= Some(GO_MINOR), "the Go client needs Go 1.{GO_MINOR} or newer, not {version}");
    let program = root().join("target/peers/go-client");
    let mut build = command("go");
    build.current_dir(root().join("tests/clients/go")).args(["build", "-o"]).arg(&program).arg(".");
    build.env("GOFLAGS", "-mod=mod -buildvcs=false").env("GOTOOLCHAIN", "local");
    sh(&mut build).context("build the Go client")?;
    Ok(program)
}
