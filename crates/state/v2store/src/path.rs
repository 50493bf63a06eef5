//! Path handling that matches Go's `path` package.

pub use go_text::path::clean;

/// Joins two paths and cleans the result.
pub fn join(prefix: &str, path: &str) -> String {
    clean(&format!("{prefix}/{path}"))
}

pub(crate) fn parts(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|part| !part.is_empty())
}

/// Splits a clean path other than the root into its directory and name.
pub(crate) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

pub(crate) fn child(directory: &str, name: &str) -> String {
    [if directory == "/" { "" } else { directory }, "/", name].concat()
}

/// Whether listings omit a node with this name.
pub(crate) fn is_hidden_name(name: &str) -> bool {
    name.starts_with('_')
}

/// Whether `path` is hidden from a watcher of `watched`, because a component below that starts with
/// `_`.
pub(crate) fn is_hidden_from(watched: &str, path: &str) -> bool {
    // `watched` can be the longer path, because deleting a directory notifies the watchers below
    // it.
    let below = path.get(watched.len()..);
    below.is_some_and(|below| parts(below).any(is_hidden_name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_joined_and_split() {
        assert_eq!(join("/1", "/a/"), "/1/a");
        assert_eq!(join("/1", ""), "/1");
        assert_eq!(join("/1", "/../0/x"), "/0/x");
        assert_eq!(split("/1/a/b"), ("/1/a", "b"));
        assert_eq!(split("/1"), ("", "1"));
    }

    #[test]
    fn only_components_below_the_watched_path_hide_a_node() {
        assert!(is_hidden_from("/", "/_a"));
        assert!(is_hidden_from("/a", "/a/_b"));
        assert!(is_hidden_from("/a", "/a/_b/c"));
        assert!(!is_hidden_from("/a/_b", "/a/_b"));
        assert!(!is_hidden_from("/a/_b", "/a/_b/c"));
        assert!(!is_hidden_from("/a/_b/c", "/a"));
        assert!(!is_hidden_from("/a", "/a/b_"));
    }
}
