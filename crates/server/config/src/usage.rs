//! The meaning of `--quota-prefixes` and of the `--audit-log-*` flags.

use api::{oxetcdpb::Quota, prefix};
use go_text::{quote::quote, size};

use crate::settings::Config;

impl Config {
    /// Returns the quotas of `--quota-prefixes`. The error names the flag and the cause.
    pub fn prefix_quotas(&self) -> Result<Vec<Quota>, String> {
        let mut quotas: Vec<Quota> = Vec::new();
        for text in self.quota_prefixes.iter().filter(|text| !text.is_empty()) {
            let invalid = |why: &str| format!("invalid --quota-prefixes {}: {why}", quote(text));
            let expected = "expected PREFIX=SIZE, as in /registry/events/=512MiB";
            let (pattern, limit) = text.rsplit_once('=').ok_or_else(|| invalid(expected))?;
            prefix::check_pattern(pattern.as_bytes()).map_err(|why| invalid(&why))?;
            if quotas.iter().any(|quota| quota.pattern == pattern) {
                return Err(invalid("the prefix is given twice"));
            }
            let limit = size::parse(limit).map_err(|why| invalid(&why))?;
            quotas.push(Quota { pattern: pattern.to_owned().into(), limit });
        }
        prefix::check_quotas(&quotas).map_err(|why| format!("invalid --quota-prefixes: {why}"))?;
        Ok(quotas)
    }
}

/// Checks these flags.
pub(crate) fn check(config: &Config) -> Result<(), String> {
    config.prefix_quotas()?;
    let audit = &config.audit;
    logging::check_rotation(&audit.rotation_json)
        .map_err(|why| format!("invalid --audit-log-rotation-config-json: {why}"))?;
    if !["drop", "reject"].contains(&audit.on_failure.as_str()) {
        let given = quote(&audit.on_failure);
        return Err(format!("invalid --audit-log-on-failure {given}: expected drop or reject"));
    }
    let is_client = |name: &&String| {
        name.is_empty() || ["user:", "cert:", "addr:"].iter().any(|kind| name.starts_with(kind))
    };
    match audit.clients.iter().chain(&audit.exclude_clients).find(|name| !is_client(name)) {
        None => Ok(()),
        Some(name) => Err(format!(
            "invalid client {} in the audit log's filters: expected user:NAME, cert:NAME or addr:IP",
            quote(name)
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(flag: &str, value: &str) -> Config {
        let mut config = Config::default();
        config.set(flag, value).unwrap();
        config
    }

    #[test]
    fn quotas_have_a_prefix_and_a_size() {
        let quotas = with("quota-prefixes", "/a=b/=512MiB,/t/*/=1GB,/t/x/=0").prefix_quotas();
        let quotas: Vec<_> = quotas.unwrap().into_iter().map(|it| (it.pattern, it.limit)).collect();
        let expected = [("/a=b/", 512 << 20), ("/t/*/", 1_000_000_000), ("/t/x/", 0)];
        assert_eq!(quotas, expected.map(|(pattern, limit)| (pattern.into(), limit)));
    }

    #[test]
    fn errors_name_their_cause() {
        for (flag, value, cause) in [
            ("quota-prefixes", "/a/", "PREFIX=SIZE"),
            ("quota-prefixes", "/a/=much", "not a valid size"),
            ("quota-prefixes", "/a*=1", "whole path segment"),
            ("quota-prefixes", "/a/=1,/a/=2", "twice"),
            ("audit-log-clients", "alice", "user:NAME"),
            ("audit-log-on-failure", "block", "drop or reject"),
            ("audit-log-rotation-config-json", "{", "--audit-log-rotation-config-json"),
        ] {
            let error = check(&with(flag, value)).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
