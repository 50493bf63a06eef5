//! Tests of the error messages that operators see.

use super::{server::Fault, *};
use crate::Kind;

#[tokio::test]
async fn errors_name_the_operation_the_object_and_a_remedy() {
    let (server, bucket) = served_bucket().await;
    let cases = [
        (
            403,
            "InvalidAccessKeyId",
            "no",
            Kind::Keys,
            "check the access key ID and secret access key",
        ),
        (403, "SignatureDoesNotMatch", "no", Kind::Keys, "the credentials are invalid"),
        (400, "ExpiredToken", "old", Kind::Keys, "the credentials have expired"),
        (403, "AccessDenied", "no", Kind::Denied, "grant the credentials permission to read"),
        (404, "NoSuchBucket", "none", Kind::NoBucket, "bucket b does not exist; create it"),
        (404, "NoSuchKey", "none", Kind::NotFound, "the object does not exist"),
        (403, "RequestTimeTooSkewed", "no", Kind::Clock, "keep it synchronized with NTP"),
        (301, "PermanentRedirect", "no", Kind::Settings, "check region= and endpoint="),
        (507, "QuotaExceeded", "full", Kind::Full, "the object storage is full"),
        (
            418,
            "Teapot",
            "tea",
            Kind::Other,
            "the server rejected the request (418 I'm a teapot, Teapot",
        ),
    ];
    for (status, code, message, kind, text) in cases {
        server.fail("GET", Fault::Error(status, code, message));
        let error = bucket.get("v1/x").await.unwrap_err();
        assert_eq!(error.kind, kind, "{error}");
        let error = error.to_string();
        assert!(error.starts_with("cannot read s3://b/etcd/v1/x: "), "{error}");
        assert!(error.contains(text), "{error}");
    }
}

#[tokio::test]
async fn a_failed_precondition_without_an_object_is_reported_in_the_servers_words() {
    let (server, bucket) = served_bucket().await;
    for _ in 0..4 {
        server.fail("PUT", Fault::Error(412, "PreconditionFailed", "A policy is violated."));
    }
    let error = bucket.put("a", Bytes::from("a")).await.unwrap_err();
    assert!(error.to_string().contains("A policy is violated."), "{error}");
}

#[test]
fn a_directory_bucket_is_refused() {
    let error = Bucket::open("s3://b--use1-az4--x-s3/p", &options()).unwrap_err();
    assert!(error.to_string().contains("use a general purpose bucket"), "{error}");
}

#[tokio::test]
async fn a_busy_server_is_retried_and_then_reported() {
    let server = Server::start().await;
    let bucket = bucket(&server, "&timeout=1s");
    for _ in 0..10 {
        server.fail("GET", Fault::Error(503, "SlowDown", "Please reduce your request rate."));
    }
    let error = bucket.list("").await.unwrap_err();
    assert_eq!(error.kind, Kind::Busy);
    let text = "cannot list s3://b/etcd: the server is throttling requests or unavailable; try again later (503 Service Unavailable, \
                SlowDown: Please reduce your request rate.)";
    assert_eq!(error.to_string(), text);
}

#[tokio::test]
async fn a_stalled_request_times_out() {
    let server = Server::start().await;
    let bucket = bucket(&server, "&timeout=300ms");
    for verb in ["GET", "PUT", "DELETE"].repeat(2) {
        server.fail(verb, Fault::Hang);
    }
    let read = bucket.get("a").await.unwrap_err();
    let written = bucket.put("a", Bytes::from("a")).await.unwrap_err();
    let deleted = bucket.delete(&["a".to_owned()]).await.unwrap_err();
    for error in [read, written, deleted] {
        assert_eq!(error.kind, Kind::Timeout);
        assert!(error.to_string().contains("no response within 300ms"), "{error}");
    }
}

#[tokio::test]
async fn a_refused_connection_is_reported() {
    let address = test_ports::reserve().unwrap();
    let url = format!("s3://b?endpoint=http://{address}");
    let bucket = Bucket::open(&url, &options()).unwrap();
    let error = bucket.list("").await.unwrap_err();
    let text = format!("dial tcp {address}: connect: connection refused");
    assert!(error.to_string().contains(&text), "{error}");
    assert_eq!(error.kind, Kind::Unreachable);
}

