//! Tests the command line of the binary: help, versions, exit codes and the choice of program.

use std::{os::unix::process::CommandExt as _, process::Output};

use rustix::{
    process::{Resource, Rlimit, setrlimit},
    thread::{CapabilitySet, remove_capability_from_bounding_set},
};

use crate::process::oxetcd;

fn run(args: &[&str]) -> Output {
    oxetcd().args(args).output().expect("the binary starts")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("output is UTF-8")
}

#[test]
fn version_has_the_four_lines_of_etcd() {
    let output = run(&["--version"]);
    let stdout = text(&output.stdout);
    let starts: Vec<_> = stdout.lines().map(|line| line.split(':').next().unwrap()).collect();
    assert_eq!(starts, ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch"]);
    assert!(stdout.starts_with("etcd Version: 3.7.1\n"), "{stdout}");
    assert!(output.status.success());
}

#[test]
fn a_build_from_a_clone_names_its_commit() {
    let version = text(&run(&["--version"]).stdout);
    let named = version.lines().find_map(|line| line.strip_prefix("Git SHA: ")).unwrap();
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let head =
        std::process::Command::new("git").current_dir(&root).args(["rev-parse", "HEAD"]).output();
    let is_clone = root.join(".git").exists() && head.is_ok_and(|head| head.status.success());
    assert_eq!(named, option_env!("OXETCD_GIT_SHA").unwrap_or("unknown"));
    assert!(!is_clone || named != "unknown", "{version}");
}

#[test]
fn help_names_the_programs_before_the_flags_of_the_server() {
    let all = run(&["--help"]);
    let server = run(&["server", "--help"]);
    let overview = run(&["help"]);
    assert!(all.status.success() && overview.status.success());
    assert_eq!(text(&all.stdout), text(&overview.stdout) + &text(&server.stdout));
    for program in ["ctl", "utl", "bench", "gateway", "grpc-proxy", "sh"] {
        assert!(text(&overview.stdout).contains(&format!("  oxetcd {program} ")), "{program}");
        assert!(run(&[program, "--help"]).status.success(), "{program}");
    }
    let astray = run(&["get", "a"]);
    assert!(!astray.status.success() && text(&astray.stderr).contains("oxetcd ctl COMMAND"));
}

#[test]
fn an_unknown_flag_exits_with_code_2() {
    let output = run(&["--no-such-flag"]);
    assert_eq!(output.status.code(), Some(2));
    let stderr = text(&output.stderr);
    assert!(stderr.contains("flag provided but not defined: -no-such-flag"), "{stderr}");
}

#[test]
fn a_failure_to_lock_memory_prevents_startup() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("d");
    let mut command = oxetcd();
    command.args(["--data-dir", data.to_str().unwrap(), "--memory-mlock"]);
    command.args(["--listen-client-urls=http://127.0.0.1:0", "--advertise-client-urls=http://a:1"]);
    command.args(["--listen-peer-urls=http://127.0.0.1:0"]);
    let limited = || {
        setrlimit(Resource::Memlock, Rlimit { current: Some(4096), maximum: Some(4096) })?;
        // A process that may not drop this capability does not have it either.
        let _ = remove_capability_from_bounding_set(CapabilitySet::IPC_LOCK);
        Ok(())
    };
    // SAFETY: between fork and exec, the closure only makes system calls and does not allocate.
    let output = unsafe { command.pre_exec(limited) }.output().expect("the binary starts");
    assert_eq!(output.status.code(), Some(1));
    let stderr = text(&output.stderr);
    assert!(stderr.contains("failed to open database"), "{stderr}");
    assert!(stderr.contains("mlock error: cannot allocate memory: the backend needs"), "{stderr}");
    assert!(stderr.contains("RLIMIT_MEMLOCK"), "{stderr}");
}

#[test]
fn ctl_is_in_the_binary() {
    let output = run(&["ctl", "version"]);
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(text(&output.stdout), "etcdctl version: 3.7.1\nAPI version: 3.7\n");
    let output = run(&["ctl", "get"]);
    assert_eq!(output.status.code(), Some(128));
    let usage = "get command needs one argument as key and an optional argument as range_end";
    assert_eq!(text(&output.stderr), format!("Error: {usage}\n"));
}

#[test]
fn utl_is_in_the_binary() {
    let output = run(&["utl", "version"]);
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(text(&output.stdout), "etcdutl version: 3.7.1\nAPI version: 3.7\n");
    let output = run(&["utl", "snapshot", "status"]);
    assert_eq!(output.status.code(), Some(128));
    assert_eq!(text(&output.stderr), "Error: snapshot status requires exactly one argument\n");
}

/// Runs a command of the load generator, with this binary as its server.
fn bench(line: &str) -> Output {
    let dir = env!("CARGO_TARGET_TMPDIR");
    let mut words = vec!["bench"];
    words.extend(line.split(' '));
    words.extend(["--oxetcd", env!("CARGO_BIN_EXE_oxetcd"), "--allow-tmpfs"]);
    words.extend(["--dir", dir, "--wal-dir", dir]);
    run(&words)
}

#[test]
fn bench_scale_has_every_figure_at_every_size() {
    let output = bench("scale --keys=50,120 --pods --list --duration=600ms --warmup=0 --rest=0");
    let table = text(&output.stdout);
    assert!(output.status.success(), "{table}{}", text(&output.stderr));
    for figure in ["kill -9 to read", "bytes a key", "store on disk", "first answer", "per put"] {
        assert!(table.contains(figure), "{table}");
    }
    assert!(!table.split_whitespace().any(|cell| cell == "-"), "{table}");
    assert!(
        text(&bench("scale --keys=5,5").stderr)
            .contains("--keys must be positive numbers in ascending order")
    );
}

#[test]
fn bench_runs_the_kubernetes_workload_and_profiles_the_server() {
    let workload = "k=tls kubernetes --total 200 --initial-pods 30 --stall-timeout 2m";
    let dir = env!("CARGO_TARGET_TMPDIR");
    let mut words = vec!["bench", "compare", "--workloads=first-write", "--workload", workload];
    words.extend(["--rounds=1", "--warmup=0", "--profile", "--allow-tmpfs", "--dir", dir]);
    // The server's request timeout follows the election timeout, and must outlast a stalled disk.
    words.push("--server-arg=--election-timeout=30000");
    words.extend(["--oxetcd", env!("CARGO_BIN_EXE_oxetcd")]);
    let output = run(&words);
    let table = text(&output.stdout);
    assert!(output.status.success(), "{table}{}", text(&output.stderr));
    for figure in ["to first write", "write p99", "read p99", "watch p99", "leader switches/write"]
    {
        assert!(table.contains(figure), "{table}");
    }
}

#[test]
fn bench_brings_clients_back_over_mutual_tls() {
    let output = bench("compare --workloads=tls-reconnect --reconnect-clients=5 --rounds=1");
    assert!(output.status.success(), "{}", text(&output.stderr));
    assert!(text(&output.stdout).contains("kill -9 to all served"));
}
