//! See `tests/fuzzed/src/checkpoint.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzzed::checkpoint::run(input));
