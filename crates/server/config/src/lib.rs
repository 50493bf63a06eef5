//! The server's configuration, compatible with etcd 3.7.1.
//!
//! [`parse`] reads the command line (`argv`) and `ETCD_*` variables (`env`), or a configuration
//! file (`file`). It then validates the result (`validate`) and resolves what depends on the
//! machine (`bootstrap`, `host`). `meant` accepts common spellings of values that etcd rejects, and
//! `similar` suggests names for misspelled flags. One table (`flags`) describes every flag;
//! `--help` and the reference page (`reference`) are generated from it.
//!
//! Invariants: parsing has no side effects other than reading the configuration file, and a flag is
//! never ignored without a reason in the table.

#![forbid(unsafe_code)]

mod argv;
mod bootstrap;
mod env;
mod file;
mod flags;
mod gates;
mod help;
mod host;
mod isolation;
mod lists;
pub mod meant;
mod parse;
mod reference;
mod settings;
mod similar;
mod systemd;
mod urls;
mod validate;

pub use bootstrap::{RESOLVE_FOR, Retention, same_addresses};
pub use gates::{FeatureGate, FeatureGates, GATES, Stage};
pub use go_text::duration::GoDuration;
pub use go_text::url::Url;
pub use help::{GIT_SHA, OXETCD_VERSION, git_sha, go_arch, go_os};
pub use host::default_host;
pub use lists::AuditFilters;
pub use parse::{Exit, Parsed, parse, start};
pub use reference::flags_page;
pub use settings::{
    AuditConfig, Config, DEFAULT_NAME, DEFAULT_QUOTA_BYTES, DiscoveryConfig, LogConfig, TlsConfig,
    TracingConfig,
};
pub use systemd::{notify_supervisor, time_span, watchdog_limit};
pub use urls::UrlList;
pub use validate::check_autopilot_time;
