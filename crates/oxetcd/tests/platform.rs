//! Tests what etcd gets from Go's runtime and network library (`docs/internals/spec/platform.md`).

use std::{io, os::unix::process::CommandExt as _, process::Command};

use cluster::process::{self, Signal, stopped_gracefully};
use libc::{BPF_ABS, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_LD, BPF_RET, BPF_W, c_ulong};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, kill_process, setrlimit};
use tempfile::TempDir;

use crate::process::{Process, await_text, free_ports, lone_member, oxetcd};

const SERVES: &str = "ready to serve client requests";

/// The offsets of a system call's number and of its first argument in the input of a seccomp
/// filter.
const CALL: u32 = 0;
const ARGUMENTS: u32 = 16;

/// Makes a system call fail with `errno`, either always or for one value of its first argument.
fn deny(command: &mut Command, call: libc::c_long, argument: Option<i32>, errno: i32) {
    let mut conditions = vec![(CALL, BPF_JEQ, call as u32)];
    conditions.extend(argument.map(|value| (ARGUMENTS, BPF_JEQ, value as u32)));
    deny_if(command, &conditions, errno);
}

/// Makes the system calls fail that meet all conditions. Each condition is the offset of a word, a
/// comparison and a value.
fn deny_if(command: &mut Command, conditions: &[(u32, u32, u32)], errno: i32) {
    filter(command, conditions, libc::SECCOMP_RET_ERRNO | errno as u32);
}

/// Answers the system calls that meet all conditions with a seccomp action.
fn filter(command: &mut Command, conditions: &[(u32, u32, u32)], action: u32) {
    let step = |code: u32, jf, k| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut steps = Vec::new();
    for (at, (offset, comparison, value)) in conditions.iter().enumerate() {
        let to_last_step = 2 * (conditions.len() - at) as u8 - 1;
        steps.push(step(BPF_LD | BPF_W | BPF_ABS, 0, *offset));
        steps.push(step(BPF_JMP | comparison, to_last_step, *value));
    }
    steps.push(step(BPF_RET, 0, action));
    steps.push(step(BPF_RET, 0, libc::SECCOMP_RET_ALLOW));
    let install = move || {
        rustix::thread::set_no_new_privs(true)?;
        let filter = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
        let mode = c_ulong::from(libc::SECCOMP_MODE_FILTER);
        // SAFETY: the pointer refers to `filter`, which the kernel copies with its steps.
        match unsafe { libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const filter) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    };
    // SAFETY: between fork and exec, the closure only makes system calls.
    unsafe { command.pre_exec(install) };
}

fn member_arguments() -> Vec<String> {
    let [port] = free_ports();
    let url = |kind| format!("--{kind}-client-urls=http://127.0.0.1:{port}");
    lone_member(&[&url("listen"), &url("advertise")])
}

/// Starts a process, and waits until it has logged `text`.
fn start(mut command: Command, arguments: &[String], text: &str) -> (TempDir, process::Process) {
    let dir = TempDir::new().unwrap();
    let log = dir.path().join("log");
    command.args(arguments).current_dir(&dir);
    let child = process::Process::start(command, &log).unwrap();
    await_text(|| process::read_log(&log), |log| log.contains(text));
    (dir, child)
}

#[test]
fn a_member_serves_where_clone3_is_not_permitted() {
    let mut command = oxetcd();
    deny(&mut command, libc::SYS_clone3, None, libc::EPERM);
    let (_dir, _child) = start(command, &member_arguments(), SERVES);
}

