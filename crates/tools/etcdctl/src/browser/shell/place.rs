//! The shell's current cluster, prefix and revision.

use std::rc::Rc;

use go_flags::exit::{Failure, Outcome};
use inspect::key_view::decode::text;

use super::{etcdctl::Etcdctl, path::resolve};
use crate::{browser::tree::View, printer::Display};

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

    /// Formats the current prefix for display.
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

    /// Fails while the shell is viewing a past revision.
    pub(super) fn writable(&self) -> Outcome {
        match self.view.keys.revision {
            0 => Ok(()),
            revision => Err(Failure::bad_args(format!(
                "cannot write while viewing revision {revision}; run `rev now` to return to \
                 the current revision"
            ))),
        }
    }
}
