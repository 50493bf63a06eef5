//! Tests of reloading changed files, and of invalid files at startup.

use std::fs;

use super::{
    ca::{Ca, Leaf, Pair},
    pair::{client, exchange, listen, server, strict_server},
};
use crate::{Acceptor, ClientOptions, Connector, Scheme, ServerOptions, Stream, self_signed};

async fn open(options: ClientOptions, port: u16) -> Result<Stream, String> {
    let connector = Connector::new(options).unwrap();
    open_with(&connector, port).await
}

async fn open_with(connector: &Connector, port: u16) -> Result<Stream, String> {
    let opened = connector.connect(Scheme::Tls, "127.0.0.1", port).await;
    let mut stream = opened.map_err(|error| error.to_string())?;
    exchange(&mut stream).await.map_err(|error| error.to_string())?;
    Ok(stream)
}

/// Overwrites the files of `old` with those of `new`.
fn replace(old: &Pair, new: &Pair) {
    fs::copy(&new.cert, &old.cert).unwrap();
    fs::copy(&new.key, &old.key).unwrap();
}

#[tokio::test]
async fn certificates_are_reloaded_without_closing_connections() {
    let first = Ca::new("first");
    let second = Ca::new("second");
    let pair = first.issue(&Leaf::default());
    let port = listen(Acceptor::tls(server(&pair)).unwrap()).await;
    let mut old = open(client(&first, None), port).await.unwrap();
    assert!(open(client(&second, None), port).await.is_err());

    replace(&pair, &second.issue(&Leaf::default()));
    open(client(&second, None), port).await.unwrap();
    assert!(open(client(&first, None), port).await.is_err());

    // A mismatched, invalid or missing certificate leaves the previous one in use.
    fs::write(&pair.cert, &second.pem).unwrap();
    open(client(&second, None), port).await.unwrap();
    fs::write(&pair.cert, "in the making").unwrap();
    open(client(&second, None), port).await.unwrap();
    fs::remove_file(&pair.cert).unwrap();
    open(client(&second, None), port).await.unwrap();

    replace(&pair, &first.issue(&Leaf::default()));
    open(client(&first, None), port).await.unwrap();
    exchange(&mut old).await.unwrap();
}

#[tokio::test]
async fn cas_are_reloaded_without_closing_connections() {
    let first = Ca::new("first");
    let second = Ca::new("second");
    let options = strict_server(&first);
    let file = options.trusted_ca_file.clone().unwrap();
    let port = listen(Acceptor::tls(options).unwrap()).await;
    let one = first.issue(&Leaf::named("one"));
    let two = second.issue(&Leaf::named("two"));
    let one = client(&first, Some(&one));
    let two = client(&first, Some(&two));
    // The clients need their own copy of the CA file, because the server's is about to change.
    let trusted_ca_file = Some(first.write("of-clients.crt", first.pem.as_bytes()));
    let one = ClientOptions { trusted_ca_file: trusted_ca_file.clone(), ..one };
    let two = ClientOptions { trusted_ca_file, ..two };

    let mut old = open(one.clone(), port).await.unwrap();
    assert!(open(two.clone(), port).await.is_err());
    fs::write(&file, format!("{}{}", first.pem, second.pem)).unwrap();
    open(one.clone(), port).await.unwrap();
    open(two.clone(), port).await.unwrap();
    fs::write(&file, &second.pem).unwrap();
    assert!(open(one.clone(), port).await.is_err());
    open(two.clone(), port).await.unwrap();
    for broken in ["", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"] {
        fs::write(&file, broken).unwrap();
        open(two.clone(), port).await.unwrap();
        assert!(open(one.clone(), port).await.is_err());
    }
    exchange(&mut old).await.unwrap();
}

#[tokio::test]
async fn revocations_are_reloaded_and_close_connections() {
    let ca = Ca::new("ca");
    let crl_file = ca.revocations(&[]);
    let options = ServerOptions { crl_file: Some(crl_file.clone()), ..strict_server(&ca) };
    let acceptor = Acceptor::tls(options).unwrap();
    let port = listen(acceptor.clone()).await;
    let pair = ca.issue(&Leaf { serial: 99, ..Leaf::named("bob") });
    let options = client(&ca, Some(&pair));
    let connector = Connector::new(options).unwrap();
    let mut old = open_with(&connector, port).await.unwrap();
    ca.revocations(&[98, 99]);
    assert!(open_with(&connector, port).await.is_err());
    fs::write(&crl_file, "broken").unwrap();
    assert!(open_with(&connector, port).await.is_err());
    ca.revocations(&[98]);
    open_with(&connector, port).await.unwrap();
    exchange(&mut old).await.unwrap();

    ca.revocations(&[99]);
    tokio::select! {
        () = acceptor.enforce_revocations() => panic!("the listener has a list"),
        read = tokio::io::AsyncReadExt::read_u8(&mut old) => assert!(read.is_err()),
    }
}

#[tokio::test]
async fn clients_reload_their_files() {
    let first = Ca::new("first");
    let second = Ca::new("second");
    let port = listen(Acceptor::tls(strict_server(&first)).unwrap()).await;
    let pair = second.issue(&Leaf::named("alice"));
    let trusted = second.write("trusted.crt", second.pem.as_bytes());
    let trusted_ca_file = Some(trusted.clone());
    let options = ClientOptions { trusted_ca_file, ..client(&second, Some(&pair)) };
    let connector = Connector::new(options).unwrap();
    assert!(open_with(&connector, port).await.is_err());
    fs::write(&trusted, &first.pem).unwrap();
    assert!(open_with(&connector, port).await.is_err());
    replace(&pair, &first.issue(&Leaf::named("alice")));
    open_with(&connector, port).await.unwrap();
}

