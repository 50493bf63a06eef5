//! Verifies that a certificate chains to a trusted CA, with the verdicts of Go 1.26's
//! `crypto/x509`. `tests/certificates` compares them with those of a real etcd.
//!
//! No library decides as Go does, and a wrapper cannot undo a library's rejection. `rustls-webpki`
//! rejects version 1 leaves, CAs as leaves, critical policy extensions and many names under
//! constraints. `pkix-path` parses with `x509-cert`, which rejects certificates that Go accepts,
//! and it normalizes names that Go compares byte for byte. AWS-LC's verifier follows OpenSSL, and
//! `aws-lc-rs` does not expose it. So the rules are here, `der` decodes, and AWS-LC checks keys and
//! signatures.

mod policies;

use std::time::Duration;

use go_text::quote::quote;
use rustls::{CertificateError, pki_types::UnixTime};

use crate::{
    error::Refusal,
    roots::Roots,
    x509::{Certificate, Purpose, constraints},
};

/// The most issuers that one search considers, as in Go. It bounds the signature checks that a
/// stranger can cause, and the depth of the recursion.
const CANDIDATES_MAX: usize = 100;

/// Verifies that `leaf` is among `roots`, or that some valid path leads from it to one of them.
pub(crate) fn verify(
    roots: &Roots,
    leaf: &Certificate<'_>,
    intermediates: &[Certificate<'_>],
    now: UnixTime,
    purpose: Purpose,
) -> Result<(), CertificateError> {
    let system = roots.is_system.then(Roots::read_system);
    let roots = system.as_deref().unwrap_or(roots);
    check_alone(leaf, now)?;
    if roots.contains(leaf.der) {
        return check_path(&[leaf], purpose);
    }
    let mut search = Search { roots, intermediates, now, purpose, candidates: 0, rejection: None };
    let found = search.complete(&[leaf]);
    found.map_err(|dead_end| search.rejection.unwrap_or(dead_end))
}

/// A depth-first search for a valid path. A path starts with the leaf.
struct Search<'a> {
    roots: &'a Roots,
    intermediates: &'a [Certificate<'a>],
    now: UnixTime,
    purpose: Purpose,
    candidates: usize,
    /// Why the first path that reached a trusted CA was rejected.
    rejection: Option<CertificateError>,
}

impl Search<'_> {
    /// Succeeds if `path` is the start of a valid path.
    fn complete(&mut self, path: &[&Certificate<'_>]) -> Result<(), CertificateError> {
        let child = path[path.len() - 1];
        let roots = self.roots.named(child.issuer);
        let trusted = issuers(child, &roots).into_iter().map(|ca| (ca, true));
        let presented = issuers(child, self.intermediates).into_iter().map(|ca| (ca, false));
        let mut failure = None;
        let mut hint = None;
        for (ca, is_trusted) in trusted.chain(presented) {
            self.candidates += 1;
            if self.candidates > CANDIDATES_MAX {
                return Err(invalid(
                    "signature check attempts limit reached while verifying certificate chain",
                ));
            }
            if closes_loop(ca, path) {
                continue;
            }
            if let Err(why) = child.check_signature_from(ca) {
                hint.get_or_insert_with(|| Refusal::NotIssuer(quote(why), quote(&ca.common_name)));
                continue;
            }
            match self.complete_through(path, ca, is_trusted) {
                Ok(()) => return Ok(()),
                Err(error) => failure = Some(error),
            }
        }
        Err(failure.or(hint.map(CertificateError::from)).unwrap_or(CertificateError::UnknownIssuer))
    }

    /// Continues `path` with a CA that has signed its last certificate.
    fn complete_through(
        &mut self,
        path: &[&Certificate<'_>],
        ca: &Certificate<'_>,
        is_trusted: bool,
    ) -> Result<(), CertificateError> {
        check_alone(ca, self.now)?;
        // Only a trusted CA may be older than version 3, which introduced this mark.
        if !is_trusted && !ca.is_ca {
            return Err(invalid("certificate is not authorized to sign other certificates"));
        }
        // Unlike RFC 5280, Go also counts self-issued intermediates.
        let below = path.len() - 1;
        if ca.path_length.is_some_and(|most| below > most) {
            return Err(invalid("too many intermediates for path length constraint"));
        }
        let mut longer: Vec<&Certificate<'_>> = path.to_vec();
        longer.push(ca);
        if !is_trusted {
            return self.complete(&longer);
        }
        check_path(&longer, self.purpose).inspect_err(|error| {
            self.rejection.get_or_insert_with(|| error.clone());
        })
    }
}

/// Returns the distinct certificates that have the name of the child's issuer. Key identifiers only
/// order them: those that match come first, and those that contradict come last.
fn issuers<'a>(child: &Certificate<'_>, pool: &'a [Certificate<'a>]) -> Vec<&'a Certificate<'a>> {
    let mut seen = std::collections::BTreeSet::new();
    let mut found: Vec<_> =
        pool.iter().filter(|ca| ca.subject == child.issuer && seen.insert(ca.der)).collect();
    let wanted = child.issuer_key_id;
    found.sort_by_key(|ca| (ca.key_id != wanted, !ca.key_id.is_empty() && !wanted.is_empty()));
    found
}

/// Returns whether `path` already has the CA's subject, key and alternative names. As in Go, the
/// comparison ends at a certificate of which only one of the two has alternative names.
fn closes_loop(ca: &Certificate<'_>, path: &[&Certificate<'_>]) -> bool {
    path.iter()
        .filter(|other| other.subject == ca.subject && other.key.info == ca.key.info)
        .take_while(|other| other.names_der.is_some() == ca.names_der.is_some())
        .any(|other| other.names_der == ca.names_der)
}

/// Applies the rules for every certificate of a path, including the trusted one.
fn check_alone(certificate: &Certificate<'_>, time: UnixTime) -> Result<(), CertificateError> {
    let now = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
    let at =
        |unix: i64| UnixTime::since_unix_epoch(Duration::from_secs(unix.max(0).unsigned_abs()));
    if certificate.has_unknown_critical {
        Err(CertificateError::UnhandledCriticalExtension)
    } else if now < certificate.not_before {
        Err(CertificateError::NotValidYetContext { time, not_before: at(certificate.not_before) })
    } else if now > certificate.not_after {
        Err(CertificateError::ExpiredContext { time, not_after: at(certificate.not_after) })
    } else {
        Ok(())
    }
}

/// Applies the rules that concern a whole path.
fn check_path(path: &[&Certificate<'_>], purpose: Purpose) -> Result<(), CertificateError> {
    if !policies::are_satisfied(path) {
        return Err(invalid("no valid chains built: 1 candidate chains with invalid policies"));
    }
    if !path.iter().all(|certificate| certificate.serves(purpose)) {
        return Err(CertificateError::InvalidPurpose);
    }
    constraints::check(path).map_err(|why| {
        let text = "a root or intermediate certificate is not authorized to sign for this name";
        invalid(&format!("{text}: {why}"))
    })
}

pub(crate) fn invalid(why: &str) -> CertificateError {
    Refusal::Chain(why.to_owned()).into()
}

#[cfg(test)]
mod tests;
