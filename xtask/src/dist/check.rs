//! `dist-check`: tests every installation method of a release with the scripts in `tests/install`.
//!
//! Each script runs in its own mount, PID and network namespaces. It can use etcd's usual ports and
//! paths, cannot reach the outside, and leaves no process behind. The scripts mostly wait, so
//! several run at a time.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Mutex,
    thread,
    time::Instant,
};

use anyhow::{Context, Result, bail, ensure};
use tempfile::{NamedTempFile, TempDir};

use super::{manual::URL_VARIABLE, release::etcd_version};
use crate::{
    peers,
    shell::{capture, command, root, run as sh},
};

/// The scripts, in the order in which they start. The longest come first.
const PARTS: &[&str] = &[
    "manual",
    "units",
    "kubespray",
    "deb",
    "bitnami",
    "chart",
    "rpm",
    "documents",
    "reproducible",
    "image",
];

/// The number of scripts that run at a time.
const WORKERS: usize = 3;

/// The timeout of a script, on a machine that is busy.
const PART_SECONDS_MAX: &str = "1200";

/// Runs the parts that are named, or all.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let mut dist = root().join("target/dist");
    let mut binary = None;
    let mut parts = Vec::new();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let mut value = || args.next().with_context(|| format!("{arg} needs a value"));
        match arg.as_str() {
            "--from" => dist = std::path::absolute(value()?)?,
            "--binary" => binary = Some(value()?),
            part if PARTS.contains(&part) => parts.push(part),
            _ => bail!("{arg} is no option, and none of {}", PARTS.join(", ")),
        }
    }
    if parts.is_empty() {
        parts = PARTS.into();
    }

    let has_files = binary.is_some() || dist.join("SHA256SUMS").exists();
    ensure!(has_files, "no release in {}: run `cargo xtask dist` first", dist.display());
    let tools = root().join("target/peers/install");
    sh(command("bash").arg("tests/install/tools.sh").arg(&tools))?;
    let etcd = std::env::var_os("REAL_ETCD").map_or_else(peers::etcd_35, |path| Ok(path.into()))?;
    if let Some(binary) = binary {
        dist = trial(binary)?;
    }
    let unpacked = unpack(&dist)?;
    let xtask = std::env::current_exe()?;
    let paths = [
        ("DIST", dist.as_path()),
        ("UNPACKED", unpacked.path()),
        ("TOOLS", &tools),
        ("REAL_ETCD", &etcd),
        ("XTASK", &xtask),
    ];

    let failed = check_all(&parts, &paths);
    println!("install: {} passed, {} failed", parts.len() - failed.len(), failed.len());
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

/// Unpacks the archive for this machine, once for all scripts.
fn unpack(dist: &Path) -> Result<TempDir> {
    let arch = capture(command("dpkg").arg("--print-architecture"))?;
    let archive = dist.join(format!("etcd-v{}-linux-{}.tar.gz", etcd_version(), arch.trim()));
    let directory = TempDir::new_in(root().join("target"))?;
    let mut tar = command("tar");
    tar.arg("-xzf").arg(archive).arg("--strip-components=1");
    capture(tar.arg("-C").arg(directory.path()))?;
    Ok(directory)
}

/// Runs the parts with `paths` in their environment, and returns those that have failed.
fn check_all<'a>(parts: &[&'a str], paths: &[(&str, &Path)]) -> Vec<&'a str> {
    let queue = Mutex::new(parts.iter().copied());
    let next = || queue.lock().expect("no worker panics").next();
    let work = || std::iter::from_fn(next).filter(|part| !passes(part, paths)).collect::<Vec<_>>();
    thread::scope(|scope| {
        let workers: Vec<_> = (0..WORKERS).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("no worker panics")).collect()
    })
}

/// Runs a part and prints its verdict, with the whole transcript if it has failed.
fn passes(part: &str, paths: &[(&str, &Path)]) -> bool {
    let began = Instant::now();
    let result = run_quietly(script(part).envs(paths.iter().copied()));
    let seconds = began.elapsed().as_secs();
    match &result {
        Ok(()) => println!("--- {part}: ok in {seconds} s"),
        Err(error) => println!("--- {part}: FAILED in {seconds} s: {error:#}"),
    }
    result.is_ok()
}

/// Runs a script. An error has both of its output streams, in the order in which they were written.
fn run_quietly(script: &mut Command) -> Result<()> {
    let log = NamedTempFile::new()?;
    script.stdout(log.as_file().try_clone()?).stderr(log.as_file().try_clone()?);
    let status = script.stdin(Stdio::null()).status().context("start the script")?;
    ensure!(status.success(), "{status}\n{}", String::from_utf8_lossy(&fs::read(&log)?));
    Ok(())
}

/// Returns the command that runs a part in its namespaces.
fn script(part: &str) -> Command {
    let mut script = command("timeout");
    script.args(["--foreground", "--signal=KILL", PART_SECONDS_MAX, "unshare"]);
    script.args(["--mount", "--net", "--uts", "--ipc", "--pid", "--kill-child", "--mount-proc"]);
    script.args(["bash", &format!("tests/install/{part}.sh")]);

    // Variables such as ETCDCTL_ENDPOINTS or HTTPS_PROXY must not reach the programs.
    let kept = ["PATH", "CARGO_HOME", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN", URL_VARIABLE];
    script.env_clear();
    script.envs(std::env::vars_os().filter(|(name, _)| kept.iter().any(|kept| name == kept)));

    // The scripts change HOME, and packing asks Cargo for the crates' licences in its cache.
    for (name, default) in [("CARGO_HOME", ".cargo"), ("RUSTUP_HOME", ".rustup")] {
        if std::env::var_os(name).is_none() {
            script.env(name, std::env::home_dir().unwrap_or_default().join(default));
        }
    }
    script
}

/// Packs a binary as a trial release, and returns its directory.
fn trial(binary: &str) -> Result<PathBuf> {
    let out = root().join("target/dist-trial");
    if out.exists() {
        fs::remove_dir_all(&out).context("remove the last trial")?;
    }
    let args = ["--trial", "--binary", binary, "--out", &out.to_string_lossy()];
    super::all(&args.map(str::to_owned))?;
    Ok(out)
}
