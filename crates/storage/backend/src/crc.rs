//! CRC-32C for the keys and values of rows, most of which are short.
//!
//! The `crc32c` crate handles an unaligned start and end byte by byte, which takes longer than the
//! rest of a short row. Short input therefore goes to the CPU's instruction directly.

/// Continues a checksum.
#[inline]
pub(crate) fn append(crc: u32, bytes: &[u8]) -> u32 {
    // From this length on, the crate is faster because it computes three parts at once.
    #[cfg(target_arch = "x86_64")]
    if bytes.len() < 768 && is_x86_feature_detected!("sse4.2") {
        // SAFETY: the CPU has the feature.
        return unsafe { append_short(crc, bytes) };
    }
    crc32c::crc32c_append(crc, bytes)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2")]
fn append_short(crc: u32, bytes: &[u8]) -> u32 {
    use std::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u64};

    let (words, rest) = bytes.as_chunks();
    let mut state = !crc;
    for word in words {
        state = _mm_crc32_u64(state.into(), u64::from_le_bytes(*word)) as u32;
    }
    for byte in rest {
        state = _mm_crc32_u8(state, *byte);
    }
    !state
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_length_and_alignment_has_the_checksum_of_the_crate() {
        let bytes = Vec::from_iter((0..800_u32).map(|number| (number * number % 251) as u8));
        let mut crc = 0;
        for start in 0..8 {
            for end in start..bytes.len() {
                let expected = crc32c::crc32c_append(crc, &bytes[start..end]);
                crc = super::append(crc, &bytes[start..end]);
                assert_eq!(crc, expected);
            }
        }
    }
}
