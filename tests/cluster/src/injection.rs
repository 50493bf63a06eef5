//! The proof that an injected fault has struck.
//!
//! An injector begins an [`Injection`] for each fault, and marks it at the place where the fault
//! takes effect, such as the dropping of a packet. `Cluster::with` fails a test that ends with an
//! unmarked one.

use std::sync::{
    Arc, Mutex, PoisonError,
    atomic::{AtomicBool, Ordering},
};

use anyhow::{Result, ensure};

/// One fault. Its clones share their state.
#[derive(Clone)]
pub struct Injection(Arc<State>);

struct State {
    what: String,
    has_struck: AtomicBool,
    may_miss: AtomicBool,
}

impl Injection {
    pub(crate) fn new(what: impl Into<String>) -> Injection {
        let state = State { what: what.into(), has_struck: false.into(), may_miss: false.into() };
        Injection(Arc::new(state))
    }

    pub(crate) fn strike(&self) {
        self.0.has_struck.store(true, Ordering::Relaxed);
    }

    pub fn has_struck(&self) -> bool {
        self.0.has_struck.load(Ordering::Relaxed)
    }

    /// Lets the test pass although this fault has had nothing to strike. The caller must then not
    /// count it as tested.
    pub(crate) fn allow_miss(&self) {
        self.0.may_miss.store(true, Ordering::Relaxed);
    }

    pub(crate) fn ensure_struck(&self) -> Result<()> {
        ensure!(self.has_struck(), "an injected fault never struck: {}", self.0.what);
        Ok(())
    }
}

/// All faults that one injector has begun.
#[derive(Default)]
pub(crate) struct Injections(Mutex<Vec<Injection>>);

impl Injections {
    pub(crate) fn begin(&self, what: impl Into<String>) -> Injection {
        let injection = Injection::new(what);
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(injection.clone());
        injection
    }

    /// Fails unless each has struck, or is allowed to miss.
    pub(crate) fn ensure_struck(&self) -> Result<()> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut required = all.iter().filter(|it| !it.0.may_miss.load(Ordering::Relaxed));
        required.try_for_each(Injection::ensure_struck)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fault_needs_a_strike_of_its_own() {
        let injections = Injections::default();
        injections.begin("first").strike();
        injections.begin("second").allow_miss();
        let third = injections.begin("third");
        assert!(injections.ensure_struck().unwrap_err().to_string().ends_with("struck: third"));

        third.strike();
        injections.ensure_struck().unwrap();
    }
}
