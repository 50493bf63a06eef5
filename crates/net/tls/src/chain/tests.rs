//! Tests of chain verification at fixed times.

use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, ExtendedKeyUsagePurpose as Usage,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints, date_time_ymd,
};
use rustls::pki_types::{CertificateDer, pem::PemObject};

use super::*;
use crate::tests::ca::{Ca, Leaf, ca_params, testdata, testdata_pair};

/// 2030-01-01.
const NOW: u64 = 1_893_456_000;

fn at(seconds: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}

fn certificate(path: &Path) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(path).unwrap()
}

fn roots(path: &Path) -> Roots {
    Roots::load(path).unwrap()
}

impl Roots {
    fn verify(
        &self,
        leaf: &[u8],
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        purpose: Purpose,
    ) -> Result<(), CertificateError> {
        let cas: Vec<_> = intermediates.iter().map(|ca| Certificate::parse(ca).unwrap()).collect();
        verify(self, &Certificate::parse(leaf).unwrap(), &cas, now, purpose)
    }
}

fn is_client(roots: &Roots, leaf: &CertificateDer<'_>) -> bool {
    roots.verify(leaf, &[], at(NOW), Purpose::Client).is_ok()
}

#[test]
fn a_certificate_in_the_ca_file_is_accepted_while_it_is_valid() {
    let pair = testdata_pair("etcd-auto");
    let own = certificate(&pair.cert);
    let roots = roots(&pair.cert);
    assert!(roots.verify(&own, &[], at(NOW), Purpose::Server).is_ok());

    let error = |time, purpose| roots.verify(&own, &[], at(time), purpose).unwrap_err();
    assert_eq!(error(NOW, Purpose::Client), CertificateError::InvalidPurpose);
    assert!(matches!(error(1_000, Purpose::Server), CertificateError::NotValidYetContext { .. }));
    assert!(matches!(error(NOW * 4, Purpose::Server), CertificateError::ExpiredContext { .. }));
}

#[test]
fn version_1_is_accepted_only_if_a_trusted_ca_signed_it() {
    let leaf = certificate(&testdata_pair("v1-client").cert);
    assert!(is_client(&roots(&testdata("ca-rsa.crt")), &leaf));
    assert!(!is_client(&roots(&testdata("ca-ec.crt")), &leaf));
    assert!(is_client(&roots(&testdata("bundle.crt")), &leaf));
    let late = roots(&testdata("ca-rsa.crt")).verify(&leaf, &[], at(NOW * 3), Purpose::Client);
    assert!(matches!(late, Err(CertificateError::ExpiredContext { .. })), "{late:?}");
}

#[test]
fn a_ca_certificate_may_be_a_client_certificate() {
    let root = Ca::new("root");
    let middle = root.issue(&Leaf { is_ca: true, ..Leaf::named("middle") });
    let middle = certificate(&middle.cert);
    assert!(is_client(&roots(&root.file()), &middle));
    let stranger = Ca::new("root");
    assert!(!is_client(&roots(&stranger.file()), &middle));
}

#[test]
fn a_trusted_leaf_is_not_a_ca() {
    let root = Ca::new("root");
    let usages = vec![Usage::ServerAuth];
    let leaf = root.issue(&Leaf { usages, ..Leaf::named("leaf") });
    // A leaf in the CA file is trusted itself, but cannot act as a CA.
    let trusting = roots(&leaf.cert);
    assert!(trusting.verify(&certificate(&leaf.cert), &[], at(NOW), Purpose::Server).is_ok());
    let sibling = certificate(&root.issue(&Leaf::named("sibling")).cert);
    assert!(!is_client(&trusting, &sibling));
}

#[test]
fn the_key_usage_of_an_intermediate_ca_is_checked() {
    let root = Ca::new("root");
    let is_accepted = |params: CertificateParams| {
        let middle = root.below_with(params);
        let leaf = certificate(&middle.issue(&Leaf::named("leaf")).cert);
        let middle = CertificateDer::from_pem_slice(middle.pem.as_bytes()).unwrap();
        roots(&root.file()).verify(&leaf, &[middle], at(NOW), Purpose::Client).is_ok()
    };
    assert!(is_accepted(ca_params("middle")));
    let mut keyless = ca_params("middle");
    keyless.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    assert!(!is_accepted(keyless));
    let mut any = ca_params("middle");
    any.extended_key_usages = vec![Usage::Any];
    assert!(is_accepted(any));
    let mut other = ca_params("middle");
    other.extended_key_usages = vec![Usage::ServerAuth];
    assert!(!is_accepted(other));
}

#[test]
fn the_path_length_of_a_root_is_enforced() {
    let mut params = ca_params("root");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let root = Ca::new("above").below_with(params);
    let direct = certificate(&root.issue(&Leaf::named("direct")).cert);
    assert!(is_client(&roots(&root.file()), &direct));
    let middle = root.below("middle");
    let leaf = certificate(&middle.issue(&Leaf::named("leaf")).cert);
    let middle = CertificateDer::from_pem_slice(middle.pem.as_bytes()).unwrap();
    let verified = roots(&root.file()).verify(&leaf, &[middle], at(NOW), Purpose::Client);
    let error = crate::Error::Handshake(verified.unwrap_err().into());
    let reason = "too many intermediates for path length constraint".to_owned();
    assert_eq!(error.distrust(), Some(crate::Distrust::Invalid(reason)));
}

