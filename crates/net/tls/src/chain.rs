//! Verifies that a certificate chains to a trusted CA.
//!
//! `webpki` does the verification. These additions make it accept and reject the same certificates
//! as etcd:
//!
//! - **CA certificates are checked.** webpki trusts a root regardless of its contents, and ignores
//!   key usage. Go rejects a root that is expired, has the wrong extended key usage or whose path
//!   length is exceeded, and any CA whose key usage does not allow signing certificates.
//! - **The extended key usage "any" is accepted**, as in Go.
//! - **Directly signed certificates.** webpki rejects version 1 certificates (which `openssl x509
//!   -req` creates) and CA certificates that a server or client presents as its own (`--auto-tls`).
//!   Such a certificate is accepted if it is itself trusted, or if a trusted CA without name
//!   constraints signed it directly. Its validity period, extended key usage and critical
//!   extensions are then checked here.

use std::{
    io,
    path::Path,
    sync::{Arc, OnceLock},
};

use rustls::{
    CertificateError, DistinguishedName, OtherError,
    pki_types::{CertificateDer, TrustAnchor, UnixTime, pem::PemObject},
};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, KeyUsage,
    RequiredEkuNotFoundContext, anchor_from_trusted_cert,
};

use crate::{
    der::{Reader, Tag},
    error::{Error, Refusal},
    key_pair,
    policy::ALGORITHMS,
    x509::{ANY_PURPOSE, Certificate, Purpose},
};

/// A set of trusted CAs.
#[derive(Debug, Default)]
pub(crate) struct Roots {
    /// The certificates, in the same order as `anchors`.
    certificates: Vec<CertificateDer<'static>>,
    anchors: Vec<TrustAnchor<'static>>,
    subjects: Vec<DistinguishedName>,
    /// Whether this is a placeholder for the system's CAs, which are loaded on first use.
    is_system: bool,
}

/// Returns whether reading the system's CAs again may succeed, as after a lack of file descriptors.
fn is_transient(error: &rustls_native_certs::ErrorKind) -> bool {
    use io::ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied};
    matches!(error, rustls_native_certs::ErrorKind::Io { inner, .. }
        if !matches!(inner.kind(), NotFound | PermissionDenied | IsADirectory | NotADirectory))
}

impl Roots {
    /// Loads a PEM bundle. As in etcd, an empty bundle is not an error, but a file with only other
    /// PEM blocks is.
    pub(crate) fn load(path: &Path) -> Result<Roots, Error> {
        let pem = std::fs::read(path).map_err(|error| Error::reading(path, &error))?;
        // Like etcd, accept the other labels that OpenSSL gives to a certificate.
        let pem = String::from_utf8_lossy(&pem)
            .replace(" TRUSTED CERTIFICATE-----", " CERTIFICATE-----")
            .replace(" X509 CERTIFICATE-----", " CERTIFICATE-----")
            .into_bytes();
        let mut roots = Roots::default();
        for certificate in CertificateDer::pem_slice_iter(&pem).filter_map(Result::ok) {
            roots.add(certificate).map_err(|why| {
                Error::File(format!("x509: malformed certificate in {}: {why}", path.display()))
            })?;
        }
        if roots.is_empty() && !key_pair::labels(&pem).is_empty() {
            let path = path.display();
            let why =
                format!("x509: no certificate in {path}: the file holds a key or other PEM data");
            return Err(Error::File(why));
        }
        Ok(roots)
    }

    /// The CAs that the operating system trusts. Reading their hundreds of files takes longer than the
    /// rest of a member's startup, and most members never need them.
    pub(crate) fn of_system() -> Roots {
        Roots { is_system: true, ..Roots::default() }
    }

