//! The callbacks through which a restore reports its progress and its warnings.

/// Receives each further amount of work that a step has done. The step ends when this is dropped.
pub type Advance = Box<dyn FnMut(u64) + Send>;

/// Receives progress and warnings.
#[derive(Clone, Copy, Debug)]
pub struct Reporter {
    /// Begins a step, given its description and its total amount of work.
    pub begin: fn(&'static str, u64) -> Advance,
    /// Receives a warning.
    pub warn: fn(&str),
}

impl Reporter {
    /// Discards everything.
    pub const SILENT: Reporter = Reporter { begin: |_, _| Box::new(|_| {}), warn: |_| {} };
}
