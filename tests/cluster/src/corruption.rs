//! Corrupts a value in the files of a stopped member.

use std::{
    fs::{self, OpenOptions},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};

use crate::{cluster::Member, injection::Injection, ledger::Cause};

/// Returns the backend of a data dir. It is `db`, unless that is kept for etcd.
pub(crate) fn backend_file(data_dir: &Path) -> PathBuf {
    let stored = data_dir.join("member/snap/oxetcd/data.mdb");
    if stored.exists() { stored } else { data_dir.join("member/snap/db") }
}

/// Returns whether a file begins with LMDB's magic number.
pub(crate) fn is_backend(file: &Path) -> Result<bool> {
    let mut magic = [0; 4];
    fs::File::open(file)?.read_exact_at(&mut magic, 16)?;
    Ok(u32::from_le_bytes(magic) == 0xBEEF_C0DE)
}

/// Flips a bit in each copy of `marker` in the WAL or in the backend. The fault strikes if
/// there is one.
pub(crate) fn flip_marker(member: &Member, marker: &str, in_wal: bool) -> Result<Injection> {
    member.begin(Cause::Corruption);
    let root = member.data_dir();
    let files = match in_wal {
        true => segments(&member.wal_dir().unwrap_or(root.join("member/wal")))?,
        false => vec![backend_file(&root)],
    };

    let injection = member.injections.begin(format!("a flipped bit in {marker} of {files:?}"));
    for file in &files {
        if flip(file, marker.as_bytes())? > 0 {
            injection.strike();
        }
    }
    Ok(injection)
}

fn segments(wal: &Path) -> Result<Vec<PathBuf>> {
    let files = fs::read_dir(wal)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    Ok(files.into_iter().filter(|file| file.extension().is_some_and(|it| it == "wal")).collect())
}

/// Flips a bit in each copy of `marker` in a file, durably, and returns their number.
fn flip(path: &Path, marker: &[u8]) -> Result<usize> {
    let bytes = fs::read(path).with_context(|| format!("read {}", path.display()))?;
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let mut count = 0;
    for at in memchr::memmem::find_iter(&bytes, marker) {
        file.write_all_at(&[marker[1] ^ 0x10], at as u64 + 1)?;
        let mut changed = vec![0; marker.len()];
        file.read_exact_at(&mut changed, at as u64)?;
        ensure!(changed != marker, "{} is unchanged at offset {at}", path.display());
        count += 1;
    }
    file.sync_all()?;
    Ok(count)
}
