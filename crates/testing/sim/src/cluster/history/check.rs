//! Checks that the responses to clients agree with the committed Raft log.
//!
//! The log is a witness of linearizability (Herlihy and Wing 1990): it orders all writes, and each
//! read records how much of it had been applied. So no search is needed. It is enough to check that
//! each response equals the model's at that position, and that an operation which ended before
//! another began also precedes it in the log.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::Model;
use api::{error::Error, etcdserverpb::InternalRaftRequest, raftpb::EntryType};
use prost::Message;

use super::{Call, Committed, Expiry, History, Reply};
use crate::{
    allowance::Allowance,
    cluster::{
        client::{COUNT, Claim},
        clocks::Wait,
    },
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

/// The state of a replay of the log.
#[derive(Default)]
struct Seen {
    /// The IDs of the applied requests.
    ids: BTreeSet<u64>,
    /// The index of the last grant of each lease.
    grants: BTreeMap<i64, u64>,
}

impl History {
    /// Checks all responses against the committed log. Returns the final model, and each
    /// operation's position in the log.
    pub(in crate::cluster) fn check(&self) -> Result<(Model, BTreeMap<usize, u64>), RunError> {
        let (model, positions) = self.check_responses()?;
        self.check_order(&positions)?;
        Ok((model, positions))
    }

    /// Replays the log on the model, and compares the responses with it.
    fn check_responses(&self) -> Result<(Model, BTreeMap<usize, u64>), RunError> {
        let mut positions = BTreeMap::new();
        let mut reads = self.reads_by_position();
        let mut model = Model::new();
        let mut seen = Seen::default();

        // Position 0 is the state before the first entry.
        for committed in std::iter::once(None).chain(self.log.iter().map(Some)) {
            if let Some(committed) = committed
                && committed.entry.r#type == EntryType::EntryNormal as i32
                && !committed.entry.data.is_empty()
            {
                self.check_entry(committed, &mut model, &mut seen, &mut positions)?;
            }

            let index = committed.map_or(0, |committed| committed.entry.index);
            for at in reads.remove(&index).unwrap_or_default() {
                self.check_read(at, &mut model)?;
                positions.insert(at, index);
            }
            self.check_compacted(index, &model)?;
        }

        self.check_abandoned(&seen)?;
        self.check_acknowledged(&positions)?;
        if let Some(position) = reads.keys().next() {
            return fail(Check::Reads, format!("a read at entry {position} is beyond the log"));
        }
        Ok((model, positions))
    }

    /// Returns the reads and renewals, by the applied index of the member that served them.
    fn reads_by_position(&self) -> BTreeMap<u64, Vec<usize>> {
        let mut reads: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
        for (at, operation) in self.operations.iter().enumerate() {
            match &operation.ended {
                Some((_, Reply::Read { position, .. } | Reply::Gone { position, .. })) => {
                    reads.entry(*position).or_default().push(at);
                }
                Some((_, Reply::Renewed(renewal))) => {
                    reads.entry(renewal.position).or_default().push(at);
                }
                _ => {}
            }
        }
        reads
    }

    fn check_compacted(&self, index: u64, model: &Model) -> Result<(), RunError> {
        let mut reported = self.compacted.range((index, i64::MIN)..=(index, i64::MAX));
        let expected = model.keys.compacted;
        match reported.find(|(_, revision)| *revision != expected) {
            None => Ok(()),
            Some((_, revision)) => fail(
                Check::WatchCompaction,
                format!("revision {revision} is compacted at entry {index}, not {expected}"),
            ),
        }
    }

    fn check_abandoned(&self, seen: &Seen) -> Result<(), RunError> {
        for id in &self.abandoned {
            ran(Check::AbandonedWrites);
            if seen.ids.contains(id) {
                let what = format!("request {id} was applied, but sent after its client left");
                return fail(Check::AbandonedWrites, what);
            }
        }
        Ok(())
    }

    fn check_entry(
        &self,
        committed: &Committed,
        model: &mut Model,
        seen: &mut Seen,
        positions: &mut BTreeMap<usize, u64>,
    ) -> Result<(), RunError> {
        let index = committed.entry.index;
        let request =
            InternalRaftRequest::decode(committed.entry.data.clone()).map_err(|error| {
                RunError::new(Check::LogsMatch, format!("entry {index} is no request: {error}"))
            })?;
        let id = request.header.as_ref().map_or(0, |header| header.id);

        ran(Check::ExactlyOnce);
        if !seen.ids.insert(id) {
            return fail(
                Check::ExactlyOnce,
                format!("request {id} was applied twice, again at entry {index}"),
            );
        }
        if let Some(expiry) = self.expiries.get(&id) {
            self.check_expiry(*expiry, model, &seen.grants)?;
        }

        let operation = self.by_id.get(&id).copied();
        if let Some(at) = operation {
            for claim in self.claims.get(&at).into_iter().flatten() {
                check_claim(claim, model, &request, index)?;
            }
        }
        let expected = model.apply(&request, committed.at_us / 1000);
        if let (Some(grant), Ok(_)) = (&request.lease_grant, &expected) {
            seen.grants.insert(grant.id, index);
        }

        let Some(at) = operation else { return Ok(()) };
        if let Some(before) = positions.insert(at, index) {
            return fail(
                Check::ExactlyOnce,
                format!("one operation took effect at entry {before} and at {index}"),
            );
        }
        let Some((_, reply)) = &self.operations[at].ended else { return Ok(()) };
        let Reply::Changed(got) = reply else {
            return fail(Check::ExactlyOnce, format!("request {id} was refused and yet applied"));
        };

        // A write that exceeds the quota of the responding member takes effect, as in etcd.
        let cost = crate::model::space_cost(&request);
        let is_over_quota = cost > 0 && self.room.get(&id).is_some_and(|room| cost >= *room);
        let expected = if is_over_quota { expected.and(Err(Error::NoSpace)) } else { expected };
        ran(Check::Responses);
        if !crate::machine::same_response(&expected, got) {
            return fail(
                Check::Responses,
                format!("answer to entry {index}: expected {expected:?}, got {got:?}"),
            );
        }
        Ok(())
    }

    /// Checks that a lease did not expire early by the clock of the member that decided it.
    fn check_expiry(
        &self,
        Expiry { lease, member, decided_us, applied, proposed_us }: Expiry,
        model: &Model,
        grants: &BTreeMap<i64, u64>,
    ) -> Result<(), RunError> {
        let leases = &model.leases;
        let Some((since_ms, ttl)) = leases.since_ms(lease).zip(leases.ttl(lease)) else {
            return Ok(());
        };

        // A lease that was granted after the decision must itself have expired before the proposal.
        let is_new = grants.get(&lease).is_some_and(|granted| *granted > applied);
        let decided_us = if is_new { proposed_us } else { decided_us };
        let wait = Wait {
            length_ms: ttl.unsigned_abs() * 1000,
            jump_ms_max: u64::MAX,
            allowance: Allowance::FastLeaseClock,
        };

        ran(Check::EarlyExpiry);
        if self.clocks.has_waited(member, since_ms..=decided_us / 1000, wait) {
            return Ok(());
        }
        fail(
            Check::EarlyExpiry,
            format!(
                "lease {lease} of {ttl} s, granted or renewed at {since_ms} ms, was ended early, by a \
             decision of member {member} at {decided_us} us"
            ),
        )
    }

    /// Checks that every acknowledged write is in the log.
    fn check_acknowledged(&self, positions: &BTreeMap<usize, u64>) -> Result<(), RunError> {
        for (at, operation) in self.operations.iter().enumerate() {
            let (Call::Change(request), Some((_, Reply::Changed(_)))) =
                (&operation.call, &operation.ended)
            else {
                continue;
            };
            ran(Check::DurableEntries);
            if !positions.contains_key(&at) {
                return fail(
                    Check::DurableEntries,
                    format!("an acknowledged change is lost: {request:?}"),
                );
            }
        }
        Ok(())
    }

    fn check_read(&self, at: usize, model: &mut Model) -> Result<(), RunError> {
        let operation = &self.operations[at];
        if let Some((_, Reply::Renewed(renewal))) = &operation.ended {
            return match model.renewed(renewal.lease, renewal.at_us / 1000) {
                true => Ok(()),
                false => fail(
                    Check::EarlyExpiry,
                    format!("a lease that is not there was renewed: {renewal:?}"),
                ),
            };
        }

        if let Some((_, Reply::Gone { lease, position })) = &operation.ended {
            ran(Check::MissingLease);
            return match model.leases.exists(*lease) {
                false => Ok(()),
                true => fail(
                    Check::MissingLease,
                    format!("lease {lease} was said to be gone at entry {position}"),
                ),
            };
        }

        let (Call::Read(request) | Call::LocalRead(request)) = &operation.call else {
            return fail(Check::Responses, "a change was answered as a read");
        };
        let Some((_, Reply::Read { position, response })) = &operation.ended else { return Ok(()) };
        if let Some(Claim::Holds { key, created }) =
            self.claims.get(&at).and_then(|claims| claims.first())
        {
            ran(Check::LockOwner);
            if model.keys.get(key).is_none_or(|kv| kv.create_revision != *created) {
                let what = format!("a lock was given at entry {position} after its lease ended");
                return fail(Check::LockOwner, what);
            }
        }

        ran(Check::Reads);
        let key = &request.key;
        let end = &request.range_end;
        let permitted = model.auth.check_read(&operation.caller, key, end);
        let expected = permitted.and_then(|()| model.range(request));
        let same = match (&expected, response) {
            (Ok(expected), Ok(got)) => {
                expected.kvs == got.kvs
                    && expected.count == got.count
                    && expected.more == got.more
                    && expected.header.as_ref().is_some_and(|h| h.revision == got.revision)
            }
            (Err(expected), Err(got)) => expected.message() == got,
            _ => false,
        };
        if same {
            return Ok(());
        }
        fail(
            Check::Reads,
            format!(
                "read {request:?} at entry {position}: expected {expected:?}, got {response:?}"
            ),
        )
    }

    /// Checks that an operation which ended before another began precedes it in the log. A read may
    /// have the same position.
    fn check_order(&self, positions: &BTreeMap<usize, u64>) -> Result<(), RunError> {
        let mut ends: Vec<(u64, u64)> = Vec::new();
        let mut begins: Vec<(u64, usize)> = Vec::new();
        for (at, operation) in self.operations.iter().enumerate() {
            // A successful renewal is not ordered by the log, but a response that the lease is
            // missing counts as a read.
            match (&operation.call, &operation.ended) {
                (Call::Renewal(_), Some((_, Reply::Gone { .. }))) => {}
                (Call::LocalRead(_) | Call::Renewal(_), _) => continue,
                _ => {}
            }
            let Some(position) = positions.get(&at) else { continue };
            begins.push((operation.began_us, at));
            if let Some((ended_us, _)) = operation.ended {
                ends.push((ended_us, *position));
            }
        }
        ends.sort_unstable();
        begins.sort_unstable();

        // The floor is the highest position of an operation that has ended.
        let mut ends = ends.into_iter().peekable();
        let mut floor = 0;
        for (began_us, at) in begins {
            while let Some((_, position)) = ends.next_if(|(ended_us, _)| *ended_us < began_us) {
                floor = floor.max(position);
            }

            ran(Check::RealTime);
            let position = positions[&at];
            let is_read = !matches!(self.operations[at].call, Call::Change(_));
            let in_order = if is_read { position >= floor } else { position > floor };
            if !in_order {
                let is_renewal = matches!(self.operations[at].call, Call::Renewal(_));
                let check = if is_renewal { Check::MissingLease } else { Check::RealTime };
                return fail(
                    check,
                    format!(
                        "not linearizable: an operation begun at {began_us} us is at entry {position}, \
                     after one at entry {floor} had ended"
                    ),
                );
            }
        }
        Ok(())
    }
}

/// Checks that a locker's write replaces the counter value that it has read.
fn check_claim(
    claim: &Claim,
    model: &Model,
    request: &InternalRaftRequest,
    index: u64,
) -> Result<(), RunError> {
    let Claim::Counted { before } = claim else { return Ok(()) };
    // The claim applies only if the transaction's comparisons succeed.
    let mut after = model.clone();
    let written = after.apply(request, 0);
    let succeeded = matches!(&written, Ok(crate::model::Expected::Txn(txn)) if txn.succeeded);
    if !succeeded {
        return Ok(());
    }

    ran(Check::LockUpdates);
    let Some(count) = model.keys.get(COUNT).map(|kv| kv.value.clone()) else {
        if *before != 0 {
            excuse(Allowance::DeletedCounter);
        }
        return Ok(());
    };
    if count[..] == *before.to_string().as_bytes() {
        return Ok(());
    }
    fail(
        Check::LockUpdates,
        format!(
            "a count under a lock was lost at entry {index}: {before} was read, {count:?} is there"
        ),
    )
}
