//! The options of `image` and `dist`, and the versions, names and time that all files share.

use std::{fs, path::PathBuf};

use anyhow::{Context, Result, bail, ensure};

use super::{
    binary::{ARCHES, Arch, Binary},
    manual::Manual,
    notices,
};
use crate::shell::{capture, command, root};

pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The default image repository. No public registry can serve an image under this name.
pub(super) const REPOSITORY: &str = "localhost/oxetcd";

#[derive(Debug, Default)]
pub(super) struct Options {
    binaries: Vec<PathBuf>,
    arches: Vec<Arch>,
    out: Option<PathBuf>,
    repository: Option<String>,
    revision: u32,
    trial: bool,
}

impl Options {
    pub(super) fn parse(args: &[String]) -> Result<Options> {
        let mut options = Options::default();
        let mut args = args.iter();
        while let Some(flag) = args.next() {
            let mut value = || args.next().with_context(|| format!("{flag} needs a value"));
            match flag.as_str() {
                "--binary" => options.binaries.push(value()?.into()),
                "--arch" => {
                    let name = value()?;
                    let arch = ARCHES.into_iter().find(|arch| arch.name == name);
                    options.arches.push(arch.context("--arch is amd64 or arm64")?);
                }
                "--out" => options.out = Some(value()?.into()),
                "--repository" => options.repository = Some(repository(value()?)?),
                "--revision" => {
                    options.revision = value()?.parse().context("--revision is a number")?;
                }
                "--trial" => options.trial = true,
                _ => bail!("unknown option {flag}"),
            }
        }
        if options.binaries.is_empty() && options.arches.is_empty() {
            options.arches = ARCHES.into();
        }
        Ok(options)
    }
}

/// Checks that a repository begins with a host: containerd finds an imported image by its full
/// name.
fn repository(name: &str) -> Result<String> {
    let mut parts = name.split('/');
    let host = parts.next().unwrap_or_default();
    let is_plain = |part: &str| {
        let plain = |letter| matches!(letter, 'a'..='z' | '0'..='9' | '.' | '_' | '-');
        !part.is_empty() && part.chars().all(plain)
    };
    let is_host = host == "localhost" || host.contains(['.', ':']);
    ensure!(
        is_host && host.split(':').chain(parts).all(is_plain),
        "--repository is HOST[:PORT][/PATH] in lower case, without /etcd and the tag"
    );
    Ok(name.to_owned())
}

/// The inputs of a release.
pub(super) struct Release {
    /// One binary for each architecture.
    pub(super) binaries: Vec<Binary>,
    pub(super) out: PathBuf,
    /// The version of etcd that the binaries report.
    pub(super) etcd: &'static str,
    /// The name of the image, by kubeadm's rule: `REPOSITORY/etcd:VERSION-REVISION`.
    pub(super) image: String,
    /// The Unix time of every file: `SOURCE_DATE_EPOCH`, or else the time of the commit.
    pub(super) time: u64,
    /// Whether the files are only for tests. Any binary and size is then accepted, and compression
    /// is fast or off.
    pub(super) trial: bool,
    /// The third-party licence notices.
    pub(super) notices: String,
    pub(super) manual: Manual,
}

impl Release {
    /// Builds the binaries that were not given.
    pub(super) fn new(options: Options) -> Result<Release> {
        let manual = Manual::from_environment()?;
        let given = options.binaries.iter().map(|path| Binary::open(path));
        let built = options.arches.into_iter().map(Binary::build);
        let mut binaries = given.chain(built).collect::<Result<Vec<_>>>()?;
        binaries.sort_by_key(|binary| binary.arch);
        for pair in binaries.windows(2) {
            ensure!(pair[0].arch != pair[1].arch, "two binaries are for {}", pair[0].arch.name);
        }
        for Binary { path, is_static, .. } in &binaries {
            let path = path.display();
            ensure!(*is_static || options.trial, "{path} is not static; only --trial takes it");
        }
        let time = std::env::var("SOURCE_DATE_EPOCH")
            .or_else(|_| capture(command("git").args(["log", "-1", "--format=%ct"])))?;
        let time = time.trim().parse().context("SOURCE_DATE_EPOCH is a number of seconds")?;
        let out = std::path::absolute(options.out.unwrap_or_else(|| root().join("target/dist")))?;
        fs::create_dir_all(&out).with_context(|| format!("create {}", out.display()))?;
        let etcd = etcd_version();
        let repository = options.repository.as_deref().unwrap_or(REPOSITORY);
        let image = format!("{repository}/etcd:{etcd}-{}", options.revision);
        Ok(Release {
            binaries,
            out,
            etcd,
            image,
            time,
            trial: options.trial,
            notices: notices::generate()?,
            manual,
        })
    }

    /// Returns the gzip level of the packages.
    pub(super) fn compression(&self) -> u8 {
        if self.trial { 0 } else { 9 }
    }
}

/// Reads the version from the source, because a binary of another architecture cannot be run.
pub(super) fn etcd_version() -> &'static str {
    let source = include_str!("../../../crates/api/src/version.rs");
    let line = source.lines().find(|line| line.starts_with("pub const SERVER:"));
    line.and_then(|line| line.split('"').nth(1)).expect("api::version has the constant SERVER")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repository_needs_a_host_and_no_tag() {
        for good in [REPOSITORY, "registry.example", "registry:5000/a/b-c"] {
            assert!(repository(good).is_ok(), "{good}");
        }
        for bad in ["", "oxetcd", "a.example/", "a.example/Big", "a.example/etcd:3.7.1"] {
            assert!(repository(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_chart_and_the_manifest_name_this_release() {
        let read = |file| fs::read_to_string(root().join("packaging").join(file)).unwrap();
        let image = format!("image: {REPOSITORY}/etcd:{}-0\n", etcd_version());
        assert!(read("chart/values.yaml").contains(&image));
        assert!(read("kubeadm-etcd.yaml").contains(&image));
        let versions = format!("version: {VERSION}\nappVersion: {}\n", etcd_version());
        assert!(read("chart/Chart.yaml").contains(&versions));
    }
}