#[test]
fn a_failed_wait_for_the_pages_of_a_commit_fails_the_commit() {
    // After that of the storage version, only the compaction causes a commit.
    let mut arguments = member_arguments();
    let url = arguments.last().unwrap().split_once('=').unwrap().1.to_owned();
    arguments
        .extend(["--backend-batch-interval=1h", "--backend-compression=false"].map(Into::into));
    let ctl = |words: &[&str]| {
        let mut ctl = oxetcd();
        process::stdout_of(
            ctl.args(["ctl", "--endpoints", &url]).args(words).envs(process::PATIENT_ETCDCTL),
        )
    };

    let mut command = oxetcd();
    let is_call = (CALL, BPF_JEQ, libc::SYS_sync_file_range as u32);
    let waits = (ARGUMENTS + 3 * 8, BPF_JEQ, libc::SYNC_FILE_RANGE_WAIT_AFTER);
    deny_if(&mut command, &[is_call, waits], libc::EIO);
    let (dir, mut member) = start(command, &arguments, "updated storage version");
    let meta_pages = || {
        let file = std::fs::read(dir.path().join("data/member/snap/db")).unwrap();
        file[..8192].to_vec()
    };
    let before = meta_pages();

    let value = "v".repeat(100_000);
    for key in ["a", "b", "c"] {
        ctl(&["put", key, &value]).unwrap();
    }
    let _may_exit_first = ctl(&["compact", "4"]);
    assert!(!member.wait_blocking().unwrap().success());
    let log = process::read_log(&dir.path().join("log"));
    assert!(log.contains("failed to commit") && log.contains("os error 5"), "{log}");
    assert!(meta_pages() == before, "the commit took effect");

    // The WAL has the writes.
    arguments.push(format!("--data-dir={}/data", dir.path().display()));
    let _restarted = start(oxetcd(), &arguments, SERVES);
    assert_eq!(ctl(&["get", "c", "--print-value-only"]).unwrap().trim(), value);
}

#[test]
fn a_member_that_can_start_no_thread_says_so() {
    for errno in [libc::EAGAIN, libc::EPERM] {
        let mut command = oxetcd();
        deny(&mut command, libc::SYS_clone3, None, errno);
        deny(&mut command, libc::SYS_clone, None, errno);
        let (_dir, mut child) = start(command, &member_arguments(), "failed to start a thread");
        assert_eq!(child.wait_blocking().unwrap().code(), Some(1));
    }
}

#[test]
fn the_ipv6_wildcard_works_on_a_kernel_without_ipv6() {
    let without_ipv6 = || {
        let mut command = oxetcd();
        deny(&mut command, libc::SYS_socket, Some(libc::AF_INET6), libc::EAFNOSUPPORT);
        command
    };
    let [port] = free_ports();
    let url = |flag| format!("--{flag}=http://[::]:{port}");
    let arguments = lone_member(&[&url("listen-client-urls"), &url("advertise-client-urls")]);
    let (_dir, _child) = start(without_ipv6(), &arguments, SERVES);
    let mut ctl = without_ipv6();
    ctl.args(["ctl", &url("endpoints"), "get", "a"]).envs(process::PATIENT_ETCDCTL);
    process::stdout_of(&mut ctl).unwrap();
}

#[test]
fn the_zone_of_an_address_is_decoded() {
    let member = Process::member(&["--enable-v2"]);
    // The loopback interface has the index 1, whereas `%25%31` is not a valid zone.
    let ctl = format!("ctl --endpoints=http://[::ffff:127.0.0.1%25%31]:{}", member.port());
    member.check(&format!("{ctl} put a b"), 0, "OK");
    let mut v2 = member.tool(&format!("{ctl} --no-sync set a b"));
    process::stdout_of(v2.env("ETCDCTL_API", "2")).unwrap();
}

#[test]
fn a_signal_stops_a_member_that_waits_for_discovery() {
    let registry = Process::member(&[]);
    registry.check("ctl put /_etcd/registry/t/_config/size 3", 0, "OK");
    let mut arguments = member_arguments();
    arguments.retain(|word| !word.starts_with("--initial-cluster="));
    arguments.push("--discovery-token=t".into());
    arguments.push(format!("--discovery-endpoints=http://{}", registry.address()));
    assert!(stopped_gracefully(Process::start(arguments, "using v3 discovery").terminate()));
}

fn gateway_arguments() -> Vec<String> {
    let [own, member] = free_ports();
    let line =
        format!("gateway start --listen-addr=127.0.0.1:{own} --endpoints=127.0.0.1:{member}");
    line.split(' ').map(String::from).collect()
}

