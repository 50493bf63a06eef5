//! The queue on which locks and elections are built. The keys under a prefix are ordered by their
//! create revision, and each contender waits until all older keys are deleted.

use api::{
    etcdserverpb::{RangeResponse, ResponseHeader, WatchCreateRequest},
    kv::KeyValue,
    mvccpb::event::EventType,
};
use bytes::Bytes;

use crate::{client::Client, error::Error, kv};

/// Waits until all keys with this prefix that are older than `key` are deleted, and returns the
/// header of the read that then found `key`. Returns `None` if `key` no longer has the create
/// revision `created`.
pub(crate) async fn wait_for_front(
    client: &Client,
    prefix: &str,
    key: &str,
    created: i64,
) -> Result<Option<ResponseHeader>, Error> {
    loop {
        let response = client.range(kv::last_created(prefix, created - 1)).await?;
        let Some(last) = first(&response)? else { break };
        let revision = response.header.map_or(0, |header| header.revision);
        wait_for_deletion(client, last.key, revision).await?;
    }
    let response = client.range(kv::get(key.to_owned())).await?;
    let own = first(&response)?.filter(|own| own.create_revision == created);
    Ok(own.map(|_| response.header.unwrap_or_default()))
}

fn first(response: &RangeResponse) -> Result<Option<KeyValue>, Error> {
    let found = response.kvs.first().map(|kv| kv.decode()).transpose();
    found.map_err(|_| Error::Recipe("malformed key-value"))
}

async fn wait_for_deletion(client: &Client, key: Bytes, revision: i64) -> Result<(), Error> {
    let request =
        WatchCreateRequest { key, start_revision: revision, ..WatchCreateRequest::default() };
    let mut watcher = client.watch(request).await;
    while let Some(response) = watcher.next().await {
        if let Some(error) = response.error() {
            return Err(error);
        }
        if response.events.iter().any(|event| event.r#type() == EventType::Delete) {
            return Ok(());
        }
    }
    Err(Error::Recipe("lost watcher waiting for delete"))
}
