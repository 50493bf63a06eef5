//! Refuses a secret that was given as the value of a setting, before a message can repeat it or it
//! can become the name of a file.

use std::path::Path;

use go_text::secret::{is_in, is_random};

/// The endings of the names of settings whose values may be secrets, and which no message repeats.
const HOLD_SECRETS: &[&str] = &["password", "auth-jwt-token", "with-value"];
/// The endings of the names of settings that are paths of secret files.
const NAME_SECRET_FILES: &[&str] = &["key", "key-file", "credentials-file"];

/// Checks the value of a setting. `name` is that of a flag, a variable or a key in a file, as it
/// was written.
pub fn check(name: &str, value: &str) -> Result<(), String> {
    if has_ending(name, HOLD_SECRETS) && name != "--no-password" {
        return Ok(());
    }
    // A value may have settings of its own, as in `jwt,priv-key=FILE` and
    // `s3://b?credentials-file=FILE`.
    let inner = value.split([',', '?', '&']).filter_map(|part| part.split_once('='));
    let is_bare_key = |(name, value): (&str, &str)| {
        let value = value.trim().trim_matches(['"', '\'']);
        has_ending(name, NAME_SECRET_FILES) && is_random(value) && !may_be_path(value)
    };
    if is_in(value) || inner.chain([(name, value)]).any(is_bare_key) {
        return Err(refusal(name));
    }
    Ok(())
}

/// Checks a word whose role is unknown.
pub fn check_word(word: &str) -> Result<(), String> {
    if is_in(word) { Err(refusal("an argument")) } else { Ok(()) }
}

/// Returns whether the file exists, or at least a directory that the path names for it.
fn may_be_path(value: &str) -> bool {
    let path = Path::new(value);
    path.exists() || path.parent().is_some_and(|dir| dir.parent().is_some() && dir.exists())
}

fn has_ending(name: &str, endings: &[&str]) -> bool {
    let name = name.to_ascii_lowercase().replace('_', "-");
    endings.iter().any(|ending| name.ends_with(ending))
}

fn refusal(name: &str) -> String {
    format!(
        "invalid value for {name}: it looks like the contents of a key, certificate or credentials \
         file, so it is not shown; where a file is expected, give its path"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_values_that_may_be_secrets_are_accepted() {
        for (name, value) in [
            ("--key-file", "/etc/kubernetes/pki/etcd/server.key"),
            ("--key-file", "/run/secrets/missing/etcd-server-key"),
            ("--key", "/etc/MissingKeyOfTheClient2026"),
            ("--prefix", "/apps/client_secret/aws_secret_access_key"),
            ("--initial-cluster-token", "0123456789abcdef0123456789abcdef"),
            ("--auth-jwt-token", "eyJhbGciOiJub25lIn0.e30."),
            ("--swap-with-value", "-----BEGIN CERTIFICATE-----"),
            ("ETCDCTL_PASSWORD", "-----BEGIN"),
        ] {
            assert_eq!(check(name, value), Ok(()));
        }
    }
}
