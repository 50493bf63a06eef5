//! Compresses single values: their length in four bytes, then a block of LZ4.
//!
//! An object of Kubernetes repeats little of itself and much of every other, so blocks may refer to a
//! dictionary, `lz4/vocabulary.txt`. It is fixed: one that learned from the store would keep pieces of
//! deleted secrets, and its loss would lose every value.

use std::{ffi::c_int, sync::LazyLock};

use bytes::BufMut;
use lzzzz::lz4;

/// Bytes in front of a block.
const LENGTH_BYTES: usize = 4;
/// The most bytes that one byte of a block stands for.
const EXPANSION_MAX: usize = 255;

/// A part of store format 4: not a byte of it may change.
static DICTIONARY: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut bytes = Vec::new();
    for line in include_str!("lz4/vocabulary.txt").lines().filter(|line| !line.starts_with('#')) {
        let mut parts = line.split("\\x");
        bytes.extend(parts.next().unwrap_or_default().bytes());
        for (code, text) in parts.map(|part| part.split_at(2)) {
            bytes.push(u8::from_str_radix(code, 16).expect("an escape has two digits"));
            bytes.extend(text.bytes());
        }
    }
    bytes
});

/// The tables of LZ4, kept from value to value.
pub(super) struct Compressor {
    dictionary: lz4::Compressor<'static>,
    work: lz4::Compressor<'static>,
}

impl Compressor {
    pub(super) fn new() -> Compressor {
        let dictionary = lz4::Compressor::with_dict_slow(&DICTIONARY[..]);
        let [dictionary, work] =
            [dictionary, lz4::Compressor::new()].map(|made| made.expect("memory for 16 KiB"));
        Compressor { dictionary, work }
    }

    /// Makes `out` the compressed value, which may be the longer one. `None` beyond LZ4's 2 GB.
    pub(super) fn compress(&mut self, value: &[u8], out: &mut Vec<u8>) -> Option<()> {
        out.clear();
        out.extend(i32::try_from(value.len()).ok()?.to_le_bytes());
        // Forgets the value before: each is read on its own.
        self.work.attach_dict(None);
        self.work.attach_dict(Some(&mut self.dictionary));
        self.work.next_to_vec(value, out, lz4::ACC_LEVEL_DEFAULT).ok().map(drop)
    }
}

/// The length of the value that was compressed.
pub(crate) fn length(compressed: &[u8]) -> Option<usize> {
    let length = usize::try_from(i32::from_le_bytes(*compressed.first_chunk()?)).ok()?;
    (length <= compressed.len().saturating_mul(EXPANSION_MAX)).then_some(length)
}

/// Restores a value; `None` for bytes that [`Compressor::compress`] cannot have made.
pub(super) fn decompress(compressed: &[u8]) -> Option<Vec<u8>> {
    let mut value = Vec::with_capacity(length(compressed)?);
    append_decompressed(compressed, &mut value)?;
    Some(value)
}

/// Works like `decompress`, but appends the value to `out`, which must have reserved its [`length`].
/// After a failure, `out` is unchanged.
pub(crate) fn append_decompressed(compressed: &[u8], out: &mut impl BufMut) -> Option<()> {
    let (length, block) = (length(compressed)?, &compressed[LENGTH_BYTES..]);
    let [block_bytes, room, known] =
        [block.len(), length, DICTIONARY.len()].map(|bytes| c_int::try_from(bytes).ok());
    // SAFETY: each pointer comes with its length, within which this function stays for any input.
    let made = unsafe {
        LZ4_decompress_safe_usingDict(
            block.as_ptr(),
            out.chunk_mut()[..length].as_mut_ptr(),
            block_bytes?,
            room?,
            DICTIONARY.as_ptr(),
            known?,
        )
    };
    if made != room? {
        return None;
    }
    // SAFETY: it has written so many bytes.
    unsafe { out.advance_mut(length) };
    Some(())
}

// The crate's wrapper needs memory that was filled before, which takes a seventh of a list's reading.
unsafe extern "C" {
    fn LZ4_decompress_safe_usingDict(
        block: *const u8,
        value: *mut u8,
        block_bytes: c_int,
        room: c_int,
        dictionary: *const u8,
        dictionary_bytes: c_int,
    ) -> c_int;
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, test_runner::RngSeed};
    use sha2::{Digest as _, Sha256};

    use super::*;

    #[test]
    fn the_dictionary_is_that_of_format_4() {
        let sum = format!("{:x}", Sha256::digest(&*DICTIONARY));
        assert_eq!(sum, "7cdc9b8314a505552d088e4a9c3f46ba5f5221cde522a2fa377a6b0343043963");
    }

    #[test]
    fn phrases_of_kubernetes_shrink_on_their_first_use() {
        let value = b"/var/run/secrets/kubernetes.io/serviceaccount node.kubernetes.io/unreachable";
        let mut out = Vec::new();
        Compressor::new().compress(value, &mut out).unwrap();
        assert!(out.len() < value.len() / 2, "{}", out.len());
    }

    /// Values of phrases, noise and repetitions, up to beyond LZ4's window of 64 KiB.
    fn value() -> impl Strategy<Value = Vec<u8>> {
        let phrase = (0..DICTIONARY.len(), 0..900_usize)
            .prop_map(|(at, bytes)| DICTIONARY[at..].iter().take(bytes).copied().collect());
        let run = (vec(any::<u8>(), 1..40), 0..2000_usize).prop_map(|(run, n)| run.repeat(n));
        let part = prop_oneof![5 => phrase, 5 => vec(any::<u8>(), 0..200), 1 => run];
        vec(part, 0..12).prop_map(|parts| parts.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(4), ..Default::default() })]

        #[test]
        fn each_value_is_restored_without_those_before_it(values in vec(value(), 1..6)) {
            let (mut compressor, mut out) = (Compressor::new(), Vec::new());
            for value in values.iter().flat_map(|value| [value, value]) {
                compressor.compress(value, &mut out).unwrap();
                prop_assert_eq!(&decompress(&out).unwrap(), value);
                prop_assert_eq!(decompress(&out[..out.len() - 1]), None);
                out[0] ^= 1;
                prop_assert_eq!(decompress(&out), None);
            }
        }
    }
}
