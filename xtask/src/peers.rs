//! Fetches the programs that `interop` needs into `target/peers`: etcd releases and the clients of
//! other languages. Only protoc is installed system-wide.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};

use crate::shell::{capture, command, root, run};

/// The paths of the fetched programs.
#[derive(Debug)]
pub(crate) struct Peers {
    /// `etcd` and `etcdctl` of 3.4.
    pub(crate) etcd_34: PathBuf,
    /// `etcd` and `etcdctl` of 3.5.
    pub(crate) etcd_35: PathBuf,
    /// A Python path with the etcd3 client.
    pub(crate) python: PathBuf,
    /// A `node_modules` with the etcd3 client.
    pub(crate) node: PathBuf,
    /// The program built from `tests/clients/rust`.
    pub(crate) rust: PathBuf,
}

/// Fetches only etcd 3.5, and returns the path of the server.
pub(crate) fn etcd_35() -> Result<PathBuf> {
    Ok(etcd("3.5", "forky")?.join("etcd"))
}

impl Peers {
    /// Fetches the programs that are missing.
    pub(crate) fn fetch() -> Result<Peers> {
        let base = root().join("target/peers");
        Ok(Peers {
            etcd_34: etcd("3.4", "bookworm")?,
            etcd_35: etcd("3.5", "forky")?,
            python: python(&base).context("fetch the Python client")?,
            node: node(&base).context("fetch the Node client")?,
            rust: rust_client().context("build the Rust client")?,
        })
    }
}

/// Returns the directory of `etcd` and `etcdctl` of a release, and fetches them from the Debian
/// `suite` if they are missing.
fn etcd(release: &str, suite: &str) -> Result<PathBuf> {
    let base = root().join("target/peers");
    let bin = base.join(release).join("bin");
    if !bin.join("etcd").exists() || !bin.join("etcdctl").exists() {
        download(suite, &base.join(format!("{release}.work")), &bin)
            .with_context(|| format!("fetch etcd {release}"))?;
    }
    Ok(bin)
}

/// Downloads and unpacks etcd's packages. apt uses the system's keys, but keeps its source list and
/// its state in `work`.
fn download(suite: &str, work: &Path, bin: &Path) -> Result<()> {
    for dir in ["lists/partial", "cache/archives/partial", "deb", "tree"] {
        fs::create_dir_all(work.join(dir)).context("create a work folder")?;
    }
    let sources = work.join("suite.sources");
    fs::write(&sources, suite_sources(suite)?).context("write the source list")?;
    let option = |name: &str, value: &Path| format!("{name}={}", value.display());
    let options = [
        option("Dir::Etc::SourceList", &sources),
        "Dir::Etc::SourceParts=/dev/null".to_owned(),
        option("Dir::State::Lists", &work.join("lists")),
        option("Dir::Cache", &work.join("cache")),
        "APT::Sandbox::User=root".to_owned(),
        "APT::Get::List-Cleanup=0".to_owned(),
    ];
    let apt = |verb: &[&str]| {
        let mut apt = command("apt-get");
        apt.arg("-qq").args(options.iter().flat_map(|option| ["-o", option]));
        apt.args(verb).current_dir(work.join("deb"));
        run(&mut apt)
    };
    apt(&["update"])?;
    apt(&["download", "etcd-server", "etcd-client"])?;
    for entry in fs::read_dir(work.join("deb")).context("list the packages")? {
        run(command("dpkg").arg("-x").arg(entry?.path()).arg(work.join("tree")))?;
    }
    fs::create_dir_all(bin).context("create the bin folder")?;
    for name in ["etcd", "etcdctl"] {
        fs::copy(work.join("tree/usr/bin").join(name), bin.join(name))
            .with_context(|| format!("the packages have no {name}"))?;
    }
    fs::remove_dir_all(work).context("remove the work folder")
}

/// Returns the machine's main apt source with its suite replaced.
fn suite_sources(suite: &str) -> Result<String> {
    let deb822 = Path::new("/etc/apt/sources.list.d/debian.sources");
    if let Ok(text) = fs::read_to_string(deb822) {
        let main = text.split("\n\n").find(|entry| !entry.contains("security"));
        let main = main.context("debian.sources has no main entry")?;
        let lines = main.lines().map(|line| {
            let suites = line.starts_with("Suites:");
            if suites { format!("Suites: {suite}") } else { line.to_owned() }
        });
        return Ok(lines.collect::<Vec<_>>().join("\n") + "\n");
    }
    bail!("interop needs Debian's apt with {}", deb822.display())
}

fn python(base: &Path) -> Result<PathBuf> {
    let target = base.join("python");
    if !target.join("etcd3").exists() || !target.join("etcd3gw").exists() {
        let mut pip = command("python3");
        pip.args(["-m", "pip", "install", "--quiet", "--root-user-action=ignore", "--target"]);
        // The client's generated code predates protobuf 4.
        run(pip.arg(&target).args(["etcd3==0.12.0", "protobuf<3.21", "etcd3gw==2.7.0"]))?;
    }
    Ok(target)
}

fn node(base: &Path) -> Result<PathBuf> {
    let target = base.join("node");
    if !target.join("node_modules/etcd3").exists() {
        fs::create_dir_all(&target).context("create the node folder")?;
        let mut npm = command("npm");
        npm.args(["install", "--silent", "--no-audit", "--no-fund", "etcd3@1.1.2"]);
        run(npm.current_dir(&target))?;
    }
    Ok(target.join("node_modules"))
}

/// Builds the Rust client, whose build needs protoc (oxetcd's own does not).
fn rust_client() -> Result<PathBuf> {
    if capture(command("protoc").arg("--version")).is_err() {
        run(command("apt-get").args(["-qq", "update"]))?;
        run(command("apt-get").args(["-qq", "install", "-y", "protobuf-compiler"]))?;
    }
    let target = root().join("target/clients");
    let mut build = command("cargo");
    build.args(["build", "--quiet", "--manifest-path", "tests/clients/rust/Cargo.toml"]);
    run(build.env("CARGO_TARGET_DIR", &target))?;
    Ok(target.join("debug/rust-client"))
}
