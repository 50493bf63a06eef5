//! The requests of a Kubernetes control plane, and the objects that they work on.
//!
//! The counts and sizes were measured under Kubernetes 1.34 with 200 nodes, while 3,000 pods were
//! created, scheduled, given a status and deleted. The counts serve as weights.
//!
//! Invariant: an object has at most one write in flight, so only the intended comparisons fail.

use crate::{
    grpc::{CallError, Method, framed},
    load::Pods,
    verbs::txn::{delete, put_with_lease, range},
};
use api::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseGrantResponse, RangeRequest, RangeResponse, RequestOp,
    StatusRequest, TxnRequest, TxnResponse,
};
use bytes::Bytes;
use client::kv::written_at;
use rand::{Rng as _, RngExt as _, SeedableRng as _, rngs::SmallRng};
use std::collections::VecDeque;

/// The prefix of all keys. It is not `/registry/`, so that no API server reads them.
pub(super) const PREFIX: &str = "/oxetcd-bench/kubernetes/";
/// The number of pods that the initial counts of [`RESOURCES`] belong to.
const MEASURED_PODS: u64 = 3000;
/// Objects in one transaction of the initial state.
const FILL_BATCH: u64 = 50;
/// Pods in a list, which is the size of a namespace in the measurement.
const LIST_LIMIT: i64 = 100;
/// The TTL that the API server gives the leases of events.
const EVENT_TTL_SECONDS: i64 = 3660;

/// One kind of object.
#[derive(Clone, Copy, Debug)]
struct Resource {
    name: &'static str,
    value_bytes: usize,
    initial: u64,
    /// The weights of creates, updates and deletes.
    writes: [u32; 3],
}

const RESOURCES: [Resource; 7] = [
    Resource { name: "pods", value_bytes: 3420, initial: 3000, writes: [3000, 18_000, 3000] },
    Resource { name: "events", value_bytes: 585, initial: 0, writes: [6465, 229, 0] },
    Resource { name: "leases", value_bytes: 309, initial: 200, writes: [200, 3834, 0] },
    Resource { name: "endpointslices", value_bytes: 6312, initial: 31, writes: [31, 855, 0] },
    Resource { name: "endpoints", value_bytes: 4482, initial: 31, writes: [31, 835, 0] },
    Resource { name: "nodes", value_bytes: 3972, initial: 200, writes: [200, 622, 0] },
    Resource { name: "deployments", value_bytes: 2600, initial: 60, writes: [60, 675, 60] },
];
/// Indexes into [`RESOURCES`].
pub(super) const PODS: usize = 0;
const EVENTS: usize = 1;
pub(super) const LEASES: usize = 2;

/// The weights of everything but the writes.
const OTHERS: [(Action, u32); 7] = [
    (Action::Conflict, 3973),
    (Action::Get(PODS), 9024),
    (Action::Get(LEASES), 1589),
    (Action::List, 140),
    (Action::Progress, 637),
    (Action::Grant, 29),
    (Action::Status, 10),
];

/// One kind of request. A number is an index into [`RESOURCES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Create(usize),
    Update(usize),
    Delete(usize),
    /// An update of a pod whose comparison fails.
    Conflict,
    Get(usize),
    List,
    /// A progress request on a watch stream.
    Progress,
    Grant,
    Status,
}

impl Action {
    /// Returns the name under which the latency is reported, if it is reported separately.
    pub(super) fn series(self) -> Option<&'static str> {
        match self {
            Self::Create(_) | Self::Update(_) | Self::Delete(_) => Some("write"),
            Self::Get(_) => Some("read"),
            Self::List => Some("list"),
            Self::Conflict | Self::Progress | Self::Grant | Self::Status => None,
        }
    }
}

/// A request that is ready to be sent.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) action: Action,
    pub(super) method: Method,
    pub(super) message: Bytes,
    /// The numbers of the objects that exist after it has succeeded.
    written: std::ops::Range<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Object {
    number: u64,
    revision: i64,
}

/// Draws requests, and follows the objects through the responses.
#[derive(Debug)]
pub(super) struct Mix {
    /// Each action with the sum of the weights up to and including its own.
    actions: Vec<(Action, u32)>,
    /// The objects of each resource that have no write in flight.
    idle: [VecDeque<Object>; RESOURCES.len()],
    /// Whether a write takes the object that was written longest ago, instead of a random one.
    writes_in_turn: bool,
    value_bytes: [usize; RESOURCES.len()],
    created: u64,
    lease: i64,
    /// The highest revision of any write so far.
    pub(super) revision: i64,
    pods: Pods,
    rng: SmallRng,
}

