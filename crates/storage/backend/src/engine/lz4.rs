//! Compresses single values, as a four-byte length followed by an LZ4 block.
//!
//! Kubernetes objects have little internal repetition but much in common, so blocks may refer to a
//! dictionary, `lz4/vocabulary.txt`. The dictionary is fixed. A trained one would retain parts of
//! deleted secrets, and losing it would lose every value.

use std::{cell::Cell, ffi::c_int, sync::LazyLock};

use bytes::BufMut;
use lzzzz::lz4;

const LENGTH_BYTES: usize = 4;
/// LZ4's highest compression ratio.
const EXPANSION_MAX: usize = 255;
/// A value up to this length is decompressed in the thread's [`WINDOW`].
const SHORT_BYTES: usize = 16 << 10;
/// LZ4 leaves its fast loop this far before the end of its buffer.
const SLACK_BYTES: usize = 64;
/// A longer value gains nothing from the dictionary, because no match reaches further back.
const LONG_BYTES: usize = 64 << 10;
/// The steps in which LZ4 looks for the next match in a long value. Together with leaving out the
/// dictionary, this saves a third of the time.
const LONG_ACCELERATION: i32 = 4;

/// The dictionary is part of backend format 4, and must never change.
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

thread_local! {
    /// The dictionary, followed by space for a short value. LZ4 is a third faster if both are
    /// adjacent. It is empty before the first use, and during one.
    static WINDOW: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// LZ4's hash tables, which are reused between values.
pub(super) struct Compressor {
    dictionary: lz4::Compressor<'static>,
    work: lz4::Compressor<'static>,
}

impl Compressor {
    pub(super) fn new() -> Compressor {
        let dictionary = lz4::Compressor::with_dict_slow(&DICTIONARY[..]);
        let [dictionary, work] =
            [dictionary, lz4::Compressor::new()].map(|result| result.expect("memory for 16 KiB"));
        Compressor { dictionary, work }
    }

    /// Writes the compressed value to `out`, even if it is longer. Returns `None` above LZ4's limit
    /// of 2 GB.
    pub(super) fn compress(&mut self, value: &[u8], out: &mut Vec<u8>) -> Option<()> {
        out.clear();
        out.extend(i32::try_from(value.len()).ok()?.to_le_bytes());
        if value.len() > LONG_BYTES {
            return lz4::compress_to_vec(value, out, LONG_ACCELERATION).ok().map(drop);
        }

        // Resets the stream, because each value must be decompressible on its own.
        self.work.attach_dict(None);
        self.work.attach_dict(Some(&mut self.dictionary));
        self.work.next_to_vec(value, out, lz4::ACC_LEVEL_DEFAULT).ok().map(drop)
    }
}

/// Returns the uncompressed length, or `None` if it is impossible.
pub(crate) fn length(compressed: &[u8]) -> Option<usize> {
    let length = usize::try_from(i32::from_le_bytes(*compressed.first_chunk()?)).ok()?;
    (length <= compressed.len().saturating_mul(EXPANSION_MAX)).then_some(length)
}

/// Returns the length of what the block decompresses to, whatever length precedes it.
pub(super) fn length_of_block(compressed: &[u8]) -> Option<usize> {
    let block = compressed.get(LENGTH_BYTES..)?;
    let mut value = vec![0; block.len() * EXPANSION_MAX];
    lz4::decompress_with_dict(block, &mut value, &DICTIONARY).ok()
}

/// Returns a copy of a compressed value, and of any bytes after it, that states another length.
pub(super) fn with_length(compressed: &[u8], length: usize) -> Option<Vec<u8>> {
    let stated = i32::try_from(length).ok()?.to_le_bytes();
    Some([&stated, compressed.get(LENGTH_BYTES..)?].concat())
}

/// Returns `None` if the input is not the output of [`Compressor::compress`].
pub(crate) fn decompress(compressed: &[u8]) -> Option<Vec<u8>> {
    let mut value = Vec::with_capacity(length(compressed)?);
    append_decompressed(compressed, &mut value)?;
    Some(value)
}

/// Works like [`decompress`], but only lends the value.
pub(super) fn with_decompressed<T>(compressed: &[u8], read: impl FnOnce(&[u8]) -> T) -> Option<T> {
    let length = length(compressed)?;
    if length > SHORT_BYTES {
        return Some(read(&decompress(compressed)?));
    }

    let mut window = WINDOW.take();
    if window.is_empty() {
        window = [&DICTIONARY[..], &[0; SHORT_BYTES + SLACK_BYTES]].concat();
    }
    let (dictionary, value) = window.split_at_mut(DICTIONARY.len());
    let found = lz4::decompress_with_dict(&compressed[LENGTH_BYTES..], value, dictionary);
    let result = (found.ok() == Some(length)).then(|| read(&value[..length]));
    WINDOW.set(window);
    result
}

/// Works like [`decompress`], but appends the value to `out`, which must have reserved its
/// [`length`]. After a failure, `out` is unchanged.
pub(crate) fn append_decompressed(compressed: &[u8], out: &mut impl BufMut) -> Option<()> {
    let length = length(compressed)?;
    if length <= SHORT_BYTES {
        return with_decompressed(compressed, |value| out.put_slice(value));
    }

    let block = &compressed[LENGTH_BYTES..];
    let [block_bytes, capacity, dictionary_bytes] =
        [block.len(), length, DICTIONARY.len()].map(|bytes| c_int::try_from(bytes).ok());
    // SAFETY: Each pointer is valid for the length that is passed with it, and LZ4's safe decoder
    // stays within those lengths for any input.
    let result = unsafe {
        LZ4_decompress_safe_usingDict(
            block.as_ptr(),
            out.chunk_mut()[..length].as_mut_ptr(),
            block_bytes?,
            capacity?,
            DICTIONARY.as_ptr(),
            dictionary_bytes?,
        )
    };
    if result != capacity? {
        return None;
    }
    // SAFETY: The first `length` bytes must be initialized, and LZ4 has just written that many.
    unsafe { out.advance_mut(length) };
    Some(())
}

// The `lzzzz` wrapper needs an initialized buffer, and zeroing it costs a seventh of the time of a
// large read.
unsafe extern "C" {
    fn LZ4_decompress_safe_usingDict(
        block: *const u8,
        value: *mut u8,
        block_bytes: c_int,
        capacity: c_int,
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
        let digest = Sha256::digest(&*DICTIONARY);
        let sum: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(sum, "7cdc9b8314a505552d088e4a9c3f46ba5f5221cde522a2fa377a6b0343043963");
    }

    #[test]
    fn phrases_of_kubernetes_shrink_on_their_first_use() {
        let value = b"/var/run/secrets/kubernetes.io/serviceaccount node.kubernetes.io/unreachable";
        let mut out = Vec::new();
        Compressor::new().compress(value, &mut out).unwrap();
        assert!(out.len() < value.len() / 2, "{}", out.len());
    }

    #[test]
    fn values_around_each_limit_are_restored_even_while_another_is_lent() {
        let mut compressor = Compressor::new();
        let mut compress = |value: &[u8]| {
            let mut out = Vec::new();
            compressor.compress(value, &mut out).unwrap();
            out
        };
        let outer = compress(&DICTIONARY[100..900]);
        for length in [0, 1, SHORT_BYTES, SHORT_BYTES + 1, LONG_BYTES, LONG_BYTES + 1] {
            let value = Vec::from_iter(DICTIONARY.iter().copied().cycle().take(length));
            let lent = with_decompressed(&outer, |lent| {
                assert_eq!(decompress(&compress(&value)).unwrap(), value);
                lent.to_vec()
            });
            assert_eq!(lent.unwrap(), DICTIONARY[100..900]);
        }
    }

    /// Generates values of dictionary phrases, random bytes and repetitions. Some exceed LZ4's 64
    /// KiB window.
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
            let mut compressor = Compressor::new();
            let mut out = Vec::new();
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
