//! The handlers of the JSON API. Revisions and IDs are strings in JSON, because they have 64 bits.

pub(crate) mod access;
mod call;
pub(crate) mod changes;
pub(crate) mod edits;
pub(crate) mod history;
pub(crate) mod keys;
pub(crate) mod leases;
pub(crate) mod login;
pub(crate) mod overview;
pub(crate) mod search;
pub(crate) mod timeline;
pub(crate) mod tree;
mod values;
pub(crate) mod watchers;

pub(crate) use call::Call;
