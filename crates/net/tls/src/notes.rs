//! Collects details about the peer during a handshake, for the log. rustls returns only an error,
//! and since that error also selects the alert, it cannot always carry the real reason.

use std::{cell::RefCell, net::IpAddr, sync::Arc};

use rustls::{
    CertificateError,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};

use crate::x509::Certificate;

tokio::task_local! {
    /// The notes of the handshake that this task is performing.
    static NOTES: RefCell<Notes>;
}

#[derive(Debug, Default)]
pub(crate) struct Notes {
    /// The server name (SNI) that the client requested.
    pub(crate) server_name: String,
    /// The names in a certificate that was rejected despite a valid chain.
    pub(crate) names: Option<CertificateNames>,
    /// Why the certificate was rejected.
    pub(crate) refused: Option<CertificateError>,
}

/// The subject alternative names of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateNames {
    pub ip_addresses: Vec<IpAddr>,
    pub dns_names: Vec<String>,
}

/// Runs a handshake, and returns its result with the notes that it recorded.
pub(crate) async fn noting<F: Future>(handshake: F) -> (F::Output, Notes) {
    let noting = async {
        let result = handshake.await;
        (result, NOTES.with(RefCell::take))
    };
    NOTES.scope(RefCell::default(), noting).await
}

fn note(write: impl FnOnce(&mut Notes)) -> bool {
    NOTES.try_with(|notes| write(&mut notes.borrow_mut())).is_ok()
}

/// Records the names in a certificate that is about to be rejected.
pub(crate) fn names(certificate: &Certificate<'_>) {
    let ip_addresses = certificate.ip_addresses.clone();
    let dns_names = certificate.dns_names.clone();
    note(|notes| notes.names = Some(CertificateNames { ip_addresses, dns_names }));
}

/// Records why a certificate is rejected, and returns `alert`, the error that selects the alert to
/// send. Outside of [`noting`], it returns `why`.
pub(crate) fn refused(why: CertificateError, alert: CertificateError) -> CertificateError {
    let noted = note(|notes| notes.refused = Some(why.clone()));
    if noted { alert } else { why }
}

/// Presents the same certificate for every server name, and records the requested name.
#[derive(Debug)]
pub(crate) struct OneCertificate(pub(crate) Arc<CertifiedKey>);

impl ResolvesServerCert for OneCertificate {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = hello.server_name().unwrap_or_default().to_owned();
        note(|notes| notes.server_name = name);
        Some(self.0.clone())
    }
}
