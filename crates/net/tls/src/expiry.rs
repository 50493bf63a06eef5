//! The ends of the certificates in use: own ones, those of authorities, and those that clients show.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use parking_lot::Mutex;
use rustls::sign::CertifiedKey;
use tokio::time::Instant;

use crate::{chain::Roots, identity::VerifiedCertificate, reload::Part, x509::Certificate};

const DAY: i64 = 24 * 60 * 60;
/// The end of a certificate is near this long before, but not before the last third of its life, when
/// tools renew those that live for days.
const SOON: i64 = 30 * DAY;
/// It is urgent this long before, but not before the last tenth.
const URGENT: i64 = 7 * DAY;
/// Certificates of clients that are remembered, those that end first: each becomes a series of metrics.
const CLIENTS_MAX: usize = 64;
/// A client's certificate is forgotten after this long without a connection: it was replaced.
const CLIENT_MEMORY: Duration = Duration::from_secs(60 * 60);

/// The part that a certificate plays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// This side shows it.
    Own,
    /// This side trusts it.
    Authority,
    /// A client has shown it.
    Client,
}

/// How near the end of a certificate is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Far.
    Fine,
    /// Within 30 days.
    Soon,
    /// Within 7 days.
    Urgent,
    /// Past.
    Expired,
}

/// A certificate and its end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// Its part.
    pub kind: Kind,
    /// The file that it was read from; empty for a client's.
    pub file: String,
    /// The common name of its subject, which may be empty.
    pub common_name: String,
    /// Its end, in unix seconds.
    pub not_after: i64,
    not_before: i64,
}

impl Expiry {
    /// Reads the dates of a certificate; `None` if it is malformed.
    pub(crate) fn read(kind: Kind, file: &Path, der: &[u8]) -> Option<Expiry> {
        let certificate = Certificate::parse(der).ok()?;
        Some(Expiry {
            kind,
            file: file.to_string_lossy().into_owned(),
            common_name: certificate.common_name().unwrap_or_default(),
            not_after: certificate.not_after,
            not_before: certificate.not_before,
        })
    }

    /// Returns the whole days left at `now`, in unix seconds; negative after the end.
    pub fn days_left(&self, now: i64) -> i64 {
        (self.not_after - now).div_euclid(DAY)
    }

    /// Says how near the end is at `now`.
    pub fn urgency(&self, now: i64) -> Urgency {
        let life = self.not_after - self.not_before;
        match self.not_after - now {
            ..0 => Urgency::Expired,
            left if left < URGENT.min(life / 10) => Urgency::Urgent,
            left if left < SOON.min(life / 3) => Urgency::Soon,
            _ => Urgency::Fine,
        }
    }
}

/// Lists the certificates of a chain and of a file of authorities, as they were last read. Those of
/// the system are left out, and so is an authority beside which its renewal stands.
pub(crate) fn of_parts(
    own: Option<&Part<CertifiedKey>>,
    roots: Option<&Part<Roots>>,
) -> Vec<Expiry> {
    let mut all = Vec::new();
    if let Some((file, roots)) = roots.and_then(|part| Some((part.path()?, part.value()))) {
        let certificates = roots.certificates().iter();
        all.extend(certificates.filter_map(|der| Expiry::read(Kind::Authority, file, der)));
        all.sort_by(|one, other| other.cmp(one));
        all.dedup_by(|older, newer| older.common_name == newer.common_name);
    }
    if let Some((file, own)) = own.and_then(|part| Some((part.path()?, part.value()))) {
        all.extend(own.cert.iter().filter_map(|der| Expiry::read(Kind::Own, file, der)));
    }
    all
}

/// The certificates that clients are connected with, or were lately, by their end and serial number.
#[derive(Default)]
pub(crate) struct Clients(Mutex<BTreeMap<(i64, Vec<u8>), Shown>>);

struct Shown {
    /// Shared with the connections: it is in use while another reference exists.
    certificate: Arc<VerifiedCertificate>,
    used: Instant,
}

impl Clients {
    /// Notes a certificate, and returns it for its connection to hold. One that lives for days is not
    /// noted: a program renews it, and its connection may outlast it without harm.
    pub(crate) fn note(&self, certificate: Arc<VerifiedCertificate>) -> Arc<VerifiedCertificate> {
        if certificate.not_after - certificate.not_before < SOON {
            return certificate;
        }
        let (mut all, used) = (self.0.lock(), Instant::now());
        let key = (certificate.not_after, certificate.serial.clone());
        let known = all.get(&key).filter(|known| known.certificate == certificate);
        let certificate = known.map_or(certificate, |known| known.certificate.clone());
        all.insert(key, Shown { certificate: certificate.clone(), used });
        if all.len() > CLIENTS_MAX {
            all.pop_last();
        }
        certificate
    }

    /// Lists them, and forgets those that are no longer used.
    pub(crate) fn expiries(&self) -> Vec<Expiry> {
        let mut all = self.0.lock();
        all.retain(|_, shown| {
            if Arc::strong_count(&shown.certificate) > 1 {
                shown.used = Instant::now();
            }
            shown.used.elapsed() < CLIENT_MEMORY
        });
        let expiry = |Shown { certificate, .. }: &Shown| Expiry {
            kind: Kind::Client,
            file: String::new(),
            common_name: certificate.common_name.clone(),
            not_after: certificate.not_after,
            not_before: certificate.not_before,
        };
        all.values().map(expiry).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lasting(days: i64) -> Arc<VerifiedCertificate> {
        Arc::new(VerifiedCertificate {
            common_name: "client".to_owned(),
            dns_names: Vec::new(),
            ip_addresses: Vec::new(),
            serial: vec![1],
            not_before: 0,
            not_after: days * DAY,
            allows_serving: false,
        })
    }

    #[test]
    fn the_end_is_near_at_thirty_and_seven_days_and_later_for_short_lives() {
        use Urgency::{Expired, Fine, Soon, Urgent};
        let (file, common_name) = (String::new(), String::new());
        let year =
            Expiry { kind: Kind::Own, file, common_name, not_before: -365 * DAY, not_after: 0 };
        let at = [-30 * DAY, 1 - 30 * DAY, -7 * DAY, 1 - 7 * DAY, 0, 1];
        assert_eq!(at.map(|now| year.urgency(now)), [Fine, Soon, Soon, Urgent, Urgent, Expired]);
        assert_eq!(at.map(|now| year.days_left(now)), [30, 29, 7, 6, 0, -1]);
        let day = Expiry { not_before: -DAY, ..year };
        assert_eq!([9, 7, 2].map(|hours| day.urgency(-hours * 3600)), [Fine, Soon, Urgent]);
    }

    #[tokio::test(start_paused = true)]
    async fn clients_that_end_first_are_remembered_while_they_are_connected() {
        let clients = Clients::default();
        let ends = || clients.expiries().iter().map(|e| e.days_left(0)).collect::<Vec<_>>();
        let _connection = clients.note(lasting(40));
        for days in (1..200).rev() {
            clients.note(lasting(days));
        }
        assert_eq!(ends(), (30..).take(CLIENTS_MAX).collect::<Vec<i64>>());
        tokio::time::advance(CLIENT_MEMORY).await;
        assert_eq!(ends(), [40]);
    }
}
