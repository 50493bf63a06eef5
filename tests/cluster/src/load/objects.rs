//! Clients that use objects as the Kubernetes API server does: guarded writes, gets and lists.

use std::sync::Arc;

use crate::history::operations::{History, Request, Step};
use bytes::Bytes;
use rand::{Rng, RngExt, rngs::SmallRng, seq::IndexedRandom};
use thresholds::Kind;

use super::{Shared, keys::Client};

/// Resources, each with the median size of its objects under a real control plane. Pods are most
/// frequent.
const RESOURCES: &[(&str, usize)] = &[
    ("pods", 3420),
    ("pods", 3420),
    ("pods", 3420),
    ("events", 585),
    ("leases", 309),
    ("endpointslices", 6312),
    ("deployments", 2600),
];
/// Each name is a prefix of the next.
const NAMESPACES: &[&str] = &["shop", "shop-eu", "shop-eu-1"];
/// The objects of one resource in a namespace. The checkers search all keys of a list together.
const OBJECTS: u32 = 5;
/// The largest value, which leaves space for the rest of a request of 1.5 MiB.
const VALUE_BYTES_MAX: usize = 1_200_000;
/// The longest name of an object.
const NAME_BYTES_MAX: usize = 20_000;
/// Text that compresses as objects do.
const TEXT: &[u8] =
    br#"{"apiVersion":"v1","kind":"Pod","metadata":{"labels":{"app":"web"}},"uid":""#;

/// Runs one client until the load stops.
pub(super) async fn run(shared: Arc<Shared>, number: u32) -> History {
    Client::new(shared, 6, number).work(choose).await
}

fn choose(client: &mut Client) -> (Request, bool) {
    let rng = &mut client.rng;
    let &(resource, size) = RESOURCES.choose(rng).expect("there are resources");
    let namespace = NAMESPACES.choose(rng).expect("there are namespaces");
    let prefix = format!("/registry/{resource}/{namespace}");
    let key = Bytes::from(match rng.random_bool(0.01) {
        true => format!(
            "/registry/long/{}",
            "n".repeat(near(Kind::KeyBytes, NAME_BYTES_MAX, rng).saturating_sub(15))
        ),
        false => format!("{prefix}/web-{}", rng.random_range(0..OBJECTS)),
    });
    let request = match rng.random_range(0..100) {
        0..12 => Request::get(key),
        12..15 => Request::of(Step::Range {
            key: format!("{prefix}/").into(),
            end: format!("{prefix}0").into(),
        }),
        15..22 => {
            let delete = Step::Delete { key: key.clone(), end: Bytes::new() };
            let guarded = Request::compare_and_put(key.clone(), client.known(&key), "");
            Request { success: vec![delete], ..guarded }
        }
        _ => {
            let value = value(client, size, key.len());
            Request::compare_and_put(key.clone(), client.known(&key), value)
        }
    };
    (request, false)
}

fn near(kind: Kind, max: usize, rng: &mut SmallRng) -> usize {
    thresholds::around(kind, max, |below| rng.random_range(0..below))
}

/// Returns a unique value of about the usual size, or of one that puts its row near a threshold.
fn value(client: &mut Client, usual: usize, key_bytes: usize) -> Bytes {
    let mut value = [&client.value()[..], b" "].concat();
    let rng = &mut client.rng;
    let size = match rng.random_range(0..1000) {
        0..3 => near(Kind::BatchBytes, VALUE_BYTES_MAX, rng),
        3..100 => near(Kind::ValueBytes, VALUE_BYTES_MAX, rng).saturating_sub(key_bytes),
        _ => usual + rng.random_range(0..usual / 8),
    };
    let start = value.len();
    let size = size.max(start);
    if rng.random_bool(0.3) {
        // An encrypted object does not compress.
        value.resize(size, 0);
        rng.fill_bytes(&mut value[start..]);
    } else {
        while value.len() < size {
            value.extend_from_slice(TEXT);
            value.extend_from_slice(format!("{:016x}", rng.next_u64()).as_bytes());
        }
        value.truncate(size);
    }
    value.into()
}
