//! The names under which a repair keeps old data.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;

use crate::place::{rename, with_suffix};

/// Durably renames a directory so that its name ends in `label`, followed by a number if there are
/// earlier ones. Returns the new path.
pub fn set_aside(dir: &Path, label: &str) -> Result<PathBuf> {
    let aside = with_suffix(dir, &next_suffix(&[dir.to_owned()], label));
    rename(dir, &aside)?;
    Ok(aside)
}

/// Returns a suffix for the old directories: `label`, and then `label.1` and so on. It never fills
/// the gap that a deleted copy has left, because operators take the highest number for the latest.
pub(crate) fn next_suffix(dirs: &[PathBuf], label: &str) -> String {
    let number_of = |entry: fs::DirEntry| {
        let path = entry.path();
        let number = path.extension()?.to_str()?.parse::<u32>().ok()?;
        dirs.iter().any(|old| with_suffix(old, label) == path.with_extension("")).then_some(number)
    };
    let parents = dirs.iter().filter_map(|old| old.parent()?.read_dir().ok());
    let highest = parents.flatten().flatten().filter_map(number_of).max().unwrap_or(0);
    let suffix = |number| if number == 0 { label.to_owned() } else { format!("{label}.{number}") };
    let is_free = |aside: &String| dirs.iter().all(|old| !with_suffix(old, aside).exists());
    (u64::from(highest)..).map(suffix).find(is_free).expect("some number is free")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_old_data_has_the_highest_number() {
        let root = tempfile::tempdir().unwrap();
        let dirs = ["member", "wal"].map(|name| root.path().join(name));
        assert_eq!(next_suffix(&dirs, "old"), "old");
        for (existing, next) in [
            ("member.other.7", "old"),
            ("member.old.1", "old.2"),
            ("member.old", "old.2"),
            ("wal.old.9", "old.10"),
        ] {
            fs::create_dir(root.path().join(existing)).unwrap();
            assert_eq!(next_suffix(&dirs, "old"), next, "after {existing}");
        }
    }

    #[test]
    fn a_directory_is_not_set_aside_under_the_name_of_a_deleted_copy() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("member");
        let repair = || {
            fs::create_dir(&dir).unwrap();
            set_aside(&dir, "old").unwrap()
        };
        let first = repair();
        assert_eq!(repair(), root.path().join("member.old.1"));
        fs::remove_dir(first).unwrap();
        assert_eq!(repair(), root.path().join("member.old.2"));
    }
}
