//! Loads a certificate chain and its key from PEM files, like Go's `tls.X509KeyPair`. The first
//! certificate is the leaf. The key may be PKCS #1, PKCS #8 or SEC 1 regardless of its label, and
//! both may be in one file with other blocks.

use std::{path::Path, sync::Arc};

use rustls::{
    crypto::aws_lc_rs::sign::any_supported_type,
    pki_types::{
        CertificateDer, PrivateKeyDer,
        pem::{PemObject, SectionKind},
    },
    sign::{CertifiedKey, SigningKey},
};

use crate::{error::Error, key_limits::unsupported_key, pem, x509::Certificate};

/// Appears in the label of a password-protected key, or in a header in the legacy format.
const ENCRYPTED: &[u8] = b"ENCRYPTED";

pub(crate) fn load(cert_file: &Path, key_file: &Path) -> Result<CertifiedKey, Error> {
    let read = |path: &Path| std::fs::read(path).map_err(|error| Error::reading(path, &error));
    let cert_pem = read(cert_file)?;
    let chain = pem::certificates(&cert_pem, cert_file);
    parse(chain, &cert_pem, &read(key_file)?)
}

/// Pairs the chain that was decoded from `cert_pem` with its key, with Go's error texts.
fn parse(
    chain: Vec<CertificateDer<'static>>,
    cert_pem: &[u8],
    key_pem: &[u8],
) -> Result<CertifiedKey, Error> {
    let Some(first) = chain.first() else {
        let text = match labels(cert_pem).iter().any(|label| label.ends_with("PRIVATE KEY")) {
            true => {
                "tls: failed to find certificate PEM data in certificate input, but did find a \
                 private key; PEM inputs may have been switched"
            }
            false => "tls: failed to find any PEM data in certificate input",
        };
        return Err(Error::File(text.to_owned()));
    };

    let leaf =
        Certificate::parse(first).map_err(|why| Error::File(why.to_string()))?.key.info.to_vec();
    let key = parse_key(key_pem).map_err(Error::File)?;
    let matches = key.public_key().is_none_or(|public| public.as_ref() == leaf.as_slice());
    if !matches {
        return Err(Error::KeyMismatch);
    }
    Ok(CertifiedKey::new(chain, key))
}

/// Returns the label of each block in a PEM file.
pub(crate) fn labels(pem: &[u8]) -> Vec<&str> {
    let lines = pem.split(|byte| matches!(byte, b'\n' | b'\r'));
    let label = |line| {
        let line = std::str::from_utf8(line).ok()?.trim_end();
        line.strip_prefix("-----END ")?.strip_suffix("-----")
    };
    lines.filter_map(label).collect()
}

fn parse_key(pem: &[u8]) -> Result<Arc<dyn SigningKey>, String> {
    let is_key = |kind: SectionKind| {
        use SectionKind::{EcPrivateKey, PrivateKey, RsaPrivateKey};
        matches!(kind, EcPrivateKey | PrivateKey | RsaPrivateKey)
    };
    let mut sections = <(SectionKind, Vec<u8>)>::pem_slice_iter(pem).filter_map(Result::ok);
    let Some((_, der)) = sections.find(|(kind, _)| is_key(*kind)) else {
        let encrypted = pem.windows(ENCRYPTED.len()).any(|window| window == ENCRYPTED);
        return Err(match encrypted {
            true => {
                "tls: failed to parse private key: it is encrypted with a password; decrypt it \
                     with `openssl pkey -in KEY -out NEW`"
                    .to_owned()
            }
            false if labels(pem).contains(&"CERTIFICATE") => {
                "tls: found a certificate rather than a key in the PEM for the private key"
                    .to_owned()
            }
            false => "tls: failed to find any PEM data in key input".to_owned(),
        });
    };
    let failed = || match unsupported_key(&der) {
        Some(reason) => format!("tls: failed to parse private key: {reason}"),
        None => "tls: failed to parse private key".to_owned(),
    };
    let key = PrivateKeyDer::try_from(der.as_slice()).map_err(|_| failed())?;
    any_supported_type(&key).map_err(|_| failed())
}
