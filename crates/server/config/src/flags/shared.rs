//! Canonical forms of the flags that must match on all members but can be spelled in several ways.

use crate::bootstrap::Retention;
use crate::settings::Config;

/// The parameters of the URL are left out, because they name files and routes of one machine.
pub(super) fn location(config: &Config) -> String {
    // A password can contain a question mark, so it is redacted before the URL is cut.
    let url = logging::redact::value("backup-url", &config.backup_url);
    url.split('?').next().unwrap_or_default().trim_end_matches('/').to_owned()
}

/// The path of the key file may differ. A running member reports the keys in it instead.
pub(super) fn encryption(config: &Config) -> String {
    if config.backup_encryption_key.is_empty() { "" } else { "set" }.to_owned()
}

pub(super) fn quota(config: &Config) -> String {
    config.quota_bytes().map_or("unlimited".to_owned(), |bytes| bytes.to_string())
}

/// This includes `--auto-compaction-mode`, which gives the retention its unit.
pub(super) fn retention(config: &Config) -> String {
    match config.auto_compaction_retention().ok().filter(|retention| !retention.is_off()) {
        Some(Retention::Periodic(time)) => time.to_string(),
        Some(Retention::Revisions(count)) => format!("{count} revisions"),
        None => "0".to_owned(),
    }
}
