//! Reads the extensions that Go understands. It also validates those that restrict nothing, because
//! Go rejects a certificate in which they are malformed.

use std::collections::BTreeSet;

use x509_cert::der::{
    asn1::{AnyRef, ObjectIdentifier},
    oid::db::rfc5280,
};

use super::{
    Certificate, Invalid,
    constraints::Constraints,
    names::{Name, read_ip, uri_host},
};
use crate::der::{Malformed, Reader, Tag, TagNumber, context};

const URI: Tag = context(TagNumber(6), false);

/// The four extensions about certificate policies.
#[derive(Clone, Debug, Default)]
pub(crate) struct Policies<'a> {
    pub(crate) stated: BTreeSet<&'a [u8]>,
    /// Pairs of the issuer's policy and the subject's policy that replaces it.
    pub(crate) mappings: Vec<(&'a [u8], &'a [u8])>,
    /// `requireExplicitPolicy`. This field and the next two count certificates.
    pub(crate) required_after: Option<usize>,
    /// `inhibitPolicyMapping`.
    pub(crate) no_mapping_after: Option<usize>,
    /// `inhibitAnyPolicy`.
    pub(crate) no_any_after: Option<usize>,
}

impl<'a> Certificate<'a> {
    pub(super) fn read_extensions(&mut self, list: &'a [u8]) -> Result<(), Invalid> {
        let mut list = Reader::sequence(list)?;
        let mut seen = BTreeSet::new();
        while !list.is_empty() {
            let mut extension = list.inside(Tag::Sequence)?;
            let kind = extension.oid().map_err(|_| Invalid("malformed extension OID field"))?;
            let is_critical = extension.optional_bool()?;
            let value = extension.expect(Tag::OctetString)?;
            if !seen.insert(kind) {
                return Err(Invalid("certificate contains duplicate extension"));
            }
            let is_known = match ObjectIdentifier::from_bytes(kind) {
                Ok(
                    rfc5280::ID_CE_SUBJECT_KEY_IDENTIFIER
                    | rfc5280::ID_CE_AUTHORITY_KEY_IDENTIFIER
                    | rfc5280::ID_PE_AUTHORITY_INFO_ACCESS,
                ) if is_critical => {
                    let why = "key identifier or authority info access incorrectly marked critical";
                    return Err(Invalid(why));
                }
                Ok(kind) => self.read_extension(kind, value).map_err(|_| match kind {
                    rfc5280::ID_CE_SUBJECT_ALT_NAME => Invalid("invalid subject alternative names"),
                    rfc5280::ID_CE_NAME_CONSTRAINTS => Invalid("invalid NameConstraints extension"),
                    _ => Invalid("malformed extension"),
                })?,
                Err(_) => false,
            };
            self.has_unknown_critical |= is_critical && !is_known;
        }
        Ok(())
    }

