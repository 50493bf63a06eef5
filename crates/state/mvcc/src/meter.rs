//! Counts the work and the memory of range reads, and stops a read that exceeds its allowance.

use crate::ReadError;

/// The memory that a read needs for each key that it selects, in addition to the key-value itself.
pub const SELECTED_KEY_BYTES: usize = 64;

/// The allowance of one or more reads, and how much of it they have used.
#[derive(Clone, Debug)]
pub struct Meter {
    mode: Mode,
    keys_max: usize,
    bytes_max: usize,
    pub keys: usize,
    pub bytes: usize,
    /// Returns the most memory that was held at any time.
    pub peak: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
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
        Meter { mode: Mode::Read, keys_max: usize::MAX, bytes_max, keys: 0, bytes: 0, peak: 0 }
    }

    /// Allows short reads. A read gives up as soon as its first values suggest that it will not fit.
    pub fn trial(keys_max: usize, bytes_max: usize) -> Meter {
        Meter { mode: Mode::Trial, keys_max, ..Meter::up_to(bytes_max) }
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
