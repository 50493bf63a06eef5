//! Certificates, private keys and revocation lists, read from files and verified in a handshake.
//!
//! The input edits one of a client's certificate chain, its key, the trusted CA and the revocation
//! list. An edited certificate is usually signed again, so that verification continues past its
//! signature.

mod tree;

use std::{fs, path::Path, sync::LazyLock, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SigningKey, date_time_ymd,
};
use tls::{Acceptor, ClientOptions, Connector, ServerOptions};
use tokio::{io::AsyncReadExt, net::UnixStream};

use self::tree::Node;
use crate::input::Input;

/// Every result of [`outcome`].
pub const OUTCOMES: &[&str] =
    &["accepted", "client-files-refused", "edit-accepted", "rejected", "server-files-refused"];

/// The positions of the files in [`Originals::files`].
const ROOT: usize = 0;
const INTERMEDIATE: usize = 1;
const LEAF: usize = 2;
const KEY: usize = 3;
const REVOKED: usize = 4;

/// The handshake runs in one thread and cannot stall, so no timeout should decide its result.
const TIMEOUT: Duration = Duration::from_secs(600);

struct Originals {
    files: [Node; 5],
    /// The keys that have signed the three certificates.
    signers: [KeyPair; 3],
}

static ORIGINALS: LazyLock<Originals> = LazyLock::new(|| originals().expect("valid parameters"));

/// Returns a fixed Ed25519 key in PKCS #8. Its signatures are deterministic, so an input always
/// repeats.
fn key_der(number: usize) -> Vec<u8> {
    let header = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    [&header[..], &[number as u8 + 1; 32]].concat()
}

fn key(number: usize) -> KeyPair {
    KeyPair::try_from(key_der(number)).expect("a valid key")
}

fn originals() -> Result<Originals, rcgen::Error> {
    let params = |number: usize, name: &str| {
        let mut params = CertificateParams::new(["localhost".to_owned(), "127.0.0.1".to_owned()])?;
        params.serial_number = Some((number as u64 + 1).into());
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        if number != LEAF {
            params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
            params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        }
        Ok::<_, rcgen::Error>(params)
    };
    let root = params(ROOT, "root")?;
    let intermediate = params(INTERMEDIATE, "intermediate")?;
    let by_root = Issuer::new(root.clone(), key(ROOT));
    let by_intermediate = Issuer::new(intermediate.clone(), key(INTERMEDIATE));
    let revoked = RevokedCertParams {
        serial_number: 7.into(),
        revocation_time: date_time_ymd(2021, 1, 1),
        reason_code: None,
        invalidity_date: None,
    };
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2021, 1, 1),
        next_update: date_time_ymd(2060, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![revoked],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let files = [
        Node::parse(root.self_signed(&key(ROOT))?.der()),
        Node::parse(intermediate.signed_by(&key(INTERMEDIATE), &by_root)?.der()),
        Node::parse(params(LEAF, "leaf")?.signed_by(&key(LEAF), &by_intermediate)?.der()),
        Node::parse(&key_der(LEAF)),
        Node::parse(list.signed_by(&by_root)?.der()),
    ];
    Ok(Originals { files, signers: [ROOT, ROOT, INTERMEDIATE].map(key) })
}

fn pem(label: &str, node: &Node) -> Vec<u8> {
    let text = STANDARD.encode(node.encode());
    format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n").into_bytes()
}

pub fn run(input: &[u8]) {
    outcome(input);
}

/// Runs an input, and returns how far it got.
pub fn outcome(input: &[u8]) -> &'static str {
    let mut input = Input::new(input);
    let Originals { files: originals, signers } = &*ORIGINALS;
    let mut files = originals.clone();
    let is_signed = !input.chance(4);
    let edited = input.pick(&[LEAF, LEAF, LEAF, INTERMEDIATE, ROOT, KEY, REVOKED]);
    let edits = input.pick(&[0, 1, 1, 1, 1, 1, 2, 3]);
    if let Some(signer) = signers.get(edited) {
        let [signed, _, signature] = &mut files[edited].children[..] else {
            unreachable!("a certificate has three parts")
        };
        (0..edits).for_each(|_| signed.edit(&mut input));
        if is_signed {
            signature.bytes =
                [vec![0], signer.sign(&signed.encode()).expect("a valid key")].concat();
        }
    } else {
        (0..edits).for_each(|_| files[edited].edit(&mut input));
    }
    let _ = tls::unsupported_key(&files[KEY].encode());

    let chain =
        |files: &[Node]| [LEAF, INTERMEDIATE].map(|at| pem("CERTIFICATE", &files[at])).concat();
    let revoked =
        if input.chance(2) { pem("X509 CRL", &files[REVOKED]) } else { files[REVOKED].encode() };
    let mut texts = [
        ("client.crt", chain(&files)),
        ("client.key", pem("PRIVATE KEY", &files[KEY])),
        ("client-ca.crt", pem("CERTIFICATE", &files[ROOT])),
        ("client.crl", revoked),
        ("server.crt", chain(originals)),
        ("server.key", pem("PRIVATE KEY", &originals[KEY])),
        ("server-ca.crt", pem("CERTIFICATE", &originals[ROOT])),
    ];
    let is_text_edited = files == *originals && input.chance(2);
    if is_text_edited {
        input.edits().apply(&mut texts[input.below(4)].1);
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    for (name, text) in texts {
        fs::write(dir.path().join(name), text).expect("a temporary file");
    }

    let result = connect(dir.path());
    let is_forged = !is_signed && [LEAF, INTERMEDIATE].contains(&edited) && files != *originals;
    assert!(!is_forged || result.is_err(), "a certificate with a wrong signature is accepted");
    if files == *originals && !is_text_edited {
        assert_eq!(result.as_deref(), Ok("leaf"));
        return "accepted";
    }
    result.map_or_else(|stage| stage, |_| "edit-accepted")
}

/// Loads the files and shakes hands over a socket pair. Returns the common name that the server
/// sees.
fn connect(dir: &Path) -> Result<String, &'static str> {
    let in_file = tls::common_name(&dir.join("client.crt"));
    let connector = Connector::new(ClientOptions {
        trusted_ca_file: Some(dir.join("server-ca.crt")),
        key_pair: Some((dir.join("client.crt"), dir.join("client.key"))),
        handshake_timeout: TIMEOUT,
        ..ClientOptions::default()
    });
    let connector = connector.map_err(|_| "client-files-refused")?;
    let acceptor = Acceptor::tls(ServerOptions {
        trusted_ca_file: Some(dir.join("client-ca.crt")),
        client_cert_auth: true,
        crl_file: Some(dir.join("client.crl")),
        handshake_timeout: TIMEOUT,
        ..ServerOptions::new(dir.join("server.crt"), dir.join("server.key"))
    });
    let acceptor = acceptor.map_err(|_| "server-files-refused")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let identity = runtime.expect("a runtime").block_on(async {
        let (near, far) = UnixStream::pair().expect("a socket pair");
        let client = async {
            if let Ok(mut stream) = connector.secure("localhost", near.into()).await {
                let _until_the_server_closes = stream.read(&mut [0]).await;
            }
        };
        let server = async { acceptor.accept(far).await.map(|(_, identity)| identity) };
        tokio::join!(client, server).1
    });
    let certificate =
        identity.map_err(|_| "rejected")?.certificate.expect("a certificate is required");
    assert_eq!(in_file.ok().as_ref(), Some(&certificate.common_name));
    Ok(certificate.common_name.clone())
}
