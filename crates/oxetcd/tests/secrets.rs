//! Credentials in flags and in the environment do not appear in the output of any program.

use std::process::Command;

use crate::process::Process;

#[test]
fn a_running_member_logs_no_credentials() {
    let member = Process::member(&[
        "--discovery-user=user:SECRET",
        "--discovery-password",
        "SECRET",
        "--advertise-client-urls=http://user:SECRET@127.0.0.1:{0}",
    ]);
    let log = member.log();
    assert!(log.contains("http://[redacted]@127.0.0.1") && !log.contains("SECRET"), "{log}");
}

#[test]
fn errors_and_warnings_contain_no_credentials() {
    let url = "http://user:SECRET@127.0.0.1:1/path";
    let cases: [(&[&str], &str, &str); 4] = [
        (&["server", "--listen-client-urls", url], "ETCD_NAME", "a"),
        (&["server"], "ETCD_LISTEN_CLIENT_URLS", url),
        (&["server", "--election-timeout=0"], "ETCD_ROOT_PASSWORD", "SECRET"),
        (
            &["ctl", "--command-timeout=1ms", "--endpoints=unix://none", "get", "a"],
            "ETCDCTL_PASSWD",
            "SECRET",
        ),
    ];
    let dir = tempfile::tempdir().unwrap();
    for (args, variable, value) in cases {
        let mut command = Command::new(env!("CARGO_BIN_EXE_oxetcd"));
        let output = command.args(args).env(variable, value).current_dir(&dir).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains(variable) || stderr.contains("[redacted]"), "{args:?}: {stderr}");
        assert!(!stderr.contains("SECRET"), "{args:?}: {stderr}");
    }
}
