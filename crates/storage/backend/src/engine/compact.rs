//! The file of a store that nobody uses, written anew without its free pages.

use std::path::Path;

use super::{backend::LmdbBackend, store::file::LmdbOptions};
use crate::{Backend, Defragmented, Error};

/// Bytes of a step: nobody waits for the disk, so only memory bounds it.
const STEP_BYTES: usize = 32 << 20;

/// Compacts the store in `dir`, which must not be in use: a copy takes the place of its file.
pub fn compact(dir: &Path) -> Result<(), Error> {
    let backend = LmdbBackend::open(dir, LmdbOptions::default())?;
    while backend.defragment(STEP_BYTES)? != Defragmented::Done {}
    Ok(())
}
