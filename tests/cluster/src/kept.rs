//! Reads the data directories that a commit such as 30cf536 wrote, which are stored with each file
//! compressed by gzip.
//!
//! The fixture of a cluster has one directory per member name, and a file `peers` with the members'
//! peer addresses.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use anyhow::{Context, Result};
use flate2::read::GzDecoder;

/// Unpacks a directory recursively.
pub fn unpack(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from).with_context(|| format!("read {}", from.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            unpack(&path, &to.join(path.file_name().context("a name")?))?;
        } else {
            let target = to.join(path.file_stem().context("a name")?);
            io::copy(&mut GzDecoder::new(File::open(&path)?), &mut File::create(target)?)?;
        }
    }
    Ok(())
}

/// Returns the peer addresses in the fixture of a cluster.
pub fn peers(cluster: &Path) -> Result<Vec<String>> {
    let text = fs::read_to_string(cluster.join("peers")).context("addresses of members")?;
    Ok(text.lines().map(ToOwned::to_owned).collect())
}
