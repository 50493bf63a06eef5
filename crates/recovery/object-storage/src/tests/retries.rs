//! A request is retried until `timeout=` has passed.

use super::{server::Fault, *};
use crate::{Kind, Put};

const SECOND_PART: &str = "PUT /b/etcd/db?partNumber=2";

fn count(server: &Server, begin: &str) -> usize {
    server.seen().0.iter().filter(|line| line.starts_with(begin)).count()
}

#[tokio::test]
async fn every_operation_outlasts_seconds_of_throttling() {
    let server = Server::start().await;
    let bucket = bucket(&server, "&timeout=5m");
    server.put("etcd/a", pattern(10));
    for begin in ["GET /b/etcd/a", "GET /b?", "PUT", "DELETE"].repeat(6) {
        server.fail(begin, Fault::Error(503, "SlowDown", "later"));
    }

    let names = ["c".to_owned()];
    let (read, listed, written, deleted) = tokio::join!(
        bucket.get("a"),
        bucket.list("a"),
        bucket.put("b", pattern(10)),
        bucket.delete(&names)
    );
    assert_eq!(read.unwrap(), pattern(10));
    assert_eq!(listed.unwrap().len(), 1);
    assert_eq!(written.unwrap(), Put::Created);
    assert_eq!(deleted.unwrap().gone, names);
}

#[tokio::test]
async fn a_server_that_has_responded_may_be_away_for_seconds() {
    let server = Server::start().await;
    let bucket = bucket(&server, "&timeout=5m");
    bucket.put("a", pattern(10)).await.unwrap();
    (0..6).for_each(|_| server.fail("GET", Fault::CutBefore));
    assert_eq!(bucket.get("a").await.unwrap(), pattern(10));
}

#[tokio::test]
async fn only_the_part_that_failed_is_sent_again() {
    for fault in [
        Fault::Error(400, "RequestTimeout", "the socket was idle"),
        Fault::Error(400, "KMS.ThrottlingException", "slower"),
        Fault::Hang,
    ] {
        let server = Server::start().await;
        let bucket = bucket(&server, "&timeout=5m");
        let data = pattern(6 << 20);
        server.fail(SECOND_PART, fault.clone());
        let wait = async {
            while count(&server, SECOND_PART) == 0 {
                tokio::task::yield_now().await;
            }
            if let Fault::Hang = fault {
                skip(Duration::from_secs(400)).await;
            }
        };

        assert_eq!(tokio::join!(upload(&bucket, "db", &data), wait).0, Put::Created);
        assert_eq!(count(&server, "PUT"), 3, "{fault:?}");
        assert!(bucket.get("db").await.unwrap() == data);
    }
}

#[tokio::test]
async fn an_error_with_status_200_does_not_discard_the_parts() {
    let (server, bucket) = served_bucket().await;
    let error = "  <?xml version=\"1.0\"?><Error><Code>InternalError</Code></Error>";
    server.fail("POST /b/etcd/db?uploadId", Fault::Text(error));
    let data = pattern(6 << 20);
    assert_eq!(upload(&bucket, "db", &data).await, Put::Created);
    assert!(bucket.get("db").await.unwrap() == data);
}

#[tokio::test]
async fn a_lasting_refusal_is_not_retried() {
    let (server, bucket) = served_bucket().await;
    server.fail("GET", Fault::Error(400, "KMS.DisabledException", "the key is disabled"));
    assert_eq!(bucket.get("a").await.unwrap_err().kind, Kind::Other);
    assert_eq!(count(&server, "GET"), 1);
}
