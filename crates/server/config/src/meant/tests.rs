//! Tests that unambiguous spellings are normalized, and that values which etcd accepts are
//! unchanged.

use proptest::prelude::*;

use super::*;
use crate::flags;

/// Sets a flag, and returns its resulting value and whether it was normalized.
fn take(name: &str, written: &str) -> Result<(String, bool), String> {
    let mut config = Config::default();
    let flag = flags::find(name).expect("a flag");
    let meant = flag.take(&mut config, written)?;
    Ok((flag.shown(&mut config), meant.is_some()))
}

#[test]
fn unambiguous_values_are_normalized() {
    let cases = [
        ("quota-backend-bytes", "8G", "8589934592"),
        ("quota-backend-bytes", "8 GiB", "8589934592"),
        ("quota-backend-bytes", "1.5gb", "1610612736"),
        ("quota-backend-bytes", "8,589,934,592", "8589934592"),
        ("quota-backend-bytes", "\"8589934592\"", "8589934592"),
        ("max-request-bytes", "2MB", "2097152"),
        ("snapshot-count", "10 000", "10000"),
        ("snapshot-count", " 5000\r", "5000"),
        ("heartbeat-interval", "250ms", "250"),
        ("election-timeout", "2.5s", "2500"),
        ("auth-token-ttl", "5m", "300"),
        ("bootstrap-defrag-threshold-megabytes", "1G", "1024"),
        ("corrupt-check-time", "1d", "24h0m0s"),
        ("corrupt-check-time", "1d12h", "36h0m0s"),
        ("corrupt-check-time", "90 seconds", "1m30s"),
        ("corrupt-check-time", "'1h 30 min'", "1h30m0s"),
        ("corrupt-check-time", "10S", "10s"),
        ("pre-vote", "no", "false"),
        ("client-cert-auth", "\"true\"\r", "true"),
        ("client-cert-auth", "Enabled", "true"),
        ("memory-mlock", "on", "true"),
        ("initial-cluster-state", "Existing", "existing"),
        ("initial-cluster-state", "'new'", "new"),
        ("auto-compaction-mode", "Revision", "revision"),
        ("auto-compaction-retention", "1d", "24h0m0s"),
        ("auto-compaction-retention", "\"24\"", "24"),
        ("auto-compaction-retention", "10,000", "10000"),
        ("tls-min-version", "1.3", "TLS1.3"),
        ("tls-min-version", "TLSv1.2", "TLS1.2"),
        ("tls-max-version", "VersionTLS13", "TLS1.3"),
        ("data-dir", "\"/var/lib/none\"", "/var/lib/none"),
        ("data-dir", "/var/lib/none\r", "/var/lib/none"),
        ("data-dir", " '/var/lib/none' ", "/var/lib/none"),
        ("name", "\u{201c}m1\u{201d}", "m1"),
        ("log-rotation-config-json", "'{\"maxsize\": 1}'", "{\"maxsize\": 1}"),
        ("listen-client-urls", "http://127.0.0.1:1/", "http://127.0.0.1:1"),
        ("listen-client-urls", "http://a:1 http://b:1/", "http://a:1,http://b:1"),
        ("listen-client-urls", "http://a:1;\n http://b:1,", "http://a:1,http://b:1"),
        ("listen-client-urls", "\"http://a:1\", \"http://b:1\"", "http://a:1,http://b:1"),
        ("initial-cluster", "a=http://a:1,\n b=http://b:1/,", "a=http://a:1,b=http://b:1"),
        ("initial-cluster", "a = http://a:1 , b= http://b:1", "a=http://a:1,b=http://b:1"),
        ("initial-cluster", "a=http://a:1 b=http://b:1", "a=http://a:1,b=http://b:1"),
        ("initial-cluster", "my a=http://a:1, b=http://b:1", "my a=http://a:1,b=http://b:1"),
        ("cipher-suites", "A, B ,'C'", "A,B,C"),
        ("host-whitelist", "b, a", "a,b"),
        ("audit-log-methods", "writes Range", "writes,Range"),
        ("console-allowed-hosts", "b; a", "a,b"),
        ("auth-token", "jwt, sign-method=RS256", "jwt,sign-method=RS256"),
        ("cors", "https://app.example.com", "https://app.example.com:443"),
        ("cors", "http://a, https://b:8443/", "http://a:80,https://b:8443"),
        ("cors", "http://[::1]", "http://[::1]:80"),
        ("cors", "http://a:1, *", "*"),
        ("feature-gates", "\"LeaseCheckpoint=true\"", "LeaseCheckpoint=true"),
        ("experimental-initial-corrupt-check", "yes", ""),
        ("experimental-corrupt-check-time", "1d", "24h0m0s"),
    ];
    for (name, written, meant) in cases {
        assert_eq!(take(name, written), Ok((meant.to_string(), true)), "{name}={written:?}");
    }
}

