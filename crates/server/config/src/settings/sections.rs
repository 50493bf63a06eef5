//! Groups of flags that are handed on as a whole: discovery, TLS, the log and tracing.

use go_text::duration::GoDuration;

/// The `--discovery-*` flags and `discovery-config` of the file.
#[derive(Clone, Debug, PartialEq)]
pub struct DiscoveryConfig {
    /// `--discovery-token`.
    pub token: String,
    /// `--discovery-endpoints`.
    pub endpoints: Vec<String>,
    /// `--discovery-dial-timeout`.
    pub dial_timeout: GoDuration,
    /// `--discovery-request-timeout`.
    pub request_timeout: GoDuration,
    /// `--discovery-keepalive-time`.
    pub keepalive_time: GoDuration,
    /// `--discovery-keepalive-timeout`.
    pub keepalive_timeout: GoDuration,
    /// `--discovery-insecure-transport`.
    pub insecure_transport: bool,
    /// `--discovery-insecure-skip-tls-verify`.
    pub insecure_skip_tls_verify: bool,
    /// `--discovery-cert`.
    pub cert: String,
    /// `--discovery-key`.
    pub key: String,
    /// `--discovery-cacert`.
    pub cacert: String,
    /// `--discovery-user`.
    pub user: String,
    /// `--discovery-password`.
    pub password: String,
    /// `--discovery-srv`: a DNS domain.
    pub srv: String,
    /// `--discovery-srv-name`: a suffix of the service's name.
    pub srv_name: String,
    /// `discovery-config.client.max-request-bytes` of the file.
    pub max_request_bytes: i64,
    /// `discovery-config.client.max-recv-bytes` of the file.
    pub max_recv_bytes: i64,
    /// `discovery-config.client.secure.server-name` of the file.
    pub server_name: String,
    /// `discovery-config.client.auth.token` of the file.
    pub auth_token: String,
}

/// Certificates of one side: clients or peers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TlsConfig {
    /// The server's certificate.
    pub cert_file: String,
    /// Its key.
    pub key_file: String,
    /// The certificate for connections that this server opens.
    pub client_cert_file: String,
    /// Its key.
    pub client_key_file: String,
    /// Whether a client must show a certificate.
    pub client_cert_auth: bool,
    /// The authority that signs the other side's certificates.
    pub trusted_ca_file: String,
    /// The list of revoked certificates.
    pub crl_file: String,
    /// The common names allowed.
    pub allowed_cn: Vec<String>,
    /// The host names allowed.
    pub allowed_hostname: Vec<String>,
    /// Whether to make a certificate at start.
    pub auto_tls: bool,
    /// Whether to accept a client certificate from another address than it names.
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
    /// `--enable-distributed-tracing`.
    pub enabled: bool,
    /// `--distributed-tracing-address`.
    pub address: String,
    /// `--distributed-tracing-service-name`.
    pub service_name: String,
    /// `--distributed-tracing-instance-id`.
    pub instance_id: String,
    /// `--distributed-tracing-sampling-rate` per million.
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
