//! The Cluster service, which lists and changes the members (`docs/internals/spec/grpc.md`, section
//! 7).

use api::{
    etcdserverpb::{
        Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
        MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
        MemberUpdateRequest, MemberUpdateResponse,
    },
    ids::MemberId,
};
use http::HeaderValue;
use member_runtime::{auth::Caller, handle::Handle, operations::members};
use tonic::metadata::MetadataMap;

use super::Result;

/// Notes the member that the current call changes, for the audit log.
fn note_target(member: &Handle, id: MemberId) {
    member.observers().audit.note(|details| details.name("target_member", id));
}

pub(crate) async fn add(
    member: &Handle,
    caller: &Caller,
    request: MemberAddRequest,
) -> Result<MemberAddResponse> {
    let new = members::new_member(&request.peer_urls, request.is_learner)?;
    note_target(member, new.id);
    member.auth.require_admin(caller).await?;
    let members = members::add(member, &new).await?;
    Ok(MemberAddResponse {
        header: Some(member.status.header_without_revision()),
        member: Some(new.to_proto()),
        members: to_proto(&members),
    })
}

pub(crate) async fn remove(
    member: &Handle,
    caller: &Caller,
    request: MemberRemoveRequest,
) -> Result<MemberRemoveResponse> {
    note_target(member, MemberId(request.id));
    member.auth.require_admin(caller).await?;
    let id = MemberId(request.id);
    let members = members::remove(member, id).await?;
    let header = Some(member.status.header_without_revision());
    Ok(MemberRemoveResponse { header, members: to_proto(&members) })
}

pub(crate) async fn update(
    member: &Handle,
    caller: &Caller,
    request: MemberUpdateRequest,
) -> Result<MemberUpdateResponse> {
    note_target(member, MemberId(request.id));
    member.auth.require_admin(caller).await?;
    let members = members::update(member, MemberId(request.id), request.peer_urls).await?;
    let header = Some(member.status.header_without_revision());
    Ok(MemberUpdateResponse { header, members: to_proto(&members) })
}

pub(crate) async fn list(
    member: &Handle,
    caller: &Caller,
    request: MemberListRequest,
) -> Result<MemberListResponse> {
    if request.linearizable {
        member.reader.linearizable().await?;
    }
    member.auth.require_user(caller).await?;
    let membership = member.status.shared.membership();
    let members = membership.members().map(membership::Member::to_proto).collect();
    Ok(MemberListResponse { header: Some(member.status.header_without_revision()), members })
}

pub(crate) async fn promote(
    member: &Handle,
    caller: &Caller,
    request: MemberPromoteRequest,
    metadata: &MetadataMap,
) -> Result<MemberPromoteResponse> {
    let token = token(metadata);
    note_target(member, MemberId(request.id));
    member.auth.require_admin(caller).await?;
    let id = MemberId(request.id);
    let members = members::promote(member, id, token.as_ref()).await?;
    let header = Some(member.status.header_without_revision());
    Ok(MemberPromoteResponse { header, members: to_proto(&members) })
}

fn to_proto(members: &[membership::Member]) -> Vec<Member> {
    members.iter().map(membership::Member::to_proto).collect()
}

/// Returns the token of a call, so that it can be forwarded to the leader.
fn token(metadata: &MetadataMap) -> Option<HeaderValue> {
    let token = metadata.get("token").or_else(|| metadata.get("authorization"))?;
    HeaderValue::from_bytes(token.as_bytes()).ok()
}
