//! Fills a backend with values whose stored size is known.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use tokio::task::JoinSet;
use tonic::Status;

use crate::{cluster::READY_LIMIT, connection::Connection, requests::put_request};

/// Returns an incompressible value, so that the backend grows by its full length.
pub fn noise(bytes: usize) -> Bytes {
    let mut value = vec![0_u8; bytes];
    rand::fill(&mut value[..]);
    value.into()
}

/// Puts `count` distinct keys with values of `size` bytes from concurrent clients.
pub async fn fill(
    connection: Connection,
    clients: u32,
    count: u32,
    size: usize,
) -> Result<(), Status> {
    let next = Arc::new(std::sync::atomic::AtomicU32::new(0));
    let mut tasks: JoinSet<Result<(), Status>> = JoinSet::new();
    for _ in 0..clients {
        let mut kv = connection.kv.clone();
        let next = next.clone();
        tasks.spawn(async move {
            let value = noise(size);
            loop {
                let number = next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                if number >= count {
                    return Ok(());
                }
                let request = put_request(&format!("fill/{number:08}"), value.clone());
                let deadline = Instant::now() + 5 * READY_LIMIT;
                while let Err(status) = kv.put(request.clone()).await {
                    let is_busy = status.message() == "etcdserver: too many requests";
                    if !is_busy || Instant::now() > deadline {
                        return Err(status);
                    }
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended.expect("a put does not panic")?;
    }
    Ok(())
}
