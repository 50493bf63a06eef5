//! The row of the backend that records the recoveries of a cluster.

use api::ids::ClusterId;
use backend::{Op, ReadTx, schema};

use crate::reports::Recovery;

const KEPT_MAX: usize = 16;

/// Returns the recoveries that led to `cluster`, oldest first. A cluster that was restored from a
/// snapshot has the row of another cluster, which does not apply to it.
pub fn load(tx: &dyn ReadTx, cluster: ClusterId) -> Result<Vec<Recovery>, backend::Error> {
    let json = schema::cluster::read_recoveries(tx)?;
    let all = json.and_then(|json| serde_json::from_slice::<Vec<Recovery>>(&json).ok());
    Ok(all.filter(|all| all.last().is_some_and(|last| last.to == cluster)).unwrap_or_default())
}

/// Returns the write that stores the most recent of these recoveries.
pub(crate) fn store(all: &[Recovery]) -> Op {
    let kept = &all[all.len().saturating_sub(KEPT_MAX)..];
    let json = serde_json::to_vec(kept).expect("numbers and strings are valid JSON");
    schema::cluster::put_recoveries(json.into())
}
