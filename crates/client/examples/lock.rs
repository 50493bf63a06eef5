//! Increments a counter while holding a lock. Several copies can run at the same time.
//!
//! Run it with `cargo run -p client --example lock -- http://127.0.0.1:2379`.

use std::error::Error;

use client::{Client, Mutex, Session};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::connect(std::env::args().skip(1)).await?;
    println!("the counter is now {}", increment(&client).await?);
    Ok(())
}

pub(crate) async fn increment(client: &Client) -> Result<u64, Box<dyn Error>> {
    // If this process dies, its session expires after 30 seconds, which releases the lock.
    let session = Session::new(client, 30).await?;
    let mut mutex = Mutex::new(&session, "/locks/counter");
    mutex.lock().await?;

    let kv = client.kv();
    let next = match kv.get("/counter").await? {
        Some(counter) => str::from_utf8(&counter.value)?.parse::<u64>()? + 1,
        None => 1,
    };
    // A process that pauses can lose its session without noticing, so the write checks the lock.
    let write = kv.txn().when(mutex.is_owner()).then(kv.put("/counter", next.to_string()));
    if !write.await?.succeeded {
        return Err("the lock was lost".into());
    }

    mutex.unlock().await?;
    session.close().await?;
    Ok(next)
}
