//! Tests of `file://` URLs.

use std::{
    fs,
    io::{Read as _, Write as _},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
};

use tempfile::TempDir;

use super::*;
use crate::{Blocking, Deleted, Kind, Put};

fn directory() -> (TempDir, Bucket) {
    let directory = tempfile::tempdir().expect("a directory");
    let url = format!("file://{}/in/side", directory.path().display());
    let bucket = Bucket::open(&url, &Options::default()).expect("the URL is valid");
    (directory, bucket)
}

#[tokio::test]
async fn objects_are_written_once_and_read_listed_deleted() {
    let (_directory, bucket) = directory();
    assert_eq!(bucket.list("").await.unwrap(), []);
    assert_eq!(bucket.directories("v1").await.unwrap(), Vec::<String>::new());
    for name in ["v1/b/2", "v1/b/1", "v1/a", "v1/b-other/3"] {
        assert_eq!(bucket.put(name, Bytes::from(name)).await.unwrap(), Put::Created);
    }
    assert_eq!(names(&bucket.list("v1/b/").await.unwrap()), ["v1/b/1", "v1/b/2"]);
    assert_eq!(names(&bucket.list("v1/b").await.unwrap()), ["v1/b-other/3", "v1/b/1", "v1/b/2"]);
    assert_eq!(bucket.list("v1/").await.unwrap().len(), 4);
    assert_eq!(bucket.directories("v1").await.unwrap(), ["b", "b-other"]);
    assert_eq!(names(&bucket.list_after("v1/", "v1/b/1").await.unwrap()), ["v1/b/2"]);
    let objects = bucket.list("v1/a").await.unwrap();
    assert_eq!(objects[0].bytes, 4);
    assert!(objects[0].modified_ms > 1_600_000_000_000);

    assert_eq!(bucket.put("v1/a", Bytes::from("other")).await.unwrap(), Put::Exists);
    assert_eq!(bucket.put("v1/a", Bytes::from("v1/a")).await.unwrap(), Put::Created);
    assert_eq!(bucket.get("v1/a").await.unwrap(), "v1/a");

    let gone = ["v1/a".to_owned(), "v1/none".to_owned()];
    let deleted = bucket.delete(&gone).await.unwrap();
    assert_eq!(deleted, Deleted { gone: gone.to_vec(), locked: vec![] });
    let error = bucket.get("v1/a").await.unwrap_err();
    assert_eq!(error.kind, Kind::NotFound);
    assert!(error.to_string().ends_with("in/side/v1/a: the object does not exist"), "{error}");
}

#[tokio::test]
async fn large_objects_appear_only_when_complete() {
    let (directory, bucket) = directory();
    let data = pattern(11 << 20);
    let mut writer = bucket.write("v1/db").await;
    for chunk in data.chunks(700_001) {
        writer.write(chunk).await.unwrap();
    }
    assert_eq!(bucket.list("").await.unwrap(), []);
    assert_eq!(writer.finish().await.unwrap(), Put::Created);
    assert_eq!(bucket.get("v1/db").await.unwrap(), data);

    assert_eq!(upload(&bucket, "v1/db", &data[1..]).await, Put::Exists);
    assert_eq!(bucket.get("v1/db").await.unwrap(), data);

    let mut dropped = bucket.write("v1/other").await;
    dropped.write(&data).await.unwrap();
    drop(dropped);
    let files = || std::fs::read_dir(directory.path().join("in/side/v1")).unwrap().count();
    while files() > 1 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn threads_read_and_write_through_the_envelope() {
    let (_directory, bucket) = directory();
    let data = pattern(3 << 20);
    let keys = crate::envelope::Keys::default();
    let mut writer = Blocking::new(bucket.write("db").await);
    let sent = data.clone();
    let its_keys = keys.clone();
    let writer = tokio::task::spawn_blocking(move || {
        let mut sealer = crate::envelope::Sealer::new(&its_keys, 1, &mut writer).unwrap();
        sealer.write_all(&sent).unwrap();
        sealer.finish().unwrap();
        writer.into_inner()
    });
    assert_eq!(writer.await.unwrap().finish().await.unwrap(), Put::Created);
    let reader = Blocking::new(bucket.read("db").await.unwrap());
    let opened = tokio::task::spawn_blocking(move || {
        let mut opened = Vec::new();
        let mut opener = crate::envelope::Opener::new(&keys, reader, 4 << 20).unwrap();
        opener.read_to_end(&mut opened).unwrap();
        opened
    });
    assert!(opened.await.unwrap() == data);
}

#[tokio::test]
async fn invalid_names_and_unusable_directories_are_errors() {
    let (directory, bucket) = directory();
    for name in ["../x", "a//b", "a/./b"] {
        let error = bucket.put(name, Bytes::new()).await.unwrap_err();
        assert_eq!(error.kind, Kind::Settings, "{error}");
    }
    std::fs::write(directory.path().join("in"), "a file").unwrap();
    let error = bucket.put("x", Bytes::new()).await.unwrap_err();
    assert!(error.to_string().ends_with("not a directory"), "{error}");
}

#[tokio::test]
async fn files_and_directories_are_private_to_their_owner() {
    let (directory, bucket) = directory();
    bucket.put("v1/small", Bytes::from("a")).await.unwrap();
    upload(&bucket, "v1/base/large", &pattern(6 << 20)).await;
    let mode =
        |name| fs::metadata(directory.path().join("in/side").join(name)).unwrap().mode() & 0o777;
    assert_eq!(["", "v1", "v1/base"].map(mode), [0o700; 3]);
    assert_eq!(["v1/small", "v1/base/large"].map(mode), [0o600; 2]);
}

#[tokio::test]
async fn a_directory_with_the_setgid_bit_is_shared_with_its_group() {
    let (directory, bucket) = directory();
    let root = directory.path().join("in/side");
    fs::create_dir_all(&root).unwrap();
    let mode = |name| fs::metadata(root.join(name)).unwrap().mode() & 0o777;
    let allowed_by_umask = mode("");
    fs::set_permissions(&root, fs::Permissions::from_mode(0o2755)).unwrap();
    bucket.put("v1/a", Bytes::from("a")).await.unwrap();
    assert_eq!(["v1", "v1/a"].map(mode), [0o750, 0o640].map(|mode| mode & allowed_by_umask));
}

#[tokio::test]
#[ignore = "needs root"]
async fn files_that_root_writes_belong_to_the_owner_of_the_backup() {
    let (directory, bucket) = directory();
    let root = directory.path().join("in/side");
    fs::create_dir_all(&root).unwrap();
    std::os::unix::fs::chown(&root, Some(12345), None).unwrap();
    bucket.put("v1/a", Bytes::from("a")).await.unwrap();
    assert_eq!(["v1", "v1/a"].map(|name| fs::metadata(root.join(name)).unwrap().uid()), [12345; 2]);
}
