//! A temporary folder that is filled and packed, with nothing in it of the machine or the moment.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::{notices, release::Release};
use crate::shell::{capture, command, root};

/// The mode of programs and folders.
pub(super) const PROGRAM: u32 = 0o755;
/// The mode of other files.
pub(super) const TEXT: u32 = 0o644;

/// See the module.
pub(super) struct Tree<'r> {
    top: TempDir,
    release: &'r Release,
}

impl<'r> Tree<'r> {
    pub(super) fn new(release: &'r Release) -> Result<Tree<'r>> {
        let top = TempDir::new_in(&release.out).context("create a folder to pack")?;
        fs::set_permissions(&top, Permissions::from_mode(PROGRAM))?;
        Ok(Tree { top, release })
    }

    pub(super) fn path(&self) -> &Path {
        self.top.path()
    }

    /// Makes a folder and those above it.
    pub(super) fn folder(&self, name: &str, mode: u32) -> Result<()> {
        let path = self.place(name)?;
        if !path.exists() {
            fs::create_dir(&path).with_context(|| format!("create {name}"))?;
            fs::set_permissions(&path, Permissions::from_mode(mode))?;
        }
        Ok(())
    }

    /// Makes the folders above a file, and returns its path.
    pub(super) fn place(&self, name: &str) -> Result<PathBuf> {
        if let Some((above, _)) = name.rsplit_once('/') {
            self.folder(above, PROGRAM)?;
        }
        Ok(self.path().join(name))
    }

    pub(super) fn write(&self, name: &str, mode: u32, content: impl AsRef<[u8]>) -> Result<()> {
        let path = self.place(name)?;
        fs::write(&path, content).with_context(|| format!("write {name}"))?;
        Ok(fs::set_permissions(&path, Permissions::from_mode(mode))?)
    }

    /// Copies a file in; a relative path starts at the root of the project.
    pub(super) fn copy(&self, name: &str, mode: u32, from: impl AsRef<Path>) -> Result<()> {
        let from = root().join(from);
        self.write(name, mode, fs::read(&from).with_context(|| format!("read {}", from.display()))?)
    }

    /// Gives a file a second name, by a hard link.
    pub(super) fn link(&self, name: &str, to: &str) -> Result<()> {
        fs::hard_link(self.path().join(to), self.place(name)?)
            .with_context(|| format!("link {name}"))
    }

    /// Puts the binary into a folder once, under the names of the three tools and its own.
    pub(super) fn tools(&self, folder: &str, binary: &Path) -> Result<()> {
        let etcd = format!("{folder}/etcd");
        self.copy(&etcd, PROGRAM, binary)?;
        let names = ["etcdctl", "etcdutl", "oxetcd"];
        names.iter().try_for_each(|name| self.link(&format!("{folder}/{name}"), &etcd))
    }

    /// Puts the third-party licence notices into a directory.
    pub(super) fn notices(&self, directory: &str) -> Result<()> {
        self.write(&format!("{directory}/{}", notices::FILE), TEXT, &self.release.notices)
    }

    /// Packs everything as a tar file.
    pub(super) fn tar(&self, to: &Path) -> Result<()> {
        let names = fs::read_dir(self.path())?.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<Result<Vec<_>>>()?;
        names.sort();
        let mut tar = command("tar");
        tar.args(["--format=ustar", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
        tar.arg(format!("--mtime=@{}", self.release.time)).arg("-cf").arg(to);
        capture(tar.arg("-C").arg(self.path()).args(names)).map(drop)
    }

    /// Packs everything as a compressed tar file; returns the SHA-256 before compression.
    pub(super) fn tar_gz(&self, to: &Path) -> Result<String> {
        let scratch = Tree::new(self.release)?;
        let plain = scratch.place("tar")?;
        self.tar(&plain)?;
        let sum = sha256(&plain)?;
        // libdeflate packs 3 % better than gzip, which the image needs for its limit.
        let level = if self.release.trial { "-1" } else { "-12" };
        capture(command("libdeflate-gzip").arg(level).arg(&plain))?;
        fs::rename(scratch.place("tar.gz")?, to)?;
        Ok(sum)
    }
}

/// Returns the SHA-256 of a file, in hex.
pub(super) fn sha256(file: &Path) -> Result<String> {
    let line = capture(command("sha256sum").stdin(fs::File::open(file)?))?;
    Ok(line.split(' ').next().unwrap_or_default().to_owned())
}
