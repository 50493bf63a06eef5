//! Tests of properties of the whole flag table.

use std::collections::BTreeSet;

use super::*;
use crate::GoDuration;

#[test]
fn the_table_has_every_flag_of_etcd_once() {
    let names: Vec<&str> = all().map(|flag| flag.name).collect();
    let unique: BTreeSet<&str> = names.iter().copied().collect();
    assert_eq!(unique.len(), names.len());
    let current = |flag: &&Flag| flag.group != Group::Older && flag.status != Status::Extension;
    let ignored = all().filter(|flag| matches!(flag.kind, Kind::Ignored)).count();
    // etcd 3.7 has 113 flags; `--enable-v2` is from 3.5.
    assert_eq!((all().filter(current).count(), ignored), (113 + 1, 15));
}

#[test]
fn older_names_point_at_modern_flags_and_gates() {
    for flag in all() {
        match flag.kind {
            Kind::OlderName(name) => {
                let modern = find(name).expect(name);
                assert!(modern.group != Group::Older, "{name}");
            }
            Kind::OlderGate(gate) => {
                assert!(crate::gates::GATES.iter().any(|known| known.name == gate), "{gate}");
            }
            _ => {}
        }
    }
}

#[test]
fn every_real_flag_has_help() {
    for flag in all().filter(|flag| flag.group != Group::Older) {
        assert!(flag.help.ends_with('.'), "{}: {:?}", flag.name, flag.help);
        for word in flag.help.split(' ').filter_map(|word| word.strip_prefix("--")) {
            let name = word.split(['=', '.', ',', ';']).next().unwrap_or(word);
            assert!(find(name).is_some(), "the help of {} mentions --{name}", flag.name);
        }
    }
}

#[test]
fn a_default_is_accepted_again_and_changes_nothing() {
    for flag in all().filter(|flag| flag.group != Group::Older) {
        let mut config = Config::default();
        let shown = flag.shown(&mut config);
        // An empty list cannot be given: the empty text is a list of one empty word.
        let list = matches!(flag.kind, Kind::Words(_) | Kind::UniqueWords(_) | Kind::Choices(..));
        if list && shown.is_empty() {
            continue;
        }
        flag.set(&mut config, &shown).expect(flag.name);
        assert_eq!(flag.shown(&mut config), shown, "{}", flag.name);
    }
}

#[test]
fn defaults_match_etcd() {
    let cases = [
        ("name", "default"),
        ("snapshot-count", "10000"),
        ("snapshot-catchup-entries", "5000"),
        ("heartbeat-interval", "100"),
        ("election-timeout", "1000"),
        ("listen-peer-urls", "http://localhost:2380"),
        ("listen-client-urls", "http://localhost:2379"),
        ("listen-metrics-urls", ""),
        ("max-snapshots", "5"),
        ("max-wals", "5"),
        ("quota-backend-bytes", "0"),
        ("max-txn-ops", "128"),
        ("max-request-bytes", "1572864"),
        ("max-concurrent-streams", "4294967295"),
        ("grpc-keepalive-min-time", "5s"),
        ("grpc-keepalive-interval", "2h0m0s"),
        ("grpc-keepalive-timeout", "20s"),
        ("raft-read-timeout", "5s"),
        ("initial-cluster", "default=http://localhost:2380"),
        ("initial-cluster-token", "etcd-cluster"),
        ("initial-cluster-state", "new"),
        ("discovery-keepalive-timeout", "6s"),
        ("discovery-insecure-transport", "true"),
        ("strict-reconfig-check", "true"),
        ("pre-vote", "true"),
        ("auto-compaction-retention", "0"),
        ("max-learners", "1"),
        ("tls-min-version", "TLS1.2"),
        ("cors", "*"),
        ("host-whitelist", "*"),
        ("auth-token", "simple"),
        ("bcrypt-cost", "10"),
        ("auth-token-ttl", "300"),
        ("metrics", "basic"),
        ("log-outputs", "default"),
        ("log-format", "json"),
        ("warning-unary-request-duration", "300ms"),
        ("warning-apply-duration", "100ms"),
        ("distributed-tracing-address", "localhost:4317"),
        ("compact-hash-check-time", "1m0s"),
        ("downgrade-check-time", "5s"),
        ("watch-progress-notify-interval", "0s"),
        ("enable-grpc-gateway", "true"),
        ("force-new-cluster", "false"),
    ];
    for (name, default) in cases {
        assert_eq!(find(name).expect(name).shown(&mut Config::default()), default, "{name}");
    }
}

#[test]
fn zero_means_the_default() {
    let mut config = Config::default();
    assert_eq!(config.quota_bytes(), Some(2 << 30));
    assert_eq!(config.backend_commit_interval().to_string(), "100ms");
    assert_eq!(config.backend_commit_ops(), 10_000);
    assert_eq!(config.compaction_batch_revisions(), 1_000);
    assert_eq!(config.compaction_pause().to_string(), "10ms");
    assert_eq!(config.progress_notify_interval().to_string(), "10m0s");
    assert_eq!(config.election_ticks(), 10);
    config.quota_backend_bytes = -1;
    config.watch_progress_notify_interval = GoDuration::from_millis(1);
    assert_eq!(config.quota_bytes(), None);
    assert_eq!(config.progress_notify_interval().to_string(), "100ms");
}

