//! Tests which restores of several members agree on their cluster ID.

use backend::{mem::MemBackend, schema, snapshot};

use super::*;

/// Restores the member `name` of two, and returns its cluster ID.
fn cluster_id(
    name: &str,
    source: &dyn Backend,
    v2: Option<&v2store::Store>,
    change: impl FnOnce(&mut Restore),
) -> u64 {
    let dir = tempfile::tempdir().unwrap();
    let mut config = Restore {
        name: name.into(),
        initial_cluster: "a=http://a:1,b=http://b:1".into(),
        peer_urls: format!("http://{name}:1"),
        ..config(dir.path())
    };
    change(&mut config);
    let written = Creation::begin(&config).unwrap().write(&config, &source, v2).unwrap();
    written.cluster.cluster_id.0
}

fn backend_of(file: &[u8]) -> MemBackend {
    let backend = MemBackend::new();
    snapshot::restore(&backend, &backend::bbolt::Db::open(file).unwrap()).unwrap();
    backend
}

#[test]
fn members_agree_across_an_election_but_not_on_other_data() {
    use api::ids::{RaftIndex, Term};

    let source = backend_of(ETCD_3_7);
    let first = cluster_id("a", &source, None, |_| ());
    source.commit(&schema::meta::put_consistent(RaftIndex(1000), Term(9))).unwrap();
    let mut v2 = v2store::Store::new();
    assert_eq!(cluster_id("b", &source, Some(&v2), |_| ()), first);

    v2.set("/1/key", false, "value", v2store::Ttl::default()).unwrap();
    assert_ne!(cluster_id("b", &source, Some(&v2), |_| ()), first);
    let lease = api::leasepb::Lease { id: 77, ttl: 60, remaining_ttl: 0 };
    source.commit(&[schema::lease::put(&lease)]).unwrap();
    assert_ne!(cluster_id("b", &source, None, |_| ()), first);
}

#[test]
fn members_agree_only_if_they_start_at_the_same_revision() {
    let source = backend_of(ETCD_3_7);
    let bumped = |amount| cluster_id("a", &source, None, |it| it.bump_revision = amount);
    assert!(bumped(0) != bumped(1000) && bumped(1000) != bumped(1001));

    let start = Some(StartRevision::At(1066));
    assert_eq!(cluster_id("b", &source, None, |it| it.start_revision = start), bumped(1000));
}
