//! Tests which errors raise a finding, and which side its remedy names.

use super::{super::Visit, *};

/// An error's code and text.
type Coded<'a> = (Code, &'a str);

const NONE: Coded<'_> = (Code::Unspecified, "");
const KEY_USAGE: Coded<'_> =
    (Code::CallerKeyUsage, "x509: certificate specifies an incompatible key usage");

/// Returns the response of `m1` alone, with its error in calling `m2` and one failed handshake.
fn visits(outbound: Coded<'_>, (address, inbound): (&str, Coded<'_>)) -> Visits {
    let member = |id| Member {
        id,
        name: format!("m{id}"),
        peer_urls: vec![format!("https://10.0.0.{id}:2380")],
        ..Member::default()
    };
    let error = |peer, (code, error): Coded<'_>| PeerError {
        peer,
        code: code.into(),
        is_inbound: peer == 0,
        address: address.to_owned(),
        error: error.to_owned(),
        ..PeerError::default()
    };

    let mut visit = Visit { id: 1, ..Visit::default() };
    visit.inspection.members = (1..=3).map(member).collect();
    visit.inspection.peer_errors = vec![error(2, outbound), error(0, inbound)];
    visit.inspection.peer_errors.retain(|it| !it.error.is_empty());
    Visits { responded: vec![visit], ..Visits::default() }
}

#[test]
fn a_remedy_names_the_side_that_the_code_is_about() {
    for (code, expected) in [
        (Code::ListenerKeyUsage, "reissue --peer-cert-file of m2"),
        (Code::ListenerUnknownCa, "--peer-trusted-ca-file of m1"),
        (Code::CallerUnknownCa, "--peer-trusted-ca-file of m2"),
        (Code::CallerExpired, "--peer-client-cert-file) of m1"),
        (Code::Rejected, "the log of m2"),
        (Code::Unresolved, "the host of m1"),
    ] {
        let kept = visits((code, "any words"), ("", NONE));

        let mut checked = visits(NONE, ("", NONE));
        let link = Link { target: 2, error: "any words".to_owned(), code: code.into() };
        checked.responded[0].inspection.links.push(link);
        checked.responded.push(Visit { id: 2, ..Visit::default() });

        for found in [findings(&kept), findings(&checked)] {
            assert!(found[0].problem.contains("any words"), "{found:?}");
            assert!(found[0].remedy.contains(expected), "{found:?}");
        }
    }
}

#[test]
fn a_code_of_a_later_release_proves_no_cause() {
    let mut visits = visits((Code::OtherCluster, "cluster ID mismatch"), ("", NONE));
    assert!(is_foreign(&visits, &visits.members()[1]));
    visits.responded[0].inspection.peer_errors[0].code = 1000;
    assert!(!is_foreign(&visits, &visits.members()[1]));
}

#[test]
fn a_member_that_may_be_down_gets_its_error_but_no_finding() {
    for (code, text) in [(Code::Refused, "connection refused"), (Code::Other, "i/o timeout")] {
        let visits = visits((code, &format!("{text}\x1b")), ("", NONE));
        let member = &visits.members()[1];
        assert!(findings(&visits).is_empty() && !is_running(&visits, member));
        assert!(error(&visits, member).unwrap().contains(&format!("{text}\\x1b")));
    }
}

#[test]
fn a_failed_handshake_only_adds_to_the_error_of_a_member() {
    assert!(findings(&visits(NONE, ("10.0.0.2", KEY_USAGE))).is_empty());

    let rejected = (Code::Rejected, "fatal alert: BadCertificate");
    let line = |inbound| findings(&visits(rejected, inbound))[0].line();
    assert!(line(("10.0.0.2", KEY_USAGE)).contains("of m2 (2) with the extended key usages"));
    assert!(!line(("10.0.0.3", KEY_USAGE)).contains("key usage"));

    let scanner = (Code::Other, "tls: client didn't provide a certificate");
    assert!(!line(("10.0.0.2", scanner)).contains("provide"));

    let unknown_host = line(("10.9.9.9", KEY_USAGE));
    assert!(unknown_host.contains("a member connects from 10.9.9.9"), "{unknown_host}");
}
