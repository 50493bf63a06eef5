//! The recorded requests about a lease, and their results.

#[derive(Clone, Debug, Default)]
pub struct Record {
    pub id: i64,
    /// The requests, in any order.
    pub actions: Vec<Action>,
}

#[derive(Clone, Copy, Debug)]
pub struct Action {
    pub invoked: u64,
    /// When the response arrived, or the client gave up.
    pub returned: u64,
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A successful grant or renewal, with the returned TTL in nanoseconds.
    Lives { ttl: u64 },
    /// A grant or renewal without a response, which may have taken effect.
    MayLive {
        /// The requested TTL in nanoseconds.
        ttl: u64,
    },
    /// The server reported that the lease does not exist.
    Gone,
    /// A revocation was sent, with or without a response.
    Revoked,
}
