//! Decodes the part of HPACK's Huffman code that a URI authority can use (RFC 7541, appendix B).

/// The symbols of each code length, from 1 bit on, in the order of their codes. The code is
/// canonical, so this determines it. No character of an authority has more than 13 bits.
const SYMBOLS: [&[u8]; 13] = [
    b"",
    b"",
    b"",
    b"",
    b"012aceiost",
    b" %-./3456789=A_bdfghlmnpru",
    b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    b"&*,;XZ",
    b"",
    b"!\"()?",
    b"'+|",
    b"#>",
    b"\0$@[]~",
];

/// Decodes into `buffer`. Returns `None` if the text does not fit, has a symbol with a longer code,
/// or is not padded correctly.
pub(super) fn decode_uri_text<'a>(encoded: &[u8], buffer: &'a mut [u8]) -> Option<&'a [u8]> {
    let mut length = 0;
    // The bits of the current symbol, their number, and the first code with that many bits.
    let mut code = 0;
    let mut bits = 0;
    let mut first = 0;
    for bit in encoded.iter().flat_map(|byte| (0..8).rev().map(move |at| (byte >> at) & 1)) {
        let symbols = SYMBOLS.get(bits)?;
        code = (code << 1) | usize::from(bit);
        bits += 1;
        if let Some(symbol) = symbols.get(code - first) {
            *buffer.get_mut(length)? = *symbol;
            length += 1;
            code = 0;
            bits = 0;
            first = 0;
        } else {
            first = (first + symbols.len()) << 1;
        }
    }
    (bits < 8 && code == (1 << bits) - 1).then_some(&buffer[..length])
}