#[test]
fn shared_settings_differ_only_in_meaning_and_hold_no_secret() {
    let shared = |flags: &[(&str, &str)]| {
        let mut config = Config::default();
        config.set("backup-url", "s3://b/p").unwrap();
        flags.iter().for_each(|(flag, value)| config.set(flag, value).unwrap());
        config.shared_settings()
    };
    for (flag, one, same, other) in [
        ("backup-url", "s3://b/p", "s3://b/p/?profile=x", "s3://b/q"),
        ("backup-url", "file:///b@1", "file:///b@1/", "file:///b@2"),
        ("backup-url", "s3://b?profile=x@y", "s3://b", "s3://c?profile=x@y"),
        ("backup-encryption-key", "/a", "/b", ""),
        ("quota-backend-bytes", "0", "2147483648", "-1"),
        ("quota-prefixes", "/a=1,/b=2", "/b=2,/a=1", "/a=1"),
        ("auto-compaction-retention", "1", "60m", "2"),
        ("max-request-bytes", "16", "0x10", "17"),
        ("auth-token", "jwt,priv-key=/a,ttl=1m", "jwt,pub-key=/b", "simple"),
        ("auth-token-ttl", "16", "0x10", "17"),
        ("audit-log-path", "/a", "/b", ""),
        ("client-cert-auth", "true", "1", "false"),
        ("feature-gates", "InitialCorruptCheck=true", "LeaseCheckpoint=false", "AllAlpha=true"),
    ] {
        assert_eq!(shared(&[(flag, one)]), shared(&[(flag, same)]), "{flag}");
        assert_ne!(shared(&[(flag, one)]), shared(&[(flag, other)]), "{flag}");
    }
    assert_eq!(shared(&[("name", "other")]), shared(&[]));
    assert_eq!(shared(&[("strict-responses", "false")]), shared(&[]));
    let jwt = ("auth-token", "jwt");
    assert_eq!(shared(&[jwt, ("auth-token-ttl", "1")]), shared(&[jwt]));
    for url in [
        "s3://b/p?token=a@hunter2",
        "s3://id:hunter2?x@b/p",
        "s3://id:a/hunter2@b",
        "s3://hunter2@b",
    ] {
        assert!(!format!("{:?}", shared(&[("backup-url", url)])).contains("hunter2"), "{url}");
    }
}

#[test]
fn given_settings_are_those_that_differ_from_the_default() {
    let mut config = Config::default();
    assert_eq!(config.given_settings(), []);
    for (flag, value) in [
        ("name", "m1"),
        ("max-txn-ops", "128"),
        ("experimental-corrupt-check-time", "60s"),
        ("auth-token", "jwt,priv-key=/k,sign-method=ES256,ttl=5m"),
        ("backup-url", "s3://b/p?region=x"),
    ] {
        config.set(flag, value).unwrap();
    }
    let expected = [
        ("name", "m1"),
        ("auth-token", "jwt,priv-key=[redacted],sign-method=ES256,ttl=5m"),
        ("backup-url", "s3://b/p?[redacted]"),
        ("corrupt-check-time", "1m0s"),
    ];
    assert_eq!(config.given_settings(), expected.map(|(flag, value)| (flag, value.to_owned())));
}

#[test]
fn given_settings_hold_no_secret() {
    // Returns whether the flag accepts the value.
    let check = |flag: &str, value: &str| {
        let mut config = Config::default();
        let is_valid = config.set(flag, value).is_ok();
        let given = format!("{:?}", config.given_settings());
        assert!(!given.contains("hunter2"), "{value}: {given}");
        is_valid && given.contains(flag)
    };
    for (flag, value) in [
        ("initial-cluster-token", "hunter2"),
        ("discovery-token", "hunter2"),
        ("discovery-password", "hunter2"),
        ("discovery-user", "root:hunter2"),
        ("discovery-endpoints", "a:1,root:hunter2@b:1"),
        ("distributed-tracing-address", "root:hunter2@b:1"),
        ("distributed-tracing-address", "b:1?api-key=hunter2"),
        ("initial-cluster", "a=http://a:1,b=http://u:1/hunter2 x@b:1"),
        ("advertise-client-urls", "http://u:hunter2@b:1"),
        ("auth-token", "hunter2"),
        ("auth-token", "simple,priv-key=hunter2"),
        ("auth-token", "jwt,sign-method=HS256,secret=hunter2"),
        ("backup-url", "s3://id:a/hunter2?x@b/p"),
        ("restore-from", "latest@s3://id:hunter2@b/p"),
        ("restore-from", "latest@az://b/p?sig=hunter2"),
    ] {
        assert!(check(flag, value), "--{flag}={value}");
    }

    // Any flag may be given a URL, or may swallow another setting.
    for flag in all() {
        for value in [
            "https://u:hunter2@h:1",
            "https://h:1?token=hunter2",
            "https://h:1#hunter2",
            "--discovery-password=hunter2",
            "x --password hunter2",
            "x ETCD_ROOT_PASSWORD=hunter2",
            "x\nPASSWORD=hunter2",
        ] {
            check(flag.name, value);
        }
    }
}
