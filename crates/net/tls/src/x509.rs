//! The fields of an X.509 certificate (RFC 5280) that oxetcd uses: names, dates, the extensions that
//! restrict its use, and the signed bytes. Parsing decides nothing about trust; `chain` does that.
//!
//! `x509_cert::Certificate` cannot parse the certificate as a whole, because it rejects some that
//! oxetcd must accept. The version, the dates and the alternative names are decoded
//! with its types. The following are read as plain DER on purpose, and each has a test:
//!
//! | field | what the library rejects |
//! |---|---|
//! | serial number | more than 21 bytes, or padding with zeros |
//! | subject and issuer | a UniversalString, and `*`, `_` or `@` in a PrintableString |
//! | extensions and purposes | identifiers of more than 39 bytes, or with a part above 32 bits |
//! | basic constraints | a path length above 255 |
//! | key usage | more than 16 bits |

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use rustls::pki_types::SignatureVerificationAlgorithm;
use x509_cert::{
    Version,
    der::{Decode as _, asn1::ObjectIdentifier, oid::db::rfc5280},
    ext::pkix::name::GeneralName,
    time::Time,
};

use crate::der::{Malformed, Reader, Tag, TagNumber, context};

/// 2.5.4.3, the common name of a subject.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
/// 2.5.29.37.0, any purpose.
pub(crate) const ANY_PURPOSE: &[u8] = &[0x55, 0x1d, 0x25, 0x00];

/// The extended key usage that a certificate is verified for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Client,
    Server,
}

impl Purpose {
    /// The object identifier of the purpose: 1.3.6.1.5.5.7.3.1 and .2.
    pub(crate) fn oid(self) -> &'static [u8] {
        match self {
            Purpose::Server => &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01],
            Purpose::Client => &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x02],
        }
    }
}

/// A parsed certificate that has not been verified.
#[derive(Clone, Debug)]
pub(crate) struct Certificate<'a> {
    signed: &'a [u8],
    signature_algorithm: &'a [u8],
    signature: &'a [u8],
    /// The serial number without leading zeros.
    pub(crate) serial: &'a [u8],
    /// The contents of the issuer's name.
    pub(crate) issuer: &'a [u8],
    /// The contents of the subject's name.
    pub(crate) subject: &'a [u8],
    /// The subject's public key with its algorithm.
    pub(crate) key_info: &'a [u8],
    key_algorithm: &'a [u8],
    key: &'a [u8],
    /// Whether this is version 3, which has extensions.
    pub(crate) is_v3: bool,
    /// The start of the validity period, in Unix seconds.
    pub(crate) not_before: i64,
    /// The end of the validity period, in Unix seconds.
    pub(crate) not_after: i64,
    pub(crate) dns_names: Vec<String>,
    pub(crate) ip_addresses: Vec<IpAddr>,
    pub(crate) constrains_names: bool,
    /// Whether it has a critical extension that is not understood.
    pub(crate) has_unknown_critical: bool,
    is_ca: Option<bool>,
    path_length: Option<usize>,
    may_sign: Option<bool>,
    purposes: Vec<&'a [u8]>,
}

