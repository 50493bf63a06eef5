//! Tests that a stream which is never read neither delays a thousand other watchers nor uses
//! unbounded memory.

use anyhow::Result;
use bytes::Bytes;
use cluster::process::anonymous_memory;
use conformance::{
    client::Client,
    member::Member,
    watching::{WatchStream, mod_revision, watch_key, watch_prefix},
};

/// The number of streams that are read, and of watchers on each.
const STREAMS: usize = 20;
const WATCHERS: usize = 50;
/// The number of watchers on the unread stream, and of further puts while it is not read.
const UNREAD: usize = 8;
const FILL: usize = 8000;

/// Receives events until each watcher of the stream has `count` of them, and fails on a gap or a
/// duplicate.
async fn receive_all(mut stream: WatchStream, first: i64, count: i64) -> Result<()> {
    let mut next = vec![first; WATCHERS];
    let mut done = 0;
    while done < WATCHERS {
        let response = stream.next().await?;
        let cursor = &mut next[response.watch_id as usize];
        for event in &response.events {
            assert_eq!(mod_revision(event), *cursor, "a gap or a repeat");
            *cursor += 1;
        }
        done += usize::from(*cursor == first + count);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_watchers_do_not_wait_for_one_that_never_reads() -> Result<()> {
    const EVENTS: i64 = 100;
    let (member, mut client) = Member::with_client(&[]).await;

    // It gets its own connection, so that its full flow control window blocks no other stream.
    let unread_client = member.client().await;
    let (mut unread, _) = WatchStream::create(&unread_client, watch_prefix("")).await?;
    for _ in 1..UNREAD {
        unread.send_create(watch_prefix(""))?;
        assert!(unread.next().await?.created);
    }
    let mut streams = Vec::new();
    for _ in 0..STREAMS / 5 {
        let connection = member.client().await;
        for _ in 0..5 {
            streams.push(crowded_stream(&connection).await?);
        }
    }
    let tasks: Vec<_> =
        streams.into_iter().map(|s| tokio::spawn(receive_all(s, 2, EVENTS))).collect();
    let value = Bytes::from(vec![b'v'; 1 << 10]);
    for _ in 0..EVENTS {
        client.put("hot", value.clone()).await?;
    }
    for task in tasks {
        task.await??;
    }

    // The unread events must not be buffered, which would take 8 times 32 MiB.
    let before = anonymous_memory(member.pid()?)?;
    fill(&client, FILL, 4 << 10).await?;
    let grown = anonymous_memory(member.pid()?)?.saturating_sub(before);
    assert!(grown < 160 << 20, "memory grew by {} MiB", grown >> 20);

    // The unread stream has still lost no event.
    let mut next = [2; UNREAD];
    while next.iter().any(|next| *next < 2 + EVENTS + FILL as i64) {
        let response = unread.next().await?;
        for event in &response.events {
            let cursor = &mut next[response.watch_id as usize];
            assert_eq!(mod_revision(event), *cursor, "a gap or a repeat");
            *cursor += 1;
        }
    }
    Ok(())
}

/// Opens a stream with [`WATCHERS`] watchers of the key `hot`.
async fn crowded_stream(client: &Client) -> Result<WatchStream> {
    let (mut stream, _) = WatchStream::create(client, watch_key("hot")).await?;
    for id in 1..WATCHERS {
        stream.send_create(watch_key("hot"))?;
        assert_eq!(stream.next().await?.watch_id, id as i64);
    }
    Ok(stream)
}

/// Puts `count` values of `size` bytes over 100 keys from 16 tasks.
async fn fill(client: &Client, count: usize, size: usize) -> Result<()> {
    let value = Bytes::from(vec![b'f'; size]);
    let tasks: Vec<_> = (0..16)
        .map(|task| {
            let mut client = client.clone();
            let value = value.clone();
            tokio::spawn(async move {
                for i in (task..count).step_by(16) {
                    client.put(format!("fill/{}", i % 100), value.clone()).await?;
                }
                Ok::<_, tonic::Status>(())
            })
        })
        .collect();
    for task in tasks {
        task.await??;
    }
    Ok(())
}
