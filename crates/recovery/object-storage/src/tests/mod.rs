//! Buckets over folders, and over a server that does as it is told.

mod folders;
mod google;
mod listings;
mod refusals;
mod s3;
pub(crate) mod server;
mod transfers;

use std::time::Duration;

use bytes::Bytes;

use crate::{Bucket, Options};
use server::Server;

/// Keys that the server takes.
pub(crate) fn options() -> Options {
    Options::default().with("AWS_ACCESS_KEY_ID", "id").with("AWS_SECRET_ACCESS_KEY", "secret")
}

/// A bucket on the server, with more settings for its URL.
fn bucket(server: &Server, settings: &str) -> Bucket {
    let url = format!("s3://b/etcd?endpoint=http://{}{settings}", server.address());
    Bucket::open(&url, &options()).expect("the URL does")
}

fn names(objects: &[crate::Object]) -> Vec<&str> {
    objects.iter().map(|object| object.name.as_str()).collect()
}

/// Bytes that differ from one place to the next.
fn pattern(bytes: usize) -> Bytes {
    (0..bytes).map(|at| (at / 251 + at) as u8).collect()
}

/// Advances the clock, which otherwise has to run while requests are in flight.
pub(crate) async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}