/// Returns the bounds of the keys in the directory `name`; an empty name stands for all keys.
pub(super) fn bounds(name: &str) -> (Bytes, Bytes) {
    let path = format!("{PREFIX}{name}");
    let path = path.trim_end_matches('/');
    (format!("{path}/").into(), format!("{path}0").into())
}

/// Returns the directories whose writes are watched. API servers do not watch events.
pub(super) fn watched() -> impl Iterator<Item = &'static str> {
    RESOURCES.iter().map(|resource| resource.name).filter(|name| *name != RESOURCES[EVENTS].name)
}

fn key(resource: usize, number: u64) -> Bytes {
    format!("{PREFIX}{}/{number:013}", RESOURCES[resource].name).into()
}

fn decode<M: prost::Message + Default>(response: Bytes) -> Result<M, CallError> {
    M::decode(response).map_err(|error| CallError::Transport(format!("invalid response: {error}")))
}

impl Mix {
    /// Starts the series of `seed`, without objects.
    pub(super) fn new(seed: u64) -> Self {
        let writes = RESOURCES.iter().enumerate().flat_map(|(at, resource)| {
            [Action::Create(at), Action::Update(at), Action::Delete(at)]
                .into_iter()
                .zip(resource.writes)
        });
        let actions = writes.chain(OTHERS).scan(0, |sum, (action, weight)| {
            *sum += weight;
            Some((action, *sum))
        });
        Self {
            actions: actions.collect(),
            idle: Default::default(),
            writes_in_turn: false,
            value_bytes: RESOURCES.map(|resource| resource.value_bytes),
            created: 0,
            lease: 0,
            revision: 0,
            pods: Pods::new(seed),
            rng: SmallRng::seed_from_u64(seed),
        }
    }

    /// Starts a series that only renews node Leases, and whose pods have no random extension. The
    /// Leases take turns, because every kubelet renews its own at the same interval.
    pub(super) fn renewals(seed: u64) -> Self {
        let mut mix = Self { actions: vec![(Action::Update(LEASES), 1)], ..Self::new(seed) };
        mix.writes_in_turn = true;
        mix.value_bytes[PODS] = mix.pods.next().len();
        mix
    }

    /// Returns the resource and the number of objects of each transaction that creates the initial
    /// state, for a cluster with `pods` pods.
    pub(super) fn initial(pods: u64) -> impl Iterator<Item = (usize, u64)> {
        RESOURCES.into_iter().enumerate().flat_map(move |(at, resource)| {
            let count = resource.initial.saturating_mul(pods).div_ceil(MEASURED_PODS);
            let firsts = (0..count).step_by(FILL_BATCH as usize);
            firsts.map(move |first| (at, FILL_BATCH.min(count - first)))
        })
    }

    /// Draws the next kind of request.
    pub(super) fn draw(&mut self) -> Action {
        let total = self.actions[self.actions.len() - 1].1;
        let drawn = self.rng.random_range(0..total);
        self.actions[self.actions.partition_point(|(_, sum)| *sum <= drawn)].0
    }

    /// Returns a transaction that creates `count` objects.
    pub(super) fn create(&mut self, resource: usize, count: u64) -> Request {
        self.create_if(vec![written_at(key(resource, self.created), 0)], resource, count)
    }

    /// Returns a transaction that creates `count` objects if `compare` holds. Without comparisons,
    /// it can be sent again after a timeout.
    pub(super) fn create_if(
        &mut self,
        compare: Vec<Compare>,
        resource: usize,
        count: u64,
    ) -> Request {
        let written = self.created..self.created + count;
        self.created = written.end;
        let txn = TxnRequest {
            compare,
            success: written.clone().map(|number| self.put(resource, number)).collect(),
            failure: Vec::new(),
        };
        let action = Action::Create(resource);
        Request { action, method: Method::Txn, message: framed(&txn), written }
    }

