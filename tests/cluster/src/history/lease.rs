//! Checks that no lease expires early, and that every lease expires eventually.
//!
//! A server restarts a lease's TTL at some moment between the call and the return of a renewal. The
//! lease must therefore live for its TTL after the *call*, and must be gone within its TTL plus
//! some slack after the last *return*. A change of leader also restarts the TTL, so the recorder
//! provides the time until which such changes were possible.

use std::collections::BTreeMap;

use crate::history::{
    operations::{
        History,
        lease::{Action, Kind, Record},
        show,
    },
    serial::Serial,
    verdict::{Verdict, Violation, Violations},
};

/// The parameters that determine when a lease must have expired.
#[derive(Clone, Copy, Debug, Default)]
pub struct Deadline {
    /// The end of the last fault that could have restarted the TTLs.
    pub calm: u64,
    /// How late a lease may expire, in nanoseconds.
    pub slack: u64,
    /// When the recording ended.
    pub end: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// The number of leases that were checked.
    pub leases: usize,
    /// The number of leases whose keys were deleted by an expiry or a revocation.
    pub expired: usize,
    pub violations: Violations,
}

impl Summary {
    pub fn verdict(&self) -> Verdict {
        self.violations.verdict()
    }
}

/// Checks the leases of a history against the observed changes.
pub fn check(history: &History, serial: &Serial, deadline: Deadline) -> Summary {
    let mut summary = Summary { leases: history.leases.len(), ..Summary::default() };
    let ends: BTreeMap<i64, u64> =
        serial.expiries.iter().map(|expiry| (expiry.lease, expiry.seen)).collect();
    let held: BTreeMap<i64, String> =
        serial.state.leased().map(|kv| (kv.lease, show(&kv.key))).collect();
    for record in &history.leases {
        if let Some(&seen) = ends.get(&record.id) {
            summary.expired += 1;
            not_early(record, seen, "its keys were deleted", &mut summary.violations);
        }
        for action in record.actions.iter().filter(|action| action.kind == Kind::Gone) {
            not_early(record, action.returned, "it was said to be gone", &mut summary.violations);
        }
        if let Some(key) = held.get(&record.id) {
            not_forgotten(record, key, deadline, &mut summary.violations);
        }
    }
    summary
}

fn not_early(record: &Record, seen: u64, what: &str, violations: &mut Violations) {
    let asked = |action: &&Action| action.kind == Kind::Revoked && action.invoked <= seen;
    if record.actions.iter().any(|action| asked(&action)) {
        return;
    }
    for action in &record.actions {
        let Kind::Lives { ttl } = action.kind else { continue };
        // A renewal that returned after the expiry was observed may have been in flight during it.
        let due = action.invoked.saturating_add(ttl);
        if action.returned <= seen && seen < due {
            let early = (due - seen) / 1_000_000;
            let message = format!("lease {:x}: {what} {early} ms early", record.id);
            let mut violation = Violation::new("no lease ends early", seen, message);
            violation.window = (action.invoked, seen);
            violations.push(violation);
        }
    }
}

fn not_forgotten(record: &Record, key: &str, deadline: Deadline, violations: &mut Violations) {
    let lives = record.actions.iter().filter_map(|action| match action.kind {
        Kind::Lives { ttl } | Kind::MayLive { ttl } => Some((action.returned, ttl)),
        Kind::Gone | Kind::Revoked => None,
    });
    let due = lives.map(|(returned, ttl)| returned.max(deadline.calm).saturating_add(ttl)).max();
    let Some(due) = due.map(|due| due.saturating_add(deadline.slack)) else { return };
    if due < deadline.end {
        let late = (deadline.end - due) / 1_000_000;
        let message = format!("lease {:x}: key {key} is there {late} ms too long", record.id);
        violations.push(Violation::new("no lease is forgotten", due, message));
    }
}
