//! Clients that grant a lease, attach a key, renew it for a while, and then revoke it or let it
//! expire.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use crate::history::operations::{
    History, Request, Step,
    lease::{Action, Kind, Record},
};
use api::etcdserverpb as pb;
use rand::RngExt;
use tonic::Status;

use super::{Shared, keys::Client};
use crate::ledger::errors::Needs;

/// The range of TTLs in seconds. Servers grant at least two.
const TTL: std::ops::Range<i64> = 2..5;
/// The TTL in seconds of the leases that are kept alive, which is typical of locks and service
/// registrations.
const KEPT_TTL: i64 = 10;

/// Uses one short lease after another until the load stops.
pub(super) async fn run(shared: Arc<Shared>, number: u32) -> History {
    let mut client = Client::new(shared.clone(), 3, number);
    let mut leases = Vec::new();
    let mut count = i64::from(shared.plan.epoch) << 20;
    while !shared.stopped() {
        count += 1;
        let id = (i64::from(number) + 1) << 32 | count;
        let mut life = Life { client: &mut client, shared: &shared, record: Record::default() };
        life.record.id = id;
        life.run().await;
        leases.push(life.record);
    }
    History { leases, ..client.history }
}

/// Keeps one lease alive until the load stops. Like client libraries, it renews three times per
/// TTL, and switches endpoints as soon as a renewal fails.
pub(super) async fn keep(shared: Arc<Shared>, number: u32) -> History {
    let mut client = Client::new(shared.clone(), 5, number);
    let mut leases = Vec::new();
    let mut count = i64::from(shared.plan.epoch) << 20;
    while !shared.stopped() {
        count += 1;
        let mut life = Life { client: &mut client, shared: &shared, record: Record::default() };
        life.record.id = 1 << 48 | i64::from(number) << 32 | count;
        let kept = life.keep().await;
        shared.lost_leases.fetch_add(u64::from(!kept), Ordering::Relaxed);
        leases.push(life.record);
    }
    History { leases, ..client.history }
}

struct Life<'a> {
    client: &'a mut Client,
    shared: &'a Shared,
    record: Record,
}

impl Life<'_> {
    async fn run(&mut self) {
        let ttl = self.client.rng.random_range(TTL);
        if !self.grant(ttl).await {
            return;
        }
        self.attach().await;
        for _ in 0..self.client.rng.random_range(0..8) {
            let pause = self.client.rng.random_range(200..ttl as u64 * 500);
            tokio::time::sleep(Duration::from_millis(pause)).await;
            if self.shared.stopped() || !self.renew(ttl).await {
                break;
            }
        }
        if self.client.rng.random_bool(0.3) {
            self.revoke().await;
        }
    }

    /// Keeps the lease alive until the load stops. Returns false if it expired before that.
    async fn keep(&mut self) -> bool {
        if !self.grant(KEPT_TTL).await {
            return true;
        }
        self.attach().await;
        let mut due = Instant::now();
        while !self.shared.stopped() {
            if Instant::now() < due {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
            if !self.renew(KEPT_TTL).await {
                return false;
            }
            let last = self.record.actions.last().map(|action| action.kind);
            if matches!(last, Some(Kind::Lives { .. })) {
                due = Instant::now() + Duration::from_secs(KEPT_TTL as u64) / 3;
            }
        }
        self.revoke().await;
        true
    }

    /// Puts a key that is attached to the lease.
    async fn attach(&mut self) {
        let key = format!("l/{:016x}", self.record.id);
        let step = Step::Put { key: key.into(), value: self.client.value(), lease: self.record.id };
        if self.client.send(Request::of(step), false).await.is_none() {
            self.client.move_on().await;
        }
    }

    async fn grant(&mut self, ttl: i64) -> bool {
        let mut lease = self.client.connection().lease;
        let invoked = self.shared.clock.now();
        let request = pb::LeaseGrantRequest { ttl, id: self.record.id };
        let kind = match lease.lease_grant(request).await {
            Ok(response) => lives(response.into_inner().ttl),
            Err(status) => self.unanswered(invoked, ttl, &status),
        };
        self.add(invoked, kind);
        let granted = matches!(kind, Kind::Lives { .. });
        if !granted {
            self.client.move_on().await;
        }
        granted
    }

    /// Renews the lease once. Returns false if it no longer exists.
    async fn renew(&mut self, ttl: i64) -> bool {
        let connection = self.client.connection();
        let invoked = self.shared.clock.now();
        let response = connection.renew(self.record.id);
        let response = tokio::time::timeout(self.shared.plan.timeout, response).await;
        let kind = match response {
            Ok(Ok(ttl)) if ttl > 0 => lives(ttl),
            Ok(Ok(_)) => Kind::Gone,
            Ok(Err(error)) => {
                let ended = |_| Status::unavailable("the stream has ended");
                self.unanswered(invoked, ttl, &error.downcast().unwrap_or_else(ended))
            }
            Err(_) => self.unanswered(invoked, ttl, &Status::deadline_exceeded("no response")),
        };
        self.add(invoked, kind);
        if matches!(kind, Kind::MayLive { .. }) {
            self.client.move_on().await;
        }
        kind != Kind::Gone
    }

    async fn revoke(&mut self) {
        let mut lease = self.client.connection().lease;
        let invoked = self.shared.clock.now();
        let response = lease.lease_revoke(pb::LeaseRevokeRequest { id: self.record.id }).await;
        // The revocation may have taken effect even without a response.
        self.add(invoked, Kind::Revoked);
        if let Err(status) = response {
            self.shared.failed(self.client.endpoint, Needs::Lease, invoked, &status);
            self.client.move_on().await;
        }
    }

    /// Records the error of a grant or a renewal, which may have taken effect all the same.
    fn unanswered(&self, invoked: u64, ttl: i64, status: &Status) -> Kind {
        self.shared.failed(self.client.endpoint, Needs::Lease, invoked, status);
        Kind::MayLive { ttl: ttl as u64 * SECOND }
    }

    fn add(&mut self, invoked: u64, kind: Kind) {
        let returned = self.shared.clock.now();
        self.record.actions.push(Action { invoked, returned, kind });
    }
}

const SECOND: u64 = 1_000_000_000;

fn lives(seconds: i64) -> Kind {
    Kind::Lives { ttl: seconds.max(0) as u64 * SECOND }
}
