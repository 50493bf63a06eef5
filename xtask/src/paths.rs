//! Paths in documents and comments: each that names a file of this repository has to be there.
//!
//! A path is ours if it has a slash and an extension of our sources and documents, or begins with
//! one of our folders; so `member/snap/db`, in a user's data dir, is none. Its beginning may be left
//! out: `server/src/lib.rs` is a file as long as some path ends with that.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::shell::{capture, command, root};

/// Extensions of files that are named in documents.
const EXTENSIONS: &[&str] = &["rs", "md", "toml", "sh", "txt", "proto", "py"];

/// Folders at the top whose content is named in documents.
const FOLDERS: &[&str] = &["crates/", "docs/", "fuzz/", "packaging/", "tests/", "tools/", "xtask/"];

/// Every file of the repository, by its path from the top.
pub(crate) struct Files(BTreeSet<String>);

impl Files {
    /// Asks git, also for files that are not added yet.
    pub(crate) fn list() -> Result<Files> {
        let mut list = command("git");
        list.args(["ls-files", "--cached", "--others", "--exclude-standard"]);
        let listed = capture(&mut list)?;
        let there = listed.lines().filter(|file| root().join(file).exists());
        Ok(Files(there.map(str::to_owned).collect()))
    }

    /// The documents.
    pub(crate) fn documents(&self) -> impl Iterator<Item = &String> {
        self.0.iter().filter(|file| file.ends_with(".md"))
    }

    /// Finds paths in a file's text that lead nowhere.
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
                if !self.has_at(&beside(name, link)) {
                    findings.push(format!("{name}: links to {link}, which is not there"));
                }
            }
        }
    }

    /// Whether a path, or the end of one, is a file or a folder of ours.
    fn has(&self, path: &str) -> bool {
        let end = format!("/{path}");
        self.has_at(path) || self.0.iter().any(|file| file.ends_with(&end))
    }

    fn has_at(&self, path: &str) -> bool {
        let folder = format!("{path}/");
        self.0.contains(path)
            || self.0.range(folder.clone()..).next().is_some_and(|file| file.starts_with(&folder))
    }
}

/// The path that a quoted text is, if it is one of ours: without the name of a test behind it.
fn path(quoted: &str) -> Option<&str> {
    let path = quoted.split("::").next().unwrap_or_default().trim_end_matches('/');
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-".contains(letter);
    let has_extension =
        path.rsplit_once('.').is_some_and(|(_, extension)| EXTENSIONS.contains(&extension));
    let is_ours = has_extension || FOLDERS.iter().any(|folder| path.starts_with(folder));
    let is_path = path.contains('/') && !path.starts_with('/') && path.chars().all(is_plain);
    (is_path && is_ours).then_some(path)
}

/// Where a link of a document leads.
fn beside(document: &str, link: &str) -> String {
    let mut folders: Vec<&str> = document.split('/').collect();
    folders.pop();
    for part in link.trim_end_matches('/').split('/') {
        match part {
            ".." => drop(folders.pop()),
            part => folders.push(part),
        }
    }
    folders.join("/")
}

/// A document without its blocks of code.
fn without_code(text: &str) -> String {
    text.split("```").step_by(2).collect::<Vec<_>>().join("\n\n")
}

/// The comments of a source file, an empty line between any two.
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
    fn a_path_that_leads_nowhere_is_found() {
        let missing = "x.md: names `server/src/main.rs`, which is not there";
        check("x.md", "`server/src/lib.rs` and `server/src/main.rs`", &[missing]);
        check("x.md", "`tests/a` and\n`tests/c/`", &["x.md: names `tests/c`, which is not there"]);
        let source = "//! See `docs/spec/http.md`,\n//! not `docs/http.md`.\nlet a = \"`docs/a`\";";
        check("x.rs", source, &["x.rs: names `docs/http.md`, which is not there"]);
    }

    #[test]
    fn other_paths_are_not_ours() {
        check("x.md", "`member/snap/db`, `/v3/kv.rs`, `docs/<page>.md`, `lib.rs`, `a/b.go`", &[]);
        check("x.md", "`tests/a/b.rs::a_test`\n```\ncat docs/none.md `docs/none.md`\n```\n", &[]);
    }

    #[test]
    fn a_link_leads_on_from_its_document() {
        check(
            "docs/spec/a.md",
            "[1](../../README.md) [2](http.md#1) [3](https://a.b/c) [4](#x)",
            &[],
        );
        let missing = "docs/a.md: links to http.md, which is not there";
        check("docs/a.md", "[1](http.md) [2](spec/http.md)", &[missing]);
    }
}
