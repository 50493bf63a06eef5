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
use member_runtime::{
    auth::Caller,
    handle::Handle,
    operations::{learners, members},
};
use tonic::metadata::MetadataMap;

use super::Result;

/// Notes the member that the current call changes, for the audit log.
fn note_target(member: &Handle, id: MemberId) -> Result<()> {
    member.observers().audit.note(|details| details.name("target_member", id));
    Ok(())
}

pub(crate) async fn before_add(member: &Handle, request: &MemberAddRequest) -> Result<()> {
    note_target(member, members::new_member(&request.peer_urls, request.is_learner)?.id)
}

pub(crate) async fn add(
    member: &Handle,
    _: &Caller,
    request: MemberAddRequest,
) -> Result<MemberAddResponse> {
    let new = members::new_member(&request.peer_urls, request.is_learner)?;
    note_target(member, new.id)?;
    // The new member would wait for a leader, which could not be elected without it.
    let is_alone = member.shared().membership().voters().count() == 1;
    if member.limits().auto_membership && is_alone && !new.is_learner {
        let why = "adding a second voter would cost the quorum: start the new member with \
                   --auto-membership, which adds it, or add it with --learner";
        return Err(super::failure(api::error::Code::FailedPrecondition, why));
    }
    let members = members::add(member, &new).await?;
    Ok(MemberAddResponse {
        header: Some(member.status.header_without_revision()),
        member: Some(new.to_proto()),
        members: to_proto(&members),
    })
}

pub(crate) async fn before_remove(member: &Handle, request: &MemberRemoveRequest) -> Result<()> {
    note_target(member, MemberId(request.id))
}

pub(crate) async fn remove(
    member: &Handle,
    _: &Caller,
    request: MemberRemoveRequest,
) -> Result<MemberRemoveResponse> {
    let members = members::remove(member, MemberId(request.id)).await?;
    let header = Some(member.status.header_without_revision());
    Ok(MemberRemoveResponse { header, members: to_proto(&members) })
}

pub(crate) async fn before_update(member: &Handle, request: &MemberUpdateRequest) -> Result<()> {
    note_target(member, MemberId(request.id))
}

pub(crate) async fn update(
    member: &Handle,
    _: &Caller,
    request: MemberUpdateRequest,
) -> Result<MemberUpdateResponse> {
    let members = members::update(member, MemberId(request.id), request.peer_urls).await?;
    let header = Some(member.status.header_without_revision());
    Ok(MemberUpdateResponse { header, members: to_proto(&members) })
}

pub(crate) async fn before_list(member: &Handle, request: &MemberListRequest) -> Result<()> {
    if request.linearizable {
        member.reader.linearizable().await?;
    }
    Ok(())
}

pub(crate) async fn list(
    member: &Handle,
    _: &Caller,
    _: MemberListRequest,
) -> Result<MemberListResponse> {
    let membership = member.status.shared.membership();
    let members = membership.members().map(membership::Member::to_proto).collect();
    Ok(MemberListResponse { header: Some(member.status.header_without_revision()), members })
}

pub(crate) async fn before_promote(member: &Handle, request: &MemberPromoteRequest) -> Result<()> {
    note_target(member, MemberId(request.id))
}

pub(crate) async fn promote(
    member: &Handle,
    _: &Caller,
    request: MemberPromoteRequest,
    metadata: &MetadataMap,
) -> Result<MemberPromoteResponse> {
    learners::check_promotion(member, MemberId(request.id)).await?;
    let token = token(metadata);
    let members = members::promote(member, MemberId(request.id), token.as_ref()).await?;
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
