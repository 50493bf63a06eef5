//! The Auth service: logins, users, roles and permissions (`docs/internals/spec/grpc.md`, section 9).
//!
//! Every request but a login is proposed to Raft, even one that only reads, and its permissions are checked
//! when it is applied. Passwords are hashed first, so that they never reach the WAL.

use api::etcdserverpb::{self as pb, InternalRaftRequest, ResponseHeader};
use apply::Response as Applied;
use member_runtime::{auth::Caller, handle::Handle};

use super::Result;

/// Builds a Raft request that has one field.
macro_rules! raft {
    ($field:ident: $value:expr) => {
        InternalRaftRequest { $field: Some($value), ..Default::default() }
    };
}

/// Proposes a change to users or roles, and returns the header of its response.
async fn change(
    member: &Handle,
    caller: &Caller,
    request: InternalRaftRequest,
) -> Result<Option<ResponseHeader>> {
    match member.admission.propose(caller, request).await? {
        Applied::AuthChange(mut header) => {
            member.status.complete_header(&mut header);
            Ok(header)
        }
        other => unreachable!("a change of the auth store resulted in {other:?}"),
    }
}

/// Defines a method that proposes its request as `$field`, and responds with the result of applying it.
macro_rules! read {
    ($function:ident($request:ident) -> $response:ident, $field:ident, $applied:ident) => {
        pub(crate) async fn $function(
            member: &Handle,
            caller: &Caller,
            request: pb::$request,
        ) -> Result<pb::$response> {
            match member.admission.propose(caller, raft!($field: request)).await? {
                Applied::$applied(mut response) => {
                    member.status.complete_header(&mut response.header);
                    Ok(response)
                }
                other => unreachable!("{} resulted in {other:?}", stringify!($field)),
            }
        }
    };
}

read!(status(AuthStatusRequest) -> AuthStatusResponse, auth_status, AuthStatus);
read!(user_get(AuthUserGetRequest) -> AuthUserGetResponse, auth_user_get, UserGet);
read!(user_list(AuthUserListRequest) -> AuthUserListResponse, auth_user_list, UserList);
read!(role_get(AuthRoleGetRequest) -> AuthRoleGetResponse, auth_role_get, RoleGet);
read!(role_list(AuthRoleListRequest) -> AuthRoleListResponse, auth_role_list, RoleList);

pub(crate) async fn authenticate(
    member: &Handle,
    _: &Caller,
    request: pb::AuthenticateRequest,
) -> Result<pb::AuthenticateResponse> {
    let mut response = member.auth.authenticate(request).await?;
    member.status.complete_header(&mut response.header);
    Ok(response)
}

pub(crate) async fn enable(
    member: &Handle,
    caller: &Caller,
    request: pb::AuthEnableRequest,
) -> Result<pb::AuthEnableResponse> {
    let header = change(member, caller, raft!(auth_enable: request)).await?;
    tracing::info!("enabled authentication");
    Ok(pb::AuthEnableResponse { header })
}

pub(crate) async fn disable(
    member: &Handle,
    caller: &Caller,
    request: pb::AuthDisableRequest,
) -> Result<pb::AuthDisableResponse> {
    let header = change(member, caller, raft!(auth_disable: request)).await?;
    tracing::info!("disabled authentication");
    Ok(pb::AuthDisableResponse { header })
}

pub(crate) async fn user_add(
    member: &Handle,
    caller: &Caller,
    mut request: pb::AuthUserAddRequest,
) -> Result<pb::AuthUserAddResponse> {
    let password = std::mem::take(&mut request.password);
    request.hashed_password.clear();
    if request.options.is_none_or(|options| !options.no_password) {
        request.hashed_password = member.auth.hash_password(caller, password).await?;
    }
    let name = request.name.clone();
    let header = change(member, caller, raft!(auth_user_add: request)).await?;
    tracing::info!("user-name" = name, "added a user");
    Ok(pb::AuthUserAddResponse { header })
}

