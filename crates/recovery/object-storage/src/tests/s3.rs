//! Tests of S3 operations with network and server faults.

use super::{server::Fault, *};
use crate::{Deleted, Kind, Put};

#[tokio::test]
async fn objects_are_written_once_and_read_listed_deleted() {
    let (_server, bucket) = served_bucket().await;
    for name in ["v1/b/2", "v1/a", "v1/b/1", "v1/c/1", "v1/c/2"] {
        assert_eq!(bucket.put(name, Bytes::from(name)).await.unwrap(), Put::Created);
    }
    let all = ["v1/a", "v1/b/1", "v1/b/2", "v1/c/1", "v1/c/2"];
    assert_eq!(names(&bucket.list("").await.unwrap()), all);
    assert_eq!(names(&bucket.list("v1/b").await.unwrap()), ["v1/b/1", "v1/b/2"]);
    assert_eq!(bucket.put("v1/a", Bytes::from("else")).await.unwrap(), Put::Exists);
    assert_eq!(bucket.get("v1/a").await.unwrap(), "v1/a");
    let gone = vec!["v1/a".to_owned(), "v1/none".to_owned()];
    assert_eq!(bucket.delete(&gone).await.unwrap(), Deleted { gone, locked: vec![] });
    assert_eq!(bucket.list("").await.unwrap().len(), 4);
}

#[tokio::test]
async fn a_retry_after_a_lost_response_counts_as_created() {
    let (server, bucket) = served_bucket().await;
    for fault in [Fault::CutAfter, Fault::CutBefore, Fault::Error(503, "SlowDown", "slower")] {
        server.fail("PUT", fault.clone());
        let name = format!("{fault:?}").replace(['(', ')', '"', ',', ' '], "");
        assert_eq!(bucket.put(&name, pattern(3000)).await.unwrap(), Put::Created, "{fault:?}");
        assert_eq!(bucket.get(&name).await.unwrap(), pattern(3000));
    }
}

#[tokio::test]
async fn a_conflict_without_an_existing_object_is_retried() {
    let (server, bucket) = served_bucket().await;
    server.fail("PUT", Fault::Error(409, "ConditionalRequestConflict", "others write"));
    assert_eq!(bucket.put("a", Bytes::from("a")).await.unwrap(), Put::Created);
    server.fail("PUT", Fault::Error(409, "ConditionalRequestConflict", "others write"));
    assert_eq!(bucket.put("a", Bytes::from("b")).await.unwrap(), Put::Exists);
}

#[tokio::test]
async fn a_server_without_conditional_writes_works() {
    let (server, bucket) = served_bucket().await;
    server.state.lock().rejects_conditions = true;
    assert_eq!(bucket.put("a", Bytes::from("a")).await.unwrap(), Put::Created);
    assert_eq!(bucket.put("a", Bytes::from("b")).await.unwrap(), Put::Exists);
    assert_eq!(upload(&bucket, "large", &pattern(6 << 20)).await, Put::Created);
    assert_eq!(bucket.get("a").await.unwrap(), "a");
}

#[tokio::test]
async fn a_server_that_ignores_conditions_is_detected() {
    let (server, bucket) = served_bucket().await;
    server.state.lock().ignores_conditions = true;
    assert_eq!(bucket.put("a", Bytes::from("a")).await.unwrap(), Put::Created);
    assert_eq!(bucket.put("a", Bytes::from("b")).await.unwrap(), Put::Exists);
    assert_eq!(bucket.put("a", Bytes::from("a")).await.unwrap(), Put::Created);
    assert_eq!(bucket.get("a").await.unwrap(), "a");
}

