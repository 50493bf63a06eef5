//! Starts a member with the flags of `packaging/kubeadm-etcd.yaml`, and checks its probes. Only
//! addresses, ports and directories are replaced.

use std::path::Path;

use cluster::process::stopped_gracefully;

use crate::process::{Process, ask, poll, testdata};

const MANIFEST: &str = include_str!("../../../packaging/kubeadm-etcd.yaml");

/// Copies client and peer certificates to the file names that kubeadm uses.
fn certificates(directory: &Path) {
    for (from, to) in [
        ("kubeadm-server.crt", "server.crt"),
        ("kubeadm-server.key", "server.key"),
        ("kubeadm-server.crt", "peer.crt"),
        ("kubeadm-server.key", "peer.key"),
        ("bundle.crt", "ca.crt"),
    ] {
        std::fs::copy(testdata(from), directory.join(to)).unwrap();
    }
}

#[test]
fn the_flags_of_the_manifest_start_a_member_whose_probes_succeed() {
    let directory = tempfile::tempdir().unwrap();
    let pki = directory.path().join("pki");
    std::fs::create_dir(&pki).unwrap();
    certificates(&pki);
    let flags = MANIFEST.lines().filter_map(|line| line.trim().strip_prefix("- --")).map(|flag| {
        format!("--{flag}")
            .replace("https://127.0.0.1:2379,", "")
            .replace("NODE_IP:2379", "127.0.0.1:{0}")
            .replace("NODE_IP:2380", "127.0.0.1:{1}")
            .replace("127.0.0.1:2381", "127.0.0.1:{2}")
            .replace("NODE_NAME", "node")
            .replace("/var/lib/etcd", "data")
            .replace("/etc/kubernetes/pki/etcd", pki.to_str().unwrap())
    });
    let arguments: Vec<String> = ["server".to_owned()].into_iter().chain(flags).collect();
    for flag in [
        "cert-file",
        "client-cert-auth",
        "feature-gates",
        "peer-client-cert-auth",
        "listen-metrics-urls",
        "snapshot-count",
        "trusted-ca-file",
        "watch-progress-notify-interval",
    ] {
        assert!(arguments.iter().any(|given| given.starts_with(&format!("--{flag}="))), "{flag}");
    }
    let mut member = Process::begin(arguments, "");
    let port = member.ports[2];
    let is_healthy = |path: &str| ask(port, "GET", path).is_ok_and(|response| response.code == 200);

    // The manifest uses /readyz for the startup and readiness probes, and /livez for liveness.
    poll(|| {
        assert!(member.child.status().unwrap().is_none(), "it exited: {}", member.log());
        if is_healthy("/readyz") { Ok(()) } else { Err(format!("not ready: {}", member.log())) }
    });
    assert!(is_healthy("/livez"));
    // As in etcd, a probe that arrives before there is a leader is logged as an error.
    let log = member.log();
    let mut errors = log.lines().filter(|line| line.contains("\"level\":\"error\""));
    assert!(errors.all(|line| line.contains("\"msg\":\"Health check error\"")), "{log}");
    assert!(stopped_gracefully(member.terminate()));
    assert!(member.log().contains("closed etcd server"), "{}", member.log());
}
