//! oxetcd beside a real etcd: the real etcdctl, other languages' clients, the differential run.

mod ctl;
mod go;
mod patroni;
mod server;
mod transcript;
mod way_back;

use std::{path::Path, time::Duration};

use anyhow::{Context, Result};

use crate::{
    peers::Peers,
    shell::{command, root, run as sh, test_program},
};
use server::Server;

/// Operations of the differential run here; `--ops 50000` is run by hand and before releases.
const DIFFERENTIAL_OPS: &str = "6000";
/// Calls of users with random rights here; `--calls 100000` is run by hand.
const RIGHTS_CALLS: &str = "8000";

/// Runs everything, or only the named parts, with a release build or the binary that `OXETCD_BIN`
/// names; the first difference is an error.
pub(crate) fn run(parts: &[String]) -> Result<()> {
    let wanted = |part: &str| parts.is_empty() || parts.iter().any(|wanted| wanted == part);
    let peers = Peers::fetch()?;
    let oxetcd = match std::env::var_os("OXETCD_BIN") {
        Some(binary) => binary.into(),
        None => {
            sh(command("cargo").args(["build", "--release"]))?;
            root().join("target/release/oxetcd")
        }
    };
    if wanted("clients") {
        clients(&peers, &oxetcd)?;
    }
    if wanted("transcripts") {
        with_growing_pauses(|pause| transcripts(&peers, &oxetcd, pause))?;
    }
    if wanted("ctl") {
        with_growing_pauses(|pause| ctl(&peers, &oxetcd, pause))?;
    }
    if wanted("ctl-v2") {
        with_growing_pauses(|pause| ctl_v2(&peers, &oxetcd, pause))?;
    }
    if wanted("server-v2") {
        with_growing_pauses(|pause| server_v2(&peers, &oxetcd, pause))?;
    }
    if wanted("differential") {
        compare_servers(&peers, &oxetcd, "differential", &["--ops", DIFFERENTIAL_OPS])?;
    }
    if wanted("rights") {
        compare_servers(&peers, &oxetcd, "rights", &["--calls", RIGHTS_CALLS])?;
    }
    if wanted("way-back") {
        way_back::run(&peers.etcd_35.join("etcd"), &oxetcd)?;
    }
    // Not part of everything: it needs PostgreSQL.
    if parts.iter().any(|part| part == "patroni") {
        patroni::run(&oxetcd)?;
    }
    Ok(())
}

/// Runs a comparison of transcripts, and repeats it with longer pauses if it fails.
///
/// A command in the background does not show when it is ready, so a transcript pauses for it. On a busy machine
/// the pause can be too short, or a remaining TTL can differ by a second. A real difference fails every attempt.
fn with_growing_pauses(compare: impl Fn(Duration) -> Result<()>) -> Result<()> {
    for millis in [800, 2500] {
        match compare(Duration::from_millis(millis)) {
            Ok(()) => return Ok(()),
            Err(error) => println!("{error:#}\nrepeating the comparison with longer pauses"),
        }
    }
    compare(Duration::from_secs(8))
}

/// The Python, Node, Rust and Go clients against a member, Go's against clusters and proxies too.
fn clients(peers: &Peers, oxetcd: &Path) -> Result<()> {
    let server = Server::start(oxetcd, &["server"])?;
    let mut python = command("python3");
    python.env("PYTHONPATH", &peers.python);
    python.env("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python");
    python.args(["tests/clients/python_basic.py", "127.0.0.1", &server.port.to_string()]);
    sh(&mut python).context("Python client")?;
    let mut gateway = command("python3");
    gateway.env("PYTHONPATH", &peers.python);
    gateway.args(["tests/clients/python_gateway.py", "127.0.0.1", &server.port.to_string()]);
    sh(&mut gateway).context("Python client of the gateway")?;
    let mut node = command("node");
    node.env("NODE_PATH", &peers.node).args(["tests/clients/node_basic.js", &server.endpoint()]);
    sh(&mut node).context("Node client")?;
    sh(command(&peers.rust).arg(server.endpoint())).context("Rust client")?;
    drop(server);
    go::run(oxetcd)
}

