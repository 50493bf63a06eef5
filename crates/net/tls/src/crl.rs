//! The list of revoked certificates (`--client-crl-file`, `--peer-crl-file`).
//!
//! etcd's rule: a connection is refused when the serial number of any certificate that the other
//! side sent is on the list, whoever signed either. Neither the list's signature nor its date is
//! looked at; the file is as trusted as the other ones.

use std::collections::BTreeSet;

use rustls::pki_types::{CertificateRevocationListDer, pem::PemObject};

use crate::{
    der::{Malformed, Reader, Tag},
    x509::significant,
};

/// The serial numbers of a list.
#[derive(Debug, Default)]
pub(crate) struct RevocationList {
    serials: BTreeSet<Vec<u8>>,
}

impl RevocationList {
    /// Reads a list in DER, which is all that etcd takes, or in PEM.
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
    // The time of the next list may be left out.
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

/// Passes over a time; whether there was one.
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
    use crate::tests::authority::Authority;

    #[test]
    fn serial_numbers_are_found() {
        let authority = Authority::new("ca");
        let list = authority.revocation_list(&[1, 0x80, 0xffff_ffff]);
        let read = RevocationList::parse(&list).unwrap();
        for serial in [&[1][..], &[0x80], &[0xff; 4]] {
            assert!(read.contains(serial));
        }
        assert!(!read.contains(&[2]) && !read.contains(&[]));
        let none = RevocationList::parse(&authority.revocation_list(&[])).unwrap();
        assert!(none.serials.is_empty());
    }

    #[test]
    fn a_piece_of_a_list_is_none() {
        let list = Authority::new("ca").revocation_list(&[1, 2, 3]);
        for end in 0..list.len() {
            assert!(RevocationList::parse(&list[..end]).is_err(), "{end}");
        }
    }
}
