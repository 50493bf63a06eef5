//! `interop`: tests oxetcd with a real etcd, the real etcdctl, and the clients of other languages.
//! It fetches what the parts need, and starts the programs of the `conformance` package.

mod patroni;

use std::process::Command;

use anyhow::{Result, ensure};

use crate::{
    peers,
    shell::{command, oxetcd_under_test, root, run as sh, test_program},
};

/// The parts that run if none is named.
const USUAL: [&str; 8] =
    ["clients", "transcripts", "ctl", "ctl-v2", "server-v2", "way-back", "differential", "rights"];
/// The parts that run only if they are named, because they need an optimized server, a Rust build
/// of their own, Java, PostgreSQL or builds of upstream etcd.
const ON_REQUEST: [&str; 5] = ["many-leases", "rust-client", "jetcd", "patroni", "upstream"];

/// The parts that are programs of their own, which send the same random requests to oxetcd and the
/// reference etcd. Before a release, they are run manually with `--ops 50000` and `--calls 100000`.
const RANDOM: [(&str, &str); 2] = [("differential", "--ops=6000"), ("rights", "--calls=8000")];

/// Runs the named parts, or the usual ones, on an optimized build or on `OXETCD_BIN`. It stops at
/// the first program that fails.
pub(crate) fn run(named: &[String]) -> Result<()> {
    let parts = match named {
        [] => USUAL.to_vec(),
        _ => named.iter().map(String::as_str).collect(),
    };
    let known = [&USUAL[..], &ON_REQUEST].concat();
    for part in &parts {
        ensure!(
            known.contains(part),
            "unknown part {part:?}: expected one of {}",
            known.join(", ")
        );
    }
    fetch(&parts)?;
    let oxetcd = oxetcd_under_test()?;
    let needs_reference = parts.iter().any(|part| *part == "way-back" || is_random(part));
    let reference = needs_reference.then(peers::reference).transpose()?;
    let program = |name: &str| -> Result<Command> {
        let mut program = test_program(name)?;
        program.env("OXETCD_BIN", &oxetcd);
        program.envs(reference.iter().map(|etcd| (peers::REFERENCE, etcd)));
        Ok(program)
    };
    let checks =
        Vec::from_iter(parts.iter().filter(|part| !is_random(part) && **part != "patroni"));
    if !checks.is_empty() {
        sh(program("interop")?.args(checks))?;
    }
    for (name, amount) in RANDOM.iter().filter(|(name, _)| parts.contains(name)) {
        sh(program(name)?.args([amount, "--seed=1"]))?;
    }
    if parts.contains(&"patroni") {
        patroni::run(&oxetcd)?;
    }
    Ok(())
}

fn is_random(part: &str) -> bool {
    RANDOM.iter().any(|(name, _)| *name == part)
}

fn fetch(parts: &[&str]) -> Result<()> {
    if ["transcripts", "ctl", "ctl-v2", "server-v2"].iter().any(|part| parts.contains(part)) {
        peers::etcd_releases()?;
    }
    parts.iter().try_for_each(|part| match *part {
        "clients" | "many-leases" => peers::clients(),
        "rust-client" => peers::rust_client(),
        "jetcd" => peers::jetcd(),
        "upstream" => sh(&mut command(root().join("tests/upstream/build.sh"))),
        _ => Ok(()),
    })
}
