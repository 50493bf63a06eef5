//! Reads the public key of a certificate, and selects the library's algorithm for a signature.

use aws_lc_rs::signature::{self, ParsedPublicKey, VerificationAlgorithm};
use rustls::pki_types::{AlgorithmIdentifier, SignatureVerificationAlgorithm, alg_id};

use super::Invalid;
use crate::{
    der::{Malformed, Reader, Tag, TagNumber, context},
    key_limits::{EC, ED25519, P256, P384, P521, RSA, RSA_BITS, RSA_PSS, bit_length},
    policy::ALGORITHMS,
};

const P224: &[u8] = b"\x2b\x81\x04\x00\x21";
const X25519: &[u8] = b"\x2b\x65\x6e";
const NULL: &[u8] = b"\x05\x00";
const UNIMPLEMENTED: &str = "x509: cannot verify signature: algorithm unimplemented";

/// An AlgorithmIdentifier.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Algorithm<'a> {
    pub(super) contents: &'a [u8],
    oid: &'a [u8],
    /// The encoded parameters, which may be empty.
    parameters: &'a [u8],
}

impl<'a> Algorithm<'a> {
    pub(super) fn read(outer: &mut Reader<'a>) -> Result<Algorithm<'a>, Malformed> {
        let contents = outer.expect(Tag::Sequence)?;
        let mut fields = Reader::new(contents)?;
        let oid = fields.oid()?;
        let parameters = if fields.is_empty() { &[][..] } else { fields.whole()? };
        Ok(Algorithm { contents, oid, parameters })
    }

    /// Returns the one encoding under which the library knows this signature algorithm, for those
    /// of which Go accepts several.
    fn canonical(&self) -> Result<Option<AlgorithmIdentifier>, &'static str> {
        let pkcs1 = self.oid.strip_prefix(b"\x2a\x86\x48\x86\xf7\x0d\x01\x01");
        let ecdsa = self.oid.strip_prefix(b"\x2a\x86\x48\xce\x3d\x04");
        match (pkcs1, ecdsa) {
            (Some([4]), _) => Err("x509: cannot verify signature: insecure algorithm MD5-RSA"),
            (Some([5]), _) => Err("x509: cannot verify signature: insecure algorithm SHA1-RSA"),
            (_, Some([1])) => Err("x509: cannot verify signature: insecure algorithm ECDSA-SHA1"),
            (Some([11]), _) => Ok(Some(alg_id::RSA_PKCS1_SHA256)),
            (Some([12]), _) => Ok(Some(alg_id::RSA_PKCS1_SHA384)),
            (Some([13]), _) => Ok(Some(alg_id::RSA_PKCS1_SHA512)),
            (_, Some([3, 2])) => Ok(Some(alg_id::ECDSA_SHA256)),
            (_, Some([3, 3])) => Ok(Some(alg_id::ECDSA_SHA384)),
            (_, Some([3, 4])) => Ok(Some(alg_id::ECDSA_SHA512)),
            _ if self.oid == RSA_PSS => pss(self.parameters).map(Some).map_err(|_| UNIMPLEMENTED),
            _ => Ok(None),
        }
    }
}

