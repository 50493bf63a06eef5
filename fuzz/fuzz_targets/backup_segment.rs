//! See `tests/fuzzed/src/backup_segment.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzzed::backup_segment::run(input));