/// The same etcdctl commands against oxetcd and etcd 3.5, answers compared.
fn transcripts(peers: &Peers, oxetcd: &Path, pause: Duration) -> Result<()> {
    for (release, bin) in [("3.5", &peers.etcd_35), ("3.4", &peers.etcd_34)] {
        let ours = Server::start(oxetcd, &["server"])?;
        let theirs = Server::start(&peers.etcd_35.join("etcd"), &[])?;
        let compared = transcript::compare(&bin.join("etcdctl"), &ours, &theirs, pause)
            .with_context(|| format!("transcript of etcdctl {release}"))?;
        println!("etcdctl {release}: {compared} invocations, same output from oxetcd and etcd 3.5");
    }
    let ours = Server::start_with_tls(oxetcd, &["server"])?;
    let theirs = Server::start_with_tls(&peers.etcd_35.join("etcd"), &[])?;
    let compared = transcript::compare(&peers.etcd_35.join("etcdctl"), &ours, &theirs, pause)
        .context("transcript of etcdctl 3.5 with TLS")?;
    println!("etcdctl 3.5 with TLS: {compared} invocations, same output");
    let ours = Server::start(oxetcd, &["server"])?;
    let proxy = ours.proxied(oxetcd, &[])?;
    let theirs = Server::start(&peers.etcd_35.join("etcd"), &[])?;
    let compared = transcript::compare(&peers.etcd_35.join("etcdctl"), &proxy, &theirs, pause)
        .context("transcript of etcdctl 3.5 through a gRPC proxy")?;
    println!("etcdctl 3.5 through a gRPC proxy: {compared} invocations, same output");
    Ok(())
}

/// The same commands through our etcdctl and the real one, against oxetcd, what users see compared.
fn ctl(peers: &Peers, oxetcd: &Path, pause: Duration) -> Result<()> {
    let (first, second) =
        (Server::start(oxetcd, &["server"])?, Server::start(oxetcd, &["server"])?);
    let real = peers.etcd_35.join("etcdctl");
    let ours = ctl::Side { program: oxetcd, first: &["ctl"], server: &first };
    let theirs = ctl::Side { program: &real, first: &[], server: &second };
    let script = ctl::Script { file: "ctl.txt", api: None, servers: false, pause };
    let compared =
        ctl::compare(script, &ours, &theirs).context("our etcdctl beside etcdctl 3.5")?;
    ctl::check_length(&compared)?;
    let ctl::Compared { commands, differing } = compared;
    println!("our etcdctl: {commands} invocations as etcdctl 3.5, {differing} listed differences");
    Ok(())
}

/// Commands of the v2 store through our etcdctl and the real one, each against an etcd 3.4.
fn ctl_v2(peers: &Peers, oxetcd: &Path, pause: Duration) -> Result<()> {
    let (etcd, real) = (peers.etcd_34.join("etcd"), peers.etcd_34.join("etcdctl"));
    for tls in [false, true] {
        let start = || Server::start_as(&etcd, &["--enable-v2"], tls);
        let (first, second) = (start()?, start()?);
        let ours = ctl::Side { program: oxetcd, first: &["ctl"], server: &first };
        let theirs = ctl::Side { program: &real, first: &[], server: &second };
        let script = ctl::Script { file: "ctl-v2.txt", api: Some("2"), servers: false, pause };
        let compared = ctl::compare(script, &ours, &theirs);
        let compared = compared.context("our etcdctl beside etcdctl 3.4, v2")?;
        ctl::check_length(&compared)?;
        let ctl::Compared { commands, differing } = compared;
        let how = if tls { "with TLS" } else { "in plain text" };
        println!(
            "our etcdctl, v2, {how}: {commands} invocations as etcdctl 3.4, {differing} listed \
             differences"
        );
    }
    Ok(())
}

/// Commands of the v2 store through the real etcdctl against oxetcd and etcd 3.4.
fn server_v2(peers: &Peers, oxetcd: &Path, pause: Duration) -> Result<()> {
    let real = peers.etcd_34.join("etcdctl");
    let first = Server::start(oxetcd, &["server", "--enable-v2"])?;
    let second = Server::start(&peers.etcd_34.join("etcd"), &["--enable-v2"])?;
    let side = |server| ctl::Side { program: &real, first: &[], server };
    let script = ctl::Script { file: "ctl-v2.txt", api: Some("2"), servers: true, pause };
    let compared = ctl::compare(script, &side(&first), &side(&second));
    let compared = compared.context("etcdctl 3.4, v2, against oxetcd and etcd 3.4")?;
    ctl::check_length(&compared)?;
    let ctl::Compared { commands, differing } = compared;
    println!(
        "etcdctl 3.4, v2: {commands} invocations, same output from oxetcd and etcd 3.4, \
         {differing} listed differences"
    );
    let mut test = command("cargo");
    test.args(["test", "--quiet", "--workspace", "--test", "v2", "transcript"]);
    sh(test.env("OXETCD_BIN", peers.etcd_34.join("etcd")))
        .context("the recorded v2 responses, compared with etcd 3.4")
}

/// The same random requests against oxetcd and etcd 3.5, every answer compared, by one of the programs
/// of package `conformance`.
fn compare_servers(peers: &Peers, oxetcd: &Path, program: &str, options: &[&str]) -> Result<()> {
    let mut compare = test_program(program)?;
    compare.args(options).args(["--seed", "1"]);
    compare.env("OXETCD_BIN", oxetcd);
    compare.env("OXETCD_REFERENCE_ETCD", peers.etcd_35.join("etcd"));
    sh(&mut compare)
}
