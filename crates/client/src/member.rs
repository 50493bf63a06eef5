//! Addresses one member. A client URL does not identify it, because several members may advertise
//! the same load balancer, or `localhost`. Only the header of a response says who sent it.

use std::{any::Any, time::Duration};

use api::{error::Error as Etcd, etcdserverpb as pb, oxetcdpb as ox};
use tokio::task::JoinSet;

use crate::{Client, Config, Error};

/// How often a call tries to reach its member. A load balancer that chooses among five members at
/// random misses one that often with a probability of 0.0001.
pub(crate) const ATTEMPTS: usize = 40;

/// Returns the client URLs of `member` that no other of `members` advertises.
pub fn own_urls(member: &pb::Member, members: &[pb::Member]) -> Vec<String> {
    let is_own = |url: &&String| {
        members.iter().all(|it| it.id == member.id || !it.client_urls.contains(url))
    };
    member.client_urls.iter().filter(is_own).cloned().collect()
}

impl Client {
    /// Like [`Client::pinned_to`], but first connects to that member. This keeps a call that is not
    /// repeated, a stream, or an error from being that of another member behind a TCP load
    /// balancer.
    pub async fn reach(&self, member: u64) -> Result<Client, Error> {
        let client = self.pinned_to(member);
        if member != 0
            && let Err(error) = client.status(pb::StatusRequest {}).await
            && !matches!(
                error.etcd(),
                Some(Etcd::PermissionDenied | Etcd::UserEmpty | Etcd::UserNotFound)
            )
        {
            return Err(error);
        }
        Ok(client)
    }

    /// Tries all endpoints of `config` at once, and returns a [pinned](Client::pinned_to) client
    /// for the first at which the member responds.
    pub async fn find(config: Config, member: u64, timeout: Duration) -> Result<Client, Error> {
        let mut attempts = JoinSet::new();
        for endpoint in &config.endpoints {
            let config = Config { endpoints: vec![endpoint.clone()], ..config.clone() };
            attempts.spawn(async move {
                Client::new(config).await?.with_timeout(timeout).reach(member).await
            });
        }
        let mut failure = Error::NoEndpoints;
        while let Some(outcome) = attempts.join_next().await {
            match outcome.unwrap_or(Err(Error::Canceled)) {
                Ok(client) => return Ok(client.without_deadline()),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

/// Fails if `response` is about one member, and names another one than `expected`.
pub(crate) fn check(expected: u64, response: &dyn Any) -> Result<(), Error> {
    if expected == 0 {
        return Ok(());
    }
    match header(response).map(|header| header.member_id) {
        Some(other) if other != expected && other != 0 => Err(Error::Config(format!(
            "member {other:x} responded in place of member {expected:x}; if that member is \
             running, list an address of each member in --endpoints and omit any --cluster, or \
             give each member a URL of its own in --advertise-client-urls"
        ))),
        _ => Ok(()),
    }
}

fn header(response: &dyn Any) -> Option<pb::ResponseHeader> {
    macro_rules! header_of {
        ($($kind:ty),*) => {$(
            if let Some(response) = response.downcast_ref::<$kind>() {
                return response.header;
            }
        )*};
    }
    header_of!(pb::StatusResponse, pb::RangeResponse, pb::HashKvResponse, pb::DefragmentResponse);
    header_of!(pb::AlarmResponse, ox::TopResponse, ox::BackupStatusResponse);
    header_of!(ox::FinalizeMigrationResponse);
    response.downcast_ref::<ox::InspectResponse>()?.status.as_ref()?.header
}
