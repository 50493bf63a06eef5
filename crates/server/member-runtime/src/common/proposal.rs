//! A request that is about to be proposed.
//!
//! Every request is encoded as an `InternalRaftRequest`. That struct has a field for every kind of
//! request and is expensive to move, so the frequent kinds are encoded directly from a
//! [`Proposal`].

use api::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, PutRequest, RequestHeader, TxnRequest,
};
use apply::RequestKind;
use prost::{Message, encoding::message};

/// The field numbers in `InternalRaftRequest`.
const PUT: u32 = 4;
const DELETE_RANGE: u32 = 5;
const TXN: u32 = 6;
const HEADER: u32 = 100;

/// A request to propose, without its header.
#[derive(Debug)]
pub enum Proposal {
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Txn(TxnRequest),
    Other(Box<InternalRaftRequest>),
}

impl From<InternalRaftRequest> for Proposal {
    fn from(request: InternalRaftRequest) -> Proposal {
        Proposal::Other(Box::new(request))
    }
}

impl Proposal {
    pub(crate) fn kind(&self) -> RequestKind {
        match self {
            Proposal::Put(_) => RequestKind::Put,
            Proposal::DeleteRange(_) => RequestKind::DeleteRange,
            Proposal::Txn(_) => RequestKind::Txn,
            Proposal::Other(request) => RequestKind::of(request),
        }
    }

    /// Returns whether this request revokes a lease.
    pub(crate) fn revokes(&self) -> bool {
        matches!(self, Proposal::Other(request) if request.lease_revoke.is_some())
    }

    /// Returns a copy of the request in the form that the state machine sees.
    pub(crate) fn to_request(&self) -> Box<InternalRaftRequest> {
        let mut request = Box::<InternalRaftRequest>::default();
        match self {
            Proposal::Put(put) => request.put = Some(put.clone()),
            Proposal::DeleteRange(delete) => request.delete_range = Some(delete.clone()),
            Proposal::Txn(txn) => request.txn = Some(txn.clone()),
            Proposal::Other(other) => request.clone_from(other),
        }
        request
    }

    /// Encodes the request with its header. Returns `None` if the result would exceed `bytes_max`.
    pub fn encode(self, header: RequestHeader, bytes_max: usize) -> Option<Vec<u8>> {
        match self {
            Proposal::Put(put) => encode(PUT, &put, &header, bytes_max),
            Proposal::DeleteRange(delete) => encode(DELETE_RANGE, &delete, &header, bytes_max),
            Proposal::Txn(txn) => encode(TXN, &txn, &header, bytes_max),
            Proposal::Other(mut request) => {
                request.header = Some(header);
                let size = request.encoded_len();
                (size <= bytes_max).then(|| request.encode_to_vec())
            }
        }
    }
}

fn encode(
    number: u32,
    request: &impl Message,
    header: &RequestHeader,
    bytes_max: usize,
) -> Option<Vec<u8>> {
    let size = message::encoded_len(number, request) + message::encoded_len(HEADER, header);
    if size > bytes_max {
        return None;
    }
    let mut data = Vec::with_capacity(size);
    message::encode(number, request, &mut data);
    message::encode(HEADER, header, &mut data);
    Some(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposals_are_encoded_like_internal_raft_requests() {
        let header = RequestHeader { id: 7 << 50, username: "who".into(), auth_revision: 3 };
        let put = PutRequest { key: "k".into(), value: "v".into(), lease: 5, ..Default::default() };
        let delete = DeleteRangeRequest { key: "k".into(), prev_kv: true, ..Default::default() };
        let txn = TxnRequest::default();
        let whole = InternalRaftRequest { header: Some(header.clone()), ..Default::default() };
        let pairs = [
            (Proposal::Put(put.clone()), InternalRaftRequest { put: Some(put), ..whole.clone() }),
            (
                Proposal::DeleteRange(delete.clone()),
                InternalRaftRequest { delete_range: Some(delete), ..whole.clone() },
            ),
            (Proposal::Txn(txn.clone()), InternalRaftRequest { txn: Some(txn), ..whole.clone() }),
            (Proposal::from(InternalRaftRequest::default()), whole),
        ];
        for (proposal, request) in pairs {
            let bytes = request.encode_to_vec();
            assert_eq!(proposal.encode(header.clone(), bytes.len()), Some(bytes));
        }
        let large = Proposal::Put(PutRequest { value: vec![0; 90].into(), ..Default::default() });
        assert_eq!(large.encode(header, 90), None);
    }
}
