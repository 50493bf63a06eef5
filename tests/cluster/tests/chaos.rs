//! Short runs of the chaos test. `cargo xtask torture` injects the same faults for longer.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::ValueEnum;
use cluster::{
    binary::Binary,
    chaos::{self, plant, summary::Summary},
    load,
};
use rand::{SeedableRng, rngs::SmallRng};

/// Returns a plan with process faults only.
fn plan(members: usize, seconds: u64, seed: u64) -> Result<chaos::Plan> {
    Ok(chaos::Plan {
        members,
        binaries: vec![Binary::under_test()?],
        duration: Duration::from_secs(seconds),
        seed,
        load: load::Plan { rate: 200, ..load::Plan::default() },
        verbose: true,
        ..chaos::Plan::default()
    })
}

fn is_survived(plan: &chaos::Plan) -> Result<()> {
    let summary = chaos::run(plan)?;
    println!("{summary}");
    ensure!(summary.is_ok(), "{summary}");
    ensure!(summary.judgement.requests.0 > 0, "no request got a response: {summary}");
    ensure!(!summary.faults.is_empty(), "no fault was injected");
    let (.., members) = summary.judgement.hash.clone().map_err(anyhow::Error::msg)?;
    ensure!((plan.members..=plan.members + 1).contains(&members), "{members} members are left");
    planted_faults_are_found(&summary)
}

#[test]
fn faults_are_survived_and_planted_bugs_are_detected() -> Result<()> {
    is_survived(&plan(3, 12, 5)?)
}

#[test]
#[ignore = "needs network namespaces and loop devices"]
fn network_faults_and_stalled_disks_are_survived() -> Result<()> {
    is_survived(&chaos::Plan { wired: true, tls: true, disks: true, ..plan(3, 20, 5)? })
}

/// A single member has the only copy of its data, and serves reads without consulting a peer. A
/// second member joins and leaves during the run.
#[test]
#[ignore = "needs FUSE and network namespaces"]
fn a_single_member_loses_no_acknowledged_write() -> Result<()> {
    is_survived(&chaos::Plan { wired: true, power_loss: true, ..plan(1, 12, 12)? })
}

/// Plants each kind of fault into the recorded history, and checks that it is detected.
fn planted_faults_are_found(summary: &Summary) -> Result<()> {
    for &what in plant::Planted::value_variants() {
        // On a busy machine, the history may have no suitable place for the first random choice.
        let planted = (1..=20).find_map(|seed| {
            let mut history = summary.judgement.history.clone();
            let planted = plant::plant(what, &mut history, &mut SmallRng::seed_from_u64(seed));
            planted.then_some(history)
        });
        let Some(mut history) = planted else {
            ensure!(summary.judgement.history.operations.len() < 2000, "no place for {what:?}");
            eprintln!("the history is too short for {what:?}");
            continue;
        };
        let report = cluster::history::check(&mut history, summary.judgement.options);
        ensure!(report.violations().next().is_some(), "{what:?} was not found: {report}");
    }
    Ok(())
}
