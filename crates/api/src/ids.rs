//! Identifiers as newtypes, so that an index cannot be mistaken for a revision.

/// Declares a newtype over an integer that is displayed in etcd's format, and is a number in JSON.
macro_rules! id {
    ($(#[$doc:meta])* $name:ident($inner:ty), $format:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[derive(serde::Serialize, serde::Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, $format, self.0)
            }
        }
    };
}

id!(
    /// The ID of a member, displayed in hex.
    MemberId(u64),
    "{:x}"
);
id!(
    /// The ID of a cluster, displayed in hex.
    ClusterId(u64),
    "{:x}"
);
id!(
    /// The ID of a lease, which may be negative. It is displayed as 16 hex digits.
    LeaseId(i64),
    "{:016x}"
);
id!(
    /// A position in the Raft log. The first entry has the index 1.
    RaftIndex(u64),
    "{}"
);
id!(
    /// A Raft term (section 5.1 of the Raft paper).
    Term(u64),
    "{}"
);

impl ClusterId {
    /// Returns whether the IDs differ, but end in the same three hex digits. A restore of several
    /// members chooses such an ID, so siblings have the same cluster flags and began with different
    /// data. Unrelated clusters are siblings with a chance of one in 4,096.
    pub fn is_sibling_of(self, other: ClusterId) -> bool {
        self != other && (self.0 ^ other.0) & 0xfff == 0
    }
}

impl RaftIndex {
    /// Returns the following index.
    pub fn next(self) -> RaftIndex {
        RaftIndex(self.0 + 1)
    }
}

/// A position in the history of the key space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Revision {
    /// The transaction. An empty key space is at revision 1.
    pub main: i64,
    /// The change within the transaction, from 0.
    pub sub: i64,
}
