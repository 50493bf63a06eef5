//! Leases and their keys.

use api::etcdserverpb::{LeaseLeasesRequest, LeaseTimeToLiveRequest};
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::Call;
use crate::reply::{Refusal, Reply, id, int, key, ok};

const LEASES_MAX: usize = 50;
const KEYS_MAX: usize = 500;

/// Parses a parameter that holds a lease ID in hexadecimal.
fn parameter(call: &Call<'_>, name: &str) -> Result<Option<u64>, Refusal> {
    let parse = |text: Vec<u8>| u64::from_str_radix(&String::from_utf8_lossy(&text), 16);
    let parsed = call.query().bytes(name).map(parse).transpose();
    parsed.map_err(|_| {
        Refusal::invalid(format!("The parameter `{name}` must be a lease ID in hexadecimal."))
    })
}

/// Lists the leases behind the ID `after`. Only the leader knows their remaining times.
pub(crate) async fn leases(call: &Call<'_>) -> Reply {
    let after = parameter(call, "after")?;
    let all = call.viewer().client.lease_leases(LeaseLeasesRequest {}).await?.leases;
    let mut ids: Vec<_> =
        all.iter().map(|it| it.id.cast_unsigned()).filter(|it| Some(*it) > after).collect();
    let has_more = ids.len() > LEASES_MAX;
    if has_more {
        ids.select_nth_unstable(LEASES_MAX);
        ids.truncate(LEASES_MAX);
    }
    ids.sort_unstable();
    let leases = join_all(ids.into_iter().map(|lease| summary(call, lease))).await;
    ok(&json!({ "count": all.len(), "leases": leases, "has_more": has_more }))
}

async fn summary(call: &Call<'_>, lease: u64) -> Value {
    let request = LeaseTimeToLiveRequest { id: lease.cast_signed(), keys: false };
    let times = match call.quorum() {
        Ok(client) => client.lease_time_to_live(request).await.ok(),
        Err(_) => None,
    };
    let (ttl, granted) = times.map(|it| (int(it.ttl), int(it.granted_ttl))).unzip();
    json!({ "id": id(lease), "ttl": ttl, "granted_ttl": granted })
}

/// Describes the lease `id`.
pub(crate) async fn lease(call: &Call<'_>) -> Reply {
    let lease = parameter(call, "id")?
        .ok_or_else(|| Refusal::invalid("The parameter `id` is required."))?;
    let request = LeaseTimeToLiveRequest { id: lease.cast_signed(), keys: true };
    let mut response = call.quorum()?.lease_time_to_live(request).await?;
    if response.granted_ttl == 0 {
        return Err(Refusal::not_found("This lease has expired or was revoked."));
    }
    response.keys.sort_unstable();
    ok(&json!({
        "id": id(lease),
        "ttl": int(response.ttl),
        "granted_ttl": int(response.granted_ttl),
        "count": response.keys.len(),
        "keys": response.keys.iter().take(KEYS_MAX).map(|it| key(it)).collect::<Value>(),
    }))
}
