//! See `tests/fuzzed/src/certificate.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzzed::certificate::run(input));
