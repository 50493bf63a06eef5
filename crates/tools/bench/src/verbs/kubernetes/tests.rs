//! Tests that the mix has the measured shares, and that lost or incomplete events are detected.

use super::*;
use api::{
    etcdserverpb::{
        LeaseGrantResponse, ResponseHeader, TxnResponse, WatchResponse, compare::TargetUnion,
        request_op,
    },
    kv::KeyValue,
    mvccpb::Event,
};
use bytes::Bytes;
use prost::Message as _;

fn txn_response(succeeded: bool, revision: i64) -> Bytes {
    let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
    TxnResponse { header, succeeded, ..TxnResponse::default() }.encode_to_vec().into()
}

fn txn_of(request: &Request) -> TxnRequest {
    TxnRequest::decode(&request.message[http_stack::grpc::PREFIX_BYTES..]).expect("a transaction")
}

#[test]
fn the_mix_has_the_measured_shares() {
    let mut mix = Mix::new(1);
    let drawn: Vec<_> = (0..50_000).map(|_| mix.draw()).collect();
    let percent = |series| drawn.iter().filter(|a| a.series() == Some(series)).count() / 500;
    assert!((70..=72).contains(&percent("write")), "{}", percent("write"));
    assert!((19..=20).contains(&percent("read")), "{}", percent("read"));
    for action in [Action::Conflict, Action::List, Action::Progress, Action::Grant] {
        assert!(drawn.contains(&action), "{action:?}");
    }
    assert_eq!(Mix::initial(3000).map(|(_, count)| count).sum::<u64>(), 3522);
}

#[test]
fn an_object_has_one_write_in_flight_which_compares_its_last_revision() {
    let mut mix = Mix::new(1);
    let create = mix.create(0, 1);
    assert_eq!(mix.responded(&create, txn_response(true, 7)), Ok(Some(7)));
    let update = mix.request(Action::Update(0)).expect("a call");
    assert_eq!(txn_of(&update).compare[0].target_union, Some(TargetUnion::ModRevision(7)));
    assert_eq!(mix.request(Action::Delete(0)).expect("a call").action, Action::Create(0));
    assert!(mix.responded(&update, txn_response(false, 8)).is_err());
}

#[test]
fn events_have_a_lease_and_are_not_watched() {
    let mut mix = Mix::new(1);
    let grant = mix.request(Action::Grant).expect("a call");
    let granted = LeaseGrantResponse { id: 9, ..LeaseGrantResponse::default() };
    assert_eq!(mix.responded(&grant, granted.encode_to_vec().into()), Ok(None));
    for (resource, lease, value_bytes, watched) in [(0, 0, 3420, Some(2)), (1, 9, 585, None)] {
        let create = mix.create(resource, 1);
        let Some(request_op::Request::RequestPut(put)) = txn_of(&create).success.remove(0).request
        else {
            panic!("a put")
        };
        assert_eq!((put.lease, put.value.len()), (lease, value_bytes));
        assert_eq!(mix.responded(&create, txn_response(true, 2)), Ok(watched));
        let mut ranges = mix::watched().map(mix::bounds);
        assert_eq!(ranges.any(|(key, end)| (key..end).contains(&put.key)), watched.is_some());
    }
}

#[test]
fn an_event_is_timed_from_its_write_even_if_it_arrives_before_the_response() {
    let start = Instant::now();
    let ms = Duration::from_millis;
    let mut deliveries = Deliveries::new(2);
    assert!(deliveries.arrived(5, start + ms(1)).is_empty());
    assert!(deliveries.written(5, start).is_empty());
    assert_eq!((deliveries.missing(), deliveries.oldest()), (1, Some(5)));
    assert_eq!(deliveries.arrived(5, start + ms(3)), [ms(1), ms(3)]);
    assert_eq!((deliveries.missing(), deliveries.oldest()), (0, None));
}

#[tokio::test]
async fn a_missing_event_fails_the_run() {
    let mut deliveries = Deliveries::new(3);
    deliveries.written(5, Instant::now());
    deliveries.arrived(5, Instant::now());
    let state = RefCell::new(State::new(Mix::new(1), deliveries));
    let failure = drain(&state, Duration::ZERO).await.expect_err("missing");
    assert!(failure.text().starts_with("2 watch events did not arrive"), "{failure}");
}

#[test]
fn a_repeated_event_or_an_update_without_its_previous_value_fails_the_run() {
    let message = |mod_revision, version| {
        let kv = KeyValue { mod_revision, version, ..KeyValue::default() };
        let events = vec![Event { kv: Some(kv.to_raw()), ..Event::default() }];
        Bytes::from(WatchResponse { events, ..WatchResponse::default() }.encode_to_vec())
    };
    let mut last = 0;
    assert_eq!(deliveries::revisions(message(5, 1), &mut last), Ok(vec![5]));
    let mut failure = |message| deliveries::revisions(message, &mut last).expect_err("invalid");
    assert_eq!(failure(message(5, 1)).text(), "watch: revision 5 arrived after 5");
    assert_eq!(failure(message(6, 2)).text(), "watch: revision 6 has no prev_kv");
}
