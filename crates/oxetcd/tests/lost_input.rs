//! Tests that no program hides the loss of a flag, an argument or a variable.

use cluster::process::{PATIENT_ETCDCTL, Process, read_log};

use crate::{
    process::{self, await_text, free_ports, lone_member, oxetcd},
    terminal::Terminal,
};

#[test]
fn a_tool_refuses_lost_flags_unless_etcds_would_run() {
    let dir = tempfile::tempdir().unwrap();
    for (line, error) in [
        ("ctl|backup|restore-keys|/a| ", "after a backslash"),
        ("ctl|backup|restore-keys|/a|\u{2013}dry-run", "write --dry-run with two hyphens"),
        ("ctl|backup|restore-keys|/a|--yes|false", "write --yes=VALUE"),
        ("ctl|del|/shop/|\u{2013}prefix", "write --prefix with two hyphens"),
        ("ctl|backup|restore-keys|/a|--yes|--from=file:///none ", "add -- as the last"),
        ("ctl|backup|restore-keys|/a|--yes|--exclude|/b ", "add -- as the last"),
        ("ctl|backup|restore-keys|--yes|/a|/b ", "add -- as the last"),
        ("ctl|backup|restore-keys|/a|--yes| --dry-run", "a blank before --dry-run"),
        ("ctl|backup|restore-keys|/a|--exclude|--dry-run", "--dry-run is not in effect"),
        ("ctl|backup|restore-keys|/a|-u|--revision=2", "--revision is not in effect"),
        ("utl|restore|--from=file:///none|--at=1s ", "add -- as the last"),
        ("utl|restore|--from=file:///none|--data-dir=out ", "add -- as the last"),
        ("utl|restore|--initial-cluster-token|--dry-run", "as in --initial-cluster-token=VALUE"),
        ("ctl|backup|ls|file:///none", "--from is required"),
        ("ctl|backup|verify|file:///none", "--from is required"),
        ("utl|check|none", "\"data-dir\" not set"),
        ("ctl|backup|now|--|--accept-timeline", "takes only flags"),
        ("ctl|quota|set|/a|1GB\r", "after a backslash"),
        ("ctl|get|k|--command-timeout=1s\t", "after a backslash"),
        ("ctl|put|k|count|-1", "surplus argument"),
        ("utl|export|--data-dir=none|\r", "after a backslash"),
        ("utl|rebuild|--data-dir=none|--endpoints|127.0.0.1:1 ", "after a backslash"),
        ("utl|check|--data-dir=none|other", "takes only flags"),
        ("gateway|start|--retry-delay=1s ", "after a backslash"),
        ("grpc-proxy|start|--key-file|none\r", "after a backslash"),
    ] {
        let mut command = oxetcd();
        command.args(line.split('|')).current_dir(&dir).env("ETCDCTL_ENDPOINTS", "127.0.0.1:1");
        let log = dir.path().join("log");
        let mut process = Process::start(command, &log).unwrap();

        assert!(!process.wait_blocking().unwrap().success(), "{line:?}");
        assert!(read_log(&log).contains(error), "{line:?}: {}", read_log(&log));
        std::fs::remove_file(log).unwrap();
    }

    for tool in ["ctl", "utl"] {
        let output = oxetcd().args([tool, "version", " "]).output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    }
}

#[test]
fn a_tool_runs_if_the_value_is_meant_or_the_command_only_reads_or_is_etcds() {
    let member = process::Process::member(&[]);
    let endpoints = format!("ls|--endpoints={} ", member.address());
    for (line, warning) in [
        (&*endpoints, Some("a blank after --endpoints")),
        ("ls|--command-timeout=2m ", Some("a blank after --command-timeout")),
        ("put|k| --prev-kv", Some("a blank before --prev-kv")),
        ("put|k|v|--discovery-srv-name|--prev-kv", Some("--prev-kv is not in effect")),
        ("put|k|v ", None),
        ("shell|-c|ls --long ", None),
        ("quota|set|/a|1GB|--discovery-srv-name=--debug", None),
        ("quota|set|/a|1GB|--discovery-srv-name=x |--", None),
        ("quota|set|/a|1GB|--password=secret ", None),
        ("quota|set|--|/a|1GB ", None),
    ] {
        let mut command = oxetcd();
        command.arg("ctl").args(line.split('|')).env("OXETCD_FLAGS_OVERRIDE_ENV", "1");
        command.envs(PATIENT_ETCDCTL).env("ETCDCTL_ENDPOINTS", member.address());
        let Some(warning) = warning else {
            let output = command.output().unwrap();
            assert!(output.status.success(), "{line:?}: {output:?}");
            continue;
        };

        let mut terminal = Terminal::run(command);
        terminal.read_until(warning);
        assert!(terminal.child.wait_blocking().unwrap().success(), "{line:?}");
    }
}

/// Starts a server or proxy, and waits until it has logged all of `expected`.
fn await_log(mut command: std::process::Command, expected: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("log");
    command.current_dir(&dir);
    let _process = Process::start(command, &log).unwrap();
    await_text(|| read_log(&log), |log| expected.iter().all(|text| log.contains(text)));
}

#[test]
fn a_proxy_reports_the_arguments_that_it_ignores() {
    let [port, endpoint] = free_ports();
    let mut command = oxetcd();
    command.args(["gateway", "start", &format!("--listen-addr=127.0.0.1:{port}")]);
    command.args([&format!("--endpoints=127.0.0.1:{endpoint}"), "--trusted-ca-file"]);
    command.args(["--retry-delay=1s", " ", "--", "--insecure-discovery"]);

    let ignored = "\"argument\":\"--insecure-discovery\"";
    await_log(command, &["--retry-delay is not in effect", "after a backslash", ignored]);
}

#[test]
fn a_member_runs_if_etcd_would_not_open_the_file_that_ends_with_a_blank() {
    let files = ["peer-crl", "client-crl", "peer-client-cert", "peer-client-key"];
    for flag in files.map(|file| format!("--{file}-file")) {
        let member = process::Process::member(&[&format!("{flag}=missing ")]);
        member.wait_for(&format!("a blank after {flag}"));
    }
}

#[test]
fn a_time_zone_that_is_not_found_is_reported() {
    let [port] = free_ports();
    let urls =
        ["listen", "advertise"].map(|it| format!("--{it}-client-urls=http://127.0.0.1:{port}"));
    let mut command = oxetcd();
    command.args(lone_member(&[])).args(urls).env("TZ", "No/Such_Zone");

    await_log(command, &["time zone was not found", "No/Such_Zone"]);
}
