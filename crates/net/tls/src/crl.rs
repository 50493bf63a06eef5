//! Parses certificate revocation lists (`--client-crl-file`, `--peer-crl-file`).
//!
//! As in etcd, a connection is rejected if the list has the serial number of any certificate that
//! the peer sent, regardless of the issuer. The list's signature and dates are not checked: the
//! file is trusted like the CA file.

use std::collections::BTreeSet;

use rustls::pki_types::{CertificateRevocationListDer, pem::PemObject};

use crate::{
    der::{Malformed, Reader, Tag},
    x509::significant,
};

#[derive(Debug, Default)]
pub(crate) struct RevocationList {
    serials: BTreeSet<Vec<u8>>,
}

impl RevocationList {
    /// Parses a list in DER or PEM. etcd accepts only DER.
    pub(crate) fn parse(file: &[u8]) -> Result<RevocationList, Malformed> {
        if Reader::new(file)?.next_tag() == Some(Tag::Sequence) {
            return parse_der(file);
        }
        let der = CertificateRevocationListDer::from_pem_slice(file).map_err(|_| Malformed)?;
        parse_der(&der)
    }

    /// Whether a serial number, without leading zeros, is on the list.
    pub(crate) fn contains(&self, serial: &[u8]) -> bool {
        self.serials.contains(serial)
    }
}

fn parse_der(der: &[u8]) -> Result<RevocationList, Malformed> {
    let mut outer = Reader::new(der)?;
    let mut list = outer.inside(Tag::Sequence)?;
    outer.end()?;
    let mut fields = list.inside(Tag::Sequence)?;
    list.expect(Tag::Sequence)?;
    list.expect(Tag::BitString)?;
    list.end()?;

    fields.optional(Tag::Integer)?;
    fields.expect(Tag::Sequence)?;
    fields.expect(Tag::Sequence)?;
    if !skip_time(&mut fields)? {
        return Err(Malformed);
    }
    // `nextUpdate` is optional.
    skip_time(&mut fields)?;
    let mut serials = BTreeSet::new();
    if let Some(revoked) = fields.optional(Tag::Sequence)? {
        let mut revoked = Reader::new(revoked)?;
        while !revoked.is_empty() {
            let mut entry = revoked.inside(Tag::Sequence)?;
            serials.insert(significant(entry.expect(Tag::Integer)?).to_vec());
            if !skip_time(&mut entry)? {
                return Err(Malformed);
            }
        }
    }
    Ok(RevocationList { serials })
}

/// Skips the next element if it is a time, and returns whether it was.
fn skip_time(fields: &mut Reader<'_>) -> Result<bool, Malformed> {
    let is_time = matches!(fields.next_tag(), Some(Tag::UtcTime | Tag::GeneralizedTime));
    if is_time {
        fields.element()?;
    }
    Ok(is_time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::ca::Ca;

    #[test]
    fn serial_numbers_are_found() {
        let ca = Ca::new("ca");
        let list = ca.revocation_list(&[1, 0x80, 0xffff_ffff]);
        let read = RevocationList::parse(&list).unwrap();
        for serial in [&[1][..], &[0x80], &[0xff; 4]] {
            assert!(read.contains(serial));
        }
        assert!(!read.contains(&[2]) && !read.contains(&[]));
        let none = RevocationList::parse(&ca.revocation_list(&[])).unwrap();
        assert!(none.serials.is_empty());
    }

    #[test]
    fn a_truncated_list_is_rejected() {
        let list = Ca::new("ca").revocation_list(&[1, 2, 3]);
        for end in 0..list.len() {
            assert!(RevocationList::parse(&list[..end]).is_err(), "{end}");
        }
    }
}