    /// Reads an extension, and returns whether verification understands it.
    fn read_extension(
        &mut self,
        kind: ObjectIdentifier,
        value: &'a [u8],
    ) -> Result<bool, Malformed> {
        match kind {
            rfc5280::ID_CE_KEY_USAGE => {
                const DEFINED_BITS: usize = 9;
                const CERT_SIGN: usize = 5;
                let usage = Reader::new(value)?.padded_bits()?;
                let bits: Vec<bool> = usage.bits().take(DEFINED_BITS).collect();
                self.forbids_signing = bits.contains(&true) && bits.get(CERT_SIGN) != Some(&true);
            }
            rfc5280::ID_CE_BASIC_CONSTRAINTS => {
                let mut fields = Reader::sequence(value)?;
                self.is_ca = fields.optional_bool()?;
                if let Some(length) = fields.optional(Tag::Integer)? {
                    self.path_length = Some(count(length)?.ok_or(Malformed)?);
                }
            }
            rfc5280::ID_CE_SUBJECT_ALT_NAME => {
                self.names_der = Some(value);
                each(value, |list| self.read_name(list))?;
                return Ok(!self.names.is_empty());
            }
            rfc5280::ID_CE_NAME_CONSTRAINTS => {
                self.constraints = Constraints::parse(value)?;
                return Ok(!self.constraints.has_unknown);
            }
            rfc5280::ID_CE_EXT_KEY_USAGE => {
                each(value, |list| list.oid().map(|purpose| self.purposes.push(purpose)))?;
            }
            rfc5280::ID_CE_SUBJECT_KEY_IDENTIFIER => {
                self.key_id = Reader::new(value)?.expect(Tag::OctetString)?;
            }
            rfc5280::ID_CE_AUTHORITY_KEY_IDENTIFIER => {
                let id = Reader::sequence(value)?.optional(context(TagNumber(0), false))?;
                self.issuer_key_id = id.unwrap_or_default();
            }
            rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS => each(value, |list| {
                const FIRST: Tag = context(TagNumber(0), true);
                if let Some(point) = list.inside(Tag::Sequence)?.optional(FIRST)? {
                    let mut names = Reader::new(point)?.inside(FIRST)?;
                    while names.optional(URI)?.is_some() {}
                }
                Ok(())
            })?,
            rfc5280::ID_PE_AUTHORITY_INFO_ACCESS => each(value, |list| {
                let mut access = list.inside(Tag::Sequence)?;
                access.oid()?;
                access.optional(URI).map(|_| ())
            })?,
            _ => return self.policies.read(kind, value),
        }
        Ok(true)
    }

    fn read_name(&mut self, list: &mut Reader<'a>) -> Result<(), Malformed> {
        let Some(name) = Name::read(list)? else { return Ok(()) };
        match name {
            Name::Dns(name) => self.dns_names.push(name.to_owned()),
            Name::Ip(address) => self.ip_addresses.push(read_ip(address)?),
            Name::Uri(uri) => drop(uri_host(uri)?),
            Name::Email(_) => {}
        }
        self.names.push(name);
        Ok(())
    }
}

impl<'a> Policies<'a> {
    /// Reads an extension if it is about policies, and returns whether it is.
    fn read(&mut self, kind: ObjectIdentifier, value: &'a [u8]) -> Result<bool, Malformed> {
        match kind {
            rfc5280::ID_CE_CERTIFICATE_POLICIES => each(value, |list| {
                let policy = list.inside(Tag::Sequence)?.unbounded_oid()?;
                if self.stated.insert(policy) { Ok(()) } else { Err(Malformed) }
            })?,
            rfc5280::ID_CE_POLICY_MAPPINGS => each(value, |list| {
                let mut pair = list.inside(Tag::Sequence)?;
                let from = pair.expect(Tag::ObjectIdentifier)?;
                self.mappings.push((from, pair.expect(Tag::ObjectIdentifier)?));
                Ok(())
            })?,
            rfc5280::ID_CE_POLICY_CONSTRAINTS => {
                let mut fields = Reader::sequence(value)?;
                let limits = [(0, &mut self.required_after), (1, &mut self.no_mapping_after)];
                for (number, limit) in limits {
                    if let Some(integer) = fields.optional(context(TagNumber(number), false))? {
                        *limit = count(integer)?;
                    }
                }
            }
            rfc5280::ID_CE_INHIBIT_ANY_POLICY => {
                self.no_any_after = count(Reader::new(value)?.expect(Tag::Integer)?)?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// Calls `read` until it has consumed a SEQUENCE.
fn each<'a>(
    sequence: &'a [u8],
    mut read: impl FnMut(&mut Reader<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let mut list = Reader::sequence(sequence)?;
    while !list.is_empty() {
        read(&mut list)?;
    }
    Ok(())
}

/// Decodes the contents of an INTEGER of up to 64 bits. Returns `None` if it is negative.
fn count(integer: &[u8]) -> Result<Option<usize>, Malformed> {
    Ok(usize::try_from(AnyRef::new(Tag::Integer, integer)?.decode_as::<i64>()?).ok())
}
