//! Tells whether a directory is still the member's.
//!
//! It is if its path leads to the same directory, and if one of its *witnesses* is still in place.
//! Those are the files that a member keeps for as long as it runs, and each successful check looks
//! for them again. A file is no witness while the member itself is changing it.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::{is_gone, pin::Pin};
use crate::{Fs, os::OsFs};

const SNAP_WITNESSES: [&str; 3] = ["db", "LOCK", "oxetcd.reversible"];
/// Only the newest segments are witnesses, because each takes a descriptor.
const SEGMENT_WITNESSES: usize = 2;

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Snap,
    Wal,
}

pub(super) struct Watched {
    kind: Kind,
    dir: Pin,
    /// It is empty if the member has removed the last one. The directory alone then decides.
    witnesses: Vec<Pin>,
    /// The paths of the member's changes that are in progress.
    changing: Vec<PathBuf>,
}

impl Watched {
    /// Returns `None` if the directory cannot be opened, as for a member on a simulated disk.
    pub(super) fn new(dir: &Path, kind: Kind) -> Option<Watched> {
        let dir = Pin::new(dir).ok()?;
        let mut watched = Watched { kind, dir, witnesses: Vec::new(), changing: Vec::new() };
        watched.witnesses = watched.find_witnesses().unwrap_or_default();
        Some(watched)
    }

    /// Fails with the directory's path if it is no longer the member's.
    pub(super) fn check(&mut self) -> Result<(), PathBuf> {
        // These are taken first, so that the verdict also holds for them.
        let dir = Pin::new(&self.dir.path);
        let witnesses = self.find_witnesses();

        let is_witnessed = self.witnesses.is_empty() || self.witnesses.iter().any(Pin::is_in_place);
        if !is_witnessed || !self.dir.is_in_place() {
            return Err(self.dir.path.clone());
        }

        if let (Ok(dir), Ok(witnesses)) = (dir, witnesses) {
            self.dir = dir;
            self.witnesses = witnesses;
        }
        Ok(())
    }

    /// Releases the witnesses among `paths`, which also lets their removal free their space.
    pub(super) fn begin_change(&mut self, paths: &[PathBuf]) {
        self.witnesses.retain(|witness| !paths.contains(&witness.path));
        self.changing.extend_from_slice(paths);
    }

    pub(super) fn end_change(&mut self, paths: &[PathBuf]) {
        for path in paths {
            let at = self.changing.iter().position(|changing| changing == path);
            self.changing.swap_remove(at.expect("a change ends after it has begun"));
        }
    }

    fn find_witnesses(&self) -> io::Result<Vec<Pin>> {
        let names = match self.kind {
            Kind::Snap => SNAP_WITNESSES.map(String::from).to_vec(),
            Kind::Wal => {
                let newest_first = OsFs.list(&self.dir.path)?.into_iter().rev();
                newest_first.filter(|name| name.ends_with(".wal")).take(SEGMENT_WITNESSES).collect()
            }
        };

        let paths = names.iter().map(|name| self.dir.path.join(name));
        let pins = paths.filter(|path| !self.changing.contains(path)).map(|path| Pin::new(&path));
        pins.filter(|pin| !pin.as_ref().is_err_and(is_gone)).collect()
    }
}
