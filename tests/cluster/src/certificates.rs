//! Generates the CAs and certificates of a cluster with mutual TLS.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};

/// A directory of PEM files.
#[derive(Clone, Debug)]
pub struct Certificates {
    directory: PathBuf,
}

/// The paths of a certificate and its key.
#[derive(Clone, Debug)]
pub struct Pair {
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl Certificates {
    /// Creates all files in `directory`, valid for these IP addresses and for `localhost`.
    pub fn make(directory: &Path, addresses: &[String]) -> Result<Certificates> {
        std::fs::create_dir_all(directory)?;
        let made = Certificates { directory: directory.to_owned() };
        made.create_ca("client", &["server", "user"], addresses)?;
        made.create_ca("peer", &["peer"], addresses)?;
        // No member trusts this CA.
        made.create_ca("stranger", &["stranger"], addresses)?;
        Ok(made)
    }

    fn create_ca(&self, name: &str, holders: &[&str], addresses: &[String]) -> Result<()> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, format!("{name}-ca"));
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        std::fs::write(self.ca(name), issuer.pem())?;
        for holder in holders {
            let mut names = vec!["localhost".to_owned()];
            names.extend_from_slice(addresses);
            let mut params = CertificateParams::new(names)?;
            params.distinguished_name.push(DnType::CommonName, *holder);
            params.extended_key_usages =
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            let key = KeyPair::generate()?;
            let pair = self.pair(holder);
            std::fs::write(pair.cert, params.signed_by(&key, &issuer)?.pem())?;
            std::fs::write(pair.key, key.serialize_pem())?;
        }
        Ok(())
    }

    /// Returns the path of the certificate of the `client` or `peer` CA.
    pub fn ca(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}-ca.crt"))
    }

    /// Returns the certificate of `server`, `peer`, `user` or `stranger`.
    pub fn pair(&self, holder: &str) -> Pair {
        let file = |end: &str| self.directory.join(format!("{holder}.{end}"));
        Pair { cert: file("crt"), key: file("key") }
    }

    /// Returns the TLS flags of a member.
    pub fn flags(&self) -> Vec<String> {
        let server = self.pair("server");
        let peer = self.pair("peer");
        vec![
            format!("--cert-file={}", server.cert.display()),
            format!("--key-file={}", server.key.display()),
            format!("--trusted-ca-file={}", self.ca("client").display()),
            "--client-cert-auth=true".into(),
            format!("--peer-cert-file={}", peer.cert.display()),
            format!("--peer-key-file={}", peer.key.display()),
            format!("--peer-trusted-ca-file={}", self.ca("peer").display()),
            "--peer-client-cert-auth=true".into(),
        ]
    }

    /// Returns a connector that trusts the client CA, and presents the certificate of `holder`, if
    /// any.
    pub fn connector(&self, holder: Option<&str>) -> Result<tls::Connector> {
        let key_pair = holder.map(|holder| {
            let pair = self.pair(holder);
            (pair.cert, pair.key)
        });
        let options = tls::ClientOptions {
            trusted_ca_file: Some(self.ca("client")),
            key_pair,
            protocols: vec!["h2"],
            ..tls::ClientOptions::default()
        };
        tls::Connector::new(options).context("read certificates")
    }
}
