//! Keys and certificates of unusual types and sizes (`testdata/keys/make.sh`): each one either
//! works or is refused with the reason.

use std::fs;

use rustls::{
    DigitallySignedStruct, SignatureScheme, client::danger::ServerCertVerifier as _,
    internal::msgs::codec::Codec as _,
};

use super::{
    ca::{Ca, testdata, testdata_pair},
    pair::{connect, mutual, server},
};
use crate::{check_key_pair, key_pair, verifier::ServerVerifier};

#[tokio::test]
async fn unusual_keys_work_for_servers_and_clients() {
    for name in [
        "ec-no-public-sec1",
        "ec-no-public-pkcs8",
        "rsa-3000",
        "rsa-8192",
        "rsa-exponent-3",
        "ml-dsa-seed",
        "ml-dsa-both",
    ] {
        let pair = testdata_pair(&format!("keys/{name}"));
        check_key_pair(&pair.cert, &pair.key).unwrap_or_else(|error| panic!("{name}: {error}"));
        let (server, client) = mutual(&pair, pair.cert.clone());
        assert_eq!(connect(server, client).await.identity().common_name(), Some(name));
    }
}

#[test]
fn a_handshake_signature_must_fit_the_message_and_the_tls_version() {
    for (name, scheme, in_tls12_and_13) in [
        ("keys/rsa-3000", SignatureScheme::RSA_PSS_SHA256, [true, true]),
        ("keys/rsa-3000", SignatureScheme::RSA_PKCS1_SHA256, [true, false]),
        ("keys/ml-dsa-seed", SignatureScheme::ML_DSA_44, [false, true]),
    ] {
        let files = testdata_pair(name);
        let pair = key_pair::load(&files.cert, &files.key).unwrap();
        let signature = pair.key.choose_scheme(&[scheme]).unwrap().sign(b"signed").unwrap();
        let length = u16::try_from(signature.len()).unwrap();
        let encoded = [scheme.get_encoding(), length.get_encoding(), signature].concat();
        let signed = DigitallySignedStruct::read_bytes(&encoded).unwrap();
        let verifier = ServerVerifier::Unverified;
        let cert = &pair.cert[0];
        let verdicts = |message: &[u8]| {
            [
                verifier.verify_tls12_signature(message, cert, &signed).is_ok(),
                verifier.verify_tls13_signature(message, cert, &signed).is_ok(),
            ]
        };
        assert_eq!(verdicts(b"signed"), in_tls12_and_13, "{scheme:?}");
        assert_eq!(verdicts(b"other"), [false; 2], "{scheme:?}");
    }
}

#[test]
fn a_key_that_is_refused_has_its_limit_named() {
    for (name, reason) in [
        ("rsa-1024", "the RSA key has 1024 bits; 2048 to 8192 bits are supported"),
        ("rsa-three-primes", "RSA keys with more than two primes are not supported"),
        ("rsa-pss", "keys restricted to RSA-PSS are not supported"),
        ("p224", "the key's elliptic curve is not supported"),
        ("secp256k1", "the key's elliptic curve is not supported"),
        ("ed448", "the key's algorithm is not supported"),
    ] {
        let key = testdata(&format!("keys/{name}.key"));
        let error = check_key_pair(&testdata("ec-server.crt"), &key).unwrap_err().to_string();
        let expected = format!("tls: failed to parse private key: {reason}");
        assert!(error.starts_with(&expected), "{name}: {error}");
    }
}

#[tokio::test]
async fn a_signature_with_sha1_is_refused_by_name() {
    let (_, client) = mutual(&testdata_pair("keys/sha1"), testdata("keys/rsa-3000.crt"));
    let outcome = connect(server(&testdata_pair("keys/sha1")), client).await;
    let error = outcome.opened.unwrap_err();
    assert!(error.contains("cannot verify signature: insecure algorithm SHA1-RSA"), "{error}");
}

#[tokio::test]
async fn a_ca_file_may_use_the_other_labels_of_openssl() {
    let pair = testdata_pair("keys/rsa-3000");
    let directory = Ca::new("unused");
    for label in ["TRUSTED CERTIFICATE", "X509 CERTIFICATE"] {
        let pem = fs::read_to_string(&pair.cert).unwrap().replace("CERTIFICATE", label);
        let (server, client) = mutual(&pair, directory.write("ca.crt", pem.as_bytes()));
        assert_eq!(connect(server, client).await.identity().common_name(), Some("rsa-3000"));
    }
}
