//! Bucket `cluster`: the cluster's version, the downgrade under way, the autopilot's settings, the
//! prefix quotas, and the record of recoveries.

use bytes::Bytes;

use super::put;
use crate::{Bucket, Error, Op, ReadTx, to_bytes};

const VERSION: &str = "clusterVersion";
const DOWNGRADE: &str = "downgrade";
const AUTOPILOT: &str = "oxetcdAutopilot";
const QUOTAS: &str = "oxetcdQuotas";
const RECOVERIES: &str = "oxetcdRecoveries";

/// Records the cluster version, such as `3.7.0`.
pub fn put_version(version: &str) -> Op {
    put(Bucket::Cluster, VERSION, version.to_owned())
}

/// The cluster version as it was recorded.
pub fn read_version(tx: &dyn ReadTx) -> Result<Option<Bytes>, Error> {
    Ok(tx.get(Bucket::Cluster, VERSION.as_bytes())?.map(to_bytes))
}

/// Records the downgrade, as JSON.
pub fn put_downgrade(json: Bytes) -> Op {
    put(Bucket::Cluster, DOWNGRADE, json)
}

/// The downgrade, as JSON.
pub fn read_downgrade(tx: &dyn ReadTx) -> Result<Option<Bytes>, Error> {
    Ok(tx.get(Bucket::Cluster, DOWNGRADE.as_bytes())?.map(to_bytes))
}

/// Records the settings of the autopilot. Without any there is no row, as in a store of etcd.
pub fn set_autopilot(encoded: Bytes) -> Op {
    match encoded.is_empty() {
        true => Op::Delete { bucket: Bucket::Cluster, key: AUTOPILOT.into() },
        false => put(Bucket::Cluster, AUTOPILOT, encoded),
    }
}

/// The settings of the autopilot, as they were recorded.
pub fn read_autopilot(tx: &dyn ReadTx) -> Result<Option<Bytes>, Error> {
    Ok(tx.get(Bucket::Cluster, AUTOPILOT.as_bytes())?.map(to_bytes))
}

/// Records the prefix quotas that were set at run time. Without any there is no row, as in etcd.
pub fn set_quotas(encoded: Bytes) -> Op {
    match encoded.is_empty() {
        true => Op::Delete { bucket: Bucket::Cluster, key: QUOTAS.into() },
        false => put(Bucket::Cluster, QUOTAS, encoded),
    }
}

/// Returns the prefix quotas, as they were recorded.
pub fn read_quotas(tx: &dyn ReadTx) -> Result<Option<Bytes>, Error> {
    Ok(tx.get(Bucket::Cluster, QUOTAS.as_bytes())?.map(to_bytes))
}

/// Records the recoveries that led to this cluster, as JSON.
pub fn put_recoveries(json: Bytes) -> Op {
    put(Bucket::Cluster, RECOVERIES, json)
}

/// Returns the record of recoveries, as JSON.
pub fn read_recoveries(tx: &dyn ReadTx) -> Result<Option<Bytes>, Error> {
    Ok(tx.get(Bucket::Cluster, RECOVERIES.as_bytes())?.map(to_bytes))
}
