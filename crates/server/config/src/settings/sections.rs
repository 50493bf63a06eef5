//! Groups of settings that other crates take as a whole: discovery, TLS, the audit log and tracing.
//! Their fields are described by the help texts in `flags/table.rs`.

use go_text::duration::GoDuration;

/// The `--discovery-*` flags, and the `discovery-config` section of the file.
#[derive(Clone, Debug, PartialEq)]
pub struct DiscoveryConfig {
    pub token: String,
    pub endpoints: Vec<String>,
    pub dial_timeout: GoDuration,
    pub request_timeout: GoDuration,
    pub keepalive_time: GoDuration,
    pub keepalive_timeout: GoDuration,
    pub insecure_transport: bool,
    pub insecure_skip_tls_verify: bool,
    pub cert: String,
    pub key: String,
    pub cacert: String,
    pub user: String,
    pub password: String,
    pub srv: String,
    pub srv_name: String,
    /// This and the following fields can be set only in the file.
    pub max_request_bytes: i64,
    pub max_recv_bytes: i64,
    pub server_name: String,
    pub auth_token: String,
}

/// The TLS settings for either clients or peers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TlsConfig {
    pub cert_file: String,
    pub key_file: String,
    /// The certificate for outgoing connections.
    pub client_cert_file: String,
    pub client_key_file: String,
    pub client_cert_auth: bool,
    pub trusted_ca_file: String,
    pub crl_file: String,
    pub allowed_cn: Vec<String>,
    pub allowed_hostname: Vec<String>,
    pub auto_tls: bool,
    pub skip_client_san_verification: bool,
}

/// The `--audit-log-*` flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditConfig {
    /// The file; empty if there is no audit log.
    pub path: String,
    /// Method names, or the classes `writes`, `reads` and `all`.
    pub methods: Vec<String>,
    /// If not empty, only keys under these prefixes are audited.
    pub prefixes: Vec<String>,
    /// Keys under these prefixes are not audited.
    pub exclude_prefixes: Vec<String>,
    /// If not empty, only these clients are audited.
    pub clients: Vec<String>,
    /// These clients are not audited.
    pub exclude_clients: Vec<String>,
    /// When the file is rotated, in the format of `--log-rotation-config-json`.
    pub rotation_json: String,
    /// `drop` or `reject`.
    pub on_failure: String,
}

impl Default for AuditConfig {
    fn default() -> AuditConfig {
        AuditConfig {
            path: String::new(),
            methods: vec!["writes".into()],
            prefixes: Vec::new(),
            exclude_prefixes: Vec::new(),
            clients: Vec::new(),
            exclude_clients: Vec::new(),
            rotation_json: r#"{"maxsize": 100, "maxbackups": 10}"#.into(),
            on_failure: "drop".into(),
        }
    }
}

/// The `--distributed-tracing-*` flags.
#[derive(Clone, Debug, PartialEq)]
pub struct TracingConfig {
    pub enabled: bool,
    pub address: String,
    pub service_name: String,
    pub instance_id: String,
    /// Per million requests.
    pub sampling_rate: i64,
}

impl Default for DiscoveryConfig {
    fn default() -> DiscoveryConfig {
        DiscoveryConfig {
            token: String::new(),
            endpoints: Vec::new(),
            dial_timeout: GoDuration::from_secs(2),
            request_timeout: GoDuration::from_secs(5),
            keepalive_time: GoDuration::from_secs(2),
            keepalive_timeout: GoDuration::from_secs(6),
            insecure_transport: true,
            insecure_skip_tls_verify: false,
            cert: String::new(),
            key: String::new(),
            cacert: String::new(),
            user: String::new(),
            password: String::new(),
            srv: String::new(),
            srv_name: String::new(),
            max_request_bytes: 0,
            max_recv_bytes: 0,
            server_name: String::new(),
            auth_token: String::new(),
        }
    }
}

impl Default for TracingConfig {
    fn default() -> TracingConfig {
        TracingConfig {
            enabled: false,
            address: "localhost:4317".into(),
            service_name: "etcd".into(),
            instance_id: String::new(),
            sampling_rate: 0,
        }
    }
}
