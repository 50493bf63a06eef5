//! What a handshake has shown of the other side by the time that it fails: rustls keeps no more than
//! its error, which also decides what the other side is told.

use std::{cell::RefCell, net::IpAddr, sync::Arc};

use rustls::{
    CertificateError,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};

use crate::x509::Certificate;

tokio::task_local! {
    /// Of the handshake that the task is in.
    static NOTES: RefCell<Notes>;
}

/// Notes of one handshake.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    /// The name that the client asked for.
    pub(crate) server_name: String,
    /// The names of a certificate that was refused although its chain is good.
    pub(crate) names: Option<CertificateNames>,
    /// Why the certificate was refused.
    pub(crate) refused: Option<CertificateError>,
}

/// What a certificate is made out to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateNames {
    /// Addresses.
    pub ip_addresses: Vec<IpAddr>,
    /// Names of hosts.
    pub dns_names: Vec<String>,
}

/// Shakes hands, and returns what was noted meanwhile.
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

/// Notes the names of a certificate that is about to be refused.
pub(crate) fn names(certificate: &Certificate<'_>) {
    let (ip_addresses, dns_names) =
        (certificate.ip_addresses.clone(), certificate.dns_names.clone());
    note(|notes| notes.names = Some(CertificateNames { ip_addresses, dns_names }));
}

/// Notes why a certificate is refused; returns the error that has rustls send the alert of `told`.
pub(crate) fn refused(why: CertificateError, told: CertificateError) -> CertificateError {
    let noted = note(|notes| notes.refused = Some(why.clone()));
    if noted { told } else { why }
}

/// Has one certificate for every name, and notes which was asked for.
#[derive(Debug)]
pub(crate) struct OneCertificate(pub(crate) Arc<CertifiedKey>);

impl ResolvesServerCert for OneCertificate {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = hello.server_name().unwrap_or_default().to_owned();
        note(|notes| notes.server_name = name);
        Some(self.0.clone())
    }
}
