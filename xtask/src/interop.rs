//! `interop`: tests oxetcd with a real etcd, the real etcdctl, and the clients of other languages.

mod ctl;
mod go;
mod jetcd;
mod normalise;
mod patroni;
mod server;

use std::{env, path::Path, time::Duration};

use anyhow::{Context, Result, ensure};

use crate::{
    peers::{self, Peers},
    shell::{command, oxetcd_under_test, run as sh, test_program},
};
use {
    ctl::{Compared, Script, Side},
    server::Server,
};

/// The number of operations in the differential test. Before a release, it is run manually with
/// `--ops 50000`.
const DIFFERENTIAL_OPS: &str = "6000";
/// The number of calls by users with random permissions. It is run manually with `--calls 100000`.
const PERMISSION_CALLS: &str = "8000";
/// Requests per second during a rollback. Three unoptimized members must keep up with them on two cores.
const ROLLBACK_RATE: &str = "150";

/// Runs the named parts, or all, on a release build or on `OXETCD_BIN`. It stops at the first part
/// that fails.
pub(crate) fn run(parts: &[String]) -> Result<()> {
    let wanted = |part: &str| parts.is_empty() || parts.iter().any(|wanted| wanted == part);
    let oxetcd = oxetcd_under_test()?;
    if ["clients", "transcripts", "ctl", "ctl-v2", "server-v2"].into_iter().any(wanted) {
        let peers = Peers::fetch()?;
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
    }
    if wanted("differential") {
        compare_servers(&oxetcd, "differential", &["--ops", DIFFERENTIAL_OPS])?;
    }
    if wanted("rights") {
        compare_servers(&oxetcd, "rights", &["--calls", PERMISSION_CALLS])?;
    }
    if wanted("way-back") {
        way_back(&oxetcd)?;
    }
    // This runs only if it is named, because it needs Java and Maven.
    if parts.iter().any(|part| part == "jetcd") {
        jetcd::run(&oxetcd)?;
    }
    // This runs only if it is named, because it needs PostgreSQL.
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

/// Runs the Python, Node, Rust and Go clients against a member. The Go client also tests a cluster
/// and a proxy.
fn clients(peers: &Peers, oxetcd: &Path) -> Result<()> {
    let server = Server::start(oxetcd, &["server"])?;
    for (script, client) in [
        ("python_basic.py", "Python client"),
        ("python_gateway.py", "Python client of the gateway"),
    ] {
        let mut python = command("python3");
        python
            .env("PYTHONPATH", &peers.python)
            .env("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python");
        python.args([&format!("tests/clients/{script}"), "127.0.0.1", &server.port.to_string()]);
        sh(&mut python).context(client)?;
    }
    let mut node = command("node");
    node.env("NODE_PATH", &peers.node).args(["tests/clients/node_basic.js", &server.endpoint()]);
    sh(&mut node).context("Node client")?;
    sh(command(&peers.rust).arg(server.endpoint())).context("Rust client")?;
    drop(server);
    go::run(oxetcd)
}

/// Runs the same etcdctl commands against oxetcd and etcd 3.5, and compares the output.
fn transcripts(peers: &Peers, oxetcd: &Path, pause: Duration) -> Result<()> {
    let compare = |bin: &Path, ours: &Server, tls: bool| {
        let theirs = Server::start_as(&peers.etcd_35.join("etcd"), &[], tls)?;
        let etcdctl = bin.join("etcdctl");
        let side = |server| Side { program: &etcdctl, first: &[], server };
        let script = Script {
            api: Some("3"),
            servers: true,
            is_old: bin == peers.etcd_34,
            normalise: normalise::for_servers,
            ..Script::new("etcdctl.txt", pause)
        };
        ctl::compare(script, &side(ours), &side(&theirs)).map(|compared| compared.commands)
    };
    for (release, bin) in [("3.5", &peers.etcd_35), ("3.4", &peers.etcd_34)] {
        let compared = compare(bin, &Server::start(oxetcd, &["server"])?, false)
            .with_context(|| format!("transcript of etcdctl {release}"))?;
        println!("etcdctl {release}: {compared} invocations, same output from oxetcd and etcd 3.5");
    }
    let compared = compare(&peers.etcd_35, &Server::start_as(oxetcd, &["server"], true)?, true)
        .context("transcript of etcdctl 3.5 with TLS")?;
    println!("etcdctl 3.5 with TLS: {compared} invocations, same output");
    let ours = Server::start(oxetcd, &["server"])?;
    let compared = compare(&peers.etcd_35, &ours.proxied(oxetcd)?, false)
        .context("transcript of etcdctl 3.5 through a gRPC proxy")?;
    println!("etcdctl 3.5 through a gRPC proxy: {compared} invocations, same output");
    Ok(())
}

/// Runs a transcript, and fails if it has far fewer commands than it should.
fn compare_all(script: Script, ours: &Side<'_>, theirs: &Side<'_>) -> Result<Compared> {
    let compared = ctl::compare(script, ours, theirs)?;
    ensure!(compared.commands >= 150, "the transcript has only {} commands", compared.commands);
    Ok(compared)
}

/// Runs the same commands with our etcdctl and the real one against oxetcd, and compares the
/// output.
fn ctl(peers: &Peers, oxetcd: &Path, pause: Duration) -> Result<()> {
    let (first, second) =
        (Server::start(oxetcd, &["server"])?, Server::start(oxetcd, &["server"])?);
    let real = peers.etcd_35.join("etcdctl");
    let ours = Side { program: oxetcd, first: &["ctl"], server: &first };
    let theirs = Side { program: &real, first: &[], server: &second };
    let script = Script::new("ctl.txt", pause);
    let Compared { commands, differing } =
        compare_all(script, &ours, &theirs).context("our etcdctl beside etcdctl 3.5")?;
    println!("our etcdctl: {commands} invocations as etcdctl 3.5, {differing} listed differences");
    Ok(())
}

/// Runs v2 commands with our etcdctl and the real one, each against its own etcd 3.4.
fn ctl_v2(peers: &Peers, oxetcd: &Path, pause: Duration) -> Result<()> {
    let (etcd, real) = (peers.etcd_34.join("etcd"), peers.etcd_34.join("etcdctl"));
    for tls in [false, true] {
        let start = || Server::start_as(&etcd, &["--enable-v2"], tls);
        let (first, second) = (start()?, start()?);
        let ours = Side { program: oxetcd, first: &["ctl"], server: &first };
        let theirs = Side { program: &real, first: &[], server: &second };
        let script = Script { api: Some("2"), ..Script::new("ctl-v2.txt", pause) };
        let Compared { commands, differing } =
            compare_all(script, &ours, &theirs).context("our etcdctl beside etcdctl 3.4, v2")?;
        let how = if tls { "with TLS" } else { "in plain text" };
        println!(
            "our etcdctl, v2, {how}: {commands} invocations as etcdctl 3.4, {differing} listed \
             differences"
        );
    }
    Ok(())
}

/// Runs v2 commands with the real etcdctl against oxetcd and etcd 3.4.
fn server_v2(peers: &Peers, oxetcd: &Path, pause: Duration) -> Result<()> {
    let real = peers.etcd_34.join("etcdctl");
    let first = Server::start(oxetcd, &["server", "--enable-v2"])?;
    let second = Server::start(&peers.etcd_34.join("etcd"), &["--enable-v2"])?;
    let side = |server| Side { program: &real, first: &[], server };
    let script = Script { api: Some("2"), servers: true, ..Script::new("ctl-v2.txt", pause) };
    let Compared { commands, differing } = compare_all(script, &side(&first), &side(&second))
        .context("etcdctl 3.4, v2, against oxetcd and etcd 3.4")?;
    println!(
        "etcdctl 3.4, v2: {commands} invocations, same output from oxetcd and etcd 3.4, \
         {differing} listed differences"
    );
    let mut test = command("cargo");
    test.args(["test", "--quiet", "--workspace", "--test", "integration", "v2::the_transcript"]);
    let output = test.env("OXETCD_BIN", peers.etcd_34.join("etcd")).output()?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(
        output.status.success() && printed.contains("ok. 1 passed"),
        "the recorded v2 responses, compared with etcd 3.4: {printed}"
    );
    Ok(())
}

/// Tests a migration from etcd to oxetcd and the rollback, with the reference etcd and with the
/// binaries that `LATER_ETCD` lists in the format of `PATH`. Debian has no release after 3.5.
fn way_back(oxetcd: &Path) -> Result<()> {
    let later = env::var_os("LATER_ETCD").filter(|list| !list.is_empty());
    let later = later.iter().flat_map(env::split_paths);
    for etcd in [peers::reference()?].into_iter().chain(later) {
        let mut program = test_program("way_back")?;
        program.args(["--rate", ROLLBACK_RATE, "--etcd"]).arg(etcd);
        sh(program.arg("--oxetcd").arg(oxetcd))?;
    }
    Ok(())
}

/// Runs a program of the `conformance` package, which sends the same random requests to oxetcd and
/// the reference etcd and compares every response.
fn compare_servers(oxetcd: &Path, program: &str, options: &[&str]) -> Result<()> {
    let mut compare = test_program(program)?;
    compare.args(options).args(["--seed", "1"]);
    compare.env("OXETCD_BIN", oxetcd);
    compare.env(peers::REFERENCE, peers::reference()?);
    sh(&mut compare)
}