/// Accepts RSA-PSS with one SHA-2 hash throughout, and a salt of that hash's length.
fn pss(parameters: &[u8]) -> Result<AlgorithmIdentifier, Malformed> {
    const MGF1: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x08";
    let field = |number| context(TagNumber(number), true);
    let mut fields = Reader::sequence(parameters)?;
    let hash = Algorithm::read(&mut fields.inside(field(0))?)?;
    let mask = Algorithm::read(&mut fields.inside(field(1))?)?;
    let mask_hash = Algorithm::read(&mut Reader::new(mask.parameters)?)?;
    let salt: i64 = fields.inside(field(2))?.decode()?;
    let is_usual = fields.optional(field(3))?.is_none_or(|trailer| trailer == b"\x02\x01\x01")
        && mask.oid == MGF1
        && mask_hash.oid == hash.oid
        && [hash, mask_hash].iter().all(|hash| matches!(hash.parameters, [] | NULL));
    match (is_usual, hash.oid.strip_prefix(b"\x60\x86\x48\x01\x65\x03\x04\x02"), salt) {
        (true, Some([1]), 32) => Ok(alg_id::RSA_PSS_SHA256),
        (true, Some([2]), 48) => Ok(alg_id::RSA_PSS_SHA384),
        (true, Some([3]), 64) => Ok(alg_id::RSA_PSS_SHA512),
        _ => Err(Malformed),
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct PublicKey<'a> {
    /// The whole SubjectPublicKeyInfo.
    pub(crate) info: &'a [u8],
    algorithm: Algorithm<'a>,
    bytes: &'a [u8],
    /// Why this well-formed key verifies no signature.
    pub(crate) refusal: Option<&'static str>,
    /// Whether it is an RSA key that is too large to be sent in a handshake.
    pub(crate) is_oversized: bool,
}

impl<'a> PublicKey<'a> {
    /// A key of an unknown algorithm is no error, because its certificate may never be needed.
    pub(super) fn parse(info: &'a [u8]) -> Result<PublicKey<'a>, Invalid> {
        let mut fields = Reader::sequence(info)?;
        let algorithm = Algorithm::read(&mut fields)?;
        let bytes = fields.padded_bits()?.as_bytes().unwrap_or_default();
        let mut key = PublicKey { info, algorithm, bytes, ..PublicKey::default() };
        match algorithm.oid {
            RSA => key.examine_rsa()?,
            EC => key.examine_point()?,
            ED25519 | X25519 if bytes.len() != 32 || !algorithm.parameters.is_empty() => {
                return Err(Invalid("malformed Ed25519 or X25519 public key"));
            }
            _ => {}
        }
        Ok(key)
    }

    fn examine_rsa(&mut self) -> Result<(), Invalid> {
        if self.algorithm.parameters != NULL {
            return Err(Invalid("RSA key missing NULL parameters"));
        }
        let mut numbers = Reader::sequence(self.bytes)?;
        let bits = numbers.natural()?.and_then(bit_length);
        let bits = bits.ok_or(Invalid("RSA modulus is not a positive number"))?;
        let exponent: i64 = numbers.decode()?;
        if exponent <= 0 {
            return Err(Invalid("RSA public exponent is not a positive number"));
        }
        self.is_oversized = bits > *RSA_BITS.end();
        if !RSA_BITS.contains(&bits) {
            self.refusal = Some("only RSA keys of 2048 to 8192 bits are supported");
        } else if exponent > i64::from(i32::MAX) {
            self.refusal = Some("crypto/rsa: public exponent too large");
        }
        Ok(())
    }

    fn examine_point(&mut self) -> Result<(), Invalid> {
        let name = Reader::new(self.algorithm.parameters)?.oid();
        let curve: &'static dyn VerificationAlgorithm = match name {
            Ok(P256) => &signature::ECDSA_P256_SHA256_ASN1,
            Ok(P384) => &signature::ECDSA_P384_SHA384_ASN1,
            Ok(P521) => &signature::ECDSA_P521_SHA512_ASN1,
            Ok(P224) => {
                self.refusal = Some("P-224 keys are not supported; use P-256, P-384 or P-521");
                return Ok(());
            }
            _ => return Err(Invalid("unsupported elliptic curve")),
        };
        // The library also accepts compressed points, which Go does not.
        if self.bytes.first() != Some(&4) || ParsedPublicKey::new(curve, self.bytes).is_err() {
            return Err(Invalid("the public key is not an uncompressed point on its curve"));
        }
        Ok(())
    }

    /// Returns whether this key made the signature of `message` with `algorithm`.
    pub(crate) fn has_signed(
        &self,
        message: &[u8],
        signature: &[u8],
        algorithm: &dyn SignatureVerificationAlgorithm,
    ) -> bool {
        self.refusal.is_none()
            && algorithm.public_key_alg_id().as_ref() == self.algorithm.contents
            && algorithm.verify_signature(self.bytes, message, signature).is_ok()
    }

    /// Checks the signature of a certificate.
    pub(super) fn check(
        &self,
        signed: &[u8],
        signature: &[u8],
        algorithm: Algorithm<'_>,
    ) -> Result<(), &'static str> {
        let canonical = algorithm.canonical()?;
        let id = canonical.as_deref().unwrap_or(algorithm.contents);
        let all = ALGORITHMS.all.iter();
        let mut named = all.filter(|known| known.signature_alg_id().as_ref() == id).peekable();
        named.peek().ok_or(UNIMPLEMENTED)?;
        if named.any(|known| self.has_signed(signed, signature, *known)) {
            return Ok(());
        }
        Err(self.refusal.unwrap_or(match self.algorithm.oid {
            RSA => "crypto/rsa: verification error",
            EC => "x509: ECDSA verification failure",
            ED25519 => "x509: Ed25519 verification failure",
            _ => "x509: signature verification failure",
        }))
    }
}
