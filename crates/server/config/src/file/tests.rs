//! Tests of configuration files. The error texts were taken from etcd 3.7.1.

use super::*;

fn load(text: &str) -> Result<Config, FlagError> {
    load_with_warnings(text.as_bytes()).map(|(config, _)| config)
}

/// Loads a file, and returns the configuration and the log lines.
fn load_with_warnings(file: &[u8]) -> Result<(Config, Vec<String>), FlagError> {
    let mut config = Config::default();
    let mut notices = Vec::new();
    read(file, &mut config, &mut notices)?;
    let line = |notice: &Notice| {
        let fields = notice.fields.iter().map(|(name, value)| match value {
            logging::Value::Text(text) | logging::Value::Plain(text) => format!(" {name}={text}"),
            other => format!(" {name}={other:?}"),
        });
        format!("{}{}", notice.message, fields.collect::<String>())
    };
    Ok((config, notices.iter().map(line).collect()))
}

#[test]
fn a_duration_of_an_own_key_needs_a_unit_unless_it_is_clearly_in_nanoseconds() {
    use crate::flags::{self, Kind, Status};
    let own = flags::all().filter(|flag| flag.status == Status::Extension);
    for flag in own.filter(|flag| matches!(flag.kind, Kind::Duration(_))) {
        let read = |value| load(&format!("{}: {value}\n", flag.name));
        for value in ["7", "'7'", "7.0", "2592000", "604800000", "2592000000"] {
            let error = format!("{:?}", read(value).expect_err(flag.name));
            assert!(error.contains("line 1: expected a duration with a unit"), "{error}");
        }
        for (value, meant) in [("0", "0s"), ("7d", "168h0m0s"), ("60000000000", "1m0s")] {
            assert_eq!(flag.shown(&mut read(value).expect(flag.name)), meant);
        }
    }
    let (config, lines) =
        load_with_warnings(b"grpc-keepalive-timeout: '20'\n").expect("etcd's key");
    assert_eq!((config.grpc_keepalive_timeout.nanos(), lines.len()), (20, 1));
}

#[test]
fn common_keys_are_loaded() {
    let config = load(
        "# a comment\n\
         name: 'm1'\n\
         data-dir: /var/lib/etcd\n\
         heartbeat-interval: 200\n\
         election-timeout: 2e3\n\
         quota-backend-bytes: 8589934592\n\
         watch-progress-notify-interval: 5000000000\n\
         listen-client-urls: http://127.0.0.1:2,http://127.0.0.1:1,http://127.0.0.1:1\n\
         advertise-client-urls: http://127.0.0.1:1\n\
         listen-metrics-urls: http://127.0.0.1:3\n\
         cors: '*'\n\
         host-whitelist: b,a\n\
         log-outputs: [stdout, stderr]\n\
         cipher-suites:\n  - B\n  - A\n\
         feature-gates: LeaseCheckpoint=true\n\
         pre-vote: no\n\
         strict-reconfig-check: false\n\
         v2-deprecation: anything\n\
         unknown-key: [1, {a: b}]\n\
         enable-v2: true\n\
         name: m2\n\
         wal-dir:\n",
    )
    .expect("a good file");
    assert_eq!((config.name.as_str(), config.data_dir.as_str()), ("m2", "/var/lib/etcd"));
    assert_eq!((config.heartbeat_interval_ms, config.election_timeout_ms), (200, 2000));
    assert_eq!(config.quota_bytes(), Some(8 << 30));
    assert_eq!(config.watch_progress_notify_interval.to_string(), "5s");
    let urls = ["http://127.0.0.1:1", "http://127.0.0.1:1", "http://127.0.0.1:2"];
    assert_eq!(config.listen_client_urls.texts(), urls);
    assert_eq!(config.listen_metrics_urls.texts(), ["http://127.0.0.1:3"]);
    assert_eq!(config.host_whitelist, ["a", "b"]);
    assert_eq!(config.log.outputs, ["stdout", "stderr"]);
    assert_eq!(config.cipher_suites, ["B", "A"]);
    assert!(config.feature_gates.enabled("LeaseCheckpoint"));
    assert!(!config.pre_vote && !config.strict_reconfig_check);
    assert_eq!(config.wal_dir, "");
}

