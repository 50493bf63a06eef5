//! Tests of Google Cloud Storage, whose protocol differs from that of S3 in credentials and
//! conditions.

use super::*;
use crate::{Kind, Put};

#[tokio::test]
async fn all_operations_work_with_a_service_account() {
    let server = Server::start().await;
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/testdata/service_account.json");
    let options = Options::default().with("GOOGLE_APPLICATION_CREDENTIALS", file);
    let url = format!("gs://b/etcd?endpoint=http://{}", server.address);
    let bucket = Bucket::open(&url, &options).unwrap();
    assert_eq!(bucket.put("a", Bytes::from("a")).await.unwrap(), Put::Created);
    assert_eq!(bucket.put("a", Bytes::from("b")).await.unwrap(), Put::Exists);
    assert_eq!(bucket.get("a").await.unwrap(), "a");
    for end in [Put::Created, Put::Exists] {
        assert_eq!(upload(&bucket, "db", &pattern(6 << 20)).await, end);
    }
    assert_eq!(names(&bucket.list("").await.unwrap()), ["a", "db"]);
    bucket.delete(&["a".to_owned()]).await.unwrap();
    assert_eq!(bucket.get("a").await.unwrap_err().kind, Kind::NotFound);
}

#[tokio::test]
async fn an_invalid_key_file_is_reported() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    let url = format!("gs://b?endpoint=http://127.0.0.1:1&credentials-file={file}");
    let bucket = Bucket::open(&url, &Options::default()).unwrap();
    let error = bucket.list("").await.unwrap_err();
    assert_eq!(error.kind, Kind::Keys);
    assert!(
        error.to_string().ends_with("Cargo.toml is not a valid service account key file"),
        "{error}"
    );
}
