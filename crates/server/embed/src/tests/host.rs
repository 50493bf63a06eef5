//! A member leaves the process that embeds it as it found it.

use std::{fs, os::unix::net::UnixDatagram, process::Command};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::*;

/// Set in the child process that runs the checks without other tests alongside.
const CHILD: &str = "EMBED_TEST_CHILD";

/// Returns the signal dispositions, the open file limit, and the numbers of threads and open files.
fn process_state() -> Vec<String> {
    let text = ["status", "limits"].map(|name| fs::read_to_string(format!("/proc/self/{name}")));
    let text = text.map(Result::unwrap).concat();
    let names = ["SigCgt", "SigIgn", "Threads", "Max open files"];
    let lines = text.lines().filter(|line| names.iter().any(|name| line.starts_with(name)));
    let files = fs::read_dir("/proc/self/fd").unwrap().count();
    lines.map(str::to_owned).chain([format!("{files} open files")]).collect()
}

async fn use_a_member() {
    let limit = getrlimit(Resource::Nofile);
    let current = limit.maximum.map(|maximum| maximum - 1);
    assert_eq!(setrlimit(Resource::Nofile, Rlimit { current, ..limit }), Ok(()));
    // The C library installs a signal handler of its own when the first thread starts.
    let (_keep, parked) = std::sync::mpsc::channel::<()>();
    std::thread::spawn(move || parked.recv());
    let before = process_state();
    let mut member = Builder::new().flag("enable-pprof", true).start().await.unwrap();
    assert_eq!(member.name(), "default");
    assert!(http_get(&member, "/debug/pprof/profile?seconds=1").contains("signal handler"));
    let kv = kv(&member).await;
    let events = kv.watch("a").await.unwrap();
    put(&kv, "a", "1").await;
    member.restart().await.unwrap();
    put(&kv, "a", "2").await;
    drop((events, kv, member));
    let restored = async {
        while process_state() != before {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let _late = tokio::time::timeout(TIMEOUT, restored).await;
    assert_eq!(process_state(), before);
    assert!(!tracing::dispatcher::has_been_set());
}

#[tokio::test]
async fn a_member_takes_nothing_from_its_process_and_leaves_nothing_behind() {
    if std::env::var_os(CHILD).is_some() {
        return use_a_member().await;
    }
    let dir = tempfile::tempdir().unwrap();
    let systemd = UnixDatagram::bind(dir.path().join("notify")).unwrap();
    let name = "tests::host::a_member_takes_nothing_from_its_process_and_leaves_nothing_behind";
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", name, "--nocapture"])
        .envs([(CHILD, "1"), ("ETCD_NAME", "other"), ("ETCD_SNAPSHOT_COUNT", "invalid")])
        .env("NOTIFY_SOCKET", dir.path().join("notify"))
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
    systemd.set_nonblocking(true).unwrap();
    assert_eq!(systemd.recv(&mut [0; 64]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

/// A test restore would use the memory of the embedding program, and wrap its panic hook.
#[tokio::test]
async fn a_backup_is_verified_by_checksums() {
    let dir = tempfile::tempdir().unwrap();
    let builder = Builder::new().flag("backup-url", format!("file://{}", dir.path().display()));
    let mut member = builder.flag("backup-verify-interval", "1s").start().await.unwrap();
    let kv = kv(&member).await;
    eventually(async || {
        put(&kv, "a", "1").await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        has_checksum_record(dir.path())
    })
    .await;
    member.kill().await.unwrap();
}

/// Whether a backup under `dir` has the record that a verification by checksums leaves.
fn has_checksum_record(dir: &std::path::Path) -> bool {
    fs::read_dir(dir).into_iter().flatten().flatten().any(|entry| {
        entry.file_name().to_string_lossy().starts_with("checked-")
            || has_checksum_record(&entry.path())
    })
}