impl<'a> Certificate<'a> {
    pub(crate) fn parse(der: &'a [u8]) -> Result<Certificate<'a>, Malformed> {
        let mut outer = Reader::new(der)?;
        let mut certificate = outer.inside(Tag::Sequence)?;
        outer.end()?;
        let signed = certificate.whole()?;
        let signature_algorithm = certificate.expect(Tag::Sequence)?;
        let signature = certificate.bits()?;
        certificate.end()?;

        let mut fields = Reader::new(signed)?.inside(Tag::Sequence)?;
        let version = fields.optional(context(TagNumber(0), true))?.map(Version::from_der);
        let is_v3 = version.transpose()? == Some(Version::V3);
        let serial = significant(fields.expect(Tag::Integer)?);
        if fields.expect(Tag::Sequence)? != signature_algorithm {
            return Err(Malformed);
        }
        let issuer = fields.expect(Tag::Sequence)?;
        let mut validity = fields.inside(Tag::Sequence)?;
        let (not_before, not_after) = (read_time(&mut validity)?, read_time(&mut validity)?);
        let subject = fields.expect(Tag::Sequence)?;
        let key_info = fields.whole()?;
        let mut key_fields = Reader::new(key_info)?.inside(Tag::Sequence)?;
        let key_algorithm = key_fields.expect(Tag::Sequence)?;
        let key = key_fields.bits()?;
        let mut read = Certificate {
            signed,
            signature_algorithm,
            signature,
            serial,
            issuer,
            subject,
            key_info,
            key_algorithm,
            key,
            is_v3,
            not_before,
            not_after,
            dns_names: Vec::new(),
            ip_addresses: Vec::new(),
            constrains_names: false,
            has_unknown_critical: false,
            is_ca: None,
            path_length: None,
            may_sign: None,
            purposes: Vec::new(),
        };
        // Unique identifiers of version 2 have no meaning today.
        fields.optional(context(TagNumber(1), false))?;
        fields.optional(context(TagNumber(2), false))?;
        if let Some(extensions) = fields.optional(context(TagNumber(3), true))? {
            read.read_extensions(extensions)?;
        }
        fields.end()?;
        Ok(read)
    }

    /// The common name of the subject: the last one if there are several, as in Go.
    pub(crate) fn common_name(&self) -> Result<String, Malformed> {
        let mut names = Reader::new(self.subject)?;
        let mut common_name = String::new();
        while !names.is_empty() {
            let mut set = names.inside(Tag::Set)?;
            while !set.is_empty() {
                let mut attribute = set.inside(Tag::Sequence)?;
                if attribute.expect(Tag::ObjectIdentifier)? == COMMON_NAME {
                    let (tag, value) = attribute.element()?;
                    common_name = read_text(tag, value)?;
                }
            }
        }
        Ok(common_name)
    }

    /// Whether `now`, in seconds since 1970, is within its validity period.
    pub(crate) fn is_valid_at(&self, now: i64) -> bool {
        (self.not_before..=self.not_after).contains(&now)
    }

    /// Whether its extensions allow the purpose. Without any stated purpose it serves all.
    pub(crate) fn serves(&self, purpose: Purpose) -> bool {
        self.purposes.is_empty()
            || self.purposes.iter().any(|stated| *stated == ANY_PURPOSE || *stated == purpose.oid())
    }

    /// Whether its path length allows this many intermediate CAs below it.
    pub(crate) fn allows_below(&self, ca_count: usize) -> bool {
        self.path_length.is_none_or(|most| ca_count <= most)
    }

    /// Whether it may sign other certificates. Before version 3, every certificate may.
    pub(crate) fn may_issue(&self) -> bool {
        self.is_ca.unwrap_or(!self.is_v3) && self.may_sign.unwrap_or(true)
    }

    /// Whether the key of `issuer` made this certificate's signature.
    pub(crate) fn is_signed_by(
        &self,
        issuer: &Certificate<'_>,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> bool {
        algorithms.iter().any(|algorithm| {
            algorithm.public_key_alg_id().as_ref() == issuer.key_algorithm
                && algorithm.signature_alg_id().as_ref() == self.signature_algorithm
                && algorithm.verify_signature(issuer.key, self.signed, self.signature).is_ok()
        })
    }

    /// Whether this certificate's key made the signature of `message` with one of the `algorithms`.
    pub(crate) fn made_signature(
        &self,
        message: &[u8],
        signature: &[u8],
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> bool {
        algorithms.iter().any(|algorithm| {
            algorithm.public_key_alg_id().as_ref() == self.key_algorithm
                && algorithm.verify_signature(self.key, message, signature).is_ok()
        })
    }

    fn read_extensions(&mut self, contents: &'a [u8]) -> Result<(), Malformed> {
        let mut outer = Reader::new(contents)?;
        let mut list = outer.inside(Tag::Sequence)?;
        outer.end()?;
        while !list.is_empty() {
            let mut extension = list.inside(Tag::Sequence)?;
            let kind = extension.expect(Tag::ObjectIdentifier)?;
            let critical = extension.optional_bool()?;
            let value = extension.expect(Tag::OctetString)?;
            extension.end()?;
            let known = match ObjectIdentifier::from_bytes(kind) {
                Ok(kind) => self.read_extension(kind, value)?,
                Err(_) => false,
            };
            self.has_unknown_critical |= critical && !known;
        }
        Ok(())
    }

    /// Reads an extension, and returns whether verification understands it.
    fn read_extension(
        &mut self,
        kind: ObjectIdentifier,
        value: &'a [u8],
    ) -> Result<bool, Malformed> {
        const CERT_SIGN_BIT: u8 = 0x04;
        match kind {
            rfc5280::ID_CE_KEY_USAGE => {
                let mut outer = Reader::new(value)?;
                let bits = outer.expect(Tag::BitString)?;
                outer.end()?;
                self.may_sign = Some(bits.get(1).is_some_and(|bits| bits & CERT_SIGN_BIT != 0));
            }
            rfc5280::ID_CE_SUBJECT_ALT_NAME => self.read_names(value)?,
            rfc5280::ID_CE_BASIC_CONSTRAINTS => {
                let mut fields = Reader::new(value)?.inside(Tag::Sequence)?;
                self.is_ca = Some(fields.optional_bool()?);
                self.path_length = fields.optional(Tag::Integer)?.map(path_length);
                fields.end()?;
            }
            rfc5280::ID_CE_NAME_CONSTRAINTS => self.constrains_names = true,
            rfc5280::ID_CE_EXT_KEY_USAGE => {
                let mut list = Reader::new(value)?.inside(Tag::Sequence)?;
                while !list.is_empty() {
                    self.purposes.push(list.expect(Tag::ObjectIdentifier)?);
                }
            }
            // These restrict nothing.
            rfc5280::ID_CE_SUBJECT_KEY_IDENTIFIER
            | rfc5280::ID_CE_AUTHORITY_KEY_IDENTIFIER
            | rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS
            | rfc5280::ID_CE_CERTIFICATE_POLICIES => {}
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn read_names(&mut self, value: &[u8]) -> Result<(), Malformed> {
        const DNS_NAME: Tag = context(TagNumber(2), false);
        const IP_ADDRESS: Tag = context(TagNumber(7), false);
        let mut names = Reader::new(value)?.inside(Tag::Sequence)?;
        while !names.is_empty() {
            // Other kinds of names are skipped without being decoded, as in Go.
            if !matches!(names.next_tag(), Some(DNS_NAME | IP_ADDRESS)) {
                names.element()?;
                continue;
            }
            match names.decode()? {
                GeneralName::DnsName(name) => self.dns_names.push(name.to_string()),
                GeneralName::IpAddress(ip) => self.ip_addresses.push(read_ip(ip.as_bytes())?),
                _ => {}
            }
        }
        Ok(())
    }
}

/// An INTEGER's bytes without leading zeros.
pub(crate) fn significant(integer: &[u8]) -> &[u8] {
    let zeros = integer.iter().take_while(|byte| **byte == 0).count();
    &integer[zeros..]
}

/// An INTEGER as a path length. Values above 255 are treated as unlimited.
fn path_length(integer: &[u8]) -> usize {
    match significant(integer) {
        [] => 0,
        [length] => usize::from(*length),
        _ => usize::MAX,
    }
}

fn read_ascii(bytes: &[u8]) -> Result<String, Malformed> {
    let text = std::str::from_utf8(bytes).map_err(|_| Malformed)?;
    if text.is_ascii() { Ok(text.to_owned()) } else { Err(Malformed) }
}

fn read_ip(bytes: &[u8]) -> Result<IpAddr, Malformed> {
    if let Ok(four) = <[u8; 4]>::try_from(bytes) {
        return Ok(Ipv4Addr::from(four).into());
    }
    let sixteen = <[u8; 16]>::try_from(bytes).map_err(|_| Malformed)?;
    Ok(Ipv6Addr::from(sixteen).to_canonical())
}

/// Decodes any of the string types that names use.
fn read_text(tag: Tag, bytes: &[u8]) -> Result<String, Malformed> {
    match tag {
        Tag::Utf8String => String::from_utf8(bytes.to_vec()).map_err(|_| Malformed),
        Tag::NumericString | Tag::PrintableString | Tag::Ia5String => read_ascii(bytes),
        Tag::TeletexString => Ok(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString if bytes.len().is_multiple_of(2) => {
            let units = bytes.chunks_exact(2).map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
            char::decode_utf16(units).collect::<Result<String, _>>().map_err(|_| Malformed)
        }
        _ => Err(Malformed),
    }
}

/// Reads a time in seconds since 1970. The library has no earlier times, but they occur: Go writes
/// the year 1 if `NotBefore` is not set. They are read as 0, which is just as much in the past.
fn read_time(fields: &mut Reader<'_>) -> Result<i64, Malformed> {
    let (tag, text) = fields.clone().element()?;
    let is_early = match (tag, text.strip_suffix(b"Z")) {
        (_, Some(digits)) if !digits.iter().all(u8::is_ascii_digit) => false,
        (Tag::UtcTime, Some([b'5' | b'6', ..])) => text.len() == 13,
        (Tag::GeneralizedTime, Some(digits)) => text.len() == 15 && digits < b"1970".as_slice(),
        _ => false,
    };
    if is_early {
        return fields.element().map(|_| 0);
    }
    i64::try_from(fields.decode::<Time>()?.to_unix_duration().as_secs()).map_err(|_| Malformed)
}

#[cfg(test)]
mod tests;