#[tokio::test]
async fn a_server_without_tls_is_reported() {
    let server = Server::start().await;
    let url = format!("s3://b?endpoint=https://{}", server.address);
    let bucket = Bucket::open(&url, &options()).unwrap();
    let error = bucket.list("").await.unwrap_err();
    assert!(error.to_string().contains("set endpoint=http://"), "{error}");
}

#[tokio::test]
async fn repeatedly_interrupted_connections_are_reported() {
    let (server, bucket) = served_bucket().await;
    for _ in 0..5 {
        server.fail("GET", Fault::CutBefore);
    }
    let error = bucket.get("a").await.unwrap_err();
    assert_eq!(error.kind, Kind::Unreachable);
    assert!(error.to_string().contains("the connection was interrupted"), "{error}");
    assert!(error.to_string().ends_with("set endpoint=https://"), "{error}");
}

#[tokio::test]
async fn malformed_responses_are_errors() {
    let (server, bucket) = served_bucket().await;
    for page in ["", "<html>", "<html></html>", "\u{0}"] {
        server.page("GET /b", page);
        assert!(bucket.list("").await.is_err(), "{page}");
    }
}

#[tokio::test]
async fn a_listing_that_is_not_found_is_not_empty() {
    let (server, bucket) = served_bucket().await;
    for _ in 0..2 {
        server.fail("GET", Fault::Error(404, "NoSuchKey", "none"));
    }
    for error in [bucket.directories("v1").await.unwrap_err(), bucket.list("").await.unwrap_err()] {
        assert_eq!(error.kind, Kind::NoBucket);
        assert!(error.to_string().contains("endpoint= does not include it"), "{error}");
    }
}

#[tokio::test]
async fn errors_inside_an_azure_batch_are_recognized() {
    let server = Server::start().await;
    let connection =
        format!("AccountName=a;AccountKey=a2V5;BlobEndpoint=http://{}/a", server.address);
    let options = Options::default().with("AZURE_STORAGE_CONNECTION_STRING", &connection);
    let bucket = Bucket::open("az://b", &options).unwrap();
    let delete = async |status: &str, code: &str| {
        let batch = format!(
            "--batchresponse_1\r\nContent-Type: application/http\r\nContent-ID: 0\r\n\r\n\
             HTTP/1.1 {status}\r\nx-ms-error-code: {code}\r\n\r\n--batchresponse_1--"
        );
        server.page("POST /a/b", &batch);
        bucket.delete(&["x".to_owned()]).await
    };
    assert_eq!(delete("409 Conflict", "BlobImmutableDueToPolicy").await.unwrap().locked, ["x"]);
    assert_eq!(delete("404 Not Found", "BlobNotFound").await.unwrap().gone, ["x"]);
    let denied = delete("403 Forbidden", "AuthorizationPermissionMismatch").await;
    assert_eq!(denied.unwrap_err().kind, Kind::Denied);
}

#[tokio::test]
async fn an_expired_sas_token_is_not_taken_for_a_missing_permission() {
    let server = Server::start().await;
    for (end, advice) in [
        ("2001-01-01T10%3A00%3A00Z", "the SAS token has expired"),
        ("2001-01-01T10%3A00Z", "the SAS token has expired"),
        ("2001-01-01", "the SAS token has expired"),
        ("2999-01-01", "the storage account's firewall"),
    ] {
        let endpoint = format!("AccountName=a;BlobEndpoint=http://{}/a", server.address);
        let connection = format!("{endpoint};SharedAccessSignature=se={end}&sig=x");
        let options = Options::default().with("AZURE_STORAGE_CONNECTION_STRING", &connection);
        let bucket = Bucket::open("az://b", &options).unwrap();

        server.fail("GET", Fault::Error(403, "AuthorizationFailure", "no"));
        let error = bucket.get("x").await.unwrap_err().to_string();
        assert!(error.contains(advice), "{end}: {error}");
    }
}
