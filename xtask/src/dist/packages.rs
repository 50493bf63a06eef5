//! The release archive, the packages for dpkg and rpm, and the packed Helm chart.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

use super::{
    binary::Binary,
    manual::INSTALLED,
    release::{REPOSITORY, Release, VERSION},
    tree::{PROGRAM, TEXT, Tree},
};
use crate::shell::{capture, command, root};

/// Writes the release archive, with the same names for the programs as etcd's.
pub(super) fn archive(release: &Release, binary: &Binary) -> Result<PathBuf> {
    let name = format!("etcd-v{}-linux-{}", release.etcd, binary.arch.name);
    let tree = Tree::new(release)?;
    // Some scripts extract only `etcdctl`, which fails if it is a link.
    for tool in ["etcd", "etcdctl", "etcdutl"] {
        tree.copy(&format!("{name}/{tool}"), PROGRAM, &binary.path)?;
    }
    release.manual.copy(&tree, &name)?;
    tree.notices(&name)?;
    let file = release.out.join(name + ".tar.gz");
    tree.tar_gz(&file)?;
    Ok(file)
}

/// Lays out the files that both packages install. `units` is the directory of systemd's units.
fn installed<'r>(release: &'r Release, binary: &Binary, units: &str) -> Result<Tree<'r>> {
    let tree = Tree::new(release)?;
    tree.tools("usr/bin", &binary.path)?;
    let unit = release.manual.read("packaging/host/etcd.service")?;
    tree.write(&format!("{units}/etcd.service"), TEXT, unit)?;
    tree.copy("etc/default/etcd", TEXT, "packaging/host/etcd.default")?;
    tree.copy(&format!("{INSTALLED}/copyright"), TEXT, "LICENSE")?;
    tree.notices(INSTALLED)?;
    release.manual.copy(&tree, INSTALLED)?;
    Ok(tree)
}

/// Writes the package for Debian and its derivatives.
pub(super) fn deb(release: &Release, binary: &Binary) -> Result<PathBuf> {
    let tree = installed(release, binary, "lib/systemd/system")?;
    let bytes = fs::metadata(&binary.path)?.len() + bytes_below(&tree.path().join(INSTALLED))?;
    let mut control = include_str!("../../../packaging/deb/control")
        .replace("@VERSION@", VERSION)
        .replace("@ETCD@", release.etcd)
        .replace("@ARCH@", binary.arch.name)
        .replace("@KIB@", &bytes.div_ceil(1024).to_string());
    if let Some(url) = &release.manual.url {
        control += &format!("Homepage: {url}/\n");
    }
    tree.write("DEBIAN/control", TEXT, control)?;
    tree.write("DEBIAN/conffiles", TEXT, "/etc/default/etcd\n")?;
    for script in ["preinst", "postinst", "prerm", "postrm"] {
        tree.copy(&format!("DEBIAN/{script}"), PROGRAM, format!("packaging/deb/{script}"))?;
    }
    let file = release.out.join(format!("oxetcd_{VERSION}_{}.deb", binary.arch.name));
    let mut build = command("dpkg-deb");
    build.env("SOURCE_DATE_EPOCH", release.time.to_string());
    build.args(["--root-owner-group", "-Zgzip", &format!("-z{}", release.compression())]);
    capture(build.arg("--build").arg(tree.path()).arg(&file))?;
    Ok(file)
}

/// Adds up the files' lengths. Unlike the result of `du`, that does not depend on the file system.
fn bytes_below(path: &Path) -> Result<u64> {
    if path.is_file() {
        return Ok(fs::metadata(path)?.len());
    }
    fs::read_dir(path)?.map(|entry| bytes_below(&entry?.path())).sum()
}

/// Writes the package for Fedora and its derivatives.
pub(super) fn rpm(release: &Release, binary: &Binary) -> Result<PathBuf> {
    let tree = installed(release, binary, "usr/lib/systemd/system")?;
    let scratch = Tree::new(release)?;
    let name = format!("oxetcd-{VERSION}-1.{}.rpm", binary.arch.cpu);
    let mut macros = vec![
        format!("_topdir {}", scratch.path().display()),
        format!("_dbpath {}/db", scratch.path().display()),
        format!("_rpmdir {}", release.out.display()),
        format!("_rpmfilename {name}"),
        format!("_binary_payload w{}.gzdio", release.compression()),
        format!("oxetcd_version {VERSION}"),
        format!("etcd_version {}", release.etcd),
    ];
    if let Some(url) = &release.manual.url {
        macros.push(format!("manual_url {url}/"));
    }
    let mut build = command("rpmbuild");
    build.env("SOURCE_DATE_EPOCH", release.time.to_string()).env("OXETCD_FILES", tree.path());
    build.args(macros.iter().flat_map(|definition| ["--define", definition]));
    build.args(["-bb", "--target", &format!("{}-linux", binary.arch.cpu)]);
    capture(build.arg("packaging/rpm/oxetcd.spec")).context("run rpmbuild, of the package rpm")?;
    Ok(release.out.join(name))
}

/// Writes the chart, with the image of this release as its default.
pub(super) fn chart(release: &Release) -> Result<PathBuf> {
    let tree = Tree::new(release)?;
    let source = root().join("packaging/chart");
    let default = format!("{REPOSITORY}/etcd:{}-0", release.etcd);
    for entry in fs::read_dir(&source)?.chain(fs::read_dir(source.join("templates"))?) {
        let path = entry?.path();
        if path.is_file() {
            let name = path.strip_prefix(&source)?.display().to_string();
            let text = release.manual.read(&format!("packaging/chart/{name}"))?;
            let mut text = text.replace(&default, &release.image);
            if let Some(url) = release.manual.url.as_ref().filter(|_| name == "Chart.yaml") {
                text += &format!("home: {url}/\n");
            }
            tree.write(&format!("oxetcd/{name}"), TEXT, text)?;
        }
    }
    let file = release.out.join(format!("oxetcd-{VERSION}.tgz"));
    tree.tar_gz(&file)?;
    Ok(file)
}