#[test]
fn unknown_critical_extensions_are_rejected() {
    let root = Ca::new("root");
    let with = |critical| {
        let mut params = Leaf::named("strange").params();
        let mut extension = CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]);
        extension.set_criticality(critical);
        params.custom_extensions.push(extension);
        certificate(&root.issue_with(params, "").cert)
    };
    let roots = roots(&root.file());
    assert!(is_client(&roots, &with(false)));
    assert!(!is_client(&roots, &with(true)));
}

#[test]
fn name_constraints_are_enforced() {
    let root = Ca::new("root");
    let mut params = Leaf { is_ca: true, ..Leaf::named("constrained") }.params();
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![GeneralSubtree::DnsName("good.example".to_owned())],
        excluded_subtrees: Vec::new(),
    });
    params.extended_key_usages.clear();
    let constrained = root.below_with(params);
    let roots = roots(&constrained.file());
    let leaf = |names, usage| {
        let leaf = Leaf { names, usages: vec![usage], ..Leaf::default() };
        certificate(&constrained.issue(&leaf).cert)
    };
    assert!(is_client(&roots, &leaf(&["a.good.example"], Usage::ClientAuth)));
    assert!(!is_client(&roots, &leaf(&["a.bad.example"], Usage::ClientAuth)));
    assert!(is_client(&roots, &leaf(&["a.good.example"], Usage::Any)));
    assert!(!is_client(&roots, &leaf(&["a.bad.example"], Usage::Any)));
    assert!(is_client(&roots, &leaf(&["*.good.example"], Usage::Any)));
}

#[test]
fn a_constraint_of_an_unknown_kind_only_requires_well_formed_names() {
    let directory_name = b"\x30\x08\xa0\x06\x30\x04\xa4\x02\x30\x00".to_vec();
    let mut params = ca_params("constrained");
    params.custom_extensions =
        vec![CustomExtension::from_oid_content(&[2, 5, 29, 30], directory_name)];
    let ca = Ca::new("root").below_with(params);
    for (names, is_accepted) in [(&["a.example"], true), (&["a..example"], false)] {
        let leaf = certificate(&ca.issue(&Leaf { names, ..Leaf::default() }).cert);
        assert_eq!(is_client(&roots(&ca.file()), &leaf), is_accepted);
    }
}

#[test]
fn a_renewed_root_is_trusted_wherever_its_old_copy_is_in_the_file() {
    let [root_key, middle_key, leaf_key] = [(); 3].map(|()| KeyPair::generate().unwrap());
    let mut expired = ca_params("root");
    let mut short = ca_params("root");
    expired.not_after = date_time_ymd(2029, 1, 1);
    short.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let [expired, short, renewed] =
        [expired, short, ca_params("root")].map(|root| root.self_signed(&root_key).unwrap().pem());
    let by_root = Issuer::new(ca_params("root"), root_key);
    let middle = [ca_params("middle").signed_by(&middle_key, &by_root).unwrap().der().clone()];
    let by_middle = Issuer::new(ca_params("middle"), middle_key);
    let leaf = Leaf::default().params().signed_by(&leaf_key, &by_middle).unwrap();
    let directory = Ca::new("unused");
    let accepts = |pem: &str| {
        let roots = roots(&directory.write("ca.crt", pem.as_bytes()));
        [Purpose::Client, Purpose::Server]
            .map(|purpose| roots.verify(leaf.der(), &middle, at(NOW), purpose).is_ok())
    };
    for old in [expired, short] {
        assert_eq!(accepts(&old), [false; 2]);
        assert_eq!(accepts(&format!("{old}{renewed}")), [true; 2]);
        assert_eq!(accepts(&format!("{renewed}{old}")), [true; 2]);
    }
}

#[test]
fn the_search_ends_among_cas_that_all_sign_each_other() {
    let issuer = Issuer::new(ca_params("ca"), KeyPair::generate().unwrap());
    let issue = |number: u8| {
        let mut params = ca_params("ca");
        params.subject_alt_names = vec![rcgen::SanType::IpAddress([127, 0, 0, number].into())];
        params.signed_by(issuer.key(), &issuer).unwrap().der().clone()
    };
    let cas: Vec<_> = (1..=30).map(issue).collect();
    let error = Roots::default().verify(&issue(0), &cas, at(NOW), Purpose::Client).unwrap_err();
    assert!(format!("{error:?}").contains("attempts limit reached"), "{error:?}");
}

#[test]
fn the_comparisons_with_name_constraints_are_bounded() {
    let names = |count: usize| (0..count).map(|n| format!("n{}.example", n % 500));
    let mut params = ca_params("constrained");
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: names(500).map(GeneralSubtree::DnsName).collect(),
        excluded_subtrees: Vec::new(),
    });
    let ca = Ca::new("root").below_with(params);
    for (count, is_accepted) in [(500, true), (501, false)] {
        let leaf = CertificateParams::new(names(count).collect::<Vec<_>>()).unwrap();
        let leaf = certificate(&ca.issue_with(leaf, "").cert);
        assert_eq!(is_client(&roots(&ca.file()), &leaf), is_accepted);
    }
}

#[test]
fn a_bundle_has_every_certificate_of_its_file() {
    assert_eq!(roots(&testdata("bundle.crt")).certificates().len(), 3);
    assert!(roots(&testdata("README.md")).is_empty());
}
