//! What locks and elections share: keys under a prefix form a queue by creation; the oldest is in
//! front, and each waits for those created before it to go.

use api::{
    etcdserverpb::{RangeResponse, ResponseHeader, WatchCreateRequest},
    kv::KeyValue,
    mvccpb::event::EventType,
};
use bytes::Bytes;

use crate::{client::Client, error::Error, kv};

/// Waits until all keys with this prefix that are older than `key` are deleted, and returns the header of
/// the read that then found `key`. Returns `None` if it is no longer the key of the revision `created`.
pub(crate) async fn wait_for_front(
    client: &Client,
    prefix: &str,
    key: &str,
    created: i64,
) -> Result<Option<ResponseHeader>, Error> {
    loop {
        let answer = client.range(kv::last_created(prefix, created - 1)).await?;
        let Some(last) = first(&answer)? else { break };
        let revision = answer.header.map_or(0, |header| header.revision);
        wait_for_deletion(client, last.key, revision).await?;
    }
    let answer = client.range(kv::get(key.to_owned())).await?;
    let own = first(&answer)?.filter(|own| own.create_revision == created);
    Ok(own.map(|_| answer.header.unwrap_or_default()))
}

fn first(answer: &RangeResponse) -> Result<Option<KeyValue>, Error> {
    let found = answer.kvs.first().map(|kv| kv.decode()).transpose();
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
