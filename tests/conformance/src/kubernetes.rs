//! Replays the traffic of a Kubernetes API server. It has a small version of the API server's
//! storage layer, and a scenario that checks every response that a real one relies on.
//!
//! The requests are those that `k8s.io/apiserver/pkg/storage/etcd3` sends.

mod replay;
mod store;

pub use self::{
    replay::{Scale, replay},
    store::{Object, Page, Store, Write},
};
