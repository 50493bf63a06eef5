//! Changes and queries of users, roles and permissions.
//!
//! Every function validates before it writes, so a rejected request changes nothing. The caller
//! must authorize the request with [`check_admin`](crate::AuthStore::check_admin).

use api::{
    authpb::{self, Permission, Role, UserAddOptions, permission::Type},
    error::Error as ApiError,
    etcdserverpb as pb,
    ids::RaftIndex,
};
use backend::{KEY_BYTES_MAX, Op, schema};
use bytes::Bytes;

use crate::{AuthStore, Error, ROOT_ROLE, ROOT_USER, order, password};

impl AuthStore {
    /// Enables authentication, unless it is enabled. The user `root` must exist and have the role
    /// `root`.
    pub fn enable(&mut self, ops: &mut Vec<Op>) -> Result<(), Error> {
        if self.enabled {
            return Ok(());
        }
        match self.user(ROOT_USER) {
            None => Err(ApiError::RootUserNotExist.into()),
            Some(root) if !root.is_root() => Err(ApiError::RootRoleNotExist.into()),
            Some(_) => {
                ops.push(schema::auth::put_enabled(true));
                self.enabled = true;
                Ok(())
            }
        }
    }

    pub fn disable(&mut self, ops: &mut Vec<Op>) {
        if self.enabled {
            ops.push(schema::auth::put_enabled(false));
            self.enabled = false;
            self.commit_revision(ops);
        }
    }

    /// Adds a user. `at` is the entry's index, which salts a password that etcd before 3.5 sent in
    /// clear text.
    pub fn user_add(
        &mut self,
        request: &pb::AuthUserAddRequest,
        at: RaftIndex,
        ops: &mut Vec<Op>,
    ) -> Result<(), Error> {
        check_name(&request.name, ApiError::UserEmpty)?;
        if self.user(&request.name).is_some() {
            return Err(ApiError::UserAlreadyExist.into());
        }
        let options = request.options.unwrap_or(UserAddOptions { no_password: false });
        let given = (&request.password[..], &request.hashed_password[..]);
        let password = match options.no_password {
            true => Bytes::new(),
            false => stored_password(given, &request.name, at)?,
        };
        let name = Bytes::copy_from_slice(request.name.as_bytes());
        let roles = Vec::new();
        let options = Some(options);
        self.put_user(authpb::User { name, password, roles, options }, ops);
        self.commit_revision(ops);
        Ok(())
    }

    /// Deletes a user. `root` cannot be deleted while authentication is enabled.
    pub fn user_delete(&mut self, name: &str, ops: &mut Vec<Op>) -> Result<(), Error> {
        if self.enabled && name == ROOT_USER {
            return Err(ApiError::InvalidAuthManagement.into());
        }
        let name = self.known_user(name)?.record.name.clone();
        self.users.remove(&name);
        ops.push(schema::auth_users::delete(name));
        self.commit_revision(ops);
        Ok(())
    }

    /// Changes a user's password. A user with the `no_password` option stays without one.
    pub fn user_change_password(
        &mut self,
        request: &pb::AuthUserChangePasswordRequest,
        at: RaftIndex,
        ops: &mut Vec<Op>,
    ) -> Result<(), Error> {
        let user = self.known_user(&request.name)?;
        let given = (&request.password[..], &request.hashed_password[..]);
        let password = match user.has_no_password() {
            true => Bytes::new(),
            false => stored_password(given, &request.name, at)?,
        };
        let record = authpb::User { password, ..user.record.clone() };
        self.put_user(record, ops);
        self.commit_revision(ops);
        Ok(())
    }

    /// Grants a role, unless the user has it. The role `root` can be granted even if it does not
    /// exist.
    pub fn user_grant_role(
        &mut self,
        user: &str,
        role: &str,
        ops: &mut Vec<Op>,
    ) -> Result<(), Error> {
        let mut record = self.known_user(user)?.record.clone();
        if role != ROOT_ROLE {
            self.known_role(role)?;
        }
        let at = record.roles.partition_point(|held| &held[..] < role);
        if record.roles.get(at).is_some_and(|held| held == role) {
            return Ok(());
        }
        record.roles.insert(at, role.to_owned());
        self.put_user(record, ops);
        self.commit_revision(ops);
        Ok(())
    }

    /// Revokes a role. The user `root` cannot lose the role `root` while authentication is enabled.
    pub fn user_revoke_role(
        &mut self,
        user: &str,
        role: &str,
        ops: &mut Vec<Op>,
    ) -> Result<(), Error> {
        if self.enabled && user == ROOT_USER && role == ROOT_ROLE {
            return Err(ApiError::InvalidAuthManagement.into());
        }
        let record = self.known_user(user)?.record.clone();
        let record = without_role(&record, role).ok_or(ApiError::RoleNotGranted)?;
        self.put_user(record, ops);
        self.commit_revision(ops);
        Ok(())
    }

    pub fn user_get(&self, name: &str) -> Result<Vec<String>, Error> {
        Ok(self.known_user(name)?.record.roles.clone())
    }

    /// Returns the sorted names of all users.
    pub fn user_list(&self) -> Vec<String> {
        self.users.keys().map(text).collect()
    }

