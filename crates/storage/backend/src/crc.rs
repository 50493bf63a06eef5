//! CRC-32C for the keys and values of rows, and the arithmetic that joins two checksums.
//!
//! The `crc32c` crate is slow at the lengths of most rows, and computes its matrices again for
//! every two checksums that it joins. The CPU's instructions are therefore used directly.

#[cfg(target_arch = "x86_64")]
mod x86;

/// The CRC-32C polynomial. The highest bit is the coefficient of x^0.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Element n is the factor that moves a checksum past 2^n bytes.
static SHIFTS: [u32; 64] = {
    let mut shifts = [1_u32 << (31 - 8); 64];
    let mut n = 1;
    while n < 64 {
        shifts[n] = multiply_bitwise(shifts[n - 1], shifts[n - 1]);
        n += 1;
    }
    shifts
};

/// Continues a checksum.
#[inline]
pub fn append(crc: u32, bytes: &[u8]) -> u32 {
    append_row(crc, &[], bytes)
}

/// Continues a checksum with a key and then its value.
#[inline]
pub fn append_row(crc: u32, key: &[u8], value: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if x86::can_append() {
        // SAFETY: the CPU has the feature.
        return unsafe { x86::append_row(crc, key, value) };
    }
    crc32c::crc32c_append(crc32c::crc32c_append(crc, key), value)
}

/// Continues a checksum with `bytes` bytes whose own checksum is `next`.
pub fn join(mut crc: u32, next: u32, mut bytes: u64) -> u32 {
    while bytes != 0 && crc != 0 {
        crc = multiply(crc, SHIFTS[bytes.trailing_zeros() as usize]);
        bytes &= bytes - 1;
    }
    crc ^ next
}

/// Multiplies two polynomials modulo [`POLYNOMIAL`].
fn multiply(left: u32, right: u32) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if x86::can_multiply() {
        // SAFETY: the CPU has the features.
        return unsafe { x86::multiply(left, right) };
    }
    multiply_bitwise(left, right)
}

const fn multiply_bitwise(mut left: u32, mut right: u32) -> u32 {
    let mut product = 0;
    while left != 0 {
        product ^= (left >> 31) * right;
        right = (right >> 1) ^ ((right & 1) * POLYNOMIAL);
        left <<= 1;
    }
    product
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_length_and_alignment_has_the_checksum_of_the_crate() {
        let bytes = Vec::from_iter((0..13_000_u32).map(|number| (number * number % 251) as u8));
        let mut crc = 0;
        for start in 0..8 {
            for end in (start..800).chain((800 + start..bytes.len()).step_by(23)) {
                let expected = crc32c::crc32c_append(crc, &bytes[start..end]);
                let (key, value) = bytes[start..end].split_at((end - start) % 19);
                assert_eq!(super::append_row(crc, key, value), expected);
                crc = super::append(crc, &bytes[start..end]);
                assert_eq!(crc, expected);
            }
        }
    }

    #[test]
    fn checksums_are_joined_as_by_the_crate() {
        for bytes in [1, 255, 70_001, usize::MAX >> 28, usize::MAX] {
            for crc in [0, 1, 0x1234_5678, u32::MAX] {
                let expected = crc32c::crc32c_combine(crc, 77, bytes);
                assert_eq!(super::join(crc, 77, bytes as u64), expected);
            }
        }
    }
}
