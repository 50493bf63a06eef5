//! Checks that the repository paths in documents and comments exist.
//!
//! A text in backticks counts as such a path if it has a slash, and either has the extension of a
//! source or a document or starts with a top-level directory. So `member/snap/db` is not checked.
//! Leading directories may be omitted: `daemon/src/lib.rs` exists if any path ends with it.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::shell::{capture, command, root};

/// Extensions of files that are named in documents.
const EXTENSIONS: &[&str] = &["rs", "md", "toml", "sh", "txt", "proto", "py"];

/// The top-level directories whose files are named in documents.
const TOP_DIRS: &[&str] =
    &["crates/", "docs/", "fuzz/", "packaging/", "tests/", "tools/", "xtask/"];

/// The path of every file in the repository, relative to its root.
pub(crate) struct Files(BTreeSet<String>);

impl Files {
    /// Lists the files with git, including untracked ones.
    pub(crate) fn list() -> Result<Files> {
        let mut list = command("git");
        list.args(["ls-files", "--cached", "--others", "--exclude-standard"]);
        let listed = capture(&mut list)?;
        let there = listed.lines().filter(|file| root().join(file).exists());
        Ok(Files(there.map(str::to_owned).collect()))
    }

    pub(crate) fn documents(&self) -> impl Iterator<Item = &String> {
        self.0.iter().filter(|file| file.ends_with(".md"))
    }

    /// Reports the paths and links in a file's text that do not exist.
    pub(crate) fn check(&self, name: &str, text: &str, findings: &mut Vec<String>) {
        let is_document = name.ends_with(".md");
        let text = if is_document { without_code(text) } else { comments(text) };
        for paragraph in text.split("\n\n") {
            let quoted = paragraph.split('`').skip(1).step_by(2).filter_map(path);
            for path in quoted.filter(|path| !self.has(path)) {
                findings.push(format!("{name}: names `{path}`, which is not there"));
            }
        }
        if is_document {
            let links = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
            for link in links.filter(|link| !link.is_empty() && !link.contains(':')) {
                if !self.has_at(&resolve(name, link)) {
                    findings.push(format!("{name}: links to {link}, which is not there"));
                }
            }
        }
    }

    /// Returns whether `path` is a file, a directory, or the end of a file's path.
    fn has(&self, path: &str) -> bool {
        let end = format!("/{path}");
        self.has_at(path) || self.0.iter().any(|file| file.ends_with(&end))
    }

    fn has_at(&self, path: &str) -> bool {
        let dir = format!("{path}/");
        self.0.contains(path)
            || self.0.range(dir.clone()..).next().is_some_and(|file| file.starts_with(&dir))
    }
}

/// Returns the repository path in a quoted text, without a trailing `::test_name`.
fn path(quoted: &str) -> Option<&str> {
    let path = quoted.split("::").next().unwrap_or_default().trim_end_matches('/');
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-".contains(letter);
    let has_extension =
        path.rsplit_once('.').is_some_and(|(_, extension)| EXTENSIONS.contains(&extension));
    let is_ours = has_extension || TOP_DIRS.iter().any(|dir| path.starts_with(dir));
    let is_path = path.contains('/') && !path.starts_with('/') && path.chars().all(is_plain);
    (is_path && is_ours).then_some(path)
}

/// Resolves a relative link in a document.
fn resolve(document: &str, link: &str) -> String {
    let mut dirs: Vec<&str> = document.split('/').collect();
    dirs.pop();
    for part in link.trim_end_matches('/').split('/') {
        match part {
            ".." => drop(dirs.pop()),
            part => dirs.push(part),
        }
    }
    dirs.join("/")
}

/// Returns a document without its code blocks.
fn without_code(text: &str) -> String {
    text.split("```").step_by(2).collect::<Vec<_>>().join("\n\n")
}

/// Returns the comments of a source file, separated by empty lines.
fn comments(text: &str) -> String {
    let lines = text.lines().map(|line| match line.trim_start().strip_prefix("//") {
        Some(comment) => comment.trim_start_matches(['/', '!']).trim(),
        None => "",
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(name: &str, text: &str, expected: &[&str]) {
        let files =
            ["README.md", "crates/server/server/src/lib.rs", "docs/spec/http.md", "tests/a/b.rs"];
        let files = Files(files.map(str::to_owned).into());
        let mut findings = Vec::new();
        files.check(name, text, &mut findings);
        assert_eq!(findings, expected);
    }

    #[test]
    fn a_missing_path_is_reported() {
        let missing = "x.md: names `server/src/main.rs`, which is not there";
        check("x.md", "`server/src/lib.rs` and `server/src/main.rs`", &[missing]);
        check("x.md", "`tests/a` and\n`tests/c/`", &["x.md: names `tests/c`, which is not there"]);
        let source = "//! See `docs/spec/http.md`,\n//! not `docs/http.md`.\nlet a = \"`docs/a`\";";
        check("x.rs", source, &["x.rs: names `docs/http.md`, which is not there"]);
    }

    #[test]
    fn paths_outside_the_repository_are_ignored() {
        check("x.md", "`member/snap/db`, `/v3/kv.rs`, `docs/<page>.md`, `lib.rs`, `a/b.go`", &[]);
        check("x.md", "`tests/a/b.rs::a_test`\n```\ncat docs/none.md `docs/none.md`\n```\n", &[]);
    }

    #[test]
    fn a_link_is_relative_to_its_document() {
        check(
            "docs/spec/a.md",
            "[1](../../README.md) [2](http.md#1) [3](https://a.b/c) [4](#x)",
            &[],
        );
        let missing = "docs/a.md: links to http.md, which is not there";
        check("docs/a.md", "[1](http.md) [2](spec/http.md)", &[missing]);
    }
}
