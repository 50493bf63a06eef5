//! Bucket `cluster`: the cluster version, the downgrade in progress, the autopilot's settings, the
//! prefix quotas, and the record of recoveries.

use bytes::Bytes;

use super::put;
use crate::{Bucket, Error, Op, ReadTx, to_bytes};

const VERSION: &str = "clusterVersion";
const DOWNGRADE: &str = "downgrade";
const AUTOPILOT: &str = "oxetcdAutopilot";
const QUOTAS: &str = "oxetcdQuotas";
const RECOVERIES: &str = "oxetcdRecoveries";

/// Stores the cluster version, such as `3.7.0`.
pub fn put_version(version: &str) -> Op {
    put(Bucket::Cluster, VERSION, version.to_owned())
}

pub fn read_version(tx: &dyn ReadTx) -> Result<Option<Bytes>, Error> {
    Ok(tx.get(Bucket::Cluster, VERSION.as_bytes())?.map(to_bytes))
}

pub fn put_downgrade(json: Bytes) -> Op {
    put(Bucket::Cluster, DOWNGRADE, json)
}

pub fn read_downgrade(tx: &dyn ReadTx) -> Result<Option<Bytes>, Error> {
    Ok(tx.get(Bucket::Cluster, DOWNGRADE.as_bytes())?.map(to_bytes))
}

/// Stores the autopilot's settings. Empty settings delete the row, so that the bucket matches
/// etcd's.
pub fn set_autopilot(encoded: Bytes) -> Op {
    match encoded.is_empty() {
        true => Op::Delete { bucket: Bucket::Cluster, key: AUTOPILOT.into() },
        false => put(Bucket::Cluster, AUTOPILOT, encoded),
    }
}

pub fn read_autopilot(tx: &dyn ReadTx) -> Result<Option<Bytes>, Error> {
    Ok(tx.get(Bucket::Cluster, AUTOPILOT.as_bytes())?.map(to_bytes))
}

/// Stores the prefix quotas that were set at run time. An empty list deletes the row, so that the
/// bucket matches etcd's.
pub fn set_quotas(encoded: Bytes) -> Op {
    match encoded.is_empty() {
        true => Op::Delete { bucket: Bucket::Cluster, key: QUOTAS.into() },
        false => put(Bucket::Cluster, QUOTAS, encoded),
    }
}

pub fn read_quotas(tx: &dyn ReadTx) -> Result<Option<Bytes>, Error> {
    Ok(tx.get(Bucket::Cluster, QUOTAS.as_bytes())?.map(to_bytes))
}

pub fn put_recoveries(json: Bytes) -> Op {
    put(Bucket::Cluster, RECOVERIES, json)
}

pub fn read_recoveries(tx: &dyn ReadTx) -> Result<Option<Bytes>, Error> {
    Ok(tx.get(Bucket::Cluster, RECOVERIES.as_bytes())?.map(to_bytes))
}