pub(crate) async fn user_delete(
    member: &Handle,
    caller: &Caller,
    request: pb::AuthUserDeleteRequest,
) -> Result<pb::AuthUserDeleteResponse> {
    let name = request.name.clone();
    let header = change(member, caller, raft!(auth_user_delete: request)).await?;
    tracing::info!("user-name" = name, "deleted a user");
    Ok(pb::AuthUserDeleteResponse { header })
}

pub(crate) async fn user_change_password(
    member: &Handle,
    caller: &Caller,
    mut request: pb::AuthUserChangePasswordRequest,
) -> Result<pb::AuthUserChangePasswordResponse> {
    let password = std::mem::take(&mut request.password);
    if !password.is_empty() {
        request.hashed_password = member.auth.hash_password(caller, password).await?;
    }
    let name = request.name.clone();
    let header = change(member, caller, raft!(auth_user_change_password: request)).await?;
    tracing::info!("user-name" = name, "changed a password of a user");
    Ok(pb::AuthUserChangePasswordResponse { header })
}

pub(crate) async fn user_grant_role(
    member: &Handle,
    caller: &Caller,
    request: pb::AuthUserGrantRoleRequest,
) -> Result<pb::AuthUserGrantRoleResponse> {
    let (user, role) = (request.user.clone(), request.role.clone());
    let header = change(member, caller, raft!(auth_user_grant_role: request)).await?;
    tracing::info!("user-name" = user, "added-role-name" = role, "granted a role to a user");
    Ok(pb::AuthUserGrantRoleResponse { header })
}

pub(crate) async fn user_revoke_role(
    member: &Handle,
    caller: &Caller,
    request: pb::AuthUserRevokeRoleRequest,
) -> Result<pb::AuthUserRevokeRoleResponse> {
    let (name, role) = (request.name.clone(), request.role.clone());
    let header = change(member, caller, raft!(auth_user_revoke_role: request)).await?;
    tracing::info!("user-name" = name, "revoked-role-name" = role, "revoked a role from a user");
    Ok(pb::AuthUserRevokeRoleResponse { header })
}

pub(crate) async fn role_add(
    member: &Handle,
    caller: &Caller,
    request: pb::AuthRoleAddRequest,
) -> Result<pb::AuthRoleAddResponse> {
    let name = request.name.clone();
    let header = change(member, caller, raft!(auth_role_add: request)).await?;
    tracing::info!("role-name" = name, "created a role");
    Ok(pb::AuthRoleAddResponse { header })
}

pub(crate) async fn role_delete(
    member: &Handle,
    caller: &Caller,
    request: pb::AuthRoleDeleteRequest,
) -> Result<pb::AuthRoleDeleteResponse> {
    let role = request.role.clone();
    let header = change(member, caller, raft!(auth_role_delete: request)).await?;
    tracing::info!("role-name" = role, "deleted a role");
    Ok(pb::AuthRoleDeleteResponse { header })
}

pub(crate) async fn role_grant_permission(
    member: &Handle,
    caller: &Caller,
    request: pb::AuthRoleGrantPermissionRequest,
) -> Result<pb::AuthRoleGrantPermissionResponse> {
    let name = request.name.clone();
    let header = change(member, caller, raft!(auth_role_grant_permission: request)).await?;
    tracing::info!("role-name" = name, "granted/updated a permission to a role");
    Ok(pb::AuthRoleGrantPermissionResponse { header })
}

pub(crate) async fn role_revoke_permission(
    member: &Handle,
    caller: &Caller,
    request: pb::AuthRoleRevokePermissionRequest,
) -> Result<pb::AuthRoleRevokePermissionResponse> {
    let role = request.role.clone();
    let header = change(member, caller, raft!(auth_role_revoke_permission: request)).await?;
    tracing::info!("role-name" = role, "revoked a permission on range");
    Ok(pb::AuthRoleRevokePermissionResponse { header })
}