#[test]
fn values_that_etcd_accepts_keep_their_meaning() {
    let cases = [
        ("quota-backend-bytes", "0x10", "16"),
        ("snapshot-count", "010", "8"),
        ("auto-compaction-retention", "010", "010"),
        ("auto-compaction-retention", "72h", "72h"),
        ("metrics", "Extensive", "Extensive"),
        ("initial-cluster-token", "\"t\" ", "\"t\" "),
        ("discovery-password", "'p'", "'p'"),
        ("name", "a'b", "a'b"),
        ("log-level", "INFO", "INFO"),
        ("listen-client-urls", "http://b:1, http://a:1", "http://a:1,http://b:1"),
        ("listen-client-urls", "unix:///run/x/", "unix:///run/x/"),
        ("cors", "https://a:443", "https://a:443"),
        ("peer-cert-allowed-cn", "a,", "a,"),
        ("initial-cluster", "a=http://b:1,a=http://a:1", "a=http://b:1,a=http://a:1"),
        ("initial-cluster", "", ""),
    ];
    for (name, written, value) in cases {
        assert_eq!(take(name, written), Ok((value.to_string(), false)), "{name}={written:?}");
    }
}

#[test]
fn ambiguous_values_are_rejected_with_the_expected_format() {
    let cases = [
        ("grpc-keepalive-timeout", "5", "a duration with a unit"),
        ("corrupt-check-time", "5M", "a duration with a unit"),
        ("heartbeat-interval", "1us", "a number of milliseconds"),
        ("heartbeat-interval", "abc", "a number of milliseconds"),
        ("snapshot-count", "10k", "an integer"),
        ("snapshot-count", "10.000", "an integer"),
        ("quota-backend-bytes", "8X", "a size in bytes"),
        ("pre-vote", "maybe", "true or false"),
        ("initial-cluster-state", "old", "new or existing"),
        (
            "listen-client-urls",
            "127.0.0.1:2379",
            "comma-separated URLs, such as http://127.0.0.1:2379",
        ),
        ("listen-client-urls", "http://a:1/x", "comma-separated URLs, such as"),
        ("cors", "https://*.example.com", "comma-separated URLs, such as"),
    ];
    for (name, written, wanted) in cases {
        let error = take(name, written).expect_err(written);
        assert!(error.contains(&format!("(expected {wanted}")), "{name}={written:?}: {error}");
    }
}

#[test]
fn an_existing_directory_with_quotes_in_its_name_is_still_used() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let quoted = dir.path().join("data\" ").display().to_string();
    assert_eq!(take("data-dir", &quoted).expect("a text").0, quoted.trim_end());
    std::fs::create_dir(&quoted).expect("the directory is created");
    assert_eq!(take("data-dir", &quoted), Ok((quoted, false)));
    // The default data directory is named after the member.
    let name = dir.path().join("'m'").display().to_string() + " ";
    assert_eq!(take("name", &name).expect("a text").0, name.trim_end());
    std::fs::create_dir(format!("{name}.etcd")).expect("the directory is created");
    assert_eq!(take("name", &name), Ok((name, false)));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    /// Surrounding quotes and whitespace do not change a value.
    #[test]
    fn quotes_and_whitespace_are_ignored(
        at in any::<prop::sample::Index>(),
        around in prop::sample::select(vec![("\"", "\""), ("'", "'"), (" ", "\r"), ("", "\r\n"), ("\t\"", "\" ")]),
    ) {
        let values = [
            ("name", "m1"), ("data-dir", "/none/d"), ("pre-vote", "false"), ("max-wals", "7"),
            ("max-concurrent-streams", "9"), ("quota-backend-bytes", "-1"), ("corrupt-check-time", "1h"),
            ("listen-peer-urls", "http://127.0.0.1:1"), ("cors", "http://a:1"), ("cipher-suites", "A,B"),
            ("initial-cluster-state", "existing"), ("feature-gates", "LeaseCheckpoint=true"),
            ("initial-cluster", "a=http://a:1"), ("log-outputs", "stderr"), ("tls-min-version", "TLS1.3"),
        ];
        let (name, value) = values[at.index(values.len())];
        let (open, close) = around;
        let plain = take(name, value).expect("a good value").0;
        let wrapped = take(name, &format!("{open}{value}{close}")).expect("the same value").0;
        prop_assert_eq!(plain, wrapped);
    }

    /// Normalization is idempotent.
    #[test]
    fn a_normalized_value_is_not_normalized_again(
        flag in prop::sample::select(flags::all().map(|flag| flag.name).collect::<Vec<_>>()),
        written in prop_oneof![any::<String>(), "[\"' ]?[0-9a-zGM=:/.,; *]{0,16}[\"' \r]?"],
    ) {
        let flag = flags::find(flag).expect("a flag");
        if let Ok(Some(meant)) = flag.take(&mut Config::default(), &written) {
            prop_assert_eq!(flag.take(&mut Config::default(), &meant), Ok(None), "{:?}", meant);
        }
    }
}
