//! Tests with certificates that OpenSSL and etcd generated (`testdata/README.md`).

use super::{
    ca::{Ca, Leaf, Pair, testdata, testdata_pair},
    pair::{connect, connect_to, mutual, server},
};
use crate::{ClientOptions, Policy, ServerOptions};

fn presenting(pair: &Pair) -> ClientOptions {
    mutual(pair, testdata("bundle.crt")).1
}

fn verifying(pair: &Pair) -> ServerOptions {
    mutual(pair, testdata("bundle.crt")).0
}

#[tokio::test]
async fn every_kind_of_key_serves_and_connects() {
    let clients = [
        ("kubeadm-client", "kube-apiserver-etcd-client"),
        ("kubeadm-server", "node1"),
        ("pkcs8-client", "pkcs8"),
        ("p384-client", "p384"),
        ("sha512-client", "sha512"),
        ("ed25519-client", "ed25519"),
        ("p521-server", "p521-server"),
        ("v1-client", "old"),
    ];
    for version in ["TLS1.2", "TLS1.3"] {
        let policy = Policy::new(&[], "", version).unwrap();
        for own in ["kubeadm-server", "ec-server", "p521-server"] {
            for (name, common_name) in clients {
                let client = presenting(&testdata_pair(name));
                let client = ClientOptions { policy: policy.clone(), ..client };
                let outcome = connect(verifying(&testdata_pair(own)), client).await;
                let identity = outcome.identity();
                assert_eq!(identity.common_name(), Some(common_name), "{own} {version}");
            }
        }
    }
}

#[tokio::test]
async fn one_file_may_hold_key_and_certificate() {
    let pair = Pair { cert: testdata("combined.pem"), key: testdata("combined.pem") };
    connect(verifying(&pair), presenting(&testdata_pair("pkcs8-client"))).await.identity();
}

#[tokio::test]
async fn lists_of_openssl_are_read_in_both_forms() {
    for file in ["revoked.crl", "revoked.crl.pem"] {
        let options = |name| ServerOptions {
            crl_file: Some(testdata(file)),
            ..verifying(&testdata_pair(name))
        };
        let own = "kubeadm-server";
        let refusal = connect(options(own), presenting(&testdata_pair("kubeadm-client"))).await;
        assert_eq!(refusal.refusal(), "transport: certificate serial 1005 revoked");
        connect(options(own), presenting(&testdata_pair("v1-client"))).await.identity();
    }
}

#[tokio::test]
async fn a_pair_that_etcd_made_is_used_again() {
    let pair = testdata_pair("etcd-auto");
    let insecure = ClientOptions { insecure_skip_verify: true, ..ClientOptions::default() };
    connect(server(&pair), insecure).await.identity();
}

#[tokio::test]
async fn a_server_of_version_1_has_no_name_to_check() {
    let outcome = connect_to(
        "localhost",
        server(&testdata_pair("v1-client")),
        presenting(&testdata_pair("v1-client")),
    );
    assert!(outcome.await.opened.is_err());
}

#[tokio::test]
async fn a_certificate_from_a_ca_with_the_same_name_is_rejected() {
    // The CA has the same name but a different key, so both webpki and the fallback must reject it.
    let impostor = Ca::new("etcd-ca");
    let pair = impostor.issue(&Leaf::named("old"));
    let refusal =
        connect(verifying(&testdata_pair("ec-server")), presenting(&pair)).await.refusal();
    assert!(refusal.starts_with("tls: failed to verify certificate: "), "{refusal}");
}
