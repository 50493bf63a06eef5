//! Prints the keys under `/config/`, and then every change to them, until `/config/stop` is
//! written.
//!
//! Run it with `cargo run -p client --example watch -- http://127.0.0.1:2379`.

use client::{Client, Error, EventType};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = Client::connect(std::env::args().skip(1)).await?;
    run(&client, |line| println!("{line}")).await
}

pub(crate) async fn run(client: &Client, mut print: impl FnMut(String)) -> Result<(), Error> {
    let kv = client.kv();
    let current = kv.get_prefix("/config/").await?;
    for found in &current.kvs {
        print(format!("{} is {}", found.key.escape_ascii(), found.value.escape_ascii()));
    }

    // Starting right after the revision of the read means that no change is missed or seen twice.
    let mut events = kv.watch_prefix("/config/").start_revision(current.revision + 1).await?;
    while let Some(event) = events.next().await {
        let event = event?;
        let key = event.kv.key.escape_ascii();
        match event.kind {
            EventType::Put if event.kv.key == "/config/stop" => break,
            EventType::Put => print(format!("{key} is now {}", event.kv.value.escape_ascii())),
            EventType::Delete => print(format!("{key} was deleted")),
        }
    }
    Ok(())
}
