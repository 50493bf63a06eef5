//! Parses Amazon's shared credentials file, which is in INI format.
//!
//! The parser of `reqsign` rejects the whole file for one line that Amazon's tools accept, such as
//! `region: eu-west-1`, and keeps the quotes around a secret.

use std::collections::HashMap;

/// The settings of one section, with lowercase names.
pub(super) type Profile = HashMap<String, String>;

/// Returns the section named `wanted`. In `~/.aws/config`, all sections except the default one are
/// named `profile NAME`.
pub(super) fn find(text: &str, wanted: &str) -> Option<Profile> {
    let mut found = None;
    let mut inside = false;
    for line in text.lines().map(str::trim) {
        if line.starts_with(['#', ';']) {
            continue;
        }
        if let Some(name) = line.strip_prefix('[').and_then(|line| line.split(']').next()) {
            let name = name.trim();
            let name = name.strip_prefix("profile ").map_or(name, str::trim);
            inside = name == wanted;
            if inside {
                found.get_or_insert_with(Profile::new);
            }
        } else if inside
            && let Some((name, value)) = line.split_once(['=', ':'])
            && let Some(profile) = &mut found
        {
            profile.insert(name.trim().to_lowercase(), plain(value).to_owned());
        }
    }
    found
}

/// Removes the quotes around a value, and a comment that follows it after white space.
fn plain(value: &str) -> &str {
    let quoted = |quote: char| Some(value.trim_start().strip_prefix(quote)?.split_once(quote)?.0);
    let mut before_signs = value.match_indices(['#', ';']).map(|(at, _)| &value[..at]);
    let uncommented = before_signs.find(|before| before.ends_with([' ', '\t'])).unwrap_or(value);
    quoted('"').or_else(|| quoted('\'')).unwrap_or(uncommented.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_trailing_comments_are_not_part_of_a_value() {
        for (written, value) in [
            ("\"a\"", "a"),
            ("'a #b' ; it's old", "a #b"),
            ("a\t# \"old\"", "a"),
            ("a#b;c ;d", "a#b;c"),
            ("\"a", "\"a"),
            ("# none", ""),
        ] {
            assert_eq!(find(&format!("[p]\nkey = {written}"), "p").unwrap()["key"], value);
        }
    }

    #[test]
    fn sections_are_found_by_name() {
        let text = "# mine\n[default]\naws_access_key_id = A\n\n[ profile etcd ] ; his\n\
                    AWS_ACCESS_KEY_ID=B\naws_secret_access_key = a=b/c+\n;x = y\n[other]\nx=1\n";
        assert_eq!(find(text, "default").unwrap()["aws_access_key_id"], "A");
        let etcd = find(text, "etcd").unwrap();
        assert_eq!((etcd.len(), etcd["aws_secret_access_key"].as_str()), (2, "a=b/c+"));
        assert_eq!(find(text, "nobody"), None);
        assert_eq!(find("a=b\n[", "default"), None);
    }
}
