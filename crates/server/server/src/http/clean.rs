//! Paths as Go's router wants them: without empty parts, `.` and `..`, whether these are written
//! plainly or as escapes. Rights are judged by paths, so what is asked for must be what is judged.

use go_text::{
    escape::{Part, escape, unescape},
    path::canonical,
};

/// The path that a client is sent to when its own is not clean, escaped. `None` for one that is, and
/// for one whose escapes are none.
pub(super) fn other_path(path: &str) -> Option<String> {
    if !path.contains('%') {
        let clean = canonical(path);
        return (clean != path).then(|| escape(&clean, Part::Path));
    }
    // Escaped anew, slashes and dots stand plainly.
    let plain = escape(unescape(path, Part::Path).ok()?, Part::Path);
    Some(canonical(&plain)).filter(|clean| *clean != plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned_as_go_does() {
        for (path, clean) in [
            ("//", "/"),
            ("/v3//kv/range", "/v3/kv/range"),
            ("/a/./b/../c/", "/a/c/"),
            ("/../..", "/"),
            ("*", "/*"),
            ("/v2/keys/r/%2e%2e/secret", "/v2/keys/secret"),
            ("/v2/keys/r/.%2E/secret", "/v2/keys/secret"),
            ("/v2/keys/r%2f..%2fsecret", "/v2/keys/secret"),
            ("/v2/keys/a%2F%2fb%20%3F%25", "/v2/keys/a/b%20%3F%25"),
            ("/v2/keys/%2e/%ff", "/v2/keys/%FF"),
        ] {
            let expected = clean.replace('*', "%2A");
            assert_eq!(other_path(path).as_deref(), Some(&expected[..]), "{path}");
            assert_eq!(other_path(&expected), None, "{path}");
        }
        for path in ["/", "/v2/keys/a%2Fb", "/v2/keys/%zz/..", "/a/...", "/%252e%252e/x"] {
            assert_eq!(other_path(path), None, "{path}");
        }
    }
}
