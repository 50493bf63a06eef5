//! See `tests/fuzzed/src/backup_listing.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzzed::backup_listing::run(input));
