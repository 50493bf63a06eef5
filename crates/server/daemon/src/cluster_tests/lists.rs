//! Tests of large range responses, including those that clients do not read.

use api::etcdserverpb::RangeRequest;
use bytes::Bytes;
use tokio::time::timeout;

use super::{
    requests::{all, finish, stalled},
    *,
};

const KEYS: usize = 300;
const VALUE_BYTES: usize = 16 << 10;
/// The number of stalled lists, which together cost more than the window of one reader thread.
const STALLED: usize = 8;

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_do_not_read_their_lists_do_not_block_others() {
    let rig = Rig::serving(1).launch().await;
    rig.leader().await;
    rig.put_keys(KEYS, |_| "v".repeat(VALUE_BYTES)).await;
    let client = rig.client(1).await;
    let port = rig.client_ports[0];
    let mut responses = Vec::new();
    for _ in 0..STALLED {
        responses.push(
            timeout(TIMEOUT, stalled(port, "KV/Range", &all())).await.expect("others wait for it"),
        );
    }
    let put = PutRequest { key: "other".into(), value: "v".into(), ..Default::default() };
    timeout(TIMEOUT, client.put(put)).await.expect("a put waits").unwrap();
    let listed = timeout(TIMEOUT, client.range(all())).await.expect("a list waits").unwrap();
    assert_eq!(listed.count, i64::try_from(KEYS).unwrap());
    // A client that resumes reading gets its complete response.
    for response in responses {
        let body = finish(response).await.expect("the response ends with the status OK");
        assert!(body.len() > KEYS * VALUE_BYTES);
    }
    drop(client);
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_streamed_alone_while_values_change_are_those_of_one_revision() {
    let rig = Rig::serving(1).launch().await;
    rig.leader().await;
    rig.put_keys(KEYS, |_| "before".to_owned()).await;
    let client = rig.client(1).await;
    let writer = client.clone();
    let writing = tokio::spawn(async move {
        for number in (0..2 * KEYS).cycle() {
            let key = format!("k{number}").into();
            let put = PutRequest { key, value: "after".into(), ..Default::default() };
            writer.put(put).await.unwrap();
        }
    });
    for _ in 0..20 {
        let request = RangeRequest { keys_only: true, ..all() };
        let streamed = client.range_collected(request).await.unwrap();
        let revision = streamed.header.expect("a response has a header").revision;
        let whole = client.range(RangeRequest { revision, ..all() }).await.unwrap();
        assert_eq!(streamed.count, whole.count);
        assert_eq!(streamed.kvs.len(), whole.kvs.len());
        for (key, kv) in streamed.kvs.iter().zip(&whole.kvs) {
            let mut kv = kv.decode().unwrap();
            kv.value = Bytes::new();
            assert_eq!(key.decode().unwrap(), kv);
        }
    }
    writing.abort();
    let _aborted = writing.await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_compressed_plain_and_recent_values_is_what_one_read_returns() {
    let mut rig = Rig::serving(1).launch().await;
    rig.leader().await;
    // Every third value is too short to be compressed.
    let value = |number: usize| number.to_string().repeat([2000, 10, 700][number % 3]);
    rig.put_keys(KEYS, value).await;
    // After a restart, the values are in the backend only.
    rig.stop(1).await;
    rig.start_all().await;
    rig.leader().await;
    for number in (0..KEYS).step_by(20) {
        rig.put(1, &format!("k{number}"), "recent").await;
    }
    let store = rig.handle(1).shared().store.clone();
    let mut meter = mvcc::Meter::up_to(usize::MAX);
    let mut cursor = store.cursor(&(&all()).into(), &mut meter).unwrap().unwrap();
    let page = cursor.read(&store, usize::MAX, &mut meter).unwrap();
    assert!(page.iter().any(|value| matches!(value, mvcc::Value::Compressed(_))));
    let client = rig.client(1).await;
    // The targets are the key, the mod revision and the value, and the order 2 is descending.
    for (sort_target, sort_order) in [(0, 0), (0, 2), (3, 2), (4, 2)] {
        let request = RangeRequest { sort_target, sort_order, ..all() };
        let expected = store.range(&(&request).into()).unwrap();
        assert_eq!(expected.kvs.len(), KEYS);
        let listed = client.range(request).await.unwrap();
        assert!(listed.kvs == expected.kvs, "target {sort_target}, order {sort_order}");
    }
    drop((client, store));
    rig.end().await;
}
