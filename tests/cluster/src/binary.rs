//! Locates the executables that members run: the oxetcd under test and a real etcd.

use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

use anyhow::{Context, Result, bail, ensure};

/// The variable with the path of the executable under test.
const UNDER_TEST: &str = "OXETCD_BIN";
/// The variable with the path of a real etcd.
const REFERENCE: &str = "OXETCD_REFERENCE_ETCD";
/// The real etcd that `cargo xtask peers etcd` fetches.
const FETCHED_REFERENCE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/peers/3.5/bin/etcd");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Oxetcd,
    Etcd,
}

/// A server executable, with the kind and version that it reports.
#[derive(Clone, Debug)]
pub struct Binary {
    pub path: PathBuf,
    pub kind: Kind,
    /// Returns the etcd version that the executable reports.
    pub version: String,
}

impl Binary {
    /// Returns the executable under test: `OXETCD_BIN`, or else [`current_build`].
    pub fn under_test() -> Result<Binary> {
        match std::env::var_os(UNDER_TEST) {
            Some(path) => Binary::at(Path::new(&path)),
            None => Binary::at(&current_build()?),
        }
    }

    /// Returns the real etcd: `OXETCD_REFERENCE_ETCD`, or else the one that `cargo xtask peers
    /// etcd` fetches.
    pub fn reference() -> Result<Binary> {
        if let Some(path) = std::env::var_os(REFERENCE) {
            return Binary::at(Path::new(&path));
        }
        let path = Path::new(FETCHED_REFERENCE);
        ensure!(
            path.is_file(),
            "no real etcd found: run `cargo xtask peers etcd`, or set {REFERENCE}"
        );
        Binary::at(path)
    }

    /// Resolves a command-line argument: `oxetcd`, `etcd` or a path.
    pub fn named(name: &str) -> Result<Binary> {
        match name {
            "oxetcd" => Binary::under_test(),
            "etcd" => Binary::reference(),
            path => Binary::at(Path::new(path)),
        }
    }

    /// Runs the executable at `path` with `--version` to identify it.
    pub fn at(path: &Path) -> Result<Binary> {
        ensure!(path.is_file(), "no executable at {}: build it first: cargo build", path.display());
        let output = Command::new(path).arg("--version").output();
        let output = output.with_context(|| format!("run {}", path.display()))?;
        let printed = String::from_utf8_lossy(&output.stdout);
        let kind = if printed.contains("(oxetcd ") { Kind::Oxetcd } else { Kind::Etcd };
        let version = printed.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        let version =
            version.with_context(|| format!("{} --version printed {printed:?}", path.display()))?;
        Ok(Binary { path: path.to_owned(), kind, version: version.trim().to_owned() })
    }

    /// Returns the major and minor version.
    pub fn release(&self) -> (u32, u32) {
        let mut parts = self.version.split('.').map(|part| part.parse().unwrap_or(0));
        (parts.next().unwrap_or(0), parts.next().unwrap_or(0))
    }

    /// Returns the flag for the interval of watch progress notifications, which was renamed in 3.6.
    pub fn progress_notify_flag(&self, period: &str) -> String {
        format!("--{}watch-progress-notify-interval={period}", self.experimental())
    }

    /// Returns the prefix of the flags that were experimental before 3.6.
    fn experimental(&self) -> &'static str {
        if self.release() < (3, 6) { "experimental-" } else { "" }
    }

    pub fn describe(&self) -> String {
        match self.kind {
            Kind::Oxetcd => format!("oxetcd ({})", self.version),
            Kind::Etcd => format!("etcd {}", self.version),
        }
    }

    /// Returns the flags for a short Raft log: a snapshot every `count` entries, with `keep`
    /// earlier entries retained for slow followers.
    pub fn short_log_flags(&self, count: u64, keep: u64) -> Vec<String> {
        let prefix = self.experimental();
        vec![
            format!("--snapshot-count={count}"),
            format!("--{prefix}snapshot-catchup-entries={keep}"),
        ]
    }
}

/// Returns the path of `oxetcd`, built from the current sources with the profile of the running program.
///
/// Cargo does not build the binary of another package for a test, so the first call in a process does.
pub fn current_build() -> Result<PathBuf> {
    static BUILT: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let built = BUILT.get_or_init(|| build().map_err(|error| format!("{error:#}")));
    built.clone().map_err(anyhow::Error::msg)
}

fn build() -> Result<PathBuf> {
    // Tests are in `target/<profile>/deps`, and programs in `target/<profile>`.
    let own = std::env::current_exe().context("find the running program")?;
    let directory = own.ancestors().skip(1).find(|directory| !directory.ends_with("deps"));
    let directory = directory.context("the running program has no directory")?;
    let path = directory.join("oxetcd");
    if std::env::var_os(UNDER_TEST).is_some_and(|named| path == named) {
        return Ok(path);
    }
    let advice = format!("set {UNDER_TEST} to test an existing binary");
    let (Some(target), Some(profile)) = (directory.parent(), directory.file_name()) else {
        bail!("{} is not in Cargo's target directory; {advice}", own.display());
    };
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(env!("CARGO_MANIFEST_DIR")).arg("build").arg("--target-dir").arg(target);
    if profile == "debug" {
        // Selecting a test as well gives the dependencies the features that `cargo test --workspace`
        // gives them, so that the two commands share one build.
        cargo.args(["--workspace", "--bin", "oxetcd", "--test", "binary"]);
    } else {
        cargo.args(["--package", "oxetcd", "--profile"]).arg(profile);
    }
    let status = cargo.status().with_context(|| format!("failed to start Cargo; {advice}"))?;
    ensure!(status.success(), "failed to build oxetcd; fix the errors above, or {advice}");
    Ok(path)
}
