//! The keys of the configuration file: top-level keys that are named after flags, and keys in
//! sections.

use crate::flags::{self, Kind, Status};

#[derive(Clone, Copy)]
pub(crate) struct Field {
    /// The dotted path of the key.
    pub(crate) path: &'static str,
    /// The Go struct that the decoder's errors name before the path.
    pub(crate) structure: &'static str,
    /// The type and destination of the value, or `None` for a section.
    pub(crate) kind: Option<Kind>,
    pub(crate) go_type: &'static str,
    /// Whether etcd expects a list as one comma-separated string.
    pub(crate) one_text: bool,
}

/// Flags that have no key, or whose key is in a section and has another name.
const NO_KEY: [&str; 7] = [
    "config-file",
    "version",
    "raft-read-timeout",
    "raft-write-timeout",
    "socket-reuse-port",
    "socket-reuse-address",
    "discovery-fallback",
];

/// Keys that Go decodes as strings and parses afterwards.
const TEXT_KEYS: [&str; 8] = [
    "listen-peer-urls",
    "listen-client-urls",
    "listen-client-http-urls",
    "initial-advertise-peer-urls",
    "advertise-client-urls",
    "cors",
    "host-whitelist",
    "feature-gates",
];

/// Returns the top-level key that has the name of a flag or of its alias.
pub(crate) fn flat(name: &str) -> Option<Field> {
    let flag = flags::find(name)?;
    if let (Kind::OlderName(current), Status::Alias) = (flag.kind, flag.status) {
        return flat(current);
    }
    let older = matches!(flag.kind, Kind::Ignored | Kind::OlderName(_) | Kind::OlderGate(_));
    let discovery = name.starts_with("discovery-") && !name.starts_with("discovery-srv");
    if older || discovery || NO_KEY.contains(&name) || flags::is_certificate(flag) {
        return None;
    }
    let as_text = TEXT_KEYS.contains(&name);
    let structure = if as_text { "configYAML.configJSON" } else { "configYAML.Config" };
    let path = flag.name;
    let kind = Some(flag.kind);
    Some(Field { path, structure, kind, go_type: "", one_text: as_text })
}

/// Builds the fields of sections. Each section has this form:
///
/// ```text
/// "path" in "Go struct of the section": "Go type" as "Go struct of its keys" {
///     "key" => field.of.config, Kind;
/// }
/// ```
///
/// The Go names appear only in error texts.
macro_rules! sections {
    ($($path:literal in $parent:literal: $go_type:literal as $structure:literal {
        $($key:literal => $($field:ident).+, $kind:ident $(($argument:expr))?;)*
    })*) => {
        &[$(
            Field { path: $path, structure: $parent, kind: None, go_type: $go_type, one_text: false },
            $(Field {
                path: concat!($path, ".", $key),
                structure: $structure,
                kind: Some(Kind::$kind(|config| &mut config.$($field).+ $(, $argument)?)),
                go_type: "",
                one_text: false,
            },)*
        )*]
    };
}

/// The sections and their keys.
pub(crate) const FIELDS: &[Field] = sections! {
    "client-transport-security" in "configYAML.configJSON":
    "embed.securityConfig" as "securityConfig.configJSON" {
        "cert-file" => client_tls.cert_file, Text;
        "key-file" => client_tls.key_file, Text;
        "client-cert-file" => client_tls.client_cert_file, Text;
        "client-key-file" => client_tls.client_key_file, Text;
        "client-cert-auth" => client_tls.client_cert_auth, Bool;
        "trusted-ca-file" => client_tls.trusted_ca_file, Text;
        "auto-tls" => client_tls.auto_tls, Bool;
        "allowed-cn" => client_tls.allowed_cn, Words;
        "allowed-hostname" => client_tls.allowed_hostname, Words;
        "skip-client-san-verification" => client_tls.skip_client_san_verification, Bool;
    }
    "peer-transport-security" in "configYAML.configJSON":
    "embed.securityConfig" as "securityConfig.configJSON" {
        "cert-file" => peer_tls.cert_file, Text;
        "key-file" => peer_tls.key_file, Text;
        "client-cert-file" => peer_tls.client_cert_file, Text;
        "client-key-file" => peer_tls.client_key_file, Text;
        "client-cert-auth" => peer_tls.client_cert_auth, Bool;
        "trusted-ca-file" => peer_tls.trusted_ca_file, Text;
        "auto-tls" => peer_tls.auto_tls, Bool;
        "allowed-cn" => peer_tls.allowed_cn, Words;
        "allowed-hostname" => peer_tls.allowed_hostname, Words;
        "skip-client-san-verification" => peer_tls.skip_client_san_verification, Bool;
    }
    "socket-options" in "configYAML.Config": "transport.SocketOpts" as "SocketOpts.Config" {
        "reuse-port" => socket_reuse_port, Bool;
        "reuse-address" => socket_reuse_address, Bool;
    }
    "discovery-config" in "configYAML.Config":
    "v3discovery.DiscoveryConfig" as "DiscoveryConfig.Config" {
        "token" => discovery.token, Text;
    }
    "discovery-config.client" in "DiscoveryConfig.Config":
    "clientv3.ConfigSpec" as "ConfigSpec.Config" {
        "endpoints" => discovery.endpoints, Words;
        "request-timeout" => discovery.request_timeout, Duration;
        "dial-timeout" => discovery.dial_timeout, Duration;
        "keepalive-time" => discovery.keepalive_time, Duration;
        "keepalive-timeout" => discovery.keepalive_timeout, Duration;
        "max-request-bytes" => discovery.max_request_bytes, Int("int");
        "max-recv-bytes" => discovery.max_recv_bytes, Int("int");
    }
    "discovery-config.client.secure" in "ConfigSpec.Config":
    "clientv3.SecureConfig" as "SecureConfig.Config" {
        "cert" => discovery.cert, Text;
        "key" => discovery.key, Text;
        "cacert" => discovery.cacert, Text;
        "server-name" => discovery.server_name, Text;
        "insecure-transport" => discovery.insecure_transport, Bool;
        "insecure-skip-tls-verify" => discovery.insecure_skip_tls_verify, Bool;
    }
    "discovery-config.client.auth" in "ConfigSpec.Config":
    "clientv3.AuthConfig" as "AuthConfig.Config" {
        "username" => discovery.user, Text;
        "password" => discovery.password, Text;
        "token" => discovery.auth_token, Text;
    }
};
