//! One run: traffic under faults, and then the checks that the transport has fully recovered.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use api::ids::MemberId;
use parking_lot::Mutex;
use rafthttp::{Timing, Transport, config::PIPELINE_MESSAGES_MAX};
use rand::RngExt;

use super::{
    cluster::Cluster,
    faults::Faults,
    ledger::ensure,
    traffic::{Traffic, send_snapshot},
    world::{Event, MEMBERS, World, links},
};

/// The time after the last fault from which streams must lose nothing.
const STREAM_RECOVERY: Duration = Duration::from_secs(15);
/// The time in which a healthy network delivers anything.
const DELIVERY: Duration = Duration::from_secs(5);
/// The probability that some member sends a snapshot in each tick.
const SNAPSHOT_RATE: f64 = 0.006;

/// Runs one seed, and returns its trace and the first violation.
pub(crate) fn run(seed: u64) -> (Vec<Event>, Result<(), String>) {
    let world = Arc::new(Mutex::new(World::new(seed)));
    let mut cluster = Cluster::start(world.clone());
    let phases = AssertUnwindSafe(|| {
        let traffic = &mut Traffic::default();
        suffer_faults(&mut cluster, traffic)?;
        check_streams(&mut cluster, traffic)?;
        check_snapshots(&mut cluster)?;
        check_posts(&mut cluster, traffic)?;
        check_stop(&mut cluster)
    });
    let result = catch_unwind(phases).unwrap_or_else(|_| Err("the simulation panicked".to_owned()));
    let trace = std::mem::take(&mut world.lock().trace);
    (trace, result)
}

fn running(cluster: &Cluster, member: u64) -> Transport {
    cluster.transport(member).expect("every member runs once the faults are over")
}

fn suffer_faults(cluster: &mut Cluster, traffic: &mut Traffic) -> Result<(), String> {
    let mut faults = Faults::default();
    while cluster.world.lock().has_faults() {
        let mut guard = cluster.world.lock();
        let world = &mut *guard;
        let link = world.any_link();
        let injects = world.rng.random_bool(world.profile.fault_rate);
        let sends = world.rng.random_bool(world.profile.send_rate);
        let count = world.rng.random_range(1..5);
        // Raft sends a second snapshot before the first is finished if its term changes.
        let snapshots =
            world.rng.random_bool(SNAPSHOT_RATE) && world.ledger.awaited_statuses(link) < 2;
        drop(guard);
        if injects {
            faults.inject(cluster, traffic);
        }
        if sends {
            traffic.send_any(cluster, link, count);
        }
        if snapshots {
            send_snapshot(cluster, link);
        }
        cluster.tick()?;
        faults.repair(cluster);
    }
    cluster.world.lock().note("faults over", ());
    Ok(())
}

/// Checks that everything that `send` sends is delivered.
fn check_delivery(cluster: &mut Cluster, send: impl FnOnce(&Cluster)) -> Result<(), String> {
    let first = cluster.world.lock().ledger.next_id();
    send(cluster);
    cluster.within(DELIVERY, |cluster| cluster.world.lock().ledger.all_delivered(first))
}

/// Checks that streams recover, stay up while they are idle, and are probed.
fn check_streams(cluster: &mut Cluster, traffic: &mut Traffic) -> Result<(), String> {
    cluster.run_for(STREAM_RECOVERY)?;
    let requested = cluster.world.lock().streams_requested;
    for (from, to) in links() {
        ensure!(running(cluster, from).has_streams(MemberId(to)), "{from} has no streams to {to}");
    }
    check_delivery(cluster, |cluster| {
        links().for_each(|link| traffic.send_any(cluster, link, 20))
    })?;
    let probes = |cluster: &Cluster| -> Vec<u64> {
        let stats = links().map(|(from, to)| running(cluster, from).stats().peer(MemberId(to)));
        stats.map(|stats| stats.round_trip.read().count).collect()
    };
    let before = probes(cluster);
    // This also outlasts every post that the faults have left without a response.
    let timing = Timing::default();
    cluster.run_for(timing.post.max(timing.probe_report_healthy) + DELIVERY)?;
    ensure!(cluster.world.lock().streams_requested == requested, "an idle stream was reopened");
    let probed = before.into_iter().zip(probes(cluster)).all(|(before, after)| before < after);
    ensure!(probed, "a round-trip time is no longer reported");
    Ok(())
}

/// Checks that every transfer gets its status, and that new ones succeed.
fn check_snapshots(cluster: &mut Cluster) -> Result<(), String> {
    let all_reported = |cluster: &Cluster| {
        for link in links() {
            let awaited = cluster.world.lock().ledger.awaited_statuses(link);
            ensure!(awaited == 0, "a snapshot of {link:?} has no status");
        }
        Ok(())
    };
    cluster.within(Timing::default().snapshot_response, all_reported)?;
    let unreachable = cluster.world.lock().unreachable.clone();
    check_delivery(cluster, |cluster| links().for_each(|link| send_snapshot(cluster, link)))?;
    cluster.within(DELIVERY, all_reported)?;
    ensure!(cluster.world.lock().unreachable == unreachable, "a snapshot failed without a fault");
    Ok(())
}

/// Checks posts in both directions between a member and a peer that it has removed from its list.
fn check_posts(cluster: &mut Cluster, traffic: &mut Traffic) -> Result<(), String> {
    let (from, to) = cluster.world.lock().any_link();
    running(cluster, from).remove_peer(MemberId(to));
    cluster.run_for(Duration::from_secs(1))?;
    check_delivery(cluster, |cluster| {
        for link in [(from, to), (to, from)] {
            traffic.send_any(cluster, link, PIPELINE_MESSAGES_MAX / 4);
        }
    })
}

/// Checks that stopped transports leave nothing behind.
fn check_stop(cluster: &mut Cluster) -> Result<(), String> {
    MEMBERS.into_iter().for_each(|member| running(cluster, member).stop());
    cluster.within(Timing::default().stalled + DELIVERY, |cluster| {
        for (from, to) in links() {
            let stats = running(cluster, from).stats().peer(MemberId(to));
            let gauges =
                [&stats.active, &stats.snapshot_send_inflight, &stats.snapshot_receive_inflight];
            let gauges = gauges.map(|gauge| gauge.get());
            ensure!(gauges == [0; 3], "the gauges of {from} for {to} are {gauges:?}");
        }
        let world = cluster.world.lock();
        ensure!(world.open_files == 0, "a temporary file is left");
        ensure!(world.sockets_opened == world.sockets_closed, "a socket is still open");
        Ok(())
    })
}
