//! Parses the X.509 certificates (RFC 5280) that Go parses. `chain` decides about trust.
//!
//! The fields are read as plain DER, because `x509_cert::Certificate` rejects some that Go accepts,
//! such as long serial numbers, times before 1970 and path lengths above 255. Like Go, this parser
//! ignores what follows the last known field of most structures.

pub(crate) mod constraints;
mod extensions;
mod key;
mod names;

use std::net::IpAddr;

use x509_cert::{Version, der::Decode as _};

use self::{
    constraints::Constraints,
    extensions::Policies,
    key::{Algorithm, PublicKey},
    names::Name,
};
use crate::der::{Malformed, Reader, Tag, TagNumber, context};

/// 2.5.29.37.0, any purpose.
const ANY_PURPOSE: &[u8] = &[0x55, 0x1d, 0x25, 0x00];

/// The extended key usage that a certificate is verified for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Client,
    Server,
}

impl Purpose {
    /// The object identifier of the purpose: 1.3.6.1.5.5.7.3.1 and .2.
    fn oid(self) -> &'static [u8] {
        match self {
            Purpose::Server => &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01],
            Purpose::Client => &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x02],
        }
    }
}

/// Why a certificate cannot be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("x509: {0}")]
pub(crate) struct Invalid(pub(crate) &'static str);

impl From<Malformed> for Invalid {
    fn from(_: Malformed) -> Invalid {
        Invalid("malformed certificate")
    }
}

/// A parsed certificate that has not been verified.
#[derive(Clone, Debug, Default)]
pub(crate) struct Certificate<'a> {
    pub(crate) der: &'a [u8],
    signed: &'a [u8],
    signature_algorithm: Algorithm<'a>,
    signature: &'a [u8],
    /// Whether this is version 3. The extensions of earlier versions are ignored.
    is_v3: bool,
    /// The serial number without leading zeros.
    pub(crate) serial: &'a [u8],
    /// The contents of the issuer's name.
    pub(crate) issuer: &'a [u8],
    /// The contents of the subject's name.
    pub(crate) subject: &'a [u8],
    pub(crate) common_name: String,
    pub(crate) key: PublicKey<'a>,
    /// The start of the validity period, in Unix seconds.
    pub(crate) not_before: i64,
    /// The end of the validity period, in Unix seconds.
    pub(crate) not_after: i64,
    /// The extension with the alternative names, from which the next three fields come.
    pub(crate) names_der: Option<&'a [u8]>,
    names: Vec<Name<'a>>,
    pub(crate) dns_names: Vec<String>,
    pub(crate) ip_addresses: Vec<IpAddr>,
    /// The key identifiers are empty if they are absent.
    pub(crate) key_id: &'a [u8],
    pub(crate) issuer_key_id: &'a [u8],
    /// Whether it has a critical extension that is not understood.
    pub(crate) has_unknown_critical: bool,
    pub(crate) is_ca: bool,
    /// The most intermediate CAs below it.
    pub(crate) path_length: Option<usize>,
    /// Whether it states key usages, and signing certificates is not among them.
    forbids_signing: bool,
    purposes: Vec<&'a [u8]>,
    constraints: Constraints<'a>,
    pub(crate) policies: Policies<'a>,
}

