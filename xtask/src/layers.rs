//! The layers of ARCHITECTURE.md as data: what each crate may depend on.

/// Crates by layer, lowest first. A crate may use any crate of a lower layer, none of its own but
/// those listed in [`SIDEWAYS`].
pub(crate) const LAYERS: &[&[&str]] = &[
    &["api", "vfs", "bbolt", "history-checker", "go-text", "logging", "model", "mutants"],
    &["wal", "backend"],
    &["mvcc", "watch", "lease", "membership", "auth", "v2store"],
    &["apply", "raft-node", "member-core", "backup", "export", "repair"],
    &["go-flags", "executor", "datadir", "http-base", "test-ports", "protojson", "tls"],
    &["object-storage", "client", "config", "http-server"],
    &["diagnostics", "jwt", "rafthttp"],
    &["member-runtime", "mini-sh"],
    &["server", "etcdctl", "etcdctl-v2", "etcdctl-shell", "etcdutl", "proxy", "v2http"],
    &["bench", "sim", "cluster"],
    &["oxetcd", "conformance", "fuzzed", "xtask"],
];

/// Allowed arrows within one layer: (from, to).
pub(crate) const SIDEWAYS: &[(&str, &str)] = &[
    ("model", "api"),
    ("backup", "apply"),
    ("backup", "member-core"),
    ("member-core", "apply"),
    ("member-core", "raft-node"),
    ("repair", "apply"),
    ("repair", "member-core"),
    ("server", "v2http"),
    ("etcdctl", "etcdctl-v2"),
    ("etcdctl", "etcdctl-shell"),
    ("etcdctl", "etcdutl"),
    ("etcdctl-v2", "etcdutl"),
];

/// Dependencies that only some crates may have: (dependency, who).
pub(crate) const RESERVED: &[(&str, &[&str])] = &[
    ("raft", &["raft-node"]),
    ("heed", &["backend"]),
    (
        "tonic",
        &[
            "api",
            "http-server",
            "member-runtime",
            "server",
            "v2http",
            "client",
            "proxy",
            "conformance",
            "cluster",
        ],
    ),
    (
        "tokio",
        &[
            "object-storage",
            "config",
            "executor",
            "member-runtime",
            "http-server",
            "http-base",
            "diagnostics",
            "tls",
            "rafthttp",
            "client",
            "server",
            "v2http",
            "etcdctl",
            "etcdctl-v2",
            "etcdctl-shell",
            "etcdutl",
            "proxy",
            "oxetcd",
            "bench",
            "conformance",
            "cluster",
        ],
    ),
    (
        "hyper",
        &[
            "object-storage",
            "http-server",
            "http-base",
            "diagnostics",
            "rafthttp",
            "client",
            "member-runtime",
            "server",
            "v2http",
            "proxy",
            "etcdctl-v2",
            "etcdutl",
            "bench",
            "conformance",
            "cluster",
        ],
    ),
    (
        "tracing",
        &[
            "config",
            "http-server",
            "diagnostics",
            "jwt",
            "tls",
            "rafthttp",
            "member-runtime",
            "server",
            "v2http",
            "client",
            "etcdctl",
            "etcdutl",
            "proxy",
            "oxetcd",
        ],
    ),
    ("prometheus", &["member-runtime", "server", "proxy"]),
];

/// Words that must not stand in the sources of layers 0 to 3, with where they may.
pub(crate) const CORE_BANS: &[(&str, &[&str])] = &[
    ("Instant::now", &[]),
    ("SystemTime::now", &[]),
    ("thread::sleep", &["crates/storage/backend/src/engine"]),
    ("thread::spawn", &[]),
    ("std::net", &[]),
    ("thread_rng", &[]),
    ("std::fs", &["crates/storage/vfs/src/os", "crates/storage/backend/src/engine"]),
];

/// The layer of a crate of the workspace.
pub(crate) fn layer(name: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&name))
}
