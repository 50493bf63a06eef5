//! Flags for metrics, the web console, logging and tracing.

use super::kind::Kind;
use super::row::{AS_IN_ETCD, Flag, Group, Status, rows};

pub(super) const MONITORING: &[Flag] = rows! { Group::Monitoring;
    "enable-pprof", Kind::Bool(|c| &mut c.enable_pprof),
    Status::Built(
        "CPU profiles are by function, memory profiles are by component, and threads take the \
         place of goroutines. There is no execution trace."
    ),
    "Serve runtime profiles under /debug/pprof/ on the client URLs. --log-level=debug also \
     enables them.";
    "metrics", Kind::Text(|c| &mut c.metrics), AS_IN_ETCD,
    "Level of detail of the metrics: basic, or extensive to add a latency histogram for each \
     gRPC method.";
    "listen-metrics-urls", Kind::Urls(|c| &mut c.listen_metrics_urls, ""), AS_IN_ETCD,
    "Comma-separated additional URLs that serve only metrics and health checks.";
};

pub(super) const CONSOLE: &[Flag] = rows! { Group::Console;
    "listen-console-urls", Kind::Urls(|c| &mut c.listen_console_urls, ""), Status::Extension,
    "Comma-separated URLs that serve the web console. An https URL uses the TLS settings for \
     clients. An http URL must have a loopback address.";
    "console-allow-edits", Kind::Bool(|c| &mut c.console_allow_edits), Status::Extension,
    "Let users of the web console create, change and delete the keys that their roles allow.";
    "console-allow-keys-without-tls", Kind::Bool(|c| &mut c.console_allow_keys_without_tls), Status::Extension,
    "Show keys and values on http URLs of the web console although clients need a certificate \
     because of --client-cert-auth or --trusted-ca-file. Those URLs cannot ask for one.";
    "console-allowed-hosts", Kind::UniqueWords(|c| &mut c.console_allowed_hosts), Status::Extension,
    "Comma-separated additional host names under which the web console may be opened, such as \
     that of a reverse proxy. Loopback names, the listener's address and the hosts of \
     --advertise-client-urls are always allowed.";
};

pub(super) const LOGGING: &[Flag] = rows! { Group::Logging;
    "logger", Kind::Text(|c| &mut c.log.logger), AS_IN_ETCD,
    "Logger implementation. Only zap is accepted.";
    "log-outputs", Kind::UniqueWords(|c| &mut c.log.outputs), AS_IN_ETCD,
    "Comma-separated log destinations: default (standard error), stderr, stdout, systemd/journal \
     or file paths.";
    "log-level", Kind::Text(|c| &mut c.log.level), AS_IN_ETCD,
    "Minimum level of messages to log: debug, info, warn, error, panic or fatal.";
    "log-format", Kind::Text(|c| &mut c.log.format), AS_IN_ETCD,
    "Format of log lines: json or console.";
    "enable-log-rotation", Kind::Bool(|c| &mut c.log.rotation), AS_IN_ETCD,
    "Rotate the log file. --log-outputs must contain exactly one file path.";
    "log-rotation-config-json", Kind::Text(|c| &mut c.log.rotation_json), AS_IN_ETCD,
    "Log rotation settings as JSON: maxsize (megabytes per file), maxage (days to retain rotated \
     files), maxbackups (number of rotated files to retain), localtime (use local time in file \
     names) and compress (use gzip). A maxage or maxbackups of 0 means no limit.";
    "warning-unary-request-duration", Kind::Duration(|c| &mut c.warning_unary_request_duration),
    AS_IN_ETCD,
    "Log a warning when a unary (non-streaming) request takes longer than this.";
    "audit-log-path", Kind::Text(|c| &mut c.audit.path), Status::Extension,
    "File to which a line of JSON is appended for each audited request, with the client, method, \
     keys, revision and outcome, but never values, passwords or tokens. Empty disables the audit log.";
    "audit-log-methods", Kind::Words(|c| &mut c.audit.methods), Status::Extension,
    "Comma-separated requests to audit: writes (including logins and snapshots), reads, all, or \
     method names such as DeleteRange.";
    "audit-log-prefixes", Kind::Words(|c| &mut c.audit.prefixes), Status::Extension,
    "Comma-separated key prefixes to audit. Empty means all keys. Requests without keys are not \
     affected.";
    "audit-log-exclude-prefixes", Kind::Words(|c| &mut c.audit.exclude_prefixes), Status::Extension,
    "Comma-separated key prefixes not to audit.";
    "audit-log-clients", Kind::Words(|c| &mut c.audit.clients), Status::Extension,
    "Comma-separated clients to audit, each as user:NAME, cert:NAME or addr:IP. Empty means all.";
    "audit-log-exclude-clients", Kind::Words(|c| &mut c.audit.exclude_clients), Status::Extension,
    "Comma-separated clients not to audit.";
    "audit-log-rotation-config-json", Kind::Text(|c| &mut c.audit.rotation_json), Status::Extension,
    "Rotation settings of the audit log, in the format of --log-rotation-config-json.";
    "audit-log-on-failure", Kind::Text(|c| &mut c.audit.on_failure), Status::Extension,
    "What happens while the audit log cannot be written: drop (serve requests, and drop records \
     beyond a queue of 16 MiB) or reject (reject calls of the audited methods).";
};

pub(super) const TRACING: &[Flag] = rows! { Group::Tracing;
    "enable-distributed-tracing", Kind::Bool(|c| &mut c.tracing.enabled), AS_IN_ETCD,
    "Export traces to an OpenTelemetry collector over OTLP/gRPC, without TLS.";
    "distributed-tracing-address", Kind::Text(|c| &mut c.tracing.address), AS_IN_ETCD,
    "Address of the OpenTelemetry collector, as host:port.";
    "distributed-tracing-service-name", Kind::Text(|c| &mut c.tracing.service_name), AS_IN_ETCD,
    "Service name in traces. Use the same name on all members.";
    "distributed-tracing-instance-id", Kind::Text(|c| &mut c.tracing.instance_id), AS_IN_ETCD,
    "Service instance ID in traces. Use a different ID on each member.";
    "distributed-tracing-sampling-rate", Kind::Int("int", |c| &mut c.tracing.sampling_rate),
    AS_IN_ETCD,
    "Number of requests per million to trace. With 0, a request is traced only if its caller has \
     sampled it.";
};
