//! Watchers that each watch one key from before its first put until they have received all its
//! events. They are then dropped, and new ones start.

use super::REVISIONS;
use crate::{
    grpc::{Channel, Method, Target, stream, watch_request},
    load::KeySpace,
};
use anyhow::{Context as _, Result, bail};
use api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use prost::Message as _;
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};
use tokio::time::timeout;

/// The number of watch streams that the watchers share.
const STREAMS: u64 = 10;
/// The interval between checks of the stop flag.
const STOP_INTERVAL: Duration = Duration::from_millis(100);

/// Lets `watchers` watchers catch up from revision `from`, repeatedly until `stop` is set. Returns
/// how many have caught up.
pub(super) async fn run(
    target: &Target,
    space: &KeySpace,
    from: i64,
    watchers: u64,
    stop: &AtomicBool,
) -> Result<u64> {
    let mut done = 0;
    while !stop.load(Ordering::Relaxed) {
        let mut streams = Vec::new();
        for number in 0..STREAMS {
            let mut channel = Channel::connect(target).await?;
            let (mut sender, receiver) = stream::open(&mut channel, Method::Watch).await?;
            let own = (number..watchers).step_by(STREAMS as usize);
            let mut wanted = 0;
            for watcher in own {
                let key = space.key(watcher % space.len());
                let create = WatchCreateRequest { key, start_revision: from, ..Default::default() };
                sender.send(watch_request(create))?;
                wanted += REVISIONS;
            }
            streams.push((sender, receiver, wanted));
        }
        for (_sender, receiver, wanted) in &mut streams {
            let mut seen = 0;
            while seen < *wanted {
                let Ok(message) = timeout(STOP_INTERVAL, receiver.next()).await else {
                    if stop.load(Ordering::Relaxed) {
                        return Ok(done + seen / REVISIONS);
                    }
                    continue;
                };
                let message = message?.context("a watch stream was closed")?;
                let response =
                    WatchResponse::decode(message).context("failed to decode a watch response")?;
                if response.canceled {
                    bail!("a watcher was canceled: {}", response.cancel_reason);
                }
                seen += response.events.len() as u64;
            }
            done += *wanted / REVISIONS;
        }
    }
    Ok(done)
}