    /// Returns the system's CAs. They are cached, unless a transient error has hidden some.
    fn read_system() -> Arc<Roots> {
        static SYSTEM: OnceLock<Arc<Roots>> = OnceLock::new();
        if let Some(roots) = SYSTEM.get() {
            return roots.clone();
        }
        let loaded = rustls_native_certs::load_native_certs();
        let mut roots = Roots::default();
        for certificate in loaded.certs {
            // A certificate that cannot be used is no reason to fail.
            let _unusable = roots.add(certificate);
        }
        if let Some(error) = loaded.errors.iter().find(|error| is_transient(&error.kind)) {
            tracing::warn!(%error, "failed to read some of the system's CA certificates");
            return Arc::new(roots);
        }
        if roots.is_empty() {
            let file = "the system's";
            tracing::warn!(%file, "found no trusted CA certificate; every certificate will be rejected");
        }
        SYSTEM.get_or_init(|| Arc::new(roots)).clone()
    }

    fn add(&mut self, certificate: CertificateDer<'static>) -> Result<(), String> {
        let anchor =
            anchor_from_trusted_cert(&certificate).map_err(|error| error.to_string())?.to_owned();
        Certificate::parse(&certificate).map_err(|_| "bad encoding".to_owned())?;
        self.subjects.push(DistinguishedName::in_sequence(&anchor.subject));
        self.anchors.push(anchor);
        self.certificates.push(certificate);
        Ok(())
    }

    /// Returns whether no CA is trusted. This is never true for the system's CAs.
    pub(crate) fn is_empty(&self) -> bool {
        self.anchors.is_empty() && !self.is_system
    }

    pub(crate) fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Returns the names of the CAs, which help a client choose among its certificates.
    pub(crate) fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    /// Verifies that `leaf` chains to one of these CAs, possibly through `intermediates`.
    pub(crate) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        purpose: Purpose,
    ) -> Result<(), CertificateError> {
        if self.is_system {
            return Roots::read_system().verify(leaf, intermediates, now, purpose);
        }
        let Err(error) = self.verify_path(leaf, intermediates, now, purpose) else {
            return Ok(());
        };
        if self.verify_direct(leaf, now, purpose) { Ok(()) } else { Err(error) }
    }

    fn verify_path(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        purpose: Purpose,
    ) -> Result<(), CertificateError> {
        let parsed = EndEntityCert::try_from(leaf).map_err(certificate_error)?;
        let check_path = |path: &webpki::VerifiedPath<'_>| self.check_path(path, now, purpose);
        parsed
            .verify_for_usage(
                ALGORITHMS.all,
                &self.anchors,
                intermediates,
                now,
                purpose,
                None,
                Some(&check_path),
            )
            .map(|_| ())
            .map_err(certificate_error)
    }

    /// Applies the checks that webpki omits to a path that it has built.
    fn check_path(
        &self,
        path: &webpki::VerifiedPath<'_>,
        now: UnixTime,
        purpose: Purpose,
    ) -> Result<(), webpki::Error> {
        let mut ca_count = 0;
        for ca in path.intermediate_certificates() {
            let der = ca.der();
            let ca = Certificate::parse(&der).map_err(|_| webpki::Error::BadDer)?;
            if !ca.may_issue() {
                return Err(webpki::Error::EndEntityUsedAsCa);
            }
            ca_count += 1;
        }
        let at = self.anchors.iter().position(|anchor| anchor == path.anchor());
        let root = &self.certificates[at.expect("a path ends at one of the anchors given")];
        let root = Certificate::parse(root).map_err(|_| webpki::Error::BadDer)?;
        if !root.is_valid_at(seconds(now)) {
            return Err(webpki::Error::InvalidCertValidity);
        }
        if !root.may_issue() {
            return Err(webpki::Error::EndEntityUsedAsCa);
        }
        if !root.allows_below(ca_count) {
            return Err(webpki::Error::PathLenConstraintViolated);
        }
        if root.serves(purpose) { Ok(()) } else { Err(webpki::Error::UnknownIssuer) }
    }

    fn verify_direct(&self, leaf: &CertificateDer<'_>, now: UnixTime, purpose: Purpose) -> bool {
        let Ok(parsed) = Certificate::parse(leaf) else { return false };
        let now = seconds(now);
        if !parsed.is_valid_at(now) || !parsed.serves(purpose) || parsed.has_unknown_critical {
            return false;
        }
        self.certificates.iter().any(|root| {
            if root.as_ref() == leaf.as_ref() {
                return true;
            }
            Certificate::parse(root).is_ok_and(|root| {
                root.subject == parsed.issuer
                    && root.is_valid_at(now)
                    && root.may_issue()
                    && root.serves(purpose)
                    && !root.constrains_names
                    && !root.has_unknown_critical
                    && parsed.is_signed_by(&root, ALGORITHMS.all)
            })
        })
    }
}

