//! Tests that a rejected certificate causes the same alerts and log details as in Go, since
//! operators' runbooks refer to them.

use rcgen::ExtendedKeyUsagePurpose as Usage;

use super::{
    ca::{Ca, Leaf},
    pair::{client, connect, connect_to, server, strict_server},
};
use crate::{Allowed, CertificateNames, ClientOptions, Policy, Rejected, ServerOptions};

/// Returns whether an error ends with the name of this alert, ignoring case and spaces.
fn is_alert(error: &str, alert: &str) -> bool {
    // The alert is formatted by this crate during the handshake, and by rustls in a later read.
    let words: String = error.split(' ').flat_map(|word| word.chars()).collect();
    words.to_lowercase().ends_with(alert)
}

#[tokio::test]
async fn clients_get_the_alerts_of_go() {
    let ca = Ca::new("ca");
    let other = Ca::new("other");
    let stranger = other.issue(&Leaf::named("a"));
    let late = ca.issue(&Leaf { years: (2000, 2001), ..Leaf::named("late") });
    let other_use = ca.issue(&Leaf { usages: vec![Usage::ServerAuth], ..Leaf::named("use") });
    let good = ca.issue(&Leaf { serial: 5, ..Leaf::named("good") });
    let revoked = ServerOptions { crl_file: Some(ca.revocations(&[5])), ..strict_server(&ca) };
    let strict = || strict_server(&ca);
    let hosts = Allowed::Hosts(vec!["nobody.example".to_owned()]);
    let names = Allowed::CommonNames(vec!["nobody".to_owned()]);
    for (server, pair, alert) in [
        (ServerOptions { allowed: hosts, ..strict() }, &good, "badcertificate"),
        (ServerOptions { allowed: names, ..strict() }, &good, "badcertificate"),
        (revoked, &good, "badcertificate"),
        (strict(), &other_use, "badcertificate"),
        (strict(), &late, "expired"),
        (strict(), &stranger, "unknownca"),
    ] {
        let outcome = connect(server, client(&ca, Some(pair))).await;
        let error = outcome.opened.unwrap_err();
        assert!(is_alert(&error, alert), "{alert}: {error}");
    }
}

#[tokio::test]
async fn servers_get_bad_certificate_for_any_verification_failure() {
    let ca = Ca::new("ca");
    let old = Policy::new(&[], "", "TLS1.2").unwrap();
    for leaf in [Leaf { years: (2000, 2001), ..Leaf::default() }, Leaf::named("elsewhere")] {
        let leaf = Leaf { names: if leaf.years.0 == 2000 { &["127.0.0.1"] } else { &[] }, ..leaf };
        let own = ca.issue(&leaf);
        let options = ClientOptions { policy: old.clone(), ..client(&ca, None) };
        let outcome = connect(server(&own), options).await;
        let rejected = outcome.accepted.unwrap_err().to_string();
        assert_eq!(rejected, "remote error: tls: bad certificate");
    }
}

#[tokio::test]
async fn a_host_name_mismatch_lists_the_valid_names() {
    let ca = Ca::new("ca");
    let many: &'static [&'static str] =
        (0..100).map(|n| &*format!("n{n}.example").leak()).collect::<Vec<_>>().leak();
    let legacy = "certificate relies on legacy Common Name field, use SANs instead";
    // The expected texts are those that etcdctl 3.7.1 prints for the same certificates.
    for (common_name, names, host, expected) in [
        (
            "a",
            &["127.0.0.1", "::1"][..],
            "localhost",
            "certificate is not valid for any names, but wanted to match localhost",
        ),
        (
            "a",
            &["b.example", "*.c.example"],
            "localhost",
            "certificate is valid for b.example, *.c.example, not localhost",
        ),
        (
            "a",
            &["b.example"],
            "127.0.0.1",
            "cannot validate certificate for 127.0.0.1 because it doesn't contain any IP SANs",
        ),
        (
            "a",
            &["10.0.0.1", "::1", "b.example"],
            "127.0.0.1",
            "certificate is valid for 10.0.0.1, ::1, not 127.0.0.1",
        ),
        ("a", many, "localhost", "certificate is valid for 100 names, but none matched localhost"),
        ("localhost", &[], "localhost", legacy),
    ] {
        let own = ca.issue(&Leaf { common_name, names, ..Leaf::default() });
        let outcome = connect_to(host, server(&own), client(&ca, None)).await;
        let error = outcome.opened.unwrap_err();
        let expected = format!("tls: failed to verify certificate: x509: {expected}");
        assert!(error.ends_with(&expected), "{error}");
    }
}

#[tokio::test]
async fn a_rejection_has_the_certificate_names_only_if_the_chain_is_valid() {
    let ca = Ca::new("ca");
    let names = &["a.example", "10.0.0.1", "b.example"];
    let leaf = Leaf { names, ..Leaf::default() };
    let refused = async |server: ServerOptions, of: &Ca| -> Rejected {
        let pair = of.issue(&leaf);
        connect_to("localhost", server, client(&ca, Some(&pair))).await.accepted.unwrap_err()
    };
    let own = ca.issue(&Leaf { names: &["localhost"], ..Leaf::default() });
    let strict = || ServerOptions { trusted_ca_file: Some(ca.file()), ..server(&own) };
    let shown = Some(CertificateNames {
        ip_addresses: vec!["10.0.0.1".parse().unwrap()],
        dns_names: vec!["a.example".to_owned(), "b.example".to_owned()],
    });
    let not_allowed = Allowed::Hosts(vec!["nobody.example".to_owned()]);
    for server in [
        ServerOptions { allowed: not_allowed, ..strict() },
        ServerOptions { check_remote_address: true, ..strict() },
    ] {
        let rejected = refused(server, &ca).await;
        assert_eq!((&rejected.names, rejected.server_name.as_str()), (&shown, "localhost"));
    }
    let rejected = refused(strict(), &Ca::new("stranger")).await;
    assert_eq!((rejected.names, rejected.server_name.as_str()), (None, "localhost"));
}

#[tokio::test]
async fn a_server_name_with_a_port_is_refused_with_the_remedy() {
    use tokio::io::AsyncWriteExt as _;

    // rustls sends no invalid name, so a valid one of the same length is replaced in its hello.
    let config = rustls::ClientConfig::builder_with_provider(crate::Policy::default().provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    let name = "localhost-2379".try_into().unwrap();
    let mut hello = Vec::new();
    rustls::ClientConnection::new(config.into(), name).unwrap().write_tls(&mut hello).unwrap();
    let at = hello.windows(10).position(|window| window == b"localhost-").unwrap();
    hello[at + 9] = b':';

    let (mut near, far) = tokio::net::UnixStream::pair().unwrap();
    near.write_all(&hello).await.unwrap();
    near.shutdown().await.unwrap();
    let ca = Ca::new("ca");
    let acceptor = crate::Acceptor::tls(super::pair::server_of(&ca)).unwrap();
    let refusal = acceptor.accept(far).await.unwrap_err().to_string();
    assert!(refusal.contains("send a host name without a port"), "{refusal}");
}
