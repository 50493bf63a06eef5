//! Tests of parsing valid, unusual and malformed certificates.

use proptest::prelude::*;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use x509_cert::{
    der::{Encode as _, asn1::AnyRef},
    ext::pkix,
};

use super::{names::read_text, *};
use crate::tests::ca::testdata;

fn der(name: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(testdata(name)).unwrap()
}

fn element(tag: Tag, contents: &[&[u8]]) -> Vec<u8> {
    AnyRef::new(tag, &contents.concat()).unwrap().to_der().unwrap()
}

fn sequence(contents: &[&[u8]]) -> Vec<u8> {
    element(Tag::Sequence, contents)
}

/// The parts of an unsigned certificate that a test varies.
#[derive(Clone)]
struct Parts {
    version: Option<u8>,
    serial: Vec<u8>,
    not_before: &'static str,
    /// The encoded value of the common name, after that of an organization.
    names: [&'static [u8]; 2],
    /// The last byte of an identifier below 2.5.29, or a whole identifier, and the value.
    extension: Option<(Vec<u8>, Vec<u8>)>,
}

impl Parts {
    fn usual() -> Parts {
        let names = [&b"\x0c\x01o"[..], b"\x0c\x01n"];
        Parts {
            version: Some(2),
            serial: vec![1],
            not_before: "20200101000000Z",
            names,
            extension: None,
        }
    }

    fn with_extension(number: u8, value: Vec<u8>) -> Parts {
        Parts { extension: Some((vec![0x55, 0x1d, number], value)), ..Parts::usual() }
    }

