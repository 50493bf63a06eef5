//! The Auth service: logins, users, roles and permissions (`docs/internals/spec/grpc.md`, section
//! 9).
//!
//! Every request but a login is proposed to Raft, even one that only reads, and its permissions are
//! checked when it is applied. Passwords are hashed first, so that they never reach the WAL.

use api::{
    error::Code,
    etcdserverpb::{self as pb, InternalRaftRequest, ResponseHeader},
};
use apply::Response as Applied;
use member_runtime::{auth::Caller, handle::Handle};

use super::{Result, failure};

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

/// Defines a method that proposes its request as `$field`, and responds with the result of applying
/// it.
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

/// Defines a method that proposes its request as `$field`, and then logs `$text` with fields of the
/// request.
macro_rules! change {
    ($function:ident($request:ident) -> $response:ident, $field:ident, $text:tt $(, $key:tt = $logged:ident)*) => {
        pub(crate) async fn $function(
            member: &Handle,
            caller: &Caller,
            request: pb::$request,
        ) -> Result<pb::$response> {
            $(let $logged = request.$logged.clone();)*
            let header = change(member, caller, raft!($field: request)).await?;
            tracing::info!($($key = $logged,)* $text);
            Ok(pb::$response { header })
        }
    };
}

change!(enable(AuthEnableRequest) -> AuthEnableResponse, auth_enable,
    "enabled authentication");
change!(disable(AuthDisableRequest) -> AuthDisableResponse, auth_disable,
    "disabled authentication");
change!(user_delete(AuthUserDeleteRequest) -> AuthUserDeleteResponse, auth_user_delete,
    "deleted a user", "user-name" = name);
change!(user_grant_role(AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse, auth_user_grant_role,
    "granted a role to a user", "user-name" = user, "added-role-name" = role);
change!(user_revoke_role(AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse, auth_user_revoke_role,
    "revoked a role from a user", "user-name" = name, "revoked-role-name" = role);
change!(role_add(AuthRoleAddRequest) -> AuthRoleAddResponse, auth_role_add,
    "created a role", "role-name" = name);
change!(role_delete(AuthRoleDeleteRequest) -> AuthRoleDeleteResponse, auth_role_delete,
    "deleted a role", "role-name" = role);
change!(role_grant_permission(AuthRoleGrantPermissionRequest) -> AuthRoleGrantPermissionResponse, auth_role_grant_permission,
    "granted/updated a permission to a role", "role-name" = name);
change!(role_revoke_permission(AuthRoleRevokePermissionRequest) -> AuthRoleRevokePermissionResponse, auth_role_revoke_permission,
    "revoked a permission on range", "role-name" = role);

pub(crate) async fn authenticate(
    member: &Handle,
    _: &Caller,
    request: pb::AuthenticateRequest,
) -> Result<pb::AuthenticateResponse> {
    let mut response = member.auth.authenticate(request).await?;
    member.status.complete_header(&mut response.header);
    Ok(response)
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
    let has_password = !request.hashed_password.is_empty();
    let header = change(member, caller, raft!(auth_user_change_password: request)).await?;

    // The entry is applied as etcd applies it, which discards the password of such a user.
    if has_password
        && member.status.shared.auth().user(&name).is_some_and(|it| it.has_no_password())
    {
        let text = "etcdserver: the user was added with --no-password and cannot get a password; \
                    delete the user and add it again";
        return Err(failure(Code::FailedPrecondition, text));
    }
    tracing::info!("user-name" = name, "changed a password of a user");
    Ok(pb::AuthUserChangePasswordResponse { header })
}