#[test]
fn sections() {
    let config = load(
        "client-transport-security:\n  cert-file: c\n  client-cert-auth: true\n  allowed-cn: [x]\n\
         peer-transport-security: {auto-tls: true, skip-client-san-verification: true}\n\
         socket-options: {reuse-port: true}\n\
         discovery-config:\n  token: t\n  client:\n    endpoints: [b, a]\n    dial-timeout: 1000\n\
         \x20   secure: {cert: dc, server-name: s}\n    auth: {username: u, token: at}\n",
    )
    .expect("a good file");
    assert_eq!(config.client_tls.cert_file, "c");
    assert!(config.client_tls.client_cert_auth && config.client_tls.allowed_cn == ["x"]);
    assert!(config.peer_tls.auto_tls && config.peer_tls.skip_client_san_verification);
    assert!(config.socket_reuse_port && !config.socket_reuse_address);
    let discovery = &config.discovery;
    assert_eq!((discovery.token.as_str(), discovery.user.as_str()), ("t", "u"));
    assert_eq!(discovery.endpoints, ["b", "a"]);
    assert_eq!(discovery.dial_timeout.nanos(), 1000);
    assert_eq!((discovery.cert.as_str(), discovery.server_name.as_str()), ("dc", "s"));
    assert_eq!(config.initial_cluster, "", "discovery clears the default cluster");
}

#[test]
fn json_and_other_cases_are_fine() {
    let config = load("{\"Name\": \"a\", \"MAX-WALS\": 7, \"data-dir\": null}").expect("JSON");
    assert_eq!((config.name.as_str(), config.max_wals), ("a", 7));
    assert_eq!(load("").expect("an empty file"), Config::default());
    assert_eq!(load("name: a\n---\nname: b\n").expect("the first document").name, "a");
    // These flags have no top-level key.
    let config = load("version: true\nraft-read-timeout: 1\ncert-file: x\ndiscovery-token: y\n");
    assert_eq!(config.expect("passed over"), Config::default());
}

#[test]
fn values_of_other_types_are_normalized() {
    let cases: &[(&str, &str, &str)] = &[
        ("name: 12", "name", "12"),
        ("name: 1.10", "name", "1.10"),
        ("name: 0144", "name", "0144"),
        ("name: yes", "name", "yes"),
        ("initial-cluster-token: 767704", "initial-cluster-token", "767704"),
        ("initial-cluster-token: 1e5", "initial-cluster-token", "1e5"),
        ("discovery-srv: 0x1f", "discovery-srv", "0x1f"),
        ("auto-compaction-retention: 24", "auto-compaction-retention", "24"),
        ("auto-compaction-retention: 1d", "auto-compaction-retention", "24h0m0s"),
        ("heartbeat-interval: '250'", "heartbeat-interval", "250"),
        ("heartbeat-interval: 250ms", "heartbeat-interval", "250"),
        ("heartbeat-interval: 0144", "heartbeat-interval", "100"),
        ("quota-backend-bytes: 4_294_967_296", "quota-backend-bytes", "4294967296"),
        ("quota-backend-bytes: 8G", "quota-backend-bytes", "8589934592"),
        ("grpc-keepalive-timeout: 10s", "grpc-keepalive-timeout", "10s"),
        ("grpc-keepalive-timeout: '10000000000'", "grpc-keepalive-timeout", "10s"),
        ("grpc-keepalive-timeout: 10000000000", "grpc-keepalive-timeout", "10s"),
        ("pre-vote: 'false'", "pre-vote", "false"),
        ("pre-vote: off", "pre-vote", "false"),
        ("pre-vote: 0", "pre-vote", "false"),
        ("log-outputs: stderr", "log-outputs", "stderr"),
        ("log-outputs: /var/log/a.log, stderr", "log-outputs", "/var/log/a.log,stderr"),
        ("cipher-suites: A,B", "cipher-suites", "A,B"),
        ("host-whitelist: [b, a]", "host-whitelist", "a,b"),
        ("tls-min-version: 1.3", "tls-min-version", "TLS1.3"),
        ("initial-cluster-state: Existing", "initial-cluster-state", "existing"),
        (
            "listen-client-urls: [http://b:1, 'http://a:1/']",
            "listen-client-urls",
            "http://a:1,http://b:1",
        ),
        (
            "listen-metrics-urls:\n- http://a:1\n- http://b:1",
            "listen-metrics-urls",
            "http://a:1,http://b:1",
        ),
        (
            "initial-cluster: >-\n  a=http://a:1,\n  b=http://b:1\n",
            "initial-cluster",
            "a=http://a:1,b=http://b:1",
        ),
        (
            "initial-cluster: |\n  a=http://a:1,\n  b=http://b:1,\n",
            "initial-cluster",
            "a=http://a:1,b=http://b:1",
        ),
        (
            "initial-cluster:\n- a=http://a:1\n- b=http://b:1",
            "initial-cluster",
            "a=http://a:1,b=http://b:1",
        ),
        (
            "initial-cluster: {a: 'http://a:1', b: 'http://b:1'}",
            "initial-cluster",
            "a=http://a:1,b=http://b:1",
        ),
        ("feature-gates:\n  LeaseCheckpoint: true", "feature-gates", "LeaseCheckpoint=true"),
        ("cors: [https://a, http://b:1]", "cors", "http://b:1,https://a:443"),
        ("log-rotation-config-json: {maxsize: 7}", "log-rotation-config-json", "{\"maxsize\":7}"),
    ];
    for (text, flag, value) in cases {
        let mut config = load(text).unwrap_or_else(|error| panic!("{text}: {error:?}"));
        let flag = crate::flags::find(flag).expect("a flag");
        assert_eq!(flag.shown(&mut config), *value, "{text}");
    }
}

