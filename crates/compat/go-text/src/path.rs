//! Cleans paths like Go's `path` package and its HTTP router.

/// Returns an absolute path without empty segments, `.` and `..`.
pub fn clean(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// Like [`clean`], but keeps a trailing slash.
pub fn canonical(path: &str) -> String {
    let mut clean = clean(path);
    if path.ends_with('/') && clean != "/" {
        clean.push('/');
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned() {
        for (path, expected) in
            [("", "/"), ("/", "/"), ("a//b/", "/a/b"), ("/a/./b/../c", "/a/c"), ("/../..", "/")]
        {
            assert_eq!(clean(path), expected);
        }
        for (path, canonical_path) in [
            ("", "/"),
            ("/", "/"),
            ("a", "/a"),
            ("/../..", "/"),
            ("//a//b//", "/a/b/"),
            ("/a/.", "/a"),
        ] {
            assert_eq!(canonical(path), canonical_path, "{path}");
        }
    }
}
