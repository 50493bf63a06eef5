//! The shell's current cluster, prefix and revision.
//!
//! A path that begins with `/` is absolute, and any other is appended to the prefix. `.` and `..`
//! work as in a file system, but nothing else is normalized: `a//b` differs from `a/b`. The parent
//! of `/` is the empty prefix, which matches every key.

use std::rc::Rc;

use go_flags::exit::{Failure, Outcome};
use key_view::{children::SEPARATOR, decode::text};

use super::etcdctl::Etcdctl;
use crate::browser::tree::View;
use printer::Display;

#[derive(Clone)]
pub(super) struct Place {
    /// The key space at the selected revision, and the output style.
    pub(super) view: View,
    /// The current prefix, which is empty or ends with `/`.
    pub(super) at: Vec<u8>,
    /// The prefix before the last `cd`.
    pub(super) before: Vec<u8>,
    /// The output format of `get` and `put`.
    pub(super) display: Display,
    pub(super) etcdctl: Rc<Etcdctl>,
}

impl Place {
    pub(super) fn resolve(&self, word: &[u8]) -> Vec<u8> {
        resolve(&self.at, word)
    }

    /// Resolves an optional path argument. The default is the current prefix.
    pub(super) fn argument(&self, args: &[Vec<u8>]) -> Result<Vec<u8>, Failure> {
        match args {
            [] => Ok(self.at.clone()),
            [word] => Ok(self.resolve(word)),
            _ => Err(Failure::bad_args("expected at most one prefix")),
        }
    }

    pub(super) fn shown(&self) -> String {
        match &self.at[..] {
            b"" => "(all keys)".to_owned(),
            at => text::key(at).into_owned(),
        }
    }

    /// Returns the prompt, without colours.
    pub(super) fn prompt(&self) -> String {
        match self.view.keys.revision {
            0 => format!("etcd {}> ", self.shown()),
            revision => format!("etcd {} @{revision}> ", self.shown()),
        }
    }

    /// Fails while the shell is viewing a stored state or a past revision.
    pub(super) fn writable(&self) -> Outcome {
        self.view.keys.client()?;
        match self.view.keys.revision {
            0 => Ok(()),
            revision => Err(Failure::bad_args(format!(
                "cannot write while viewing revision {revision}; run `rev now` to return to \
                 the current revision"
            ))),
        }
    }
}

/// Returns the key or prefix that `word` names relative to `at`, which is empty or ends with `/`.
pub(super) fn resolve(at: &[u8], word: &[u8]) -> Vec<u8> {
    let mut path = if word.first() == Some(&SEPARATOR) { Vec::new() } else { at.to_vec() };
    let mut parts = word.split(|byte| *byte == SEPARATOR).peekable();
    while let Some(part) = parts.next() {
        let last = parts.peek().is_none();
        match part {
            b"." => {}
            b".." => up(&mut path),
            part => {
                path.extend_from_slice(part);
                if !last {
                    path.push(SEPARATOR);
                }
            }
        }
    }
    path
}

/// Removes the last segment from a prefix.
fn up(path: &mut Vec<u8>) {
    path.pop();
    let end = path.iter().rposition(|byte| *byte == SEPARATOR).map_or(0, |at| at + 1);
    path.truncate(end);
}

/// Returns the last segment of a path, ignoring a trailing separator.
pub(super) fn last_part(path: &[u8]) -> &[u8] {
    let path = path.strip_suffix(&[SEPARATOR]).unwrap_or(path);
    path.rsplit(|byte| *byte == SEPARATOR).next().unwrap_or(path)
}

/// Splits a path after its last separator.
pub(super) fn split(word: &[u8]) -> (&[u8], &[u8]) {
    let end = word.iter().rposition(|byte| *byte == SEPARATOR).map_or(0, |at| at + 1);
    word.split_at(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_resolved_against_the_current_prefix() {
        for (at, word, path) in [
            ("/r/pods/", "", "/r/pods/"),
            ("/r/pods/", "x", "/r/pods/x"),
            ("/r/pods/", "x/", "/r/pods/x/"),
            ("/r/pods/", "..", "/r/"),
            ("/r/pods/", "../", "/r/"),
            ("/r/pods/", "../../..", ""),
            ("/r/pods/", "../../../..", ""),
            ("/r/pods/", "../nodes/./a", "/r/nodes/a"),
            ("/r/pods/", "/a//b", "/a//b"),
            ("/r/pods/", "/", "/"),
            ("/r/pods/", ".", "/r/pods/"),
            ("", "a", "a"),
            ("", "..", ""),
            ("/", "..", ""),
            ("/", "...", "/..."),
            ("a/", "..", ""),
        ] {
            let resolved = resolve(at.as_bytes(), word.as_bytes());
            assert_eq!(String::from_utf8(resolved).unwrap(), path, "{at} {word}");
        }
        assert_eq!(last_part(b"/a/b"), b"b");
        assert_eq!(last_part(b"/a/b/"), b"b");
        assert_eq!(last_part(b"a"), b"a");
        assert_eq!(split(b"/a/b"), (&b"/a/"[..], &b"b"[..]));
        assert_eq!(split(b"b"), (&b""[..], &b"b"[..]));
    }
}
