//! `stm`: software transactions on a few keys, which are retried on conflict.
//!
//! A transaction reads its keys, and then commits with one `Txn` whose comparisons depend on the
//! isolation level. At the serializable levels, all reads use the revision of the first. An
//! operation is a committed transaction, and the counter `retries` counts the conflicts.

use crate::{
    args::load::{Isolation, StmArgs},
    grpc::{CallError, Channel, Keep, Method, framed},
    load::{Fleet, KeyPicker, KeySpace, Load, Order, Run, Values},
    verbs::txn::put,
};
use anyhow::{Result, ensure};
use api::etcdserverpb::{
    Compare, RangeRequest, RangeResponse, TxnRequest, TxnResponse, compare::CompareResult,
};
use bytes::Bytes;
use client::kv::written_at;
use prost::Message;
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};
use std::{cell::RefCell, rc::Rc};
use tokio::task::JoinSet;

pub(crate) struct StmLoad {
    clients: usize,
    plan: Rc<Plan>,
    choices: Rc<RefCell<Choices>>,
}

/// The parameters that all transactions share.
struct Plan {
    space: KeySpace,
    keys_per_txn: u64,
    isolation: Isolation,
}

/// The random choices of keys, values and writes.
struct Choices {
    picker: KeyPicker,
    values: Values,
    rng: SmallRng,
    writes: f64,
}

impl StmLoad {
    pub(crate) fn new(args: &StmArgs) -> Result<Self> {
        ensure!(args.keys > 0, "--keys must be greater than zero");
        ensure!(args.keys_per_txn > 0, "--keys-per-txn must be greater than zero");
        ensure!(args.keys_per_txn <= args.keys, "--keys-per-txn must not exceed --keys");
        ensure!((0.0..=1.0).contains(&args.txn_wr_ratio), "--txn-wr-ratio must be between 0 and 1");
        let seed = args.load.seed;
        let plan = Plan {
            space: KeySpace::new("", args.key_size, args.keys)?,
            keys_per_txn: args.keys_per_txn,
            isolation: args.isolation,
        };
        let choices = Choices {
            picker: KeyPicker::new(Order::Random, args.keys, seed),
            values: args.values.values(seed),
            rng: SmallRng::seed_from_u64(seed),
            writes: args.txn_wr_ratio,
        };
        let plan = Rc::new(plan);
        let choices = Rc::new(RefCell::new(choices));
        Ok(Self { clients: args.load.clients, plan, choices })
    }
}

impl Load for StmLoad {
    fn spawn(&mut self, fleet: &Fleet, run: &Rc<Run>, clients: &mut JoinSet<()>) {
        for index in 0..self.clients {
            let mut channel = fleet.channel(index);
            let run = Rc::clone(run);
            let plan = Rc::clone(&self.plan);
            let choices = Rc::clone(&self.choices);
            clients.spawn_local(async move {
                while let Some(start) = run.pacer.next_start().await {
                    match transact(&mut channel, &plan, &choices, &run).await {
                        Ok(bytes) => run.done(start, bytes),
                        Err(failure @ CallError::Transport(_)) => return run.failed(failure),
                        Err(failure) => run.failed(failure),
                    }
                }
            });
        }
    }
}

/// Retries one transaction until it commits, and returns the total size of its responses.
async fn transact(
    channel: &mut Channel,
    plan: &Plan,
    choices: &RefCell<Choices>,
    run: &Run,
) -> Result<usize, CallError> {
    let (keys, value) = {
        let choices = &mut *choices.borrow_mut();
        let first = choices.picker.pick();
        let numbers = (first..first + plan.keys_per_txn).map(|number| number % plan.space.len());
        let keys: Vec<Bytes> = numbers.map(|number| plan.space.key(number)).collect();
        let writes = choices.rng.random_bool(choices.writes);
        (keys, writes.then(|| choices.values.next()))
    };
    let mut bytes = 0;
    loop {
        let seen = read(channel, plan, &keys, &mut bytes).await?;
        let txn = commit(plan.isolation, &keys, &seen, value.as_ref());
        let response = channel.unary(Method::Txn, framed(&txn), Keep::Message).await?;
        bytes += response.bytes;
        if decoded::<TxnResponse>(response.message)?.succeeded {
            return Ok(bytes);
        }
        run.recorder.borrow_mut().count("retries", 1);
    }
}

/// The revision of a transaction's first read, and the `mod_revision` of each key that it has read.
struct Seen {
    first: i64,
    changed: Vec<i64>,
}

async fn read(
    channel: &mut Channel,
    plan: &Plan,
    keys: &[Bytes],
    bytes: &mut usize,
) -> Result<Seen, CallError> {
    let mut seen = Seen { first: 0, changed: Vec::with_capacity(keys.len()) };
    let one_revision =
        matches!(plan.isolation, Isolation::Serializable | Isolation::SerializableSnapshot);
    for key in keys {
        let range = RangeRequest {
            key: key.clone(),
            revision: if one_revision { seen.first } else { 0 },
            ..RangeRequest::default()
        };
        let response = channel.unary(Method::Range, framed(&range), Keep::Message).await?;
        *bytes += response.bytes;
        let response: RangeResponse = decoded(response.message)?;
        if seen.first == 0 {
            seen.first = response.header.as_ref().map_or(0, |header| header.revision);
        }
        let changed = match response.kvs.first() {
            None => 0,
            Some(kv) => kv.decode().map_err(|error| broken(&error))?.mod_revision,
        };
        seen.changed.push(changed);
    }
    Ok(seen)
}

/// Returns the `Txn` that commits a transaction.
fn commit(isolation: Isolation, keys: &[Bytes], seen: &Seen, value: Option<&Bytes>) -> TxnRequest {
    let mut compares = Vec::new();
    if isolation != Isolation::ReadCommitted {
        let reads = keys.iter().zip(&seen.changed);
        compares.extend(reads.map(|(key, changed)| written_at(key.clone(), *changed)));
    }
    if isolation == Isolation::SerializableSnapshot && value.is_some() {
        compares.extend(keys.iter().map(|key| Compare {
            result: CompareResult::Less.into(),
            ..written_at(key.clone(), seen.first + 1)
        }));
    }

    let success =
        value.map(|value| keys.iter().map(|key| put(key.clone(), value.clone())).collect());
    TxnRequest { compare: compares, success: success.unwrap_or_default(), failure: Vec::new() }
}

fn broken(error: &dyn std::fmt::Display) -> CallError {
    CallError::Transport(format!("invalid transaction response: {error}"))
}

fn decoded<M: Message + Default>(message: Bytes) -> Result<M, CallError> {
    M::decode(message).map_err(|error| broken(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparisons_depend_on_the_isolation_level() {
        let keys = [Bytes::from_static(b"a"), Bytes::from_static(b"b")];
        let seen = Seen { first: 9, changed: vec![3, 0] };
        let value = Bytes::from_static(b"v");
        let count = |isolation, value| {
            let txn = commit(isolation, &keys, &seen, value);
            (txn.compare.len(), txn.success.len())
        };
        assert_eq!(count(Isolation::ReadCommitted, Some(&value)), (0, 2));
        assert_eq!(count(Isolation::RepeatableReads, Some(&value)), (2, 2));
        assert_eq!(count(Isolation::Serializable, None), (2, 0));
        assert_eq!(count(Isolation::SerializableSnapshot, Some(&value)), (4, 2));
        assert_eq!(count(Isolation::SerializableSnapshot, None), (2, 0));
    }
}
