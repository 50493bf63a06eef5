//! Cluster: the members, and changes of them (`docs/internals/spec/grpc.md`, section 7).

use std::sync::Arc;

use api::{
    etcdserverpb::{
        Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
        MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
        MemberUpdateRequest, MemberUpdateResponse, cluster_server::Cluster,
    },
    ids::MemberId,
};
use http::HeaderValue;
use tonic::{Request, Response, Status, metadata::MetadataMap};

use member_runtime::{
    admission::Reader,
    auth::{Authenticator, Caller},
    handle::Handle,
    operations::members::{self, Members},
    status::MemberStatus,
    telemetry::Observers,
};

/// Serves `Cluster`.
#[derive(Clone)]
pub(crate) struct ClusterService {
    status: Arc<MemberStatus>,
    auth: Arc<Authenticator>,
    members: Members,
    reader: Arc<Reader>,
    observers: Arc<Observers>,
}

impl From<&Handle> for ClusterService {
    fn from(handle: &Handle) -> ClusterService {
        ClusterService {
            status: handle.status().clone(),
            auth: handle.auth().clone(),
            members: Members::from(handle),
            reader: handle.reader().clone(),
            observers: handle.observers().clone(),
        }
    }
}

impl ClusterService {
    /// Notes the member that the current call changes, for the audit log.
    fn targets(&self, id: MemberId) {
        self.observers.audit().note(|details| details.name("target_member", id));
    }
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn member_add(
        &self,
        request: Request<MemberAddRequest>,
    ) -> Result<Response<MemberAddResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let new = members::new_member(&request.peer_urls, request.is_learner)?;
        self.targets(new.id);
        self.auth.require_admin(&caller).await?;
        let members = members::add(&self.members, &new).await?;
        Ok(Response::new(MemberAddResponse {
            header: Some(self.status.header_without_revision()),
            member: Some(new.to_proto()),
            members: to_proto(&members),
        }))
    }

    async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        let (caller, request) = Caller::split(request);
        self.targets(MemberId(request.id));
        self.auth.require_admin(&caller).await?;
        let id = MemberId(request.id);
        let members = members::remove(&self.members, id).await?;
        let header = Some(self.status.header_without_revision());
        Ok(Response::new(MemberRemoveResponse { header, members: to_proto(&members) }))
    }

    async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        let (caller, request) = Caller::split(request);
        self.targets(MemberId(request.id));
        self.auth.require_admin(&caller).await?;
        let members =
            members::update(&self.members, MemberId(request.id), request.peer_urls).await?;
        let header = Some(self.status.header_without_revision());
        Ok(Response::new(MemberUpdateResponse { header, members: to_proto(&members) }))
    }

    async fn member_list(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        let (caller, request) = Caller::split(request);
        if request.linearizable {
            self.reader.linearizable().await?;
        }
        self.auth.require_user(&caller).await?;
        let membership = self.status.shared().membership();
        let members = membership.members().map(membership::Member::to_proto).collect();
        Ok(Response::new(MemberListResponse {
            header: Some(self.status.header_without_revision()),
            members,
        }))
    }

    async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        let token = token(request.metadata());
        let (caller, request) = Caller::split(request);
        self.targets(MemberId(request.id));
        self.auth.require_admin(&caller).await?;
        let id = MemberId(request.id);
        let members = members::promote(&self.members, id, token.as_ref()).await?;
        let header = Some(self.status.header_without_revision());
        Ok(Response::new(MemberPromoteResponse { header, members: to_proto(&members) }))
    }
}

fn to_proto(members: &[membership::Member]) -> Vec<Member> {
    members.iter().map(membership::Member::to_proto).collect()
}

/// The token of a call, for the leader to which it is passed on.
fn token(metadata: &MetadataMap) -> Option<HeaderValue> {
    let token = metadata.get("token").or_else(|| metadata.get("authorization"))?;
    HeaderValue::from_bytes(token.as_bytes()).ok()
}
