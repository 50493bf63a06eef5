//! Copies keys into a cluster or a file, for `etcdctl export`, `import` and the restores of single
//! keys: it reads two states, compares them, and writes the differences in guarded transactions.
//!
//! Unlike `etcdctl`, this crate is optimized for speed, because its code runs for each key.

#![forbid(unsafe_code)]

pub mod accounts;
pub mod changes;
pub mod comparison;
pub mod file;
pub mod object;
pub mod pattern;
pub mod services;
pub mod source;

use key_view::decode::text;

/// The number of keys that a message lists.
const LISTED_MAX: usize = 10;

/// Lists the first keys, each on a new line.
pub fn list(keys: &[impl AsRef<[u8]>]) -> String {
    let listed = keys.iter().take(LISTED_MAX);
    let mut lines: Vec<_> = listed.map(|key| format!("\n  {}", text::key(key.as_ref()))).collect();
    if keys.len() > LISTED_MAX {
        lines.push(format!("\n  and {} more", keys.len() - LISTED_MAX));
    }
    lines.concat()
}