#[test]
fn sections_of_comments_and_quoted_values_are_fine() {
    for section in ["peer-transport-security", "client-transport-security", "socket-options"] {
        assert_eq!(load(&format!("{section}:\n  # cert-file: x\n")), Ok(Config::default()));
    }
    // Unindented keys leave the section empty, and the member must not start without TLS.
    let file = "client-transport-security:\ncert-file: c\npeer-transport-security:\ncert-file: p\n";
    let error = "invalid peer-transport-security (the section is empty; indent cert-file on line 4 and the \
         section's other keys)";
    assert_eq!(load(file), Err(FlagError::Invalid(error.to_string())));
    let config = load("peer-transport-security: {client-cert-auth: 'true', allowed-cn: x}");
    let peer = config.expect("a good file").peer_tls;
    assert!(peer.client_cert_auth && peer.allowed_cn == ["x"]);
}

#[test]
fn merges_are_followed_as_by_etcd() {
    let cases = [
        ("base: &b {heartbeat-interval: 250}\n<<: *b\n", 250),
        ("heartbeat-interval: 150\n<<: {heartbeat-interval: 200}\n", 200),
        ("<<: {heartbeat-interval: 200}\nheartbeat-interval: 150\n", 150),
        ("<<: [{heartbeat-interval: 200}, {heartbeat-interval: 150}]\n", 200),
        ("'<<': {heartbeat-interval: 200}\n", 100),
    ];
    for (text, interval) in cases {
        assert_eq!(load(text).expect(text).heartbeat_interval_ms, interval, "{text}");
    }
    // A key that only defines an anchor is not reported as unknown.
    let (_, warnings) =
        load_with_warnings(b"base: &b {max-wals: 7}\n<<: *b\n").expect("a good file");
    assert_eq!(warnings, [""; 0]);
    let (_, warnings) = load_with_warnings(b"base: &b {max-wals: 7}\n").expect("a good file");
    assert_eq!(warnings.len(), 1);
}

#[test]
fn a_file_means_the_same_however_an_editor_saved_it() {
    let text = "name: m\r\ndata-dir: /x\r\nmax-wals: 7\r\n";
    let utf16 = |mark: &[u8], unit: fn(u16) -> [u8; 2]| {
        [mark.to_vec(), text.encode_utf16().flat_map(unit).collect()].concat()
    };
    for file in [
        text.as_bytes().to_vec(),
        ["\u{feff}", text].concat().into_bytes(),
        text.replace("\r\n", "\n").into_bytes(),
        text.replace("\r\n", "\r").into_bytes(),
        text.trim_end().as_bytes().to_vec(),
        utf16(b"\xff\xfe", u16::to_le_bytes),
        utf16(b"\xfe\xff", u16::to_be_bytes),
        format!("---\n{text}...\n").into_bytes(),
        "{\"name\": \"m\", \"data-dir\": \"/x\", \"max-wals\": 7,}".into(),
        "  name: m\n  data-dir: /x\n  max-wals: 7\n".into(),
    ] {
        let (config, warnings) = load_with_warnings(&file).expect("a good file");
        let shown = String::from_utf8_lossy(&file);
        assert_eq!((config.name.as_str(), config.data_dir.as_str()), ("m", "/x"), "{shown:?}");
        assert_eq!((config.max_wals, warnings), (7, Vec::new()), "{shown:?}");
    }
}

