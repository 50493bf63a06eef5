//! Parses certificate revocation lists (`--client-crl-file`, `--peer-crl-file`).
//!
//! As in etcd, a connection is rejected if the list has the serial number of any certificate that
//! the peer sent, regardless of the issuer. The list's signature and dates are not checked: the
//! file is trusted like the CA file. A list that is passed over would let revoked clients in, so a
//! file is read whole or refused.

use std::collections::BTreeSet;

use rustls::pki_types::{CertificateRevocationListDer, pem::PemObject as _};

use crate::{
    der::{Malformed, Reader, Tag},
    pem::{self, Blocks},
    x509::significant,
};

/// The end of the label of a list in PEM.
pub(crate) const LABEL: &str = "CRL";

#[derive(Debug, Default)]
pub(crate) struct RevocationList {
    serials: BTreeSet<Vec<u8>>,
}

impl RevocationList {
    /// Parses one list in DER, or any number in PEM, which all apply. etcd accepts only DER.
    pub(crate) fn parse(file: &[u8]) -> Result<RevocationList, Malformed> {
        if Reader::new(file)?.next_tag() == Some(Tag::Sequence) {
            return parse_der(file);
        }
        let Blocks::<CertificateRevocationListDer<'_>> { decoded, unread } =
            Blocks::read(file, LABEL);
        let is_damaged = CertificateRevocationListDer::pem_slice_iter(file).any(|it| it.is_err());
        // Further lists could be in DER, in UTF-16 or in a PKCS #7 container.
        let is_binary = file.iter().any(|byte| *byte < b'\t');
        let has_container = pem::count(file, "PKCS7") + pem::count(file, "CMS") > 0;
        if decoded.is_empty() || unread > 0 || is_damaged || is_binary || has_container {
            return Err(Malformed);
        }
        let mut serials = BTreeSet::new();
        for der in decoded {
            serials.extend(parse_der(&der)?.serials);
        }
        Ok(RevocationList { serials })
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
    use base64::{Engine as _, engine::general_purpose::STANDARD};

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

    fn in_pem(der: &[u8]) -> String {
        format!("-----BEGIN X509 CRL-----\n{}\n-----END X509 CRL-----\n", STANDARD.encode(der))
    }

    #[test]
    fn every_list_of_a_pem_file_applies() {
        let ca = Ca::new("ca");
        let [a, b, c] = [1, 2, 3].map(|serial| in_pem(&ca.revocation_list(&[serial])));
        let file = format!("Issuer: ca\n{a}{}{b}\n{}", ca.pem, c.replace('\n', "\r\n"));
        let read = RevocationList::parse(file.as_bytes()).unwrap();
        assert_eq!(read.serials, BTreeSet::from([vec![1], vec![2], vec![3]]));
    }

    #[test]
    fn a_file_is_refused_if_one_of_its_lists_cannot_be_read() {
        let ca = Ca::new("ca");
        let der = ca.revocation_list(&[2]);
        let pem = in_pem(&der);
        let joined = |first: &[u8], second: &[u8]| RevocationList::parse(&[first, second].concat());
        for second in [
            der.clone(),
            in_pem(&der[..der.len() - 1]).into(),
            format!("\u{feff}{pem}").into(),
            format!("  {pem}").into(),
            pem.replace("X509 CRL", "CRL").into(),
            pem.replace("X509 CRL", "PKCS7").into(),
            pem.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ] {
            assert!(joined(pem.as_bytes(), &second).is_err(), "{}", second.escape_ascii());
            assert!(joined(&second, pem.as_bytes()).is_err(), "{}", second.escape_ascii());
        }
        assert!(joined(pem.trim_end().as_bytes(), pem.as_bytes()).is_err());
        assert!(joined(&der, &der).is_err());
        for end in "-----BEGIN ".len()..pem.trim_end().len() {
            assert!(joined(pem.as_bytes(), &pem.as_bytes()[..end]).is_err(), "{end}");
        }
    }

    #[test]
    fn a_truncated_list_is_rejected() {
        let list = Ca::new("ca").revocation_list(&[1, 2, 3]);
        for end in 0..list.len() {
            assert!(RevocationList::parse(&list[..end]).is_err(), "{end}");
        }
    }
}