    /// Returns the request for `action`, or `None` if it belongs on a watch stream. A write for
    /// which no object is idle becomes a create.
    pub(super) fn request(&mut self, action: Action) -> Option<Request> {
        let mut written = 0..0;
        let (method, message) = match action {
            Action::Progress => return None,
            Action::Create(resource) => return Some(self.create(resource, 1)),
            Action::Update(resource) | Action::Delete(resource) => {
                let Some(Object { number, revision }) = self.take_idle(resource) else {
                    return Some(self.create(resource, 1));
                };
                let write = if action == Action::Delete(resource) {
                    delete(key(resource, number), Bytes::new())
                } else {
                    written = number..number + 1;
                    self.put(resource, number)
                };
                (Method::Txn, guarded(key(resource, number), revision, write))
            }
            Action::Conflict => {
                // No key has revision 1, which is that of an empty key space.
                let number = self.any(PODS);
                (Method::Txn, guarded(key(PODS, number), 1, self.put(PODS, number)))
            }
            Action::Get(resource) => {
                let key = key(resource, self.any(resource));
                (Method::Range, framed(&RangeRequest { key, ..RangeRequest::default() }))
            }
            Action::List => {
                let key = key(PODS, self.any(PODS));
                let range_end = bounds(RESOURCES[PODS].name).1;
                let list = RangeRequest { key, range_end, limit: LIST_LIMIT, ..Default::default() };
                (Method::Range, framed(&list))
            }
            Action::Grant => {
                (Method::LeaseGrant, framed(&LeaseGrantRequest { ttl: EVENT_TTL_SECONDS, id: 0 }))
            }
            Action::Status => (Method::Status, framed(&StatusRequest::default())),
        };
        Some(Request { action, method, message, written })
    }

    /// Takes the response to `request`. Returns the revision of a write that watchers must receive.
    pub(super) fn responded(
        &mut self,
        request: &Request,
        response: Bytes,
    ) -> Result<Option<i64>, CallError> {
        let unexpected = |what: &str| Err(CallError::Transport(what.to_owned()));
        match request.action {
            Action::Create(resource) | Action::Update(resource) | Action::Delete(resource) => {
                let txn: TxnResponse = decode(response)?;
                let (true, Some(header)) = (txn.succeeded, txn.header) else {
                    return unexpected("a comparison failed; is another benchmark running?");
                };
                let revision = header.revision;
                self.revision = self.revision.max(revision);
                let objects = request.written.clone().map(|number| Object { number, revision });
                self.idle[resource].extend(objects);
                return Ok((resource != EVENTS).then_some(revision));
            }
            Action::Conflict => {
                if decode::<TxnResponse>(response)?.succeeded {
                    return unexpected("a comparison with an outdated revision succeeded");
                }
            }
            Action::Get(_) | Action::List => drop(decode::<RangeResponse>(response)?),
            Action::Grant => self.lease = decode::<LeaseGrantResponse>(response)?.id,
            Action::Progress | Action::Status => {}
        }
        Ok(None)
    }

    fn take_idle(&mut self, resource: usize) -> Option<Object> {
        if self.writes_in_turn {
            return self.idle[resource].pop_front();
        }
        let at = self.pick(resource)?;
        self.idle[resource].swap_remove_back(at)
    }

    fn pick(&mut self, resource: usize) -> Option<usize> {
        let count = self.idle[resource].len();
        (count > 0).then(|| self.rng.random_range(0..count))
    }

    /// Returns the number of an object to read.
    fn any(&mut self, resource: usize) -> u64 {
        self.pick(resource).map_or(0, |at| self.idle[resource][at].number)
    }

    /// The value is a generated pod, cut to size or extended by random bytes. Repeating the pod
    /// instead would compress better than real objects do.
    fn put(&mut self, resource: usize, number: u64) -> RequestOp {
        let mut value = Vec::from(self.pods.next());
        let generated = value.len().min(self.value_bytes[resource]);
        value.resize(self.value_bytes[resource], 0);
        self.rng.fill_bytes(&mut value[generated..]);
        let lease = if resource == EVENTS { self.lease } else { 0 };
        put_with_lease(key(resource, number), value.into(), lease)
    }
}

/// Returns a transaction that does `write` if `key` has `revision`, and gets the key otherwise.
fn guarded(key: Bytes, revision: i64, write: RequestOp) -> Bytes {
    framed(&TxnRequest {
        compare: vec![written_at(key.clone(), revision)],
        success: vec![write],
        failure: vec![range(key, Bytes::new())],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_leases_are_renewed_in_turn() {
        let mut mix = Mix::renewals(1);
        mix.idle[LEASES].extend((0..50).map(|number| Object { number, revision: 2 }));
        for number in 0..50 {
            assert_eq!(mix.request(Action::Update(LEASES)).unwrap().written, number..number + 1);
        }
    }
}