#[test]
fn everything_that_is_ignored_causes_a_warning() {
    let rest = "ignoring the rest of the configuration file; indent all top-level keys equally and \
                remove any '---' between them";
    let unknown = "ignoring unrecognized configuration key";
    let twice = "duplicate configuration key; using the last value";
    let cases = [
        (" name: m\ndata-dir: /x\n", format!("{rest} from-line=2")),
        ("name: m\n---\n# more\ndata-dir: /x\n", format!("{rest} from-line=4")),
        ("name: m\n...\ndata-dir: /x\n", format!("{rest} from-line=3")),
        ("---\n---\nname: m\n", format!("{rest} from-line=3")),
        ("name: m\nname: n\n", format!("{twice} key=name line=1 last-line=2")),
        ("data_dir: /x\n", format!("{unknown} key=data_dir line=1 did-you-mean=data-dir")),
        (
            "name: m\nhearbeat-interval: 200\n",
            format!("{unknown} key=hearbeat-interval line=2 did-you-mean=heartbeat-interval"),
        ),
        (
            "cert-file: x\n",
            format!(
                "{unknown} key=cert-file line=1 did-you-mean=client-transport-security.cert-file"
            ),
        ),
        (
            "peer_client_cert_auth: true\n",
            format!(
                "{unknown} key=peer_client_cert_auth line=1 \
                 did-you-mean=peer-transport-security.client-cert-auth"
            ),
        ),
        (
            "peer-transport-security:\n  certfile: x\n",
            format!(
                "{unknown} key=peer-transport-security.certfile line=2 \
                 did-you-mean=peer-transport-security.cert-file"
            ),
        ),
        (
            "peer-transport-security:\n  ca-file: x\n",
            format!(
                "{unknown} key=peer-transport-security.ca-file line=2 \
                 did-you-mean=peer-transport-security.trusted-ca-file"
            ),
        ),
        (
            "client-transport-security:\n  cert-file: x\n  data-dir: /x\n",
            format!(
                "{unknown} key=client-transport-security.data-dir line=3 \
                 did-you-mean=data-dir outside client-transport-security"
            ),
        ),
        (
            "peer-transport-security:\n  peer-client-cert-auth: true\n",
            format!(
                "{unknown} key=peer-transport-security.peer-client-cert-auth line=2 \
                 did-you-mean=peer-transport-security.client-cert-auth"
            ),
        ),
        (
            "peer-transport-securty: {cert-file: x}\n",
            format!(
                "{unknown} key=peer-transport-securty line=1 did-you-mean=peer-transport-security"
            ),
        ),
        (
            "experimental-initial-corrupt-check: true\n",
            format!(
                "{unknown} key=experimental-initial-corrupt-check line=1 \
                 did-you-mean=feature-gates: InitialCorruptCheck=true"
            ),
        ),
        ("proxy: 'off'\n", format!("{unknown} key=proxy line=1")),
        (
            "grpc-keepalive-timeout: 20\n",
            "duration without a unit is read as nanoseconds; add a unit, such as 10s \
             key=grpc-keepalive-timeout value=20 line=1"
                .to_string(),
        ),
        (
            "log-outputs: [\" stderr \"]\n",
            "normalized a value that is not in etcd's format \
             key=log-outputs value= stderr  taken-as=stderr line=1"
                .to_string(),
        ),
        (
            "quota-backend-bytes: 8G\n",
            "normalized a value that is not in etcd's format \
             key=quota-backend-bytes value=8G taken-as=8589934592 line=1"
                .to_string(),
        ),
    ];
    for (text, line) in cases {
        assert_eq!(load_with_warnings(text.as_bytes()).expect(text).1, [line], "{text}");
    }
    // A key without a value and an empty document lose nothing, so there is no warning.
    for text in ["discovery-proxy:\n", "name: m\n---\n", "name: m\n...\n# the end\n"] {
        assert_eq!(load_with_warnings(text.as_bytes()).expect(text).1, [""; 0], "{text}");
    }
}