#[test]
fn a_member_starts_with_limited_address_space() {
    for kib in [700_000, 1_180_000, 1_450_000] {
        let mut command = process::command("sh");
        let script = format!(r#"ulimit -v {kib} && exec "$0" "$@""#);
        command.args(["-c", &script, env!("CARGO_BIN_EXE_oxetcd")]);
        let (_dir, _child) = start(command, &member_arguments(), SERVES);
    }
}

/// Returns the program on a system that refuses the shared maps that meet a further condition.
fn refusing_shared_maps(condition: (u32, u32, u32)) -> Command {
    let mut command = oxetcd();
    let is_map = (CALL, BPF_JEQ, libc::SYS_mmap as u32);
    let is_shared = (ARGUMENTS + 3 * 8, BPF_JEQ, libc::MAP_SHARED as u32);
    deny_if(&mut command, &[is_map, is_shared, condition], libc::ENOMEM);
    command
}

#[test]
fn a_member_serves_where_large_maps_of_files_are_refused() {
    // This is the upper half of the length.
    let from_4_gib = (ARGUMENTS + 8 + 4, BPF_JGE, 1);
    let (dir, _child) = start(refusing_shared_maps(from_4_gib), &member_arguments(), SERVES);
    let log = process::read_log(&dir.path().join("log"));
    assert!(log.contains("too small for a backend as large as the quota"), "{log}");
}

#[test]
fn a_member_that_gets_no_map_does_not_blame_a_limit_alone() {
    let is_read_only = (ARGUMENTS + 2 * 8, BPF_JEQ, libc::PROT_READ as u32);
    let advice = "otherwise check the free memory";
    let (_dir, mut child) = start(refusing_shared_maps(is_read_only), &member_arguments(), advice);
    assert_eq!(child.wait_blocking().unwrap().code(), Some(1));
}

/// Returns the program on a system that answers newer and optional system calls with `errno`, and
/// whose file system cannot reserve space.
fn without_optional_calls(errno: i32) -> Command {
    let mut command = oxetcd();
    let calls = [
        libc::SYS_close_range,
        libc::SYS_faccessat2,
        libc::SYS_mincore,
        libc::SYS_sched_getattr,
        libc::SYS_statx,
        libc::SYS_sync_file_range,
    ];
    for call in calls {
        deny(&mut command, call, None, errno);
    }
    let is_control = (CALL, BPF_JEQ, libc::SYS_fcntl as u32);
    let is_lock = (ARGUMENTS + 8, BPF_JEQ, libc::F_OFD_SETLK as u32);
    deny_if(&mut command, &[is_control, is_lock], errno);
    deny(&mut command, libc::SYS_fallocate, None, libc::EOPNOTSUPP);
    command
}

#[test]
fn a_member_serves_and_is_exported_without_optional_system_calls() {
    // Old kernels answer with the first error, and old container runtimes with the second.
    for errno in [libc::ENOSYS, libc::EPERM] {
        let data = TempDir::new().unwrap();
        let data_dir = format!("--data-dir={}", data.path().join("data").display());
        let mut arguments = member_arguments();
        let url = arguments.last().unwrap().split_once('=').unwrap().1.to_owned();
        arguments.push(data_dir.clone());
        let ctl = |words: &[&str]| {
            let mut ctl = without_optional_calls(errno);
            ctl.args(["ctl", "--endpoints", &url]).args(words).envs(process::PATIENT_ETCDCTL);
            process::stdout_of(&mut ctl).unwrap()
        };
        let first = start(without_optional_calls(errno), &arguments, SERVES);
        ctl(&["put", "key", "value"]);
        ctl(&["defrag"]);
        drop(first);
        let mut export = without_optional_calls(errno);
        export.args(["utl", "export", "--target-version=3.7", &data_dir]);
        process::stdout_of(&mut export).unwrap();
        let _second = start(without_optional_calls(errno), &arguments, SERVES);
        assert_eq!(ctl(&["get", "key", "--print-value-only"]).trim(), "value");
    }
}

/// Returns the program under a filter that kills it at the optional system calls, and at their
/// neighbours in the groups that hardened systemd units exclude. Core dumps are enabled.
fn killed_at_optional_calls() -> Command {
    let mut command = oxetcd();
    let maximum = getrlimit(Resource::Core).maximum;
    let allow_dumps = move || Ok(setrlimit(Resource::Core, Rlimit { current: maximum, maximum })?);
    // SAFETY: between fork and exec, the closure only makes a system call.
    unsafe { command.pre_exec(allow_dumps) };

    let calls = [
        libc::SYS_capset,
        libc::SYS_close_range,
        libc::SYS_faccessat2,
        libc::SYS_fadvise64,
        libc::SYS_fchown,
        libc::SYS_fchownat,
        libc::SYS_getpriority,
        libc::SYS_io_uring_setup,
        libc::SYS_ioprio_set,
        libc::SYS_mbind,
        libc::SYS_memfd_create,
        libc::SYS_mincore,
        libc::SYS_mlock,
        libc::SYS_pipe2,
        libc::SYS_sched_getattr,
        libc::SYS_sched_setaffinity,
        libc::SYS_sched_setattr,
        libc::SYS_setfsuid,
        libc::SYS_setgroups,
        libc::SYS_setpriority,
        libc::SYS_sync_file_range,
        #[cfg(target_arch = "x86_64")]
        libc::SYS_lchown,
    ];
    for call in calls {
        filter(&mut command, &[(CALL, BPF_JEQ, call as u32)], libc::SECCOMP_RET_KILL_PROCESS);
    }
    command
}

#[test]
fn a_member_survives_a_filter_that_kills_at_optional_system_calls() {
    let data = TempDir::new().unwrap();
    let mut arguments = member_arguments();
    let url = arguments.last().unwrap().split_once('=').unwrap().1.to_owned();
    arguments.push(format!("--data-dir={}/data", data.path().display()));
    arguments.push(format!("--backup-url=file://{}/backup", data.path().display()));
    arguments.push("--backup-verify-interval=1s".into());
    let ctl = |words: &[&str]| {
        let mut ctl = oxetcd();
        ctl.args(["ctl", "--endpoints", &url]).args(words).envs(process::PATIENT_ETCDCTL);
        process::stdout_of(ctl.current_dir(&data)).unwrap()
    };

    let (dir, first) = start(killed_at_optional_calls(), &arguments, SERVES);
    ctl(&["put", "key", "value"]);
    ctl(&["defrag"]);
    ctl(&["snapshot", "save", "saved"]);
    let read_log = || process::read_log(&dir.path().join("log"));
    let log = await_text(read_log, |log| log.contains("verified the backup"));
    assert!(log.contains("running without optional system calls"), "{log}");
    assert_eq!(dir.path().read_dir().unwrap().count(), 1, "the probe has left a core dump");
    drop(first);

    let _second = start(killed_at_optional_calls(), &arguments, SERVES);
    assert_eq!(ctl(&["get", "key", "--print-value-only"]).trim(), "value");
}

#[test]
fn a_gateway_copies_a_large_message_where_it_may_not_splice() {
    let member = Process::member(&[]);
    let [port] = free_ports();
    let arguments =
        format!("gateway start --endpoints={} --listen-addr=127.0.0.1:{port}", member.address());
    let arguments = Vec::from_iter(arguments.split(' ').map(str::to_owned));
    let _gateway = start(killed_at_optional_calls(), &arguments, "ready to proxy");
    let mut put = member.tool(&format!("ctl put key --endpoints=127.0.0.1:{port}"));
    assert_eq!(process::run(&mut put, &[b'v'; 1 << 20]).unwrap().stdout, b"OK\n");
}

#[test]
fn a_limit_on_file_sizes_is_not_taken_for_corruption() {
    let mut command = process::command("sh");
    command.args(["-c", r#"ulimit -f 2000 && exec "$0" "$@""#, env!("CARGO_BIN_EXE_oxetcd")]);
    let (_dir, _child) = start(command, &member_arguments(), "raise the limit on file sizes");
}

#[test]
fn a_start_that_ends_while_it_creates_the_backend_leaves_no_corrupt_file() {
    let mut member = Process::member(&[]);
    member.check("ctl put key value", 0, "OK");
    member.terminate();
    // A replacement member also begins with a WAL and no backend.
    std::fs::remove_file(member.path("data/member/snap/db")).unwrap();

    let mut command = oxetcd();
    deny(&mut command, libc::SYS_pwrite64, None, libc::ENOSPC);
    let mut arguments = member_arguments();
    arguments.push(format!("--data-dir={}", member.path("data").display()));
    drop(start(command, &arguments, "failed to open the backend"));

    member.restart_with(&["--self-heal"]);
    member.check("ctl get key", 0, "value");
}

#[test]
fn a_proxy_raises_its_limit_of_open_files() {
    let mut command = process::command("sh");
    command.args(["-c", r#"ulimit -Sn 200 && exec "$0" "$@""#, env!("CARGO_BIN_EXE_oxetcd")]);
    let (_dir, child) = start(command, &gateway_arguments(), "ready to proxy");
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", child.pid())).unwrap();
    let mut files = limits.split_once("Max open files").unwrap().1.split_whitespace();
    let soft = files.next();
    let hard = files.next();
    assert_eq!(soft, hard);
}

#[test]
#[ignore = "needs root and mount namespaces"]
fn sigterm_stops_the_first_process_of_a_container() {
    let [nobody] = free_ports();
    let tool = format!("ctl watch a --debug --dial-timeout=1h --endpoints=127.0.0.1:{nobody}");
    let programs = [
        (tool.split(' ').map(String::from).collect(), "ETCDCTL_", 143),
        (gateway_arguments(), "ready to proxy", 0),
        (member_arguments(), SERVES, 0),
    ];
    for (arguments, ready, code) in programs {
        let mut command = process::command("unshare");
        command.args(["--pid", "--kill-child", "--mount-proc", env!("CARGO_BIN_EXE_oxetcd")]);
        let (_dir, mut child) = start(command, &arguments, ready);
        let first = std::fs::read_dir("/proc").unwrap().flatten().find(|entry| {
            let status = std::fs::read_to_string(entry.path().join("status"));
            status.is_ok_and(|status| status.contains(&format!("\nPPid:\t{}\n", child.pid())))
        });
        let first = first.unwrap().file_name().to_str().unwrap().parse().unwrap();
        kill_process(Pid::from_raw(first).unwrap(), Signal::TERM).unwrap();
        assert_eq!(child.wait_blocking().unwrap().code(), Some(code));
    }
}

#[test]
fn json_has_the_fields_of_etcd_3_8_only_if_strict_responses_are_turned_off() {
    for is_strict in [false, true] {
        let mut command = oxetcd();
        let arguments = member_arguments();
        command.envs((!is_strict).then_some(("ETCD_STRICT_RESPONSES", "false")));
        let (_dir, _child) = start(command, &arguments, SERVES);
        let url = arguments.last().unwrap().split_once('=').unwrap().1;
        let mut ctl = oxetcd();
        ctl.args(["ctl", "--endpoints", url, "put", "a", "b", "-w", "json"]);
        let printed = process::stdout_of(ctl.envs(process::PATIENT_ETCDCTL)).unwrap();
        let port = url.rsplit_once(':').unwrap().1.parse().unwrap();
        let post = |path| crate::process::ask(port, "POST", path).unwrap().body;
        for json in [printed, post("/v3/maintenance/status")] {
            assert!(
                json.contains("raft_term") && json.contains("leader_id") != is_strict,
                "{json}"
            );
        }
        for json in ["/v3/maintenance/defragment", "/v3/maintenance/snapshot"].map(post) {
            assert_eq!(json.contains("\"header\""), !is_strict, "{json}");
        }
    }
}
