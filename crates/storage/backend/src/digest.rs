//! Lets a scan that needs only the lengths and checksums of values do without their bytes.

/// The CRC-32C polynomial. The highest bit is the coefficient of x^0.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Element n is the factor that moves a checksum past 2^n bytes.
static SHIFTS: [u32; 32] = {
    let mut shifts = [1_u32 << (31 - 8); 32];
    let mut n = 1;
    while n < 32 {
        shifts[n] = multiply(shifts[n - 1], shifts[n - 1]);
        n += 1;
    }
    shifts
};

/// Multiplies two polynomials modulo [`POLYNOMIAL`].
const fn multiply(mut left: u32, mut right: u32) -> u32 {
    let mut product = 0;
    while left != 0 {
        product ^= (left >> 31) * right;
        right = (right >> 1) ^ ((right & 1) * POLYNOMIAL);
        left <<= 1;
    }
    product
}

/// The length and the CRC-32C of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    pub bytes: u32,
    pub crc: u32,
}

impl Digest {
    pub fn of(value: &[u8]) -> Digest {
        Digest { bytes: value.len() as u32, crc: crc32c::crc32c(value) }
    }
}

/// A value, or the digest of one that has been validated before.
#[derive(Clone, Copy, Debug)]
pub enum ValueOrDigest<'a> {
    Value(&'a [u8]),
    Digest(Digest),
}

impl ValueOrDigest<'_> {
    pub fn bytes(self) -> usize {
        match self {
            ValueOrDigest::Value(value) => value.len(),
            ValueOrDigest::Digest(digest) => digest.bytes as usize,
        }
    }

    /// Continues a CRC-32C with the value.
    #[inline]
    pub fn append_to(self, crc: u32) -> u32 {
        match self {
            ValueOrDigest::Value(value) => crate::crc::append(crc, value),
            // `crc32c_combine` would compute its matrices again for every value.
            ValueOrDigest::Digest(digest) => {
                let bits = (0..SHIFTS.len()).filter(|&n| (digest.bytes >> n) & 1 == 1);
                bits.fold(crc, |crc, n| multiply(crc, SHIFTS[n])) ^ digest.crc
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_continues_a_checksum_as_its_value_does() {
        for bytes in [0_u32, 1, 2, 255, 15_000, (1 << 21) - 1] {
            let value = Vec::from_iter((0..bytes).map(|n| (n % 251) as u8));
            for crc in [0, 1, 0x1234_5678, u32::MAX] {
                let found = ValueOrDigest::Digest(Digest::of(&value)).append_to(crc);
                assert_eq!(found, crc32c::crc32c_append(crc, &value), "{bytes}");
            }
        }
    }
}