#[test]
fn type_errors_match_go_and_add_the_line_and_the_expected_format() {
    let field = "into Go struct field configYAML";
    let cases = [
        (
            "heartbeat-interval: abc",
            format!("string {field}.Config.heartbeat-interval of type uint"),
            "a number of milliseconds, such as 100",
        ),
        (
            "heartbeat-interval: 1.5",
            format!("number 1.5 {field}.Config.heartbeat-interval of type uint"),
            "a number of milliseconds, such as 100",
        ),
        (
            "heartbeat-interval: -1",
            format!("number -1 {field}.Config.heartbeat-interval of type uint"),
            "a number of milliseconds, such as 100",
        ),
        ("name: {a: b}", format!("object {field}.Config.name of type string"), "a string"),
        (
            "watch-progress-notify-interval: 5x",
            format!("string {field}.Config.watch-progress-notify-interval of type time.Duration"),
            "a duration with a unit, such as 10s, 5m or 1h",
        ),
        (
            "max-concurrent-streams: 5000000000",
            format!("number 5000000000 {field}.Config.max-concurrent-streams of type uint32"),
            "an integer",
        ),
        (
            "client-transport-security: x",
            format!(
                "string {field}.configJSON.client-transport-security of type embed.securityConfig"
            ),
            "a section with indented keys",
        ),
        (
            "client-transport-security: {client-cert-auth: 12}",
            "number into Go struct field securityConfig.configJSON.\
          client-transport-security.client-cert-auth of type bool"
                .to_string(),
            "true or false",
        ),
        (
            "discovery-config: {client: {dial-timeout: x}}",
            "string into Go struct field ConfigSpec.Config.\
          discovery-config.client.dial-timeout of type time.Duration"
                .to_string(),
            "a duration with a unit, such as 10s, 5m or 1h",
        ),
        (
            "max-wals: 99999999999999999999",
            format!("number 100000000000000000000 {field}.Config.max-wals of type uint"),
            "an integer",
        ),
    ];
    for (text, error, wanted) in cases {
        let want = format!(
            "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {error} \
             (line 1: expected {wanted})"
        );
        assert_eq!(load(text), Err(FlagError::Invalid(want)), "{text}");
    }
    for (text, kind) in [("- a", "array"), ("abc", "string")] {
        let want = format!("cannot unmarshal {kind} into Go value of type embed.configYAML");
        match load(text) {
            Err(FlagError::Invalid(error)) => assert!(error.contains(&want), "{error}"),
            other => panic!("{other:?}"),
        }
    }
    // Keys are processed in byte order, not in the order of the file.
    match load("max-wals: x\nheartbeat-interval: x\n") {
        Err(FlagError::Invalid(error)) => assert!(error.contains("heartbeat"), "{error}"),
        other => panic!("{other:?}"),
    }
}

#[test]
fn other_errors_name_the_line() {
    let scheme = "URL scheme must be http, https, unix, or unixs: foo (expected comma-separated \
                  URLs, such as http://127.0.0.1:2379)";
    for (key, name_in_error) in URL_KEYS {
        let text =
            format!("unexpected error setting up {name_in_error}: {scheme} (line 2, {key})\n");
        assert_eq!(load(&format!("\n{key}: foo")), Err(FlagError::Exit(1, text)));
    }
    let invalid = |text: &str| Err(FlagError::Invalid(text.to_string()));
    assert_eq!(load("cors: foo"), invalid(&format!("invalid value of cors in line 1: {scheme}")));
    assert_eq!(load("feature-gates: Foo=true"), invalid("unrecognized feature gate: Foo"));
    for (text, line) in [
        ("a: b: c", "line 1"),
        ("name:m\ndata-dir: /x\n", "line 2: mapping values are not allowed in this context"),
        ("name: a\n data-dir: x\n", "line 2"),
        ("name: {{ node }}\n", "line 1: a key must be a string; check for an unexpanded template"),
        ("name: !!binary YWJj\n", "line 1: the tag !!binary is not supported; remove it"),
        ("<<: 3\n", "line 1: map merge requires map or sequence of maps as the value"),
        ("a: &a [*a]\n", "line 1"),
        (&"[".repeat(5000), "line 1"),
    ] {
        match load(text) {
            Err(FlagError::Invalid(error)) => {
                let start = format!("error converting YAML to JSON: yaml: {line}");
                assert!(error.starts_with(&start), "{text}: {error}");
            }
            other => panic!("{text}: {other:?}"),
        }
    }
}

#[test]
fn input_that_would_be_lost_is_refused() {
    for (file, error) in [
        ("peer-transport-security:\n\u{a0}\u{a0}cert-file: c\n", "indent cert-file on line 2"),
        ("data-dir: []\n", "cannot unmarshal array"),
        ("data-dir:\n- /a\n- /b\n", "cannot unmarshal array"),
    ] {
        let failure = format!("{:?}", load(file).expect_err(file));
        assert!(failure.contains(error), "{failure}");
    }
}
