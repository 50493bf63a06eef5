//! Tests of buckets in directories, and on a test server with injected faults.

mod credentials;
mod directories;
mod errors;
mod google;
mod listings;
mod retries;
mod s3;
pub(crate) mod server;
mod transfers;

use std::time::Duration;

use bytes::Bytes;

use crate::{Bucket, Options, Reader};
use server::Server;

/// Returns credentials that the test server accepts.
pub(crate) fn options() -> Options {
    Options::default().with("AWS_ACCESS_KEY_ID", "id").with("AWS_SECRET_ACCESS_KEY", "secret")
}

/// Opens a bucket on the test server. `settings` is appended to the URL.
fn bucket(server: &Server, settings: &str) -> Bucket {
    let url = format!("s3://b/etcd?endpoint=http://{}{settings}", server.address);
    Bucket::open(&url, &options()).expect("the URL is valid")
}

/// Starts a test server, and opens a bucket on it.
async fn served_bucket() -> (Server, Bucket) {
    let server = Server::start().await;
    let bucket = bucket(&server, "");
    (server, bucket)
}

/// Writes a large object through a [`crate::Writer`].
async fn upload(bucket: &Bucket, name: &str, data: &[u8]) -> crate::Put {
    let mut writer = bucket.write(name).await;
    writer.write(data).await.unwrap();
    writer.finish().await.unwrap()
}

fn names(objects: &[crate::Object]) -> Vec<&str> {
    objects.iter().map(|object| object.name.as_str()).collect()
}

/// Returns data in which a misplaced chunk is detectable.
fn pattern(bytes: usize) -> Bytes {
    (0..bytes).map(|at| (at / 251 + at) as u8).collect()
}

/// Appends the rest of a download to `all`.
async fn read_to_end(reader: &mut Reader, all: &mut Vec<u8>) {
    let mut buffer = [0; 4096];
    while let read @ 1.. = reader.read(&mut buffer).await.expect("the download succeeds") {
        all.extend_from_slice(&buffer[..read]);
    }
}

/// Advances the clock, which otherwise has to run while requests are in flight.
pub(crate) async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}
