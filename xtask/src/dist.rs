//! `image` and `dist`: builds the files of a release from one binary for each architecture.
//!
//! The content of each file is laid out in a directory and packed by the standard tool for its
//! format (GNU tar, dpkg-deb, rpmbuild). Times, owners, modes and order are fixed, so the same
//! binaries give identical files.

mod binary;
pub(crate) mod check;
mod image;
mod manual;
mod notices;
mod packages;
mod release;
mod tree;

use std::{fmt::Write, fs, path::PathBuf};

use anyhow::{Context, Result};

use release::{Options, Release};

/// Builds only the images.
pub(crate) fn images(args: &[String]) -> Result<()> {
    let release = Release::new(Options::parse(args)?)?;
    checksums(&release, image::archives(&release)?)
}

/// Builds every file of a release.
pub(crate) fn all(args: &[String]) -> Result<()> {
    let release = Release::new(Options::parse(args)?)?;
    let mut files = image::archives(&release)?;
    for binary in &release.binaries {
        files.push(packages::archive(&release, binary)?);
        files.push(packages::deb(&release, binary)?);
        files.push(packages::rpm(&release, binary)?);
    }
    files.push(packages::chart(&release)?);
    checksums(&release, files)
}

/// Writes `SHA256SUMS`, and prints it with the sizes.
fn checksums(release: &Release, mut files: Vec<PathBuf>) -> Result<()> {
    files.sort();
    let mut sums = String::new();
    for file in &files {
        let name = file.strip_prefix(&release.out)?.display();
        let line = format!("{}  {name}", tree::sha256(file)?);
        println!("{:>10}  {line}", fs::metadata(file)?.len());
        writeln!(sums, "{line}")?;
    }
    println!("{} files in {}", files.len(), release.out.display());
    fs::write(release.out.join("SHA256SUMS"), sums).context("write SHA256SUMS")
}
