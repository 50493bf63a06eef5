//! Every case in which a check lets pass what would otherwise fail it.
//!
//! An allowance is tied to one error, period or range of indexes. The simulator decides it from
//! what it injected or saw, never by asking the product, and counts it with
//! [`excuse`](crate::tally::excuse).

use crate::verdict::Check;

/// Declares the allowances. A row has a name, the check, and a sentence for the manual.
macro_rules! allowances {
    ($($name:ident: $check:ident = $text:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Allowance {
            $(
                #[doc = $text]
                $name,
            )*
        }

        impl Allowance {
            pub const ALL: &[Allowance] = &[$(Allowance::$name,)*];

            pub fn check(self) -> Check {
                match self { $(Allowance::$name => Check::$check,)* }
            }

            pub fn text(self) -> &'static str {
                match self { $(Allowance::$name => $text,)* }
            }
        }
    };
}

allowances! {
    // General: requests, replication, storage, watches and leases.
    CompactedPreviousValue: PreviousValues =
        "A previous value may be missing after a compaction that preceded the watcher, or that \
         could not wait for it.";

    // Life cycle: healing, recovery and automatic membership.

    // Backup and restore.
}
