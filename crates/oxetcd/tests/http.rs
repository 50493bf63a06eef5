//! Tests the HTTP endpoints that load balancers, probes and Prometheus use, the startup log, and
//! shutdown.

use std::{fs, os::unix::fs::PermissionsExt};

use cluster::process::stopped_gracefully;

use crate::process::{Process, ask, get, lone_member, poll, run};

/// Client URLs for a member that exits before it serves.
const NO_CLIENTS: [&str; 2] =
    ["--listen-client-urls=http://127.0.0.1:0", "--advertise-client-urls=http://127.0.0.1:0"];

#[test]
fn health_and_its_checks() {
    let member = Process::member(&[]);
    let health = ask(member.port(), "GET", "/health").unwrap();
    assert_eq!((health.code, &*health.body), (200, r#"{"health":"true","reason":""}"#));
    assert!(health.head.contains("access-control-allow-origin: *"), "{}", health.head);
    assert_eq!(member.get("/health?serializable=true").0, 200);
    for path in ["/livez", "/readyz", "/livez/serializable_read", "/readyz/linearizable_read"] {
        assert_eq!(member.get(path), (200, "ok\n".to_owned()), "{path}");
    }
    let verbose = member.get("/readyz?verbose").1;
    for check in ["data_corruption", "serializable_read", "linearizable_read", "non_learner"] {
        assert!(verbose.contains(&format!("[+]{check} ok\n")), "{verbose}");
    }
    assert_eq!(ask(member.port(), "POST", "/health").unwrap().code, 405);
    assert_eq!(member.get("/readyz/nothing").0, 404);
}

#[test]
fn an_idle_member_on_many_cpus_starts_few_threads() {
    let member = Process::member(&["--max-cpus=96"]);
    assert_eq!(member.get("/health").0, 200);
    assert!(member.log().contains(r#""max-cpu-set":96"#));
    let tasks = fs::read_dir(format!("/proc/{}/task", member.child.pid())).unwrap();
    // A thread can exit after it was listed, and a new one briefly has the name of its parent.
    let names: std::collections::BTreeSet<_> =
        tasks.filter_map(|task| fs::read_to_string(task.ok()?.path().join("comm")).ok()).collect();
    let count = |prefix| names.iter().filter(|name| name.starts_with(prefix)).count();
    assert_eq!(["client-", "long-", "range-", "passwords-"].map(count), [1, 0, 0, 0], "{names:?}");
}

#[test]
fn a_member_gets_no_transparent_huge_pages() {
    let member = Process::member(&[]);
    let status = fs::read_to_string(format!("/proc/{}/status", member.child.pid())).unwrap();
    assert!(status.contains("THP_enabled:\t0\n"), "{status}");
}

#[test]
fn version_options_and_unknown_paths() {
    let member = Process::member(&[]);
    let expected = r#"{"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0"}"#;
    // The leader sets the cluster version first, and the member then updates its storage version.
    poll(|| {
        let (code, body) = member.get("/version");
        assert_eq!(code, 200);
        if body == expected { Ok(()) } else { Err(body) }
    });
    assert_eq!(ask(member.port(), "OPTIONS", "/any").unwrap().code, 200);
    let nothing = ask(member.port(), "GET", "/nothing").unwrap();
    assert_eq!((nothing.code, &*nothing.body), (404, "404 page not found\n"));
    assert!(nothing.head.contains("x-content-type-options: nosniff"), "{}", nothing.head);
}

#[test]
fn metrics_change_with_requests() {
    let member = Process::member(&["--listen-metrics-urls=http://127.0.0.1:{1}"]);
    let metrics = member.ports[1];
    let (code, text) = get(metrics, "/metrics");
    assert_eq!(code, 200);
    let value = |name: &str| -> f64 {
        let line = text.lines().find(|line| line.split([' ', '{']).next() == Some(name));
        let line = line.unwrap_or_else(|| panic!("no series {name}"));
        line.rsplit(' ').next().unwrap().parse().unwrap()
    };
    assert_eq!(value("etcd_server_has_leader"), 1.0);
    assert_eq!(value("etcd_server_is_leader"), 1.0);
    assert!(value("etcd_disk_wal_fsync_duration_seconds_count") >= 1.0);
    assert!(value("etcd_server_proposals_applied_total") >= 3.0);
    assert!(value("etcd_mvcc_db_total_size_in_bytes") > 0.0);
    assert_eq!(value("etcd_server_quota_backend_bytes"), 2147483648.0);
    assert!(value("process_resident_memory_bytes") > 1e6);
    assert_eq!(get(metrics, "/health").0, 200);
    assert_eq!(get(metrics, "/version").0, 404, "not on the metrics port");
}

#[test]
fn the_log_shows_the_configuration_and_the_leader() {
    // Only the permissions of the data directory are checked, not those of the WAL's parent.
    let shared = tempfile::tempdir().unwrap();
    fs::set_permissions(shared.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let wal = format!("--wal-dir={}/wal", shared.path().display());
    let mut member = Process::member(&[
        "--auto-compaction-mode=revision",
        "--auto-compaction-retention=1000",
        "--quota-backend-bytes=77",
        &wal,
    ]);
    member.wait_for("set initial cluster version");
    member.terminate();
    let log = member.log();
    assert!(!log.contains("check file permission"), "{log}");
    let line = |message: &str| {
        let message = format!("\"msg\":\"{message}\"");
        let found = log.lines().find(|line| line.contains(&message));
        found.unwrap_or_else(|| panic!("no {message} in the log:\n{log}")).to_owned()
    };
    let start = line("starting an etcd server");
    for field in [
        "\"etcd-version\":\"3.7.1\"",
        "\"member-initialized\":false",
        "\"name\":\"default\"",
        "\"heartbeat-interval\":\"100ms\",\"election-timeout\":\"1s\"",
        "\"snapshot-count\":10000,\"max-wals\":5,\"max-snapshots\":5",
        "\"listen-metrics-urls\":[],\"local-address\":\"\"",
        "\"cors\":[\"*\"],\"host-whitelist\":[\"*\"]",
        "\"initial-cluster\":\"default=http://127.0.0.1:",
        "\"quota-backend-bytes\":77,\"max-request-bytes\":1572864",
        "\"auto-compaction-mode\":\"revision\",\"auto-compaction-retention\":\"1000\"",
        "\"discovery-dial-timeout\":\"2s\"",
        "\"max-learners\":1,\"v2-deprecation\":\"write-only\"}",
    ] {
        assert!(start.contains(field), "no {field} in {start}");
    }
    let version = line("set initial cluster version");
    assert!(version.contains("\"cluster-version\":\"3.7\""), "{version}");
    let client = format!("http://{}", member.address());
    let listens = format!("\"listen-client-urls\":[\"{client}\"]");
    assert!(line("now serving peer/client/metrics").contains(&listens), "{log}");
    let published = line("published local member to cluster through raft");
    let attributes = format!("{{Name:default ClientURLs:[{client}]}}");
    assert!(published.contains(&format!("\"local-member-attributes\":\"{attributes}\"")), "{log}");
    let id = published.split("\"local-member-id\":\"").nth(1).unwrap().split('"').next().unwrap();
    for entry in [
        line(&format!("{id} became leader at term 2")),
        line(&format!("raft.node: {id} elected leader {id} at term 2")),
    ] {
        assert!(entry.contains("\"logger\":\"raft\""), "{entry}");
    }
}

#[test]
fn a_signal_stops_the_server_gracefully_and_it_restarts() {
    let mut member = Process::member(&[]);
    assert_eq!(fs::metadata(member.path("data")).unwrap().permissions().mode() & 0o777, 0o700);
    assert!(stopped_gracefully(member.terminate()));
    assert!(member.log().contains("closed etcd server"), "{}", member.log());
    member.restart();
    assert_eq!(member.get("/health").0, 200);
}

#[test]
fn a_second_process_on_a_data_dir_is_refused() {
    let member = Process::member(&[]);
    let mut second = run(&lone_member(&NO_CLIENTS), member.dir.path(), "second");
    assert_eq!(second.wait_blocking().unwrap().code(), Some(1));
    let text = fs::read_to_string(member.path("second")).unwrap();
    assert!(text.contains("failed to open the backend"), "{text}");
    assert_eq!(member.get("/health").0, 200, "the first one goes on");
}

#[test]
fn a_file_that_is_no_database_is_not_taken_over() {
    let dir = tempfile::tempdir().unwrap();
    let snap = dir.path().join("data/member/snap");
    fs::create_dir_all(&snap).unwrap();
    fs::write(snap.join("db"), b"bbolt").unwrap();
    let mut child = run(&lone_member(&NO_CLIENTS), dir.path(), "log");
    assert_eq!(child.wait_blocking().unwrap().code(), Some(1));
    let text = fs::read_to_string(dir.path().join("log")).unwrap();
    assert!(text.contains("failed to take over the etcd database"), "{text}");
    assert_eq!(fs::read(snap.join("db")).unwrap(), b"bbolt");
}
