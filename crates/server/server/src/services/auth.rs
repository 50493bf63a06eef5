//! Auth: logins, users, roles and permissions (`docs/internals/spec/grpc.md`, section 9).
//!
//! All but logins go through raft as they are, lists too, and are judged when they are applied.
//! Passwords become hashes before anything of them can reach the log.

use std::sync::Arc;

use api::etcdserverpb::{self as pb, InternalRaftRequest, ResponseHeader, auth_server::Auth};
use apply::Response as Applied;
use tonic::{Request, Response, Status};

use member_runtime::{
    admission::checks::Admission,
    auth::{Authenticator, Caller},
    common::Failure,
    handle::Handle,
    status::MemberStatus,
};

/// Serves `Auth`.
#[derive(Clone)]
pub(crate) struct AuthService {
    status: Arc<MemberStatus>,
    admission: Arc<Admission>,
    auth: Arc<Authenticator>,
}

impl From<&Handle> for AuthService {
    fn from(handle: &Handle) -> AuthService {
        AuthService {
            status: handle.status().clone(),
            admission: handle.admission().clone(),
            auth: handle.auth().clone(),
        }
    }
}

/// A request with this one field.
macro_rules! raft {
    ($field:ident: $value:expr) => {
        InternalRaftRequest { $field: Some($value), ..Default::default() }
    };
}

/// Takes a request through raft as this field, and answers with what comes of it when it is applied.
macro_rules! answered {
    ($self:ident, $request:ident, $field:ident, $applied:ident) => {{
        let (caller, request) = Caller::split($request);
        match $self.admission.propose(&caller, raft!($field: request)).await? {
            Applied::$applied(mut response) => {
                $self.status.complete_header(&mut response.header);
                Ok(Response::new(response))
            }
            other => unreachable!("{} was answered by {other:?}", stringify!($field)),
        }
    }};
}

impl AuthService {
    /// Takes a change through raft; its answer is the header.
    async fn change(
        &self,
        caller: &Caller,
        request: InternalRaftRequest,
    ) -> Result<Option<ResponseHeader>, Failure> {
        match self.admission.propose(caller, request).await? {
            Applied::AuthChange(mut header) => {
                self.status.complete_header(&mut header);
                Ok(header)
            }
            other => unreachable!("a change of the auth store was answered by {other:?}"),
        }
    }
}

#[tonic::async_trait]
impl Auth for AuthService {
    async fn auth_status(
        &self,
        request: Request<pb::AuthStatusRequest>,
    ) -> Result<Response<pb::AuthStatusResponse>, Status> {
        answered!(self, request, auth_status, AuthStatus)
    }

    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        let mut response = self.auth.authenticate(request.into_inner()).await?;
        self.status.complete_header(&mut response.header);
        Ok(Response::new(response))
    }

    async fn auth_enable(
        &self,
        request: Request<pb::AuthEnableRequest>,
    ) -> Result<Response<pb::AuthEnableResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let header = self.change(&caller, raft!(auth_enable: request)).await?;
        tracing::info!("enabled authentication");
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    async fn auth_disable(
        &self,
        request: Request<pb::AuthDisableRequest>,
    ) -> Result<Response<pb::AuthDisableResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let header = self.change(&caller, raft!(auth_disable: request)).await?;
        tracing::info!("disabled authentication");
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    async fn user_add(
        &self,
        request: Request<pb::AuthUserAddRequest>,
    ) -> Result<Response<pb::AuthUserAddResponse>, Status> {
        let (caller, mut request) = Caller::split(request);
        let password = std::mem::take(&mut request.password);
        request.hashed_password.clear();
        if request.options.is_none_or(|options| !options.no_password) {
            request.hashed_password = self.auth.hash_password(&caller, password).await?;
        }
        let name = request.name.clone();
        let header = self.change(&caller, raft!(auth_user_add: request)).await?;
        tracing::info!("user-name" = name, "added a user");
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> Result<Response<pb::AuthUserDeleteResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let name = request.name.clone();
        let header = self.change(&caller, raft!(auth_user_delete: request)).await?;
        tracing::info!("user-name" = name, "deleted a user");
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Result<Response<pb::AuthUserChangePasswordResponse>, Status> {
        let (caller, mut request) = Caller::split(request);
        let password = std::mem::take(&mut request.password);
        if !password.is_empty() {
            request.hashed_password = self.auth.hash_password(&caller, password).await?;
        }
        let name = request.name.clone();
        let header = self.change(&caller, raft!(auth_user_change_password: request)).await?;
        tracing::info!("user-name" = name, "changed a password of a user");
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Result<Response<pb::AuthUserGrantRoleResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let (user, role) = (request.user.clone(), request.role.clone());
        let header = self.change(&caller, raft!(auth_user_grant_role: request)).await?;
        tracing::info!("user-name" = user, "added-role-name" = role, "granted a role to a user");
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Result<Response<pb::AuthUserRevokeRoleResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let (name, role) = (request.name.clone(), request.role.clone());
        let header = self.change(&caller, raft!(auth_user_revoke_role: request)).await?;
        tracing::info!(
            "user-name" = name,
            "revoked-role-name" = role,
            "revoked a role from a user"
        );
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(
        &self,
        request: Request<pb::AuthRoleAddRequest>,
    ) -> Result<Response<pb::AuthRoleAddResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let name = request.name.clone();
        let header = self.change(&caller, raft!(auth_role_add: request)).await?;
        tracing::info!("role-name" = name, "created a role");
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> Result<Response<pb::AuthRoleDeleteResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let role = request.role.clone();
        let header = self.change(&caller, raft!(auth_role_delete: request)).await?;
        tracing::info!("role-name" = role, "deleted a role");
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<pb::AuthRoleGrantPermissionResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let name = request.name.clone();
        let header = self.change(&caller, raft!(auth_role_grant_permission: request)).await?;
        tracing::info!("role-name" = name, "granted/updated a permission to a role");
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<pb::AuthRoleRevokePermissionResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let role = request.role.clone();
        let header = self.change(&caller, raft!(auth_role_revoke_permission: request)).await?;
        tracing::info!("role-name" = role, "revoked a permission on range");
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header }))
    }

    async fn user_get(
        &self,
        request: Request<pb::AuthUserGetRequest>,
    ) -> Result<Response<pb::AuthUserGetResponse>, Status> {
        answered!(self, request, auth_user_get, UserGet)
    }

    async fn user_list(
        &self,
        request: Request<pb::AuthUserListRequest>,
    ) -> Result<Response<pb::AuthUserListResponse>, Status> {
        answered!(self, request, auth_user_list, UserList)
    }

    async fn role_get(
        &self,
        request: Request<pb::AuthRoleGetRequest>,
    ) -> Result<Response<pb::AuthRoleGetResponse>, Status> {
        answered!(self, request, auth_role_get, RoleGet)
    }

    async fn role_list(
        &self,
        request: Request<pb::AuthRoleListRequest>,
    ) -> Result<Response<pb::AuthRoleListResponse>, Status> {
        answered!(self, request, auth_role_list, RoleList)
    }
}
