//! Replays the traffic of a Kubernetes API server against the server under test.

use anyhow::Result;
use conformance::{
    kubernetes::{Scale, replay},
    member::{Binary, Member},
};

#[tokio::test]
async fn cluster_lifecycle() -> Result<()> {
    let flag = Binary::under_test()?.progress_notify_flag("500ms");
    let (_member, client) = Member::with_client(&[&flag]).await;
    replay(&client, Scale { pods: 1700, page: 500, changes: 800 }, true).await
}

#[tokio::test]
async fn lists_that_fill_their_pages_exactly() -> Result<()> {
    let (_member, client) = Member::with_client(&[]).await;
    replay(&client, Scale { pods: 60, page: 10, changes: 40 }, false).await
}
