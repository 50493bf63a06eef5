//! The layers of ARCHITECTURE.md as data: what each crate may depend on.

/// Crates by layer, lowest first. A crate may use any crate of a lower layer, none of its own but
/// those listed in [`SIDEWAYS`].
pub(crate) const LAYERS: &[&[&str]] = &[
    &["api", "vfs", "bbolt", "checker", "gotext", "model", "mutants"],
    &["wal", "storage"],
    &["mvcc", "watch", "lease", "membership", "auth", "v2store"],
    &["apply", "replica", "member", "backup", "export", "recovery"],
    &["cli", "cores", "datadir", "http-limits", "http1", "loopback", "protojson", "tls"],
    &["bucket", "client", "config", "front", "profile"],
    &["discovery", "telemetry", "tokens", "transport"],
    &["driver", "sh"],
    &["server", "ctl", "ctlv2", "explore", "utl", "proxy", "v2http"],
    &["bench", "sim", "cluster"],
    &["oxetcd", "conformance", "fuzzed", "xtask"],
];

/// Allowed arrows within one layer: (from, to).
pub(crate) const SIDEWAYS: &[(&str, &str)] = &[
    ("model", "api"),
    ("backup", "apply"),
    ("backup", "member"),
    ("member", "apply"),
    ("member", "replica"),
    ("recovery", "apply"),
    ("recovery", "member"),
    ("server", "v2http"),
    ("ctl", "ctlv2"),
    ("ctl", "explore"),
    ("ctl", "utl"),
    ("ctlv2", "utl"),
];

/// Dependencies that only some crates may have: (dependency, who).
pub(crate) const RESERVED: &[(&str, &[&str])] = &[
    ("raft", &["replica"]),
    ("heed", &["storage"]),
    (
        "tonic",
        &[
            "api",
            "front",
            "driver",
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
            "bucket",
            "config",
            "cores",
            "discovery",
            "driver",
            "front",
            "http1",
            "profile",
            "telemetry",
            "tls",
            "transport",
            "client",
            "server",
            "v2http",
            "ctl",
            "ctlv2",
            "explore",
            "utl",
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
            "bucket",
            "http-limits",
            "front",
            "http1",
            "telemetry",
            "transport",
            "client",
            "driver",
            "server",
            "v2http",
            "proxy",
            "ctlv2",
            "utl",
            "bench",
            "conformance",
            "cluster",
        ],
    ),
    (
        "tracing",
        &[
            "config",
            "discovery",
            "front",
            "telemetry",
            "tokens",
            "tls",
            "transport",
            "driver",
            "server",
            "v2http",
            "client",
            "ctl",
            "utl",
            "proxy",
            "oxetcd",
        ],
    ),
    ("prometheus", &["driver", "server", "proxy"]),
];

/// Words that must not stand in the sources of layers 0 to 3, with where they may.
pub(crate) const CORE_BANS: &[(&str, &[&str])] = &[
    ("Instant::now", &[]),
    ("SystemTime::now", &[]),
    ("thread::sleep", &["crates/storage/storage/src/engine"]),
    ("thread::spawn", &[]),
    ("std::net", &[]),
    ("thread_rng", &[]),
    ("std::fs", &["crates/storage/vfs/src/os", "crates/storage/storage/src/engine"]),
];

/// The layer of a crate of the workspace.
pub(crate) fn layer(name: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&name))
}