#[tokio::test]
async fn large_objects_are_uploaded_in_parts_and_appear_atomically() {
    let (server, bucket) = served_bucket().await;
    let data = pattern((11 << 20) + 7);
    server.fail("PUT", Fault::Error(500, "InternalError", "sorry"));
    server.fail("POST /b/etcd/db?uploadId", Fault::CutAfter);
    let mut writer = bucket.write("db").await;
    for chunk in data.chunks(1_000_003) {
        writer.write(chunk).await.unwrap();
    }
    assert_eq!(bucket.list("").await.unwrap(), []);
    assert_eq!(writer.finish().await.unwrap(), Put::Created);
    assert!(bucket.get("db").await.unwrap() == data);

    assert_eq!(upload(&bucket, "db", &data[1..]).await, Put::Exists);
    assert!(bucket.get("db").await.unwrap() == data);
    // The parts of the rejected upload are deleted.
    while server.seen().1 > 0 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn an_interrupted_download_is_resumed() {
    let (server, bucket) = served_bucket().await;
    server.put("etcd/a", pattern(1 << 20));
    server.fail("GET", Fault::CutBody(700_000));
    let mut all = Vec::new();
    read_to_end(&mut bucket.read("a").await.unwrap(), &mut all).await;
    assert!(all == pattern(1 << 20));
    assert!(server.take_transcript().contains("\nrange: "), "the download was not resumed");
    server.fail("GET", Fault::CutBody(300_000));
    assert!(bucket.get("a").await.unwrap() == pattern(1 << 20));
}

#[tokio::test]
async fn locked_objects_are_reported_separately() {
    let (server, bucket) = served_bucket().await;
    let text = "Access Denied because object protected by object lock.";
    server.fail("DELETE /b/etcd/a", Fault::Error(403, "AccessDenied", text));
    let names = ["a".to_owned(), "b".to_owned()];
    let deleted = bucket.delete(&names).await.unwrap();
    assert_eq!(deleted, Deleted { gone: vec!["b".to_owned()], locked: vec!["a".to_owned()] });
    server.fail("DELETE /b/etcd/a", Fault::Error(403, "AccessDenied", "Access Denied"));
    assert_eq!(bucket.delete(&names).await.unwrap_err().kind, Kind::Denied);
}

#[tokio::test]
async fn uploads_carry_checksums_once_object_lock_demands_them() {
    let (server, bucket) = served_bucket().await;
    // Until now, the server rejects checksums.
    assert_eq!(bucket.put("a", Bytes::from("a")).await.unwrap(), Put::Created);
    server.state.lock().requires_checksums = true;
    assert_eq!(bucket.put("b", Bytes::from("b")).await.unwrap(), Put::Created);
    assert_eq!(bucket.put("b", Bytes::from("other")).await.unwrap(), Put::Exists);
    let before = server.seen().0.len();
    assert_eq!(bucket.put("c", Bytes::from("c")).await.unwrap(), Put::Created);
    assert_eq!(server.seen().0.len(), before + 1);
}

#[tokio::test]
async fn a_first_upload_in_parts_starts_again_with_checksums() {
    let (server, bucket) = served_bucket().await;
    server.state.lock().requires_checksums = true;
    let data = pattern(6 << 20);
    assert_eq!(upload(&bucket, "db", &data).await, Put::Created);
    assert!(bucket.get("db").await.unwrap() == data);
    // The upload without checksums is aborted.
    while server.seen().1 > 0 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn an_unrelated_rejection_does_not_turn_checksums_on() {
    let (server, bucket) = served_bucket().await;
    server.fail("PUT", Fault::Error(400, "InvalidRequest", "the real reason"));
    let error = bucket.put("a", Bytes::from("a")).await.unwrap_err();
    assert!(error.to_string().contains("the real reason"), "{error}");
    assert_eq!(bucket.put("a", Bytes::from("a")).await.unwrap(), Put::Created);
}

#[tokio::test]
async fn an_upload_with_a_failed_part_cannot_be_finished() {
    let (server, bucket) = served_bucket().await;
    server.fail("PUT", Fault::Error(403, "AccessDenied", "no"));
    let mut writer = bucket.write("db").await;
    assert_eq!(writer.write(&pattern(6 << 20)).await.unwrap_err().kind, Kind::Denied);
    assert!(writer.finish().await.is_err());
    assert_eq!(bucket.list("").await.unwrap(), []);
}

#[tokio::test]
async fn the_servers_clock_is_read_from_its_responses() {
    const DATE_MS: u64 = 1_000_000_000_000;
    let (server, bucket) = served_bucket().await;
    assert_eq!((bucket.server_time_ms(), bucket.clock_ahead_ms()), (None, None));
    server.fail("GET", Fault::Date("Sun, 09 Sep 2001 01:46:40 GMT"));
    let local = || jiff::Timestamp::now().as_millisecond() - DATE_MS as i64 - 500;
    let before = local();
    bucket.get("missing").await.unwrap_err();
    assert!((before..=local()).contains(&bucket.clock_ahead_ms().unwrap()));
    assert!((DATE_MS..DATE_MS + 86_400_000).contains(&bucket.server_time_ms().unwrap()));
}

#[tokio::test]
async fn a_listing_after_a_name_skips_the_earlier_pages() {
    let server = Server::start().await;
    (0..9).for_each(|number| server.put(&format!("etcd/v1/{number}"), Bytes::new()));
    let objects = bucket(&server, "").list_after("v1/", "v1/6").await.unwrap();
    assert_eq!(names(&objects), ["v1/7", "v1/8"]);
    assert_eq!(server.seen().0.len(), 1);
}
