//! Plants faults into the binary under test, and requires that the harness fails on each of them.
//! It must also fail if one of its own faults does not strike.

use anyhow::{Context, Result, ensure};
use cluster::{
    binary::Binary,
    cluster::{Cluster, Options, patiently},
    injection::Injection,
    ledger::Claim,
    process::{Signal, command, stdout_of},
    torture::{
        Scenario,
        schedule::{self, Config, Facilities},
        tally::Tally,
    },
};
use go_text::quote::shell_word;
use rustix::process::{Pid, Resource, Rlimit, kill_process, prlimit};

/// Tortures one member whose binary first runs a line of Bash, and returns the refuted claim.
fn refuted_by(planted: &str, step: &str) -> Result<Claim> {
    let directory = tempfile::tempdir()?;
    let real = Binary::under_test()?;
    let path = directory.path().join("planted");
    let program = shell_word(&real.path.to_string_lossy()).to_string();
    let script = format!("#!/usr/bin/env bash\n{planted}\nexec -a oxetcd {program} \"$@\"\n");
    // A descriptor of ours that another test's fork inherits would make the file unexecutable.
    let write = r#"printf %s "$1" >"$0" && chmod +x "$0""#;
    stdout_of(command("sh").args(["-c", write]).arg(&path).arg(script))?;

    let none = Facilities { namespaces: false, fuse: false, etcd: false, cgroups: false };
    let scenario = Scenario {
        seed: 7,
        config: Config { members: 1, backup: true, ..schedule::draw(7, none).0 },
        oxetcd: Binary { path, ..real },
        etcd: None,
        has_namespaces: false,
        rate: 25,
        becomes_calm: false,
        shortcuts: Vec::new(),
        directory: directory.path().to_owned(),
    };

    let result = scenario.run(&[step.parse()?], None, &mut Tally::default());
    let failure = result.err().context("the planted fault has passed")?;
    println!("{:#}", failure.error);
    failure.claim().ok_or(failure.error)
}

#[test]
fn refusing_every_point_in_time_restore_fails() -> Result<()> {
    for (flag, claim) in [("at", Claim::RestoreToTime), ("revision", Claim::RestoreToRevision)] {
        let refusal = "Error: cannot restore the target: the backup ends before it";
        let planted = format!("if [[ $* == *--{flag}=* ]]; then echo {refusal} >&2; exit 1; fi");
        assert_eq!(refuted_by(&planted, "restore-points")?, claim);
    }
    Ok(())
}

#[test]
fn an_error_line_without_its_cause_fails() -> Result<()> {
    let line = r#"{"level":"error","msg":"a row in the backend is corrupt"}"#;
    let planted = format!("if [[ $1 == --name=* ]]; then echo '{line}' >&2; fi");
    assert_eq!(refuted_by(&planted, "compact")?, Claim::ServerLog);
    Ok(())
}

#[test]
#[ignore = "needs FUSE"]
fn a_segmentation_fault_after_a_disk_fault_fails() -> Result<()> {
    let result = Cluster::with(Options::under_test(1)?.volatile(), async |cluster| {
        let member = cluster.member(0);
        member.break_disk(true)?;
        member.heal_disk();

        let pid = member.pid().and_then(|pid| Pid::from_raw(pid as i32)).context("no process")?;
        prlimit(Some(pid), Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?;
        // The handlers return, and rely on a real fault to occur again.
        let fault = async || {
            kill_process(pid, Signal::SEGV)?;
            member.ensure_alive().err().context("the member still runs")
        };
        patiently(fault).await?;

        // Neither a kill nor a new process may hide it.
        cluster.restart(0).await
    });

    let error = result.err().context("the planted fault has passed")?.to_string();
    println!("{error}");
    ensure!(error.starts_with("a member crashed") && error.contains("SIGSEGV"), error);
    Ok(())
}

/// Requires that a test fails which injects a fault beside a member that is not running.
fn fails_without_strike(
    options: Options,
    inject: fn(&mut Cluster) -> Result<Injection>,
) -> Result<()> {
    let result = Cluster::with(options, async |cluster| {
        cluster.member(0).kill();
        inject(cluster)
    });
    let error = result.err().context("a fault that never struck has passed")?;
    ensure!(error.to_string().starts_with("an injected fault never struck"), error);
    Ok(())
}

#[test]
#[ignore = "needs network namespaces"]
fn a_partition_that_drops_no_packet_fails() -> Result<()> {
    let options = Options::under_test(1)?.wired();
    fails_without_strike(options, |cluster| Ok(cluster.network.wire()?.partition(&[0])))
}

#[test]
#[ignore = "needs FUSE"]
fn a_failing_disk_that_fails_no_sync_fails() -> Result<()> {
    let options = Options::under_test(1)?.volatile();
    fails_without_strike(options, |cluster| cluster.member(0).break_disk(false))
}

#[test]
#[ignore = "needs loop devices"]
fn a_stalled_disk_that_blocks_no_thread_fails() -> Result<()> {
    let options = Options::under_test(1)?.disks();
    fails_without_strike(options, |cluster| cluster.member(0).freeze_disk())
}