    fn encode(&self) -> Vec<u8> {
        let oid = |bytes: &[u8]| element(Tag::ObjectIdentifier, &[bytes]);
        let explicit =
            |number, inner: Vec<u8>| element(context(TagNumber(number), true), &[&inner]);
        let time = |text: &str| element(Tag::GeneralizedTime, &[text.as_bytes()]);
        let attribute =
            |kind, value| element(Tag::Set, &[&sequence(&[&oid(&[0x55, 4, kind]), value])]);
        let name = sequence(&[&attribute(10, self.names[0]), &attribute(3, self.names[1])]);
        let algorithm = sequence(&[&oid(b"\x2b\x65\x70")]);
        let bits = element(Tag::BitString, &[&[0; 33]]);
        let version = self.version.map(|number| explicit(0, element(Tag::Integer, &[&[number]])));
        let extensions = self.extension.as_ref().map(|(kind, value)| {
            explicit(3, sequence(&[&sequence(&[&oid(kind), &element(Tag::OctetString, &[value])])]))
        });
        let signed = sequence(&[
            &version.unwrap_or_default(),
            &element(Tag::Integer, &[&self.serial]),
            &algorithm,
            &name,
            &sequence(&[&time(self.not_before), &time("21200101000000Z")]),
            &name,
            &sequence(&[&algorithm, &bits]),
            &extensions.unwrap_or_default(),
        ]);
        sequence(&[&signed, &algorithm, &bits])
    }
}

/// Whether the library alone could read all the fields that are needed.
fn library_accepts(der: &[u8]) -> bool {
    let read = || {
        let certificate = x509_cert::Certificate::from_der(der)?;
        let fields = certificate.tbs_certificate();
        fields.subject().common_name()?;
        fields.get_extension::<pkix::BasicConstraints>()?;
        fields.get_extension::<pkix::KeyUsage>()?;
        fields.get_extension::<pkix::ExtendedKeyUsage>()?;
        fields.get_extension::<pkix::SubjectAltName>()
    };
    read().is_ok()
}

#[test]
fn certificates_that_the_library_rejects_are_accepted() {
    let check = |what: &str, parts: Parts, is_right: fn(&Certificate<'_>) -> bool| {
        let der = parts.encode();
        assert!(Certificate::parse(&der).is_ok_and(|read| is_right(&read)), "{what}");
        assert!(!library_accepts(&der), "the library can now read {what}");
    };
    let usual = Parts::usual;
    assert!(library_accepts(&usual().encode()));
    check("a long serial", Parts { serial: vec![1; 32], ..usual() }, |read| read.serial == [1; 32]);
    let year_one = Parts { not_before: "00010101000000Z", ..usual() };
    check("the year 1", year_one, |read| read.not_before == -62_135_596_800);
    let names = |names| Parts { names, ..usual() };
    check("a wildcard in a PrintableString", names([b"\x0c\x01o", b"\x13\x04*.a&"]), |read| {
        read.common_name == "*.a&"
    });
    check("Latin-1 in a TeletexString", names([b"\x0c\x01o", b"\x14\x03zo\xeb"]), |read| {
        read.common_name == "zoë"
    });
    let long = Parts { extension: Some((vec![0x2b; 45], vec![])), ..usual() };
    check("a long extension identifier", long, |read| !read.has_unknown_critical);
    let oids =
        [&[0x2b; 45], Purpose::Client.oid()].map(|oid| element(Tag::ObjectIdentifier, &[oid]));
    check("a long purpose", Parts::with_extension(37, sequence(&[&oids.concat()])), |read| {
        read.serves(Purpose::Client) && !read.serves(Purpose::Server)
    });
    let constraints = sequence(&[b"\x01\x01\xff\x02\x04\x7f\xff\xff\xff"]);
    check("a large path length", Parts::with_extension(19, constraints), |read| {
        read.may_issue() && read.path_length == Some(0x7fff_ffff)
    });
    let usage = element(Tag::BitString, &[&[0, 0x04, 0, 0]]);
    check("a padded key usage", Parts::with_extension(15, usage), |read| !read.forbids_signing);
    // An X.400 address and a DNS name.
    let others = sequence(&[b"\xa3\x00\x82\x03a_b"]);
    check("unusual alternative names", Parts::with_extension(17, others), |read| {
        read.dns_names == ["a_b"]
    });
}

#[test]
fn certificates_that_go_cannot_parse_are_rejected_with_the_reason() {
    let usual = Parts::usual;
    let email = sequence(&[b"\x81\x02\xc3\xab"]);
    for (parts, why) in [
        (Parts { serial: vec![0x80, 1], ..usual() }, "negative serial number"),
        (Parts { serial: vec![0, 0, 5], ..usual() }, "malformed serial number"),
        (Parts { names: [b"\x1c\x04\0\0\0o", b"\x0c\x01n"], ..usual() }, "malformed issuer"),
        (Parts { names: [b"\x0c\x01o", b"\x13\x01_"], ..usual() }, "malformed issuer"),
        (Parts::with_extension(17, email), "invalid subject alternative names"),
    ] {
        assert_eq!(Certificate::parse(&parts.encode()).unwrap_err(), Invalid(why));
    }
}

#[test]
fn versions_and_serial_numbers_are_read() {
    for (version, is_v3) in [(None, false), (Some(0), false), (Some(1), false), (Some(2), true)] {
        let der = Parts { version, ..Parts::usual() }.encode();
        assert_eq!(Certificate::parse(&der).unwrap().is_v3, is_v3);
    }
    assert!(Certificate::parse(&Parts { version: Some(3), ..Parts::usual() }.encode()).is_err());
    for (serial, read) in [(&[0][..], &[][..]), (&[0, 0x80], &[0x80])] {
        let der = Parts { serial: serial.to_vec(), ..Parts::usual() }.encode();
        assert_eq!(Certificate::parse(&der).unwrap().serial, read);
    }
}

#[test]
fn the_library_reads_the_same_fields_from_ordinary_certificates() {
    let files = std::fs::read_dir(testdata("")).unwrap().map(|file| file.unwrap().path());
    let files = files.filter(|file| file.extension().is_some_and(|extension| extension == "crt"));
    let mut compared = 0;
    for der in files.flat_map(|file| CertificateDer::pem_file_iter(file).unwrap()) {
        let der = der.unwrap();
        let ours = Certificate::parse(&der).unwrap();
        let theirs = x509_cert::Certificate::from_der(&der).unwrap();
        let theirs = theirs.tbs_certificate();
        assert_eq!(ours.serial, significant(theirs.serial_number().as_bytes()));
        assert_eq!(ours.key.info, theirs.subject_public_key_info().to_der().unwrap());
        let name = theirs.subject().common_name().unwrap().map(String::from);
        assert_eq!(ours.common_name, name.unwrap_or_default());
        let constraints = theirs.get_extension::<pkix::BasicConstraints>().unwrap();
        assert_eq!(ours.is_ca, constraints.is_some_and(|(_, constraints)| constraints.ca));
        let usage = theirs.get_extension::<pkix::KeyUsage>().unwrap();
        assert_eq!(ours.forbids_signing, usage.is_some_and(|(_, usage)| !usage.key_cert_sign()));
        compared += 1;
    }
    assert!(compared >= 15, "{compared}");
}

#[test]
fn the_fields_of_a_certificate_are_read() {
    let der = der("kubeadm-server.crt");
    let read = Certificate::parse(&der).unwrap();
    assert_eq!(read.serial, [0x10, 0x04]);
    assert_eq!(read.common_name, "node1");
    assert_eq!(read.dns_names, ["localhost"]);
    let addresses: Vec<IpAddr> = vec!["127.0.0.1".parse().unwrap(), "::1".parse().unwrap()];
    assert_eq!(read.ip_addresses, addresses);
    // 2020-01-01 and 2120-01-01.
    assert_eq!((read.not_before, read.not_after), (1_577_836_800, 4_733_510_400));
    assert!(read.serves(Purpose::Client) && read.serves(Purpose::Server));
    assert!(read.is_v3 && !read.may_issue() && !read.has_unknown_critical);
}

#[test]
fn cas_and_version_1_certificates_may_issue() {
    let ca = der("ca-rsa.crt");
    let old = der("v1-client.crt");
    let ca = Certificate::parse(&ca).unwrap();
    let old = Certificate::parse(&old).unwrap();
    assert!(ca.may_issue());
    assert!(!old.is_v3 && old.may_issue());
    assert!(ca.check_signature_from(&ca).is_ok() && old.check_signature_from(&ca).is_ok());
    assert!(ca.check_signature_from(&old).is_err());
    // The key usage of etcd's self-signed certificate does not allow signing certificates.
    let auto = der("etcd-auto.crt");
    let auto = Certificate::parse(&auto).unwrap();
    assert!(!auto.may_issue() && auto.check_signature_from(&auto).is_err());
    assert_eq!(auto.common_name, "");
    assert!(auto.serves(Purpose::Server) && !auto.serves(Purpose::Client));
}

#[test]
fn a_changed_byte_breaks_the_signature() {
    for (ca, leaf) in [
        ("ca-p521.crt", "p521-server.crt"),
        ("ca-ec.crt", "sha512-client.crt"),
        ("ca-p384.crt", "ca-p384.crt"),
        ("ca-rsa.crt", "v1-client.crt"),
    ] {
        let ca = der(ca);
        let leaf = der(leaf);
        let ca = Certificate::parse(&ca).unwrap();
        for at in [leaf.len() / 3, leaf.len() - 5] {
            let mut changed = leaf.to_vec();
            changed[at] ^= 1;
            let signed = Certificate::parse(&changed)
                .is_ok_and(|read| read.check_signature_from(&ca).is_ok());
            assert!(!signed, "byte {at}");
        }
        assert!(Certificate::parse(&leaf).unwrap().check_signature_from(&ca).is_ok());
    }
}

#[test]
fn times_are_parsed_and_validated() {
    let time = |tag: Tag, text: &str| {
        let bytes = element(tag, &[text.as_bytes()]);
        read_time(&mut Reader::new(&bytes).unwrap())
    };
    for (tag, text, seconds) in [
        (Tag::UtcTime, "700101000000Z", 0),
        (Tag::UtcTime, "491231235959Z", 2_524_607_999),
        (Tag::UtcTime, "500101000000Z", -631_152_000),
        (Tag::UtcTime, "691231235959Z", -1),
        (Tag::UtcTime, "7001010001Z", 60),
        (Tag::UtcTime, "700101000000-0130", 5400),
        (Tag::GeneralizedTime, "00010101000000Z", -62_135_596_800),
        (Tag::GeneralizedTime, "19700101000001Z", 1),
        (Tag::GeneralizedTime, "20000229120000Z", 951_825_600),
        (Tag::GeneralizedTime, "99991231235959Z", 253_402_300_799),
    ] {
        assert_eq!(time(tag, text), Some(seconds), "{text}");
    }
    for (tag, text) in [
        (Tag::UtcTime, "700101000060Z"),
        (Tag::UtcTime, "700101000000+0000"),
        (Tag::UtcTime, "701301000000Z"),
        (Tag::UtcTime, "70010100000aZ"),
        (Tag::UtcTime, "230229000000Z"),
        (Tag::GeneralizedTime, "20000101240000Z"),
        (Tag::Integer, "700101000000Z"),
    ] {
        assert_eq!(time(tag, text), None, "{text}");
    }
}

#[test]
fn each_string_type_is_decoded() {
    assert_eq!(read_text(Tag::Utf8String, "zoë".as_bytes()), Ok("zoë".to_owned()));
    assert_eq!(read_text(Tag::TeletexString, &[0x7a, 0x6f, 0xeb]), Ok("zoë".to_owned()));
    assert_eq!(read_text(Tag::BmpString, &[0, 0x7a, 0, 0x6f, 0, 0xeb]), Ok("zoë".to_owned()));
    assert_eq!(read_text(Tag::PrintableString, "zoë".as_bytes()), Err(Malformed));
    assert_eq!(read_text(Tag::BmpString, &[0]), Err(Malformed));
    assert_eq!(read_text(Tag::Integer, b"1"), Err(Malformed));
}

proptest! {
    #[test]
    fn random_bytes_are_rejected(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        prop_assert!(Certificate::parse(&bytes).is_err());
    }

    #[test]
    fn corrupt_certificates_never_cause_a_panic(at in 0usize..600, byte in any::<u8>(), cut in 0usize..600) {
        for name in ["p521-server.crt", "etcd-auto.crt", "v1-client.crt"] {
            let mut bytes = der(name).to_vec();
            let at = at % bytes.len();
            bytes[at] = byte;
            if let Ok(read) = Certificate::parse(&bytes) {
                let _whatever = (read.check_signature_from(&read), read.serves(Purpose::Client));
            }
            prop_assert!(Certificate::parse(&bytes[..cut % bytes.len()]).is_err());
        }
    }
}
