//! The result of a structural check.
//!
//! A method named `check_invariants` goes over a whole structure, and returns the first invariant
//! that does not hold. Tests and the simulator call it between two operations, on an intact disk.
//! A member never does.
#![forbid(unsafe_code)]

use std::fmt;

pub type Checked<T = ()> = Result<T, Violation>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// What should be true.
    pub invariant: &'static str,
    /// The values that contradict it.
    pub evidence: Vec<String>,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "violated invariant: {}", self.invariant)?;
        self.evidence.iter().try_for_each(|value| write!(f, "; {value}"))
    }
}

/// Lets a check use `?` on its reads.
impl<E: std::error::Error> From<E> for Violation {
    fn from(error: E) -> Violation {
        Violation { invariant: "what was written can be read", evidence: vec![error.to_string()] }
    }
}

/// Returns a [`Violation`] unless the condition holds. Any further arguments are its evidence.
#[macro_export]
macro_rules! ensure {
    ($holds:expr, $invariant:literal $(, $value:expr)* $(,)?) => {
        let holds: bool = $holds;
        if !holds {
            let evidence = vec![$(format!("{} = {:?}", stringify!($value), $value)),*];
            return Err($crate::Violation { invariant: $invariant, evidence });
        }
    };
}

/// A way to break a structure, and the invariant that its check must then name.
pub type Damage<T> = (&'static str, fn(&mut T));

/// Tests a check. It must accept what `intact` builds, and notice each damage to that.
#[track_caller]
pub fn assert_detects<T>(intact: fn() -> T, check: fn(&T) -> Checked, damages: &[Damage<T>]) {
    assert_eq!(check(&intact()), Ok(()));

    for (invariant, damage) in damages {
        let mut structure = intact();
        damage(&mut structure);
        assert_eq!(check(&structure).map_err(|violation| violation.invariant), Err(*invariant));
    }
}
