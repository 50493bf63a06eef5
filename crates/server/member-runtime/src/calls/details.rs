//! The subjects and the result of a call, for the audit log. There is no field for a value, a
//! password or a token.

use bytes::Bytes;

/// What a call does with a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyOp {
    Put,
    Delete,
    Get,
    Compare,
    Watch,
    /// It grants or revokes a permission.
    Permission,
    /// The request names the key, and nothing more is known.
    #[default]
    Request,
}

impl KeyOp {
    /// Returns the name in the audit log.
    pub fn name(self) -> &'static str {
        match self {
            KeyOp::Put => "put",
            KeyOp::Delete => "delete",
            KeyOp::Get => "get",
            KeyOp::Compare => "compare",
            KeyOp::Watch => "watch",
            KeyOp::Permission => "permission",
            KeyOp::Request => "request",
        }
    }
}

/// One use of a key or a range of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyUse {
    pub op: KeyOp,
    /// The key, or the start of the range.
    pub key: Bytes,
    /// The end of the range, as in requests.
    pub range_end: Bytes,
    /// The lease that a put attaches the key to, or 0.
    pub lease: i64,
    /// The number of keys that a deletion in a transaction has deleted.
    pub deleted: Option<i64>,
    /// Its place in a transaction whose result is not known yet. For each level of nesting, this
    /// has whether it is in the success branch, and its position there.
    pub place: Vec<(bool, usize)>,
}

#[derive(Clone, Debug, Default)]
pub struct Details {
    /// The keys of the proposed requests.
    pub keys: Vec<KeyUse>,
    /// Other things that the call names, such as a user or a lease, each with its JSON field.
    pub names: Vec<(&'static str, String)>,
    /// The revision after the proposal was applied; 0 if there is none.
    pub revision: i64,
    /// Whether a proposed transaction took its success branch.
    pub succeeded: Option<bool>,
    /// The number of keys that the proposals deleted.
    pub deleted: i64,
    /// Whether the request changes nothing although its method can.
    pub is_read: bool,
    /// Whether the request was passed on to Raft.
    pub is_proposed: bool,
    /// The IDs of the proposed writes whose results the call has not received.
    pub pending: Vec<u64>,
}

impl Details {
    pub fn name(&mut self, field: &'static str, name: impl ToString) {
        self.names.retain(|(other, _)| *other != field);
        self.names.push((field, name.to_string()));
    }
}
