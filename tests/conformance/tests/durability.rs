//! Tests that acknowledged writes survive `kill -9`.
//!
//! The server is killed at random moments during concurrent writes, and restarts on the same
//! directory. Every acknowledged write must then have its reported revision, both in the current
//! state and in the history.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use conformance::{
    durability::{Writer, verify},
    member::Member,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};

const ROUNDS: usize = 20;
const CONNECTIONS: usize = 4;
const WRITERS: usize = 24;
/// No new round begins after this time, so a slow machine runs fewer rounds instead of taking
/// longer.
const TIME_LIMIT: Duration = Duration::from_secs(35);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_kill_9() -> Result<()> {
    let mut member = Member::under_test(&[]).await;
    let mut writers: Vec<Writer> = (0..WRITERS).map(Writer::new).collect();
    let mut since = 1;
    let mut acknowledged = 0;
    let mut rng = StdRng::seed_from_u64(9);
    let started = Instant::now();
    let mut rounds = 0;
    while rounds < ROUNDS && (rounds < 3 || started.elapsed() < TIME_LIMIT) {
        rounds += 1;
        let mut clients = Vec::new();
        for _ in 0..CONNECTIONS {
            clients.push(member.client().await);
        }
        // However slow the machine is, every round has writes to lose.
        for writer in &mut writers[..4] {
            writer.write(&mut clients[0]).await?;
        }
        let tasks: Vec<_> = writers
            .drain(..)
            .enumerate()
            .map(|(i, writer)| {
                tokio::spawn(writer.write_until_failure(clients[i % CONNECTIONS].clone()))
            })
            .collect();
        tokio::time::sleep(Duration::from_millis(rng.random_range(20..500))).await;
        member.kill();
        for task in tasks {
            writers.push(task.await?);
        }
        acknowledged += writers.iter().map(Writer::acknowledged).sum::<usize>();

        member.restart().await?;
        let mut client = member.client().await;
        let verified = verify(&mut client, &mut writers, since).await;
        since = verified.with_context(|| format!("round {rounds}"))?;
    }
    println!("{acknowledged} acknowledged writes, {rounds} rounds, {:?}", started.elapsed());
    Ok(())
}

/// Crashes during the recovery from an earlier crash must not change the state.
#[tokio::test]
async fn a_crash_during_recovery_loses_nothing() -> Result<()> {
    let mut member = Member::under_test(&[]).await;
    let mut writers = vec![Writer::new(0), Writer::new(1)];
    let mut client = member.client().await;
    // However slow the machine is, there are writes to lose.
    for writer in &mut writers {
        writer.write(&mut client).await?;
    }
    let tasks: Vec<_> = writers
        .drain(..)
        .map(|writer| tokio::spawn(writer.write_until_failure(client.clone())))
        .collect();
    tokio::time::sleep(Duration::from_millis(400)).await;
    member.kill();
    for task in tasks {
        writers.push(task.await?);
    }
    for pause in [1, 5, 20, 60, 150] {
        // Kill the member while it is still starting.
        let _ = tokio::time::timeout(Duration::from_millis(pause), member.restart()).await;
        member.kill();
    }
    member.restart().await?;
    verify(&mut member.client().await, &mut writers, 1).await?;
    Ok(())
}

/// Tests the check itself, which must detect a server that has lost acknowledged writes.
#[tokio::test]
async fn lost_writes_are_noticed() -> Result<()> {
    let (mut member, mut client) = Member::with_client(&[]).await;
    client.put("before", "x").await?;
    let mut writers = vec![Writer::new(1)];
    writers[0].write(&mut client).await?;
    member.kill();
    std::fs::remove_dir_all(member.data_dir())?;
    member.restart().await?;
    let error = verify(&mut member.client().await, &mut writers, 2).await.unwrap_err();
    assert!(error.to_string().contains("revision went back"), "{error:#}");
    Ok(())
}
