//! Credentials in flags and in the environment do not appear in the output of any program.

use std::{fs, os::unix::process::CommandExt as _, process::Stdio};

use crate::{
    process::{Process, oxetcd},
    reference::{output, subcommands},
};

use cluster::process::all_output;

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
        let mut command = oxetcd();
        let output = command.args(args).env(variable, value).current_dir(&dir).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains(variable) || stderr.contains("[redacted]"), "{args:?}: {stderr}");
        assert!(!stderr.contains("SECRET"), "{args:?}: {stderr}");
    }
}

/// The part of every secret below that no output may contain.
const HIDDEN: &str = "Zq7Wx3Kv9Lm2";
/// The contents of files that users put where the path belongs. The last is recognized only as a
/// key file.
const CONTENTS: [&str; 6] = [
    "AGE-SECRET-KEY-1Zq7Wx3Kv9Lm2",
    "-----BEGIN EC PRIVATE KEY-----\nZq7Wx3Kv9Lm2\n-----END EC PRIVATE KEY-----\n",
    r#"{"type": "service_account", "private_key": "Zq7Wx3Kv9Lm2"}"#,
    "[default]\naws_access_key_id = a\naws_secret_access_key = Zq7Wx3Kv9Lm2",
    "LS0tLS1CRUdJTiBZq7Wx3Kv9Lm2",
    "Zq7Wx3Kv9Lm2/pR4+Zq7Wx3Kv9Lm2==",
];

/// Returns the flags in a help text, without those that are inherited.
fn flags_in(help: &str) -> Vec<String> {
    let own = help.split("\nGlobal Flags:").next().unwrap_or(help);
    let rows = own.lines().filter(|line| line.starts_with(' ') && line.trim().starts_with('-'));
    let names = rows.filter_map(|row| row.split([' ', ',']).find_map(|it| it.strip_prefix("--")));
    names.filter(|name| !["", "help"].contains(name)).map(str::to_owned).collect()
}

/// Adds each command below `words` with each of its flags.
fn walk(words: &str, api: Option<&str>, found: &mut Vec<(String, String)>) {
    let help = output(&format!("{words} --help"), api);
    found.extend(flags_in(&help).into_iter().map(|flag| (words.to_owned(), flag)));
    for name in subcommands(&help).into_iter().filter(|name| *name != "options") {
        walk(&format!("{words} {name}"), api, found);
    }
}

#[test]
fn no_flag_of_any_program_repeats_a_secret_that_was_given_in_place_of_a_path() {
    let dir = tempfile::tempdir().unwrap();
    let run = |words: &str, extra: &[&str], variables: &[(&str, &str)]| {
        let mut words = words.split(' ');
        let mut command = oxetcd();
        command.arg0(words.next().unwrap()).args(words).args(extra).stdin(Stdio::null());
        let output = command.envs(variables.iter().copied()).current_dir(&dir).output().unwrap();
        let text = all_output(&output);
        assert!(!text.contains(HIDDEN) && !output.status.success(), "{command:?}: {text}");
    };
    // A flag that names a key gets every kind of contents, and the others get one kind each.
    let contents = |number: usize, flag: &str| match flag.trim_end_matches("-file").ends_with("key")
    {
        true => &CONTENTS[..],
        false => &CONTENTS[number % 5..][..1],
    };
    let variable =
        |prefix, flag: &str| format!("{prefix}_{}", flag.replace('-', "_").to_uppercase());

    // The invalid timeout keeps a member from starting if it accepts the value, as it does a
    // password.
    let server = "etcd --election-timeout=0";
    let flags = flags_in(&output("etcd --help", None));
    assert!(flags.len() > 100 && flags.contains(&"backup-encryption-key".to_owned()), "{flags:?}");
    for (number, flag) in flags.iter().enumerate().filter(|(_, flag)| *flag != "version") {
        for secret in contents(number, flag) {
            run(server, &[&format!("--{flag}={secret}")], &[]);
            run(server, &[&format!("--{flag}"), secret], &[]);
            run(server, &[], &[(&variable("ETCD", flag), secret)]);
            let file = format!("election-timeout: 0\n{flag}: {secret:?}\n");
            fs::write(dir.path().join("file"), file).unwrap();
            run("etcd --config-file=file", &[], &[]);
        }
    }
    for secret in CONTENTS {
        run(server, &[&format!("--auth-token=jwt,sign-method=HS256,priv-key={secret}")], &[]);
        run(server, &[&format!("--backup-url=s3://b?credentials-file={secret}")], &[]);
    }

    // No server listens at the endpoint, so every command fails whether or not it accepts the
    // value.
    let endpoint = ("ETCDCTL_ENDPOINTS", "unix://none");
    let get = "etcdctl get a --dial-timeout=1ms --command-timeout=1ms";
    for (number, flag) in flags_in(&output("etcdctl options", None)).iter().enumerate() {
        for secret in contents(number, flag) {
            run(get, &[&format!("--{flag}={secret}")], &[endpoint]);
            run(get, &[], &[endpoint, (&variable("ETCDCTL", flag), secret)]);
        }
    }
    for (program, api) in [("etcdctl", "3"), ("etcdutl", "3"), ("etcdctl", "2")] {
        let mut found = Vec::new();
        walk(program, Some(api), &mut found);
        assert!(found.len() > 30, "{program}: {found:?}");
        for (number, (words, flag)) in found.iter().enumerate() {
            for secret in contents(number, flag) {
                run(words, &[&format!("--{flag}={secret}")], &[endpoint, ("ETCDCTL_API", api)]);
            }
        }
    }
    run("etcdctl ls", &[], &[endpoint, ("ETCDCTL_API", "2"), ("ETCDCTL_KEY_FILE", CONTENTS[1])]);
    run("etcdutl snapshot status", &[CONTENTS[0]], &[]);
}