    pub fn role_add(&mut self, name: &str, ops: &mut Vec<Op>) -> Result<(), Error> {
        check_name(name, ApiError::RoleEmpty)?;
        if self.roles.contains_key(name.as_bytes()) {
            return Err(ApiError::RoleAlreadyExist.into());
        }
        let name = Bytes::copy_from_slice(name.as_bytes());
        self.put_role(Role { name, key_permission: Vec::new() }, ops);
        self.commit_revision(ops);
        Ok(())
    }

    /// Deletes a role and revokes it from its users. `root` cannot be deleted while authentication
    /// is enabled.
    pub fn role_delete(&mut self, name: &str, ops: &mut Vec<Op>) -> Result<(), Error> {
        if self.enabled && name == ROOT_ROLE {
            return Err(ApiError::InvalidAuthManagement.into());
        }
        let key = self.known_role(name)?.name.clone();
        self.roles.remove(&key);
        ops.push(schema::auth_roles::delete(key));
        let changed: Vec<authpb::User> =
            self.users.values().filter_map(|user| without_role(&user.record, name)).collect();
        for record in changed {
            self.put_user(record, ops);
        }
        self.commit_revision(ops);
        Ok(())
    }

    /// Returns a role's permissions. The role `root` has all of them, regardless of what is stored.
    pub fn role_get(&self, name: &str) -> Result<Vec<Permission>, Error> {
        let role = self.known_role(name)?;
        if name == ROOT_ROLE {
            let key = Bytes::new();
            let range_end = Bytes::from_static(&[0]);
            return Ok(vec![Permission { perm_type: Type::Readwrite as i32, key, range_end }]);
        }
        Ok(role.key_permission.clone())
    }

    /// Returns the sorted names of all roles.
    pub fn role_list(&self) -> Vec<String> {
        self.roles.keys().map(text).collect()
    }

    /// Grants a permission, or changes the type of an existing one on the same range.
    ///
    /// As in etcd, only the first permission with this key is compared. If two ranges have the same
    /// start, granting the second again adds a duplicate. [`order`] determines which is first.
    pub fn role_grant_permission(
        &mut self,
        role: &str,
        permission: Option<&Permission>,
        ops: &mut Vec<Op>,
    ) -> Result<(), Error> {
        let permission = permission.ok_or(ApiError::PermissionNotGiven)?;
        if !is_valid(permission) {
            return Err(ApiError::InvalidAuthManagement.into());
        }

        let mut role = self.known_role(role)?.clone();
        let held = &mut role.key_permission;
        let first = held.partition_point(|held| held.key < permission.key);
        match held.get_mut(first) {
            Some(same) if is_on(same, &permission.key, &permission.range_end) => {
                same.perm_type = permission.perm_type;
            }
            _ => {
                held.push(permission.clone());
                order::sort_by_key(held);
            }
        }

        self.put_role(role, ops);
        self.commit_revision(ops);
        Ok(())
    }

    /// Revokes every permission on exactly this range.
    pub fn role_revoke_permission(
        &mut self,
        request: &pb::AuthRoleRevokePermissionRequest,
        ops: &mut Vec<Op>,
    ) -> Result<(), Error> {
        let mut role = self.known_role(&request.role)?.clone();
        let before = role.key_permission.len();
        role.key_permission.retain(|held| !is_on(held, &request.key, &request.range_end));
        if role.key_permission.len() == before {
            return Err(ApiError::PermissionNotGranted.into());
        }
        self.put_role(role, ops);
        self.commit_revision(ops);
        Ok(())
    }
}

/// A name must not be empty, and must fit in a backend key.
fn check_name(name: &str, empty: ApiError) -> Result<(), Error> {
    match name.len() {
        0 => Err(empty.into()),
        length if length > KEY_BYTES_MAX => Err(ApiError::RequestTooLarge.into()),
        _ => Ok(()),
    }
}

/// A permission must cover one key, a range that ends after its start, or an open-ended range.
fn is_valid(permission: &Permission) -> bool {
    let key = &permission.key;
    let end = &permission.range_end;
    !key.is_empty() && (end.is_empty() || key < end || end[..] == [0])
}

fn is_on(permission: &Permission, key: &[u8], range_end: &[u8]) -> bool {
    permission.key == key && permission.range_end == range_end
}

/// Returns the user without `role`, or `None` if the user does not have it.
fn without_role(record: &authpb::User, role: &str) -> Option<authpb::User> {
    let mut changed = record.clone();
    changed.roles.retain(|held| held != role);
    (changed.roles.len() < record.roles.len()).then_some(changed)
}

/// Returns the hash to store, which the proposer has normally computed. Releases before 3.5
/// proposed the password itself. It is then hashed here, with the same salt on every member.
fn stored_password(
    (clear, hashed): (&str, &str),
    user: &str,
    at: RaftIndex,
) -> Result<Bytes, Error> {
    if !clear.is_empty() && hashed.is_empty() {
        return password::hash_logged(clear, user, at).ok_or(Error::NO_PASSWORD_USER);
    }
    password::decode(hashed).ok_or(Error::NO_PASSWORD_USER)
}

fn text(name: &Bytes) -> String {
    String::from_utf8_lossy(name).into_owned()
}

#[cfg(test)]
mod tests;
