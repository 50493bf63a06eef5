//! Tests that other verifiers than our own accept the certificates of `--auto-tls`.

use std::{fs, path::PathBuf, process::Command, sync::Arc};

use rustls::{
    RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier as _},
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject as _},
};
use tempfile::TempDir;

use crate::self_signed;

const HOSTS: [&str; 3] = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];

/// Generates the certificate of a member at each of [`HOSTS`].
fn certificates(dir: &TempDir) -> [PathBuf; 3] {
    HOSTS.map(|host| self_signed::open(&dir.path().join(host), &[host.to_owned()], 1).unwrap().cert)
}

#[test]
fn rustls_accepts_each_self_signed_certificate_of_a_bundle() {
    let dir = TempDir::new().unwrap();
    let certificates = certificates(&dir).map(|path| CertificateDer::from_pem_file(path).unwrap());
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates.clone());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider);
    let verifier = verifier.build().unwrap();
    for (host, certificate) in HOSTS.into_iter().zip(&certificates) {
        let name = ServerName::try_from(host).unwrap();
        verifier.verify_server_cert(certificate, &[], &name, &[], UnixTime::now()).unwrap();
    }
}

#[test]
#[ignore = "needs OpenSSL"]
fn strict_openssl_accepts_each_self_signed_certificate_of_a_bundle() {
    let dir = TempDir::new().unwrap();
    let certificates = certificates(&dir);
    let bundle = dir.path().join("bundle.pem");
    fs::write(&bundle, certificates.each_ref().map(|path| fs::read(path).unwrap()).concat())
        .unwrap();
    for (host, certificate) in HOSTS.into_iter().zip(&certificates) {
        let mut openssl = Command::new("openssl");
        openssl.args(["verify", "-x509_strict", "-purpose", "sslserver", "-verify_ip", host]);
        let output = openssl.arg("-CAfile").args([&bundle, certificate]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}
