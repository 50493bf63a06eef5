//! The Election service. Each name has at most one leader, which proclaims a value
//! (`docs/internals/spec/grpc.md`, section 10).

use api::{
    error::{Code, Error},
    etcdserverpb::{ResponseHeader, TxnRequest},
    kv::RawKeyValue,
    mvccpb::event::EventType,
    range::{KeyRange, prefix_end},
    v3electionpb::{
        CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse,
        ProclaimRequest, ProclaimResponse, ResignRequest, ResignResponse,
    },
};
use bytes::Bytes;
use member_runtime::{auth::Caller, common::RpcError, handle::Handle};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{
    Messages, Result, failure,
    session::{
        Session, contend, created_at, first_created, prefix_of, put_op, release, session_key,
    },
};

/// The number of responses that may be queued for an observing client.
const OBSERVED_MAX: usize = 16;

pub async fn campaign(
    member: &Handle,
    caller: &Caller,
    request: CampaignRequest,
) -> Result<CampaignResponse> {
    let session = Session::new(member, caller);
    let CampaignRequest { name, lease, value } = request;
    let lease = session.lease(lease).await?;
    let prefix = prefix_of(&name);
    let key = session_key(&prefix, lease);
    let won = contend(session, &prefix, &key, lease, Some(value)).await?;
    let (place, _) = won.ok_or_else(not_leader)?;
    let leader = Some(LeaderKey { name, key, rev: place.created, lease });
    Ok(CampaignResponse { header: place.header, leader })
}

pub(crate) async fn proclaim(
    member: &Handle,
    caller: &Caller,
    request: ProclaimRequest,
) -> Result<ProclaimResponse> {
    let session = Session::new(member, caller);
    let leader = request.leader.ok_or_else(missing_leader)?;
    let lease = session.lease(leader.lease).await?;
    let header = set_value(&session, &leader.key, leader.rev, request.value, lease).await?;
    Ok(ProclaimResponse { header })
}

pub(crate) async fn leader(
    member: &Handle,
    caller: &Caller,
    request: LeaderRequest,
) -> Result<LeaderResponse> {
    let session = Session::new(member, caller);
    let response = session.range(first_created(&prefix_of(&request.name))).await?;
    let Some(kv) = response.kvs.into_iter().next() else {
        return Err(failure(Code::Unknown, "election: no leader"));
    };
    Ok(LeaderResponse { header: response.header, kv: Some(kv) })
}

pub(crate) async fn observe(
    member: &Handle,
    caller: &Caller,
    request: LeaderRequest,
) -> Result<Messages<LeaderResponse>> {
    let session = Session::new(member, caller);
    let (leaders, stream) = mpsc::channel(OBSERVED_MAX);
    let prefix = prefix_of(&request.name);
    let mut observer = Observer { session, prefix, leaders: leaders.clone(), password: None };
    executor::spawn(async move {
        tokio::select! {
            () = leaders.closed() => {}
            Err(failure) = observer.run() => drop(leaders.send(Err(failure)).await),
        }
    });
    Ok(Box::pin(ReceiverStream::new(stream)))
}

pub(crate) async fn resign(
    member: &Handle,
    caller: &Caller,
    request: ResignRequest,
) -> Result<ResignResponse> {
    let session = Session::new(member, caller);
    let leader = request.leader.ok_or_else(missing_leader)?;
    let response = session.txn(release(&leader.key, leader.rev)).await?;
    Ok(ResignResponse { header: response.header })
}

fn not_leader() -> RpcError {
    failure(Code::Unknown, "election: not leader")
}

fn missing_leader() -> RpcError {
    failure(Code::Unknown, "\"leader\" field must be provided")
}

/// Sets the value of a leader's key, unless the key was deleted since its creation at `rev`.
async fn set_value(
    session: &Session,
    key: &Bytes,
    rev: i64,
    value: Bytes,
    lease: i64,
) -> Result<Option<ResponseHeader>> {
    let txn = TxnRequest {
        compare: vec![created_at(key, rev)],
        success: vec![put_op(key, value, lease)],
        failure: Vec::new(),
    };
    let response = session.txn(txn).await?;
    if response.succeeded {
        return Ok(response.header);
    }
    Err(not_leader())
}

/// Sends the current leader of a name, each value that it proclaims, and then its successors.
struct Observer {
    session: Session,
    prefix: Bytes,
    leaders: mpsc::Sender<Result<LeaderResponse>>,
    /// The hash of the password with which the client has logged in.
    password: Option<Bytes>,
}

impl Observer {
    async fn run(&mut self) -> Result<()> {
        let lasting = self.session.lasting().await?;
        self.password = lasting.password().await?;
        let mut response = self.session.range(first_created(&self.prefix)).await?;
        self.session = lasting;

        loop {
            let revision = response.header.map_or(0, |header| header.revision);
            let (revision, kv) = match response.kvs.into_iter().next() {
                Some(kv) => (revision, kv),
                None => self.next_candidate(revision).await?,
            };
            let key = kv.decode().expect("stored key-values are valid").key;
            self.send(revision, kv).await?;
            self.follow(key, revision + 1).await?;
            response = self.session.range(first_created(&self.prefix)).await?;
        }
    }

    /// Waits for the first key that is put under the prefix.
    async fn next_candidate(&self, from: i64) -> Result<(i64, RawKeyValue)> {
        let range = KeyRange::new(self.prefix.clone(), prefix_end(&self.prefix));
        let mut watch = self.session.watch(range, from).await?;
        loop {
            let (_, events) = watch.next().await?;
            let put = events.iter().find(|event| event.r#type == EventType::Put as i32);
            if let Some(kv) = put.and_then(|event| event.kv.clone()) {
                let at = kv.decode().expect("stored key-values are valid").mod_revision;
                return Ok((at, kv));
            }
        }
    }

    /// Sends each value that a leader proclaims, until its key is deleted.
    async fn follow(&self, key: Bytes, from: i64) -> Result<()> {
        let mut watch = self.session.watch(KeyRange::Single(key), from).await?;
        loop {
            let (revision, events) = watch.next().await?;
            for event in events.iter() {
                if event.r#type == EventType::Delete as i32 {
                    return Ok(());
                }
                if let Some(kv) = event.kv.clone() {
                    self.send(revision, kv).await?;
                }
            }
        }
    }

    async fn send(&self, revision: i64, kv: RawKeyValue) -> Result<()> {
        if self.session.member.auth.ends_watches {
            let range = KeyRange::new(self.prefix.clone(), prefix_end(&self.prefix));
            self.session.check(|permit| permit.auth.check_read(permit.who, &range)).await?;
            if self.password.is_some()
                && self.session.password().await?.is_some_and(|now| Some(now) != self.password)
            {
                return Err(Error::InvalidAuthToken.into());
            }
        }

        let header = Some(self.session.member.status.header(revision));
        let leader = LeaderResponse { header, kv: Some(kv) };
        self.leaders
            .send(Ok(leader))
            .await
            .map_err(|_| failure(Code::Canceled, "the client has disconnected"))
    }
}
