//! Hexadecimal encoding, like Go's `encoding/hex`.

use std::fmt::Write;

/// Encodes each byte as two lowercase digits.
pub fn encode(bytes: &[u8]) -> String {
    let mut digits = String::with_capacity(2 * bytes.len());
    for byte in bytes {
        write!(digits, "{byte:02x}").expect("writing to a String cannot fail");
    }
    digits
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_byte_has_two_digits() {
        assert_eq!(super::encode(&[0, 9, 0xab, 0xff]), "0009abff");
        assert_eq!(super::encode(&[]), "");
    }
}