impl<'a> Certificate<'a> {
    pub(crate) fn parse(der: &'a [u8]) -> Result<Certificate<'a>, Invalid> {
        let mut outer = Reader::new(der)?;
        let mut certificate = outer.inside(Tag::Sequence)?;
        outer.end().map_err(|_| Invalid("trailing data"))?;
        let signed = certificate.whole()?;
        let signature_algorithm = Algorithm::read(&mut certificate)?;
        // A signature that ends within a byte is wrong, but that of a trusted CA is never checked.
        let signature = certificate.padded_bits()?.as_bytes().unwrap_or_default();

        let mut fields = Reader::sequence(signed)?;
        let version = fields.optional(context(TagNumber(0), true))?.map(Version::from_der);
        let version = version.transpose().map_err(|_| Invalid("invalid version"))?;
        let serial = fields.natural().map_err(|_| Invalid("malformed serial number"))?;
        let serial = significant(serial.ok_or(Invalid("negative serial number"))?);
        if fields.expect(Tag::Sequence)? != signature_algorithm.contents {
            return Err(Invalid("inner and outer signature algorithm identifiers don't match"));
        }
        let issuer = fields.expect(Tag::Sequence)?;
        names::common_name(issuer).map_err(|_| Invalid("malformed issuer"))?;
        let mut validity = fields.inside(Tag::Sequence)?;
        let mut time = || read_time(&mut validity).ok_or(Invalid("malformed validity"));
        let not_before = time()?;
        let not_after = time()?;
        let subject = fields.expect(Tag::Sequence)?;
        let mut read = Certificate {
            der,
            signed,
            signature_algorithm,
            signature,
            is_v3: version == Some(Version::V3),
            serial,
            issuer,
            subject,
            common_name: names::common_name(subject).map_err(|_| Invalid("malformed subject"))?,
            key: PublicKey::parse(fields.whole()?)?,
            not_before,
            not_after,
            ..Certificate::default()
        };
        if matches!(version, Some(Version::V2 | Version::V3)) {
            // The unique identifiers have no meaning today.
            fields.optional(context(TagNumber(1), false))?;
            fields.optional(context(TagNumber(2), false))?;
        }
        if read.is_v3
            && let Some(extensions) = fields.optional(context(TagNumber(3), true))?
        {
            read.read_extensions(extensions)?;
        }
        Ok(read)
    }

    /// Whether its extensions allow the purpose. Without any stated purpose it serves all.
    pub(crate) fn serves(&self, purpose: Purpose) -> bool {
        self.purposes.is_empty()
            || self.purposes.iter().any(|stated| *stated == ANY_PURPOSE || *stated == purpose.oid())
    }

    /// Whether it may sign other certificates. Before version 3, every certificate may.
    fn may_issue(&self) -> bool {
        (self.is_ca || !self.is_v3) && !self.forbids_signing
    }

    /// Checks that `ca` may sign certificates, and has signed this one.
    pub(crate) fn check_signature_from(&self, ca: &Certificate<'_>) -> Result<(), &'static str> {
        if !ca.may_issue() {
            return Err(
                "x509: invalid signature: parent certificate cannot sign this kind of certificate",
            );
        }
        ca.key.check(self.signed, self.signature, self.signature_algorithm)
    }
}

/// An INTEGER's bytes without leading zeros.
pub(crate) fn significant(integer: &[u8]) -> &[u8] {
    let zeros = integer.iter().take_while(|byte| **byte == 0).count();
    &integer[zeros..]
}

/// Reads a time in Unix seconds. Beyond DER, Go allows an offset, and a UTCTime without seconds.
fn read_time(fields: &mut Reader<'_>) -> Option<i64> {
    let (tag, text) = fields.element().ok()?;
    let text = std::str::from_utf8(text).ok()?;
    let (digits, zone) = text.split_at(text.find(|letter: char| !letter.is_ascii_digit())?);
    let century = if digits < "50" { 20 } else { 19 };
    let mut local = match (tag, digits.len()) {
        (Tag::UtcTime, 10 | 12) => format!("{century}{digits:0<12}Z"),
        (Tag::GeneralizedTime, 14) => format!("{digits}Z"),
        _ => return None,
    };
    for (at, separator) in [(4, '-'), (7, '-'), (10, 'T'), (13, ':'), (16, ':')] {
        local.insert(at, separator);
    }
    let local = i64::try_from(go_text::moment::parse(&local)? / 1_000_000_000).ok()?;
    if zone == "Z" {
        return Some(local);
    }
    let offset: i64 = zone.parse().ok()?;
    let hours = offset / 100;
    let minutes = offset % 100;
    let is_valid = zone.len() == 5 && offset != 0 && hours.abs() <= 24 && minutes.abs() < 60;
    is_valid.then(|| local - hours * 3600 - minutes * 60)
}

#[cfg(test)]
mod tests;