#[test]
fn invalid_files_are_rejected_at_startup() {
    let ca = Ca::new("ca");
    let one = ca.issue(&Leaf::default());
    let two = ca.issue(&Leaf::default());
    let error = |options: ServerOptions| Acceptor::tls(options).err().unwrap().to_string();
    let missing = std::path::PathBuf::from("/nowhere/x");
    let text = ca.write("text", b"no certificate");
    let garbage = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n";
    let garbage = ca.write("garbage.key", garbage.as_bytes());
    let switched = "tls: failed to find certificate PEM data in certificate input, but did find a \
                    private key; PEM inputs may have been switched";
    let not_a_key = "tls: found a certificate rather than a key in the PEM for the private key";
    for (cert, key, expected) in [
        (&missing, &one.key, "open /nowhere/x: no such file or directory"),
        (&text, &one.key, "tls: failed to find any PEM data in certificate input"),
        (&one.cert, &text, "tls: failed to find any PEM data in key input"),
        (&one.key, &one.key, switched),
        (&one.cert, &one.cert, not_a_key),
        (&one.cert, &two.key, "tls: private key does not match public key"),
        (&one.cert, &garbage, "tls: failed to parse private key"),
    ] {
        assert_eq!(error(ServerOptions::new(cert, key)), expected);
    }
    // Both formats of a password-protected key.
    for (label, header) in [
        ("ENCRYPTED PRIVATE KEY", ""),
        ("RSA PRIVATE KEY", "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\n"),
    ] {
        let pem = format!("-----BEGIN {label}-----\n{header}AAAA\n-----END {label}-----\n");
        let key_file = ca.write("encrypted.key", pem.as_bytes());
        let error = error(ServerOptions { key_file, ..server(&one) });
        assert!(error.contains("it is encrypted with a password"), "{error}");
    }
    assert_eq!(
        error(ServerOptions { trusted_ca_file: Some(missing), ..server(&one) }),
        "open /nowhere/x: no such file or directory"
    );
    let expected = format!("x509: malformed crl in {}", text.display());
    assert_eq!(error(ServerOptions { crl_file: Some(text.clone()), ..server(&one) }), expected);
    let of_key = error(ServerOptions { trusted_ca_file: Some(one.key.clone()), ..server(&one) });
    assert!(of_key.starts_with("x509: no certificate in "), "{of_key}");
    // As in etcd, an empty CA file is accepted, although no client can then connect.
    assert!(Acceptor::tls(ServerOptions { trusted_ca_file: Some(text), ..server(&one) }).is_ok());
}

#[tokio::test]
async fn a_malformed_ca_is_named_or_skipped() {
    const MALFORMED: &str = "-----BEGIN CERTIFICATE-----\nMAAA\n-----END CERTIFICATE-----\n";
    let ca = Ca::new("ca");
    let trusting = |pem: &str| ClientOptions {
        trusted_ca_file: Some(ca.write("bundle.crt", pem.as_bytes())),
        ..ClientOptions::default()
    };
    assert!(Connector::skipping_malformed_cas(trusting(MALFORMED)).is_err());

    let options = trusting(&format!("{}{MALFORMED}{}", Ca::new("other").pem, ca.pem));
    let error = Connector::new(options.clone()).err().unwrap().to_string();
    assert!(error.contains("trailing data; reissue or remove certificate 2 "), "{error}");
    let port = listen(Acceptor::tls(server(&ca.issue(&Leaf::default()))).unwrap()).await;
    open_with(&Connector::skipping_malformed_cas(options).unwrap(), port).await.unwrap();
}

#[test]
fn a_revocation_list_in_a_ca_file_is_refused_instead_of_ignored() {
    let ca = Ca::new("ca");
    let pem = format!("{}{}", ca.pem, include_str!("../../testdata/revoked.crl.pem"));
    let trusted_ca_file = Some(ca.write("bundle.crt", pem.as_bytes()));
    let options = ServerOptions { trusted_ca_file, ..server(&ca.issue(&Leaf::default())) };
    let error = Acceptor::tls(options).err().unwrap().to_string();
    assert!(error.contains("holds a revocation list"), "{error}");
}

#[tokio::test]
async fn self_signed_certificates_are_made_once() {
    let dir = tempfile::TempDir::new().unwrap();
    let path = dir.path().join("fixtures/client");
    let hosts = ["localhost".to_owned(), "127.0.0.1".to_owned(), String::new()];
    let files = self_signed::open(&path, &hosts, 1).unwrap();
    let made = fs::read(&files.cert).unwrap();
    assert_eq!(self_signed::open(&path, &[], 5).unwrap(), files);
    assert_eq!(fs::read(&files.cert).unwrap(), made);
    use std::os::unix::fs::PermissionsExt;
    assert_eq!(fs::metadata(&files.key).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
    assert_eq!(
        self_signed::open(&path, &hosts, 0).unwrap_err().to_string(),
        "selfSignedCertValidity is invalid,it should be greater than 0"
    );
    // The longest validity does not overflow.
    self_signed::open(&dir.path().join("long"), &hosts, u64::MAX).unwrap();

    let pair = Pair { cert: files.cert.clone(), key: files.key };
    let port = listen(Acceptor::tls(server(&pair)).unwrap()).await;
    let insecure = ClientOptions { insecure_skip_verify: true, ..ClientOptions::default() };
    open(insecure, port).await.unwrap();
    // As in etcd, the certificate can serve as its own CA.
    let trusting = ClientOptions { trusted_ca_file: Some(files.cert), ..ClientOptions::default() };
    open(trusting, port).await.unwrap();
}
