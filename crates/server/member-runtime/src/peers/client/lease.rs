//! Keep-alives and times to live, asked of the leader by the members whose clients want them.

use std::time::Duration;

use api::{
    etcdserverpb::{
        LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseTimeToLiveRequest,
        LeaseTimeToLiveResponse,
    },
    ids::LeaseId,
    leasepb::{LeaseInternalRequest, LeaseInternalResponse},
};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use member_core::renewals::Renewed;
use prost::Message;
use thiserror::Error;

use super::{Answer, Ask, PeerClient, PeerError};

/// The longest answer: a lease may have many keys.
const ANSWER_MAX: usize = 100 << 20;
/// The path for renewals of many leases at once, which members of etcd do not have.
pub const RENEWALS: &str = "/oxetcd/leases";
/// Leases in one such request: with the longest ids they fit into what a member reads.
pub(crate) const RENEWALS_MAX: usize = 4096;
/// Stands in the answer for a lease that must be asked for again.
const UNDECIDED: i64 = -1;

/// Leases to be renewed.
#[derive(Clone, PartialEq, Message)]
pub struct ManyRenewals {
    #[prost(int64, repeated, tag = "1")]
    /// The leases.
    pub ids: Vec<i64>,
}

/// The results of renewals, in the order of the request.
#[derive(Clone, PartialEq, Message)]
pub struct ManyRenewed {
    /// Times to live, 0 for a lease that is not there.
    #[prost(int64, repeated, tag = "1")]
    ttls: Vec<i64>,
}

impl ManyRenewed {
    /// The answer that says this.
    pub fn new(renewed: &[Renewed]) -> ManyRenewed {
        let ttls = renewed.iter().map(|renewed| match renewed {
            Renewed::Alive(ttl) => *ttl,
            Renewed::Gone => 0,
            Renewed::Undecided => UNDECIDED,
        });
        ManyRenewed { ttls: ttls.collect() }
    }

    fn read(self) -> Vec<Renewed> {
        let renewed = self.ttls.into_iter().map(|ttl| match ttl {
            0 => Renewed::Gone,
            ttl if ttl > 0 => Renewed::Alive(ttl),
            _ => Renewed::Undecided,
        });
        renewed.collect()
    }
}

/// Why the leader did not answer for a lease.
#[derive(Debug, Error)]
pub enum LeaseError {
    /// There is no such lease: this is final.
    #[error("lease not found")]
    NotFound,
    /// Ask again, perhaps somebody else.
    #[error("{0}")]
    Retry(String),
}

impl From<PeerError> for LeaseError {
    fn from(error: PeerError) -> LeaseError {
        LeaseError::Retry(error.to_string())
    }
}

impl PeerClient {
    /// Renews a lease at `url`; returns its time to live.
    pub async fn renew(&self, url: &str, id: i64, limit: Duration) -> Result<i64, LeaseError> {
        let request = LeaseKeepAliveRequest { id };
        let answer = self.post_lease(url, "/leases", &request, limit).await?;
        let answer: LeaseKeepAliveResponse = decode(&answer)?;
        match answer.id == id {
            true => Ok(answer.ttl),
            false => Err(LeaseError::Retry("lease: renew id mismatch".into())),
        }
    }

    /// Renews leases at `url`; returns what became of each, and `None` where that cannot be asked.
    pub async fn renew_all(
        &self,
        url: &str,
        ids: &[LeaseId],
        limit: Duration,
    ) -> Result<Option<Vec<Renewed>>, LeaseError> {
        let request = ManyRenewals { ids: ids.iter().map(|id| id.0).collect() };
        let answer = match self.post_lease(url, RENEWALS, &request, limit).await {
            Err(LeaseError::NotFound) => return Ok(None),
            answer => answer?,
        };
        let renewed = decode::<ManyRenewed>(&answer)?.read();
        match renewed.len() == ids.len() {
            true => Ok(Some(renewed)),
            false => Err(LeaseError::Retry(
                "lease: the response has the wrong number of renewals".into(),
            )),
        }
    }

    /// The time to live of a lease, asked at `url`.
    pub async fn time_to_live(
        &self,
        url: &str,
        request: LeaseTimeToLiveRequest,
        limit: Duration,
    ) -> Result<LeaseTimeToLiveResponse, LeaseError> {
        let request = LeaseInternalRequest { lease_time_to_live_request: Some(request) };
        let answer = self.post_lease(url, "/leases/internal", &request, limit).await?;
        let answer: LeaseInternalResponse = decode(&answer)?;
        let answer = answer.lease_time_to_live_response.unwrap_or_default();
        match answer.id == request.lease_time_to_live_request.map_or(0, |request| request.id) {
            true => Ok(answer),
            false => Err(LeaseError::Retry("lease: TTL id mismatch".into())),
        }
    }

    async fn post_lease(
        &self,
        url: &str,
        path: &str,
        request: &impl Message,
        limit: Duration,
    ) -> Result<Answer, LeaseError> {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/protobuf"));
        let (method, body) = (Method::POST, request.encode_to_vec().into());
        let answer_max = ANSWER_MAX;
        let answer = self.ask(Ask { method, url, path, headers, body, limit, answer_max }).await?;
        match answer.status {
            StatusCode::OK => Ok(answer),
            StatusCode::NOT_FOUND => Err(LeaseError::NotFound),
            _ => Err(LeaseError::Retry(format!("lease: unknown error({})", answer.text()))),
        }
    }
}

fn decode<M: Message + Default>(answer: &Answer) -> Result<M, LeaseError> {
    M::decode(answer.body.clone()).map_err(|error| {
        LeaseError::Retry(format!("lease: failed to decode the response: {error}"))
    })
}
