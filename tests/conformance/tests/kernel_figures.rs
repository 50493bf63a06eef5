//! Tests a member whose `/proc` and cgroup files are missing, zero or absurd, as in some sandboxes.

use std::{fs, os::unix::fs::PermissionsExt, process::Command};

use anyhow::{Context, Result, ensure};
use cluster::cluster::{READY_LIMIT, until};
use conformance::member::{Binary, Member};

/// A wrapper that starts the server with nothing in `/proc` and `/sys` but what SETUP puts there.
/// `all N` writes every file that a member reads figures from.
const WITH_OTHER_FIGURES: &str = r#"#!/bin/sh -e
case " $* " in *" --version "*) exec BINARY "$@";; esac
[ -n "$APART" ] || APART=1 exec unshare -m "$0" "$@"
mount -t tmpfs tmpfs /sys
mount -t tmpfs tmpfs /proc
mkdir -p /proc/self/net /proc/thread-self /sys/fs/cgroup/memory
all() (
  cd /proc/self
  printf "%s: $1 kB\n" MemTotal MemAvailable >../meminfo
  printf "%s: $1 kB\n" RssAnon RssFile VmStk Uid | tee status >../thread-self/status
  printf "Max %s $1 $1 bytes\n" 'data size' 'address space' >limits
  printf "IpExt: InOctets OutOctets\nIpExt: $1 $1\n" >net/netstat
  echo "1 (etcd) S $(printf "%.0s$1 " $(seq 50))" >stat
  echo "btime $1" >../stat
  echo "$1 $1 $1" | tee uid_map mountinfo >maps
  printf '4:memory:/\n0::/\n' >cgroup
  cd /sys/fs/cgroup
  echo "$1" | tee memory.max memory.high >memory/memory.limit_in_bytes
  echo cpu memory >cgroup.controllers
  echo "$1 $1" >cpu.max
)
SETUP
exec BINARY "$@"
"#;

const NOTHING_AVAILABLE: &str =
    r"printf 'MemTotal: 8000000 kB\nMemAvailable: 0 kB\n' >/proc/meminfo";

/// Checks that a member serves a large value and its metrics, and returns its memory budget.
async fn serve(setup: &str, flags: &[&str]) -> Result<u64> {
    let dir = tempfile::tempdir()?;
    let script = dir.path().join("oxetcd-with-other-figures");
    let path = Binary::under_test()?.path.display().to_string();
    let text = WITH_OTHER_FIGURES.replace("SETUP", setup).replace("BINARY", &path);
    // Another process writes the script: a descriptor inherited from this one would make it "busy".
    cluster::process::run(Command::new("tee").arg(&script), text.as_bytes())?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    let mut member = Member::start(&Binary::at(&script)?, flags).await?;

    let measured = async || {
        let budget: u64 = member.metric("oxetcd_client_memory_limit_bytes").await?;
        ensure!(budget > 0, "the member has no memory budget");
        Ok(budget)
    };
    let budget = until(measured, READY_LIMIT).await?;

    member.client().await.put("key", vec![7_u8; 1_500_000]).await?;
    member.assert_no_crash();
    Ok(budget)
}

#[tokio::test]
#[ignore = "needs mount namespaces"]
async fn a_member_serves_when_figures_are_missing_zero_or_absurd() -> Result<()> {
    let huge = "all 18446744073709551615";
    for setup in ["", "all ''", "all 0", "all 1", "all -1", huge, NOTHING_AVAILABLE] {
        let budget = serve(setup, &[]).await.context(setup)?;
        ensure!(budget >= 128 << 20, "the budget is {budget} after `{setup}`");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs mount namespaces"]
async fn the_flag_sets_the_budget_on_a_machine_that_reports_no_available_memory() -> Result<()> {
    let setup = format!("{NOTHING_AVAILABLE}; echo 'RssAnon: 9000 kB' >/proc/self/status");
    assert_eq!(serve(&setup, &[]).await?, 128 << 20);
    assert_eq!(serve(&setup, &["--client-memory-bytes=1073741824"]).await?, 1 << 30);
    Ok(())
}
