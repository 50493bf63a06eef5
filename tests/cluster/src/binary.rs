//! Locates the executables that members run: the oxetcd under test and a real etcd.

use std::{
    ops::RangeInclusive,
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
/// The releases whose flags and differences from oxetcd the tests know.
const REFERENCE_RELEASES: RangeInclusive<(u32, u32)> = (3, 5)..=(3, 7);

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

    /// Returns the real etcd at [`reference_path`].
    pub fn reference() -> Result<Binary> {
        Binary::reference_at(&reference_path()?)
    }

    /// Returns the reference for a test of something that only etcd 3.5 does.
    pub fn reference_3_5() -> Result<Binary> {
        let etcd = Binary::reference()?;
        ensure!(etcd.release() == (3, 5), "this test needs etcd 3.5, not {}", etcd.version);
        Ok(etcd)
    }

    /// Like [`Binary::at`], but fails unless the executable is a real etcd that can judge oxetcd.
    pub fn reference_at(path: &Path) -> Result<Binary> {
        let path = &std::path::absolute(path)?;
        ensure!(path.is_file(), "the reference etcd {} is not a file", path.display());
        Binary::at(path)?.into_reference()
    }

    /// Fails unless this is a real etcd that can judge oxetcd.
    pub fn into_reference(self) -> Result<Binary> {
        let ((_, oldest), (_, newest)) = REFERENCE_RELEASES.into_inner();
        ensure!(
            self.kind == Kind::Etcd && REFERENCE_RELEASES.contains(&self.release()),
            "{} cannot be the reference, because it is {}: name a real etcd from 3.{oldest} to \
             3.{newest}, such as the one that `cargo xtask peers etcd` fetches",
            self.path.display(),
            self.describe()
        );
        Ok(self)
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
        // A bare name would be looked up in `PATH`, and another program would run than was checked.
        let path = &std::path::absolute(path)?;
        ensure!(path.is_file(), "no executable at {}: build it first: cargo build", path.display());
        let output = Command::new(path).arg("--version").output();
        let output = output.with_context(|| format!("run {}", path.display()))?;
        Binary::identify(path, &String::from_utf8_lossy(&output.stdout))
    }

    fn identify(path: &Path, printed: &str) -> Result<Binary> {
        let kind = if printed.contains("(oxetcd ") { Kind::Oxetcd } else { Kind::Etcd };
        let version = printed.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        let version =
            version.with_context(|| format!("{} --version printed {printed:?}", path.display()))?;
        Ok(Binary { path: path.to_owned(), kind, version: version.trim().to_owned() })
    }

    /// Returns whether the help lists a flag, which another release may lack.
    pub fn has_flag(&self, flag: &str) -> Result<bool> {
        let help = Command::new(&self.path).arg("--help").output();
        let help = help.with_context(|| format!("run {}", self.path.display()))?;
        Ok([help.stdout, help.stderr].iter().any(|it| String::from_utf8_lossy(it).contains(flag)))
    }

    /// Returns the major and minor version.
    pub fn release(&self) -> (u32, u32) {
        let [major, minor, _] = self.patch_release();
        (major, minor)
    }

    /// Returns the major, minor and patch version.
    pub fn patch_release(&self) -> [u32; 3] {
        let mut parts = self.version.split(['.', '-']).map(|part| part.parse().unwrap_or(0));
        std::array::from_fn(|_| parts.next().unwrap_or(0))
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

/// Returns the path of the real etcd: `OXETCD_REFERENCE_ETCD`, or else the one that `cargo xtask
/// peers etcd` fetches.
pub fn reference_path() -> Result<PathBuf> {
    let fetched = || Some(PathBuf::from(FETCHED_REFERENCE)).filter(|path| path.is_file());
    std::env::var_os(REFERENCE).map(PathBuf::from).or_else(fetched).with_context(|| {
        format!("no real etcd found: run `cargo xtask peers etcd`, or set {REFERENCE}")
    })
}

/// Returns the path of `oxetcd`, built from the current sources with the profile of the running
/// program.
///
/// Cargo does not build the binary of another package for a test, so the first call in a process
/// does.
pub fn current_build() -> Result<PathBuf> {
    static BUILT: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let built = BUILT.get_or_init(|| build().map_err(|error| format!("{error:#}")));
    built.clone().map_err(anyhow::Error::msg)
}

fn build() -> Result<PathBuf> {
    // Tests are in `target/<profile>/build/<package>/<hash>/out`, and programs in
    // `target/<profile>`.
    let own = std::env::current_exe().context("find the running program")?;
    let is_test = own.parent().is_some_and(|directory| directory.ends_with("out"));
    let directory = own.ancestors().nth(if is_test { 5 } else { 1 });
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
        // Selecting a test as well gives the dependencies the features that
        // `cargo test --workspace` gives them, so that the two commands share one build.
        cargo.args(["--workspace", "--bin", "oxetcd", "--test", "binary"]);
    } else {
        cargo.args(["--package", "oxetcd", "--profile"]).arg(profile);
    }
    let status = cargo.status().with_context(|| format!("failed to start Cargo; {advice}"))?;
    ensure!(status.success(), "failed to build oxetcd; fix the errors above, or {advice}");
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reference(version: &str, go: &str) -> Result<Binary> {
        let printed = format!("etcd Version: {version}\nGit SHA: unknown\nGo Version: {go}\n");
        Binary::identify(Path::new("/bin/etcd"), &printed)?.into_reference()
    }

    #[test]
    fn the_reference_is_a_release_from_3_5_to_3_7() {
        for version in ["3.5.0", "3.5.30", "3.6.14", "3.7.0-rc.0", "3.7.1"] {
            assert_eq!(reference(version, "go1.26.4").unwrap().version, version);
        }
        for version in ["3.4.23", "3.8.0-alpha.0", "3.50.0", "4.5.0", "unknown"] {
            let error = reference(version, "go1.26.4").unwrap_err().to_string();
            let expected = format!("it is etcd {version}: name a real etcd from 3.5 to 3.7");
            assert!(error.contains(&expected), "{error}");
        }
    }

    #[test]
    fn oxetcd_is_not_a_reference() {
        let error = reference("3.7.1", "none (oxetcd 0.1.0, rustc)").unwrap_err().to_string();
        assert!(error.contains("because it is oxetcd"), "{error}");
    }

    #[test]
    fn flags_are_experimental_only_before_3_6() {
        let flag = |version| reference(version, "go").unwrap().short_log_flags(9, 2).remove(1);
        assert_eq!(flag("3.5.30"), "--experimental-snapshot-catchup-entries=2");
        assert_eq!(flag("3.6.0"), "--snapshot-catchup-entries=2");
    }
}
