//! Applies auth requests: changes to users, roles and permissions, logins, and enabling or
//! disabling authentication.
//!
//! `permit` has already checked the sender's permissions. The member that serves a login verifies
//! the password before proposing it, so applying a login only records the token.

use api::{
    error::Error,
    etcdserverpb::{
        AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse, AuthUserGetResponse,
        AuthUserListResponse, AuthenticateResponse, InternalAuthenticateRequest,
        InternalRaftRequest,
    },
    ids::RaftIndex,
};
use auth::AuthStore;

use crate::{
    ApplyError, Response, Shared,
    outcome::{Effects, header},
};

/// The index of the entry that is being applied, and the local time.
#[derive(Clone, Copy)]
pub(crate) struct At {
    pub(crate) index: RaftIndex,
    pub(crate) now_ms: u64,
}

/// Applies an auth request, or returns `None` for any other request. If several fields are set, the
/// first in etcd's order is used.
pub(crate) fn auth(
    shared: &Shared,
    request: &InternalRaftRequest,
    at: At,
    out: &mut Effects,
) -> Option<Result<Response, ApplyError>> {
    if let Some(login) = &request.authenticate {
        return Some(authenticate(shared, login, at));
    }

    let changed = change(shared, request, at, out);
    let header = header(shared.store.revision());
    if let Some(changed) = changed {
        return Some(changed.map(|()| Response::AuthChange(header)).map_err(Into::into));
    }

    let auth = shared.auth();
    let response = if request.auth_status.is_some() {
        let enabled = auth.is_enabled();
        let auth_revision = auth.revision();
        Ok(Response::AuthStatus(AuthStatusResponse { header, enabled, auth_revision }))
    } else if let Some(get) = &request.auth_user_get {
        let roles = auth.user_get(&get.name);
        roles.map(|roles| Response::UserGet(AuthUserGetResponse { header, roles }))
    } else if let Some(get) = &request.auth_role_get {
        let perm = auth.role_get(&get.role);
        perm.map(|perm| Response::RoleGet(AuthRoleGetResponse { header, perm }))
    } else if request.auth_user_list.is_some() {
        Ok(Response::UserList(AuthUserListResponse { header, users: auth.user_list() }))
    } else if request.auth_role_list.is_some() {
        Ok(Response::RoleList(AuthRoleListResponse { header, roles: auth.role_list() }))
    } else {
        return None;
    };
    Some(response.map_err(Into::into))
}

/// Assigns the token that the proposer chose, and appends the index that a member must have applied
/// to know it. As in etcd, that is the index of the previous entry, so that mixed clusters agree.
/// Signed tokens are not stored: the proposer creates them from the response.
fn authenticate(
    shared: &Shared,
    login: &InternalAuthenticateRequest,
    at: At,
) -> Result<Response, ApplyError> {
    let auth = shared.auth();
    if !auth.is_enabled() {
        return Err(Error::AuthNotEnabled.into());
    }
    if auth.user(&login.name).is_none_or(|user| user.has_no_password()) {
        return Err(Error::AuthFailed.into());
    }
    let mut token = String::new();
    if !login.simple_token.is_empty() {
        token = format!("{}.{}", login.simple_token, at.index.0.saturating_sub(1));
        shared.tokens().assign(&login.name, token.clone(), at.now_ms);
    }
    let header = header(shared.store.revision());
    let revision = auth.revision();
    Ok(Response::Authenticate { response: AuthenticateResponse { header, token }, revision })
}

/// Applies a change to the auth store, or returns `None` if the request is not one.
fn change(
    shared: &Shared,
    request: &InternalRaftRequest,
    at: At,
    out: &mut Effects,
) -> Option<Result<(), auth::Error>> {
    if !is_change(request) {
        return None;
    }

    // Tokens are updated under this lock, so that no request sees a token of a deleted user.
    let mut store = shared.auth_mut();
    let auth = &mut *store;
    let ops = &mut out.ops;

    Some(if request.auth_enable.is_some() {
        auth.enable(ops).inspect(|()| shared.tokens().enable())
    } else if request.auth_disable.is_some() {
        auth.disable(ops);
        shared.tokens().disable();
        Ok(())
    } else if let Some(add) = &request.auth_user_add {
        auth.user_add(add, at.index, ops)
    } else if let Some(delete) = &request.auth_user_delete {
        let deleted = auth.user_delete(&delete.name, ops);
        deleted.inspect(|()| shared.tokens().invalidate_user(&delete.name))
    } else if let Some(password) = &request.auth_user_change_password {
        let changed = auth.user_change_password(password, at.index, ops);
        changed.inspect(|()| shared.tokens().invalidate_user(&password.name))
    } else if let Some(grant) = &request.auth_user_grant_role {
        auth.user_grant_role(&grant.user, &grant.role, ops)
    } else if let Some(revoke) = &request.auth_user_revoke_role {
        auth.user_revoke_role(&revoke.name, &revoke.role, ops)
    } else if let Some(add) = &request.auth_role_add {
        auth.role_add(&add.name, ops)
    } else if let Some(grant) = &request.auth_role_grant_permission {
        auth.role_grant_permission(&grant.name, grant.perm.as_ref(), ops)
    } else if let Some(revoke) = &request.auth_role_revoke_permission {
        auth.role_revoke_permission(revoke, ops)
    } else if let Some(delete) = &request.auth_role_delete {
        auth.role_delete(&delete.role, ops)
    } else {
        unreachable!("one of the fields is set: `is_change` names the same ones")
    })
}

/// Whether a request changes users or roles, or enables or disables authentication.
pub(crate) fn is_change(request: &InternalRaftRequest) -> bool {
    request.auth_enable.is_some()
        || request.auth_disable.is_some()
        || request.auth_user_add.is_some()
        || request.auth_user_delete.is_some()
        || request.auth_user_change_password.is_some()
        || request.auth_user_grant_role.is_some()
        || request.auth_user_revoke_role.is_some()
        || request.auth_role_add.is_some()
        || request.auth_role_grant_permission.is_some()
        || request.auth_role_revoke_permission.is_some()
        || request.auth_role_delete.is_some()
}

impl Shared {
    /// Replaces the users and roles with those of a snapshot, which contains no tokens. Known
    /// tokens stay valid only if the auth revision is the same, because any skipped change may have
    /// invalidated them.
    pub(crate) fn replace_auth(&self, loaded: AuthStore) {
        let mut auth = self.auth_mut();
        let mut tokens = self.tokens();
        if !loaded.is_enabled() || loaded.revision() != auth.revision() {
            tokens.disable();
        }
        if loaded.is_enabled() {
            tokens.enable();
        }
        *auth = loaded;
    }
}

#[cfg(test)]
mod tests;
