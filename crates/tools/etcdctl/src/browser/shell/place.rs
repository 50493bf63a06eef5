//! Where the shell is: in which prefix, at which revision, of which cluster.

use std::rc::Rc;

use go_flags::exit::{Failure, Outcome};
use inspect::key_view::decode::text;

use super::{etcdctl::Etcdctl, path::resolve};
use crate::{browser::tree::View, printer::Display};

/// What the verbs work with.
#[derive(Clone)]
pub(super) struct Place {
    /// The keyspace, at the revision that is looked at, and how answers look.
    pub(super) view: View,
    /// The prefix, empty or with `/` at its end.
    pub(super) at: Vec<u8>,
    /// The prefix before the last `cd`.
    pub(super) before: Vec<u8>,
    /// The output format of `get` and `put`.
    pub(super) display: Display,
    pub(super) etcdctl: Rc<Etcdctl>,
}

impl Place {
    /// The key or prefix that a word names.
    pub(super) fn resolve(&self, word: &[u8]) -> Vec<u8> {
        resolve(&self.at, word)
    }

    /// The key or prefix of an argument, or where the shell is.
    pub(super) fn argument(&self, args: &[Vec<u8>]) -> Result<Vec<u8>, Failure> {
        match args {
            [] => Ok(self.at.clone()),
            [word] => Ok(self.resolve(word)),
            _ => Err(Failure::bad_args("expected at most one prefix")),
        }
    }

    /// The prefix as it is shown.
    pub(super) fn shown(&self) -> String {
        match &self.at[..] {
            b"" => "(all keys)".to_owned(),
            at => text::key(at).into_owned(),
        }
    }

    /// The prompt, without colours.
    pub(super) fn prompt(&self) -> String {
        match self.view.keys.revision {
            0 => format!("etcd {}> ", self.shown()),
            revision => format!("etcd {} @{revision}> ", self.shown()),
        }
    }

    /// Nothing is written while the past is looked at.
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
