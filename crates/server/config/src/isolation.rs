//! Checks the flags of the audit log and the memory budget. `lists` checks their lists.

use go_text::quote::quote;

use crate::settings::Config;

/// The smallest `--client-memory-bytes`, which holds a few requests of the default maximum size.
const CLIENT_MEMORY_MIN: u64 = 16 << 20;

pub(crate) fn check(config: &Config) -> Result<(), String> {
    let audit = &config.audit;
    logging::check_rotation_strictly(&audit.rotation_json)
        .map_err(|why| format!("invalid --audit-log-rotation-config-json: {why}"))?;
    if !["drop", "reject"].contains(&audit.on_failure.as_str()) {
        let given = quote(&audit.on_failure);
        return Err(format!("invalid --audit-log-on-failure {given}: expected drop or reject"));
    }
    let bytes = config.client_memory_bytes;
    if (1..CLIENT_MEMORY_MIN).contains(&bytes) {
        return Err(format!(
            "--client-memory-bytes must be 0 or at least {CLIENT_MEMORY_MIN} (set to {bytes})"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_their_cause() {
        for (flag, value, cause) in [
            ("audit-log-on-failure", "block", "drop or reject"),
            ("audit-log-rotation-config-json", "{", "--audit-log-rotation-config-json"),
            ("audit-log-rotation-config-json", r#"{"max_size": 1}"#, "unknown setting"),
            ("audit-log-rotation-config-json", r#"{"maxage": -1}"#, "must not be negative"),
            ("client-memory-bytes", "512", "at least"),
        ] {
            let mut config = Config::default();
            config.set(flag, value).unwrap();
            let error = check(&config).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
