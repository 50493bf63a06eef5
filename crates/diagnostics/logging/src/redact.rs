//! Keeps credentials out of the server log, and out of the reports that users publish.
//!
//! Settings that hold a password are redacted by name, before they are logged. Credentials in URLs
//! can appear in any message, so the log removes them from every line that it writes.

use std::borrow::Cow;

/// The text that replaces a credential.
pub const REDACTED: &str = "[redacted]";

/// Returns the value of a setting as it may be logged. `name` is that of a flag, of an environment
/// variable, or of a key in the configuration file.
pub fn value(name: &str, value: &str) -> String {
    let name = name.to_ascii_lowercase().replace('_', "-");
    let up_to = |separator: char, text: &str| match text.split_once(separator) {
        Some((public, _)) => format!("{public}{separator}{REDACTED}"),
        None => text.to_string(),
    };
    match name.strip_prefix("etcd-").unwrap_or(&name) {
        _ if value.is_empty() => String::new(),
        "discovery-password"
        | "discovery-config.client.auth.password"
        | "discovery-config.client.auth.token" => REDACTED.to_string(),
        // etcd's help suggests user:password.
        "discovery-user" | "discovery-config.client.auth.username" => up_to(':', value),
        // Other tools accept access keys and signatures in these URLs, so users may try that.
        "restore-from" if !value.contains("://") => value.to_string(),
        "backup-url" | "restore-from" if has_credentials(value) => REDACTED.to_string(),
        "backup-url" | "restore-from" => up_to('?', value),
        _ => value.to_string(),
    }
}

/// Returns the value of a flag as it may be published in a bug report. This hides more than
/// [`value`], which must leave the fields of etcd's log lines as they are.
pub fn for_report(flag: &str, text: &str) -> String {
    let is_address = ["-urls", "-endpoints", "-address"].iter().any(|end| flag.ends_with(end))
        || matches!(flag, "initial-cluster" | "cors");
    let text = match flag {
        _ if text.is_empty() => return String::new(),
        // The first lets anybody join a cluster that is forming. The second is no credential, but
        // users take it for one, and may use the same text elsewhere.
        "discovery-token" | "initial-cluster-token" => return REDACTED.to_string(),
        _ if holds_other_settings(text) => return REDACTED.to_string(),
        // An address may lack its scheme, so it is not known where a password would begin.
        _ if is_address && text.contains('@') => return REDACTED.to_string(),
        "auth-token" => token_options(text),
        _ => urls(&value(flag, text)).into_owned(),
    };
    match text.find(['?', '#']).filter(|_| is_address || text.contains("://")) {
        Some(at) => format!("{}{REDACTED}", &text[..=at]),
        None => text,
    }
}

/// Whether a value may have swallowed other flags or variables, because of a misplaced quote.
fn holds_other_settings(text: &str) -> bool {
    let is_flag = |word: &str| {
        let name = word.trim_start_matches(['-', '\u{2013}', '\u{2014}', '\u{2212}']);
        name.len() < word.len() && name.starts_with(char::is_alphabetic)
    };
    let mut words = text.split_whitespace().map(|word| word.trim_start_matches(['"', '\'']));
    let is_variable = |word: &str| word.starts_with("ETCD") && word.contains('=');
    text.trim().contains('\n') || words.any(|word| is_flag(word) || is_variable(word))
}

/// Keeps the type of `--auth-token`, and the options that can hold no key. Unknown options are
/// ignored, so a member also runs with a secret among them.
fn token_options(text: &str) -> String {
    let shown = text.split(',').map(|option| match option.split_once('=') {
        Some(("sign-method" | "ttl", _)) => option.to_string(),
        Some((name @ ("pub-key" | "priv-key"), _)) => format!("{name}={REDACTED}"),
        None if matches!(option, "simple" | "jwt") => option.to_string(),
        _ => REDACTED.to_string(),
    });
    shown.collect::<Vec<_>>().join(",")
}

/// Whether a backup URL begins with a user name or a password, which may contain any character. The
/// name of a bucket has no colon, and an `@` in the path or the parameters is not a credential.
fn has_credentials(url: &str) -> bool {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let bucket = rest.split(['/', '?']).next().unwrap_or_default();
    rest.contains('@') && bucket.contains([':', '@'])
}

/// Replaces the user name and password of every URL in a text. Quotes and escape sequences are
/// never removed, so a line of JSON stays valid.
pub fn urls(text: &str) -> Cow<'_, str> {
    if !text.contains('@') {
        return Cow::Borrowed(text);
    }
    let mut parts = text.split("://");
    let mut redacted = parts.next().unwrap_or_default().to_string();
    for part in parts {
        redacted.push_str("://");
        let end = part.find(|c: char| c.is_whitespace() || matches!(c, '"' | '\\'));
        match part[..end.unwrap_or(part.len())].rfind('@') {
            Some(at) if is_userinfo(&part[..at]) => {
                redacted.push_str(REDACTED);
                redacted.push_str(&part[at..]);
            }
            _ => redacted.push_str(part),
        }
    }
    Cow::Owned(redacted)
}

/// Whether the text between `://` and `@` holds credentials rather than a host and a path. A secret
/// access key may contain a slash, so `id:se/cret` counts and `host:2379/path` does not.
fn is_userinfo(text: &str) -> bool {
    let Some((first, _)) = text.split_once('/') else { return !text.is_empty() };
    let is_port = |port: &str| port.parse::<u16>().is_ok() || port.ends_with(']');
    first.contains('@') || first.rsplit_once(':').is_some_and(|(_, rest)| !is_port(rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn credentials_are_removed_from_urls() {
        for (text, expected) in [
            ("http://u:p@h:1", "http://[redacted]@h:1"),
            ("https://token@h/a", "https://[redacted]@h/a"),
            ("s3://id:se/c@ret@bucket/a", "s3://[redacted]@bucket/a"),
            ("a=http://h:1,b=http://u:p,q@h:2", "a=http://h:1,b=http://[redacted]@h:2"),
            (r#"["http://u:p@h","x@y"]"#, r#"["http://[redacted]@h","x@y"]"#),
        ] {
            assert_eq!(urls(text), expected);
        }
    }

    #[test]
    fn urls_without_credentials_are_unchanged() {
        for text in [
            "http://h:2379/a@b",
            "http://[::1]/a@b",
            "unix://@abstract",
            "unix:///run/etcd@1.sock",
            "http://h:1 by me@example.com",
            r#"{"url":"http://h:1","user":"me@example.com"}"#,
        ] {
            assert_eq!(urls(text), text);
        }
    }

    proptest! {
        #[test]
        fn a_redacted_line_is_still_json(text in "(://|[@:/\"\\\\ a1\u{e9}\n]){0,24}") {
            let line = serde_json::json!({"a": text, "b": "x@y"}).to_string();
            let parsed: serde_json::Value = serde_json::from_str(&urls(&line)).expect("JSON");
            prop_assert_eq!(&parsed["b"], "x@y");
        }
    }
}
