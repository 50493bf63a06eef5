//! Normalizes URL paths as Go's router does. It removes empty segments, `.` and `..`, even if they
//! are percent-encoded. Permissions are checked against paths, so the checked path must be the one
//! that is served.

use go_text::{
    escape::{Part, escape, unescape},
    path::canonical,
};

/// Returns the escaped path to redirect a client to. Returns `None` if its path is clean or has
/// invalid escapes.
pub(super) fn redirect_target(path: &str) -> Option<String> {
    if !path.contains('%') {
        let clean = canonical(path);
        return (clean != path).then(|| escape(&clean, Part::Path));
    }
    // Escaping the path again leaves slashes and dots unescaped.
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
            assert_eq!(redirect_target(path).as_deref(), Some(&expected[..]), "{path}");
            assert_eq!(redirect_target(&expected), None, "{path}");
        }
        for path in ["/", "/v2/keys/a%2Fb", "/v2/keys/%zz/..", "/a/...", "/%252e%252e/x"] {
            assert_eq!(redirect_target(path), None, "{path}");
        }
    }
}
