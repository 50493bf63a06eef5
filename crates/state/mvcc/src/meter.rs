//! Counts the work and the memory of range reads, and stops a read that exceeds its allowance.

use api::ids::Revision;

use crate::ReadError;

/// The memory that a read needs for each key that it selects, in addition to the key-value itself.
pub const SELECTED_KEY_BYTES: usize = 64;

/// The allowance of one or more reads, and how much of it they have used.
#[derive(Clone, Debug, Default)]
pub struct Meter {
    mode: Mode,
    keys_max: usize,
    bytes_max: usize,
    pub keys: usize,
    pub bytes: usize,
    /// Returns the most memory that was held at any time.
    pub peak: usize,
    /// Whether a read stops instead of waiting for the disk.
    pub(crate) never_waits: bool,
    /// The values for which reads have stopped, and the first of those that were last taken.
    pub(crate) missing: Vec<Revision>,
    pub(crate) loaded: Option<Revision>,
    /// Whether a cursor may rely on what it has found in memory before. Clear it after a long
    /// pause.
    pub is_current: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mode {
    #[default]
    Read,
    Trial,
    Measure,
}

pub(crate) enum Stop {
    Exceeded,
    Failed(ReadError),
}

impl<E: Into<ReadError>> From<E> for Stop {
    fn from(error: E) -> Stop {
        Stop::Failed(error.into())
    }
}

impl Meter {
    /// Allows reads that hold up to `bytes_max` bytes, and visit any number of keys.
    pub fn up_to(bytes_max: usize) -> Meter {
        Meter { mode: Mode::Read, keys_max: usize::MAX, bytes_max, ..Meter::default() }
    }

    /// Allows short reads from memory. A read gives up as soon as its first values suggest that it
    /// will not fit.
    pub fn trial(keys_max: usize, bytes_max: usize) -> Meter {
        Meter { mode: Mode::Trial, keys_max, ..Meter::up_to(bytes_max) }.without_waiting()
    }

    /// Only measures the memory that reads would use. Their results have no values and must be
    /// discarded.
    pub fn measure(bytes_max: usize) -> Meter {
        Meter { mode: Mode::Measure, ..Meter::up_to(bytes_max) }
    }

    #[must_use]
    pub fn visiting(self, keys_max: usize) -> Meter {
        Meter { keys_max, ..self }
    }

    /// Makes a read stop at a value that is not in memory. A range then counts as too long, and a
    /// cursor returns nothing.
    #[must_use]
    pub fn without_waiting(self) -> Meter {
        Meter { never_waits: true, ..self }
    }

    pub fn has_missing(&self) -> bool {
        !self.missing.is_empty()
    }

    /// Takes the values that the caller must pass to `Store::load` before it reads on.
    pub fn take_missing(&mut self) -> Vec<Revision> {
        self.loaded = self.missing.first().copied();
        std::mem::take(&mut self.missing)
    }

    pub fn measures(&self) -> bool {
        self.mode == Mode::Measure
    }

    /// Returns whether this meter allows only short reads.
    pub fn is_trial(&self) -> bool {
        self.mode == Mode::Trial
    }

    /// Counts visited keys, regardless of the allowance.
    pub(crate) fn visit(&mut self, keys: usize) {
        self.keys += keys;
    }

    pub(crate) fn add(&mut self, keys: usize, bytes: usize) -> Result<(), Stop> {
        self.keys += keys;
        self.bytes += bytes;
        self.peak = self.peak.max(self.bytes);
        self.expect(0)
    }

    /// Fails unless `bytes` more would fit.
    pub(crate) fn expect(&self, bytes: usize) -> Result<(), Stop> {
        let fits = self.keys <= self.keys_max && self.bytes + bytes <= self.bytes_max;
        if fits { Ok(()) } else { Err(Stop::Exceeded) }
    }

    /// Counts bytes that are no longer held.
    pub fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
    }
}
