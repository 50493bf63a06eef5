//! Explains why a private key that the cryptography library refused cannot be used.

use crate::der::{Malformed, Reader, Tag, TagNumber, context};

pub(crate) const RSA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01";
pub(crate) const RSA_PSS: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a";
pub(crate) const EC: &[u8] = b"\x2a\x86\x48\xce\x3d\x02\x01";
pub(crate) const ED25519: &[u8] = b"\x2b\x65\x70";
/// The object identifiers of ML-DSA-44, -65 and -87 start with these bytes.
const NIST_SIGNATURES: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x03";
pub(crate) const P256: &[u8] = b"\x2a\x86\x48\xce\x3d\x03\x01\x07";
pub(crate) const P384: &[u8] = b"\x2b\x81\x04\x00\x22";
pub(crate) const P521: &[u8] = b"\x2b\x81\x04\x00\x23";
pub(crate) const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// Names the limit that a private key in PKCS #1, SEC 1 or PKCS #8 form exceeds. Returns `None` if
/// the key is malformed, or is of a supported type and size.
pub fn unsupported_key(der: &[u8]) -> Option<String> {
    examine(der).ok().flatten()
}

fn examine(der: &[u8]) -> Result<Option<String>, Malformed> {
    let mut key = Reader::new(der)?.inside(Tag::Sequence)?;
    let version = key.expect(Tag::Integer)?;
    match key.element()? {
        (Tag::Integer, modulus) => Ok(rsa(version, modulus)),
        (Tag::OctetString, _) => curve(Reader::new(key.expect(context(TagNumber(0), true))?)?),
        (Tag::Sequence, algorithm) => pkcs8(Reader::new(algorithm)?, key.expect(Tag::OctetString)?),
        _ => Err(Malformed),
    }
}

fn pkcs8(mut algorithm: Reader<'_>, key: &[u8]) -> Result<Option<String>, Malformed> {
    let reason = match algorithm.expect(Tag::ObjectIdentifier)? {
        RSA => {
            let mut key = Reader::new(key)?.inside(Tag::Sequence)?;
            return Ok(rsa(key.expect(Tag::Integer)?, key.expect(Tag::Integer)?));
        }
        EC => return curve(algorithm),
        ED25519 => return Ok(None),
        oid if matches!(oid.strip_prefix(NIST_SIGNATURES), Some([17..=19])) => return Ok(None),
        RSA_PSS => "keys restricted to RSA-PSS are not supported; use an ordinary RSA key",
        _ => "the key's algorithm is not supported; use RSA, ECDSA, Ed25519 or ML-DSA",
    };
    Ok(Some(reason.to_owned()))
}

/// Returns the size of an unsigned integer, or `None` for zero.
pub(crate) fn bit_length(number: &[u8]) -> Option<usize> {
    let first = number.iter().position(|byte| *byte != 0)?;
    Some((number.len() - first) * 8 - number[first].leading_zeros() as usize)
}

fn rsa(version: &[u8], modulus: &[u8]) -> Option<String> {
    let bits = bit_length(modulus)?;
    if !RSA_BITS.contains(&bits) {
        let (min, max) = RSA_BITS.into_inner();
        return Some(format!("the RSA key has {bits} bits; {min} to {max} bits are supported"));
    }
    (version != [0]).then(|| "RSA keys with more than two primes are not supported".to_owned())
}

fn curve(mut parameters: Reader<'_>) -> Result<Option<String>, Malformed> {
    let (tag, name) = parameters.element()?;
    let supported = tag == Tag::ObjectIdentifier && [P256, P384, P521].contains(&name);
    let reason = "the key's elliptic curve is not supported; use the named curve P-256, P-384 or \
                  P-521";
    Ok((!supported).then(|| reason.to_owned()))
}