/// A certificate without an extended key usage is valid for every purpose.
impl ExtendedKeyUsageValidator for Purpose {
    fn validate(&self, stated: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let (any, own) = (KeyPurposeId::new(ANY_PURPOSE), KeyPurposeId::new(self.oid()));
        let mut present = Vec::new();
        for purpose in stated {
            let purpose = purpose?;
            if purpose == any || purpose == own {
                return Ok(());
            }
            present.push(purpose.to_decoded_oid());
        }
        if present.is_empty() {
            return Ok(());
        }
        let required = KeyUsage::required_if_present(self.oid());
        let context = RequiredEkuNotFoundContext { required, present };
        Err(webpki::Error::RequiredEkuNotFoundContext(context))
    }
}

pub(crate) fn seconds(now: UnixTime) -> i64 {
    i64::try_from(now.as_secs()).unwrap_or(i64::MAX)
}

/// Converts a webpki error to the rustls error that determines which alert is sent.
fn certificate_error(error: webpki::Error) -> CertificateError {
    use webpki::Error as E;
    match error {
        E::CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        E::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        E::InvalidCertValidity => CertificateError::Expired,
        E::EndEntityUsedAsCa => {
            let text = "certificate is not authorized to sign other certificates";
            other(Refusal::Chain(text.to_owned()))
        }
        E::PathLenConstraintViolated => {
            other(Refusal::Chain("too many intermediates for path length constraint".to_owned()))
        }
        // The issuer only shares its name with a trusted CA, or the leaf is an untrusted CA. Go
        // reports both as an unknown authority.
        E::UnknownIssuer | E::InvalidSignatureForPublicKey | E::CaUsedAsEndEntity => {
            CertificateError::UnknownIssuer
        }
        E::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        E::CertNotValidForName(_) => CertificateError::NotValidForName,
        E::UnsupportedCriticalExtension => CertificateError::UnhandledCriticalExtension,
        E::BadDer | E::BadDerTime | E::TrailingData(_) => CertificateError::BadEncoding,
        E::UnsupportedSignatureAlgorithmContext(context) => {
            other(Refusal::Chain(signature_refusal(&context.signature_algorithm_id).to_owned()))
        }
        error => other(Refusal::Chain(error.to_string())),
    }
}

/// Returns Go's error text for an unsupported signature algorithm, given its AlgorithmIdentifier.
fn signature_refusal(algorithm: &[u8]) -> &'static str {
    let oid = Reader::new(algorithm).and_then(|mut fields| fields.expect(Tag::ObjectIdentifier));
    match oid.unwrap_or_default() {
        b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x04" => {
            "cannot verify signature: insecure algorithm MD5-RSA"
        }
        b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05" => {
            "cannot verify signature: insecure algorithm SHA1-RSA"
        }
        b"\x2a\x86\x48\xce\x3d\x04\x01" => "cannot verify signature: insecure algorithm ECDSA-SHA1",
        _ => "cannot verify signature: algorithm unimplemented",
    }
}

/// Wraps a reason for which rustls has no error variant.
pub(crate) fn other(refusal: Refusal) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(refusal)))
}

#[cfg(test)]
mod tests;
