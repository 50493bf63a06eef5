//! The auth store's state, and how it is loaded and updated.

use std::collections::BTreeMap;

use api::{
    authpb::{self, Permission, Role},
    range::KeyRange,
};
use backend::{Op, ReadTx, schema};
use bytes::Bytes;

use crate::{
    Error, ROOT_ROLE,
    merged::{Access, MergedPermissions},
};

/// A user and the merged permissions of its roles.
#[derive(Clone, Debug, PartialEq)]
pub struct User {
    pub(crate) record: authpb::User,
    pub(crate) merged: MergedPermissions,
}

impl User {
    /// Whether the user can log in only with a certificate.
    pub fn has_no_password(&self) -> bool {
        self.record.options.is_some_and(|options| options.no_password)
    }

    /// Returns the bcrypt hash of the password.
    pub fn password_hash(&self) -> Bytes {
        self.record.password.clone()
    }

    /// Returns the sorted names of the user's roles.
    pub fn roles(&self) -> &[String] {
        &self.record.roles
    }

    pub(crate) fn is_root(&self) -> bool {
        self.record.roles.iter().any(|role| role == ROOT_ROLE)
    }
}

/// The users and roles, whether authentication is enabled, and the auth revision.
#[derive(Clone, Debug, PartialEq)]
pub struct AuthStore {
    pub(crate) enabled: bool,
    pub(crate) revision: u64,
    pub(crate) users: BTreeMap<Bytes, User>,
    pub(crate) roles: BTreeMap<Bytes, Role>,
    /// Whether the initial revision has not been written to the backend yet.
    unsaved: bool,
}

const FIRST_REVISION: u64 = 1;

impl AuthStore {
    /// Loads the auth store, at startup and after a snapshot is installed.
    pub fn load(view: &dyn ReadTx) -> Result<AuthStore, backend::Error> {
        let enabled = schema::auth::read_enabled(view)?;
        let stored = schema::auth::read_revision(view)?;
        let roles = schema::auth_roles::all(view)?;
        let mut store = AuthStore {
            enabled,
            revision: stored.max(FIRST_REVISION),
            users: BTreeMap::new(),
            roles: roles.into_iter().map(|role| (role.name.clone(), role)).collect(),
            unsaved: stored == 0,
        };
        for record in schema::auth_users::all(view)? {
            let name = record.name.clone();
            let merged = store.merge_permissions(&record);
            store.users.insert(name, User { record, merged });
        }
        Ok(store)
    }

    /// Writes the initial revision if it is not stored yet. etcd writes it when it creates a
    /// backend, and it is part of the backend's hash.
    pub fn save_first_revision(&mut self, ops: &mut Vec<Op>) {
        if std::mem::take(&mut self.unsaved) {
            ops.push(schema::auth::put_revision(self.revision));
        }
    }

    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Returns the auth revision, which increases with every change that can affect permissions.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name.as_bytes())
    }

    pub(crate) fn may(&self, user: &User, access: Access, range: &KeyRange) -> bool {
        let permissions = || self.permissions_of(&user.record);
        user.is_root() || user.merged.allow(access, range, permissions)
    }

    pub(crate) fn may_key(&self, user: &User, access: Access, key: &[u8]) -> bool {
        let permissions = || self.permissions_of(&user.record);
        user.is_root() || user.merged.allow_key(access, key, permissions)
    }

    pub(crate) fn known_user(&self, name: &str) -> Result<&User, Error> {
        self.user(name).ok_or_else(|| api::error::Error::UserNotFound.into())
    }

    pub(crate) fn known_role(&self, name: &str) -> Result<&Role, Error> {
        self.roles.get(name.as_bytes()).ok_or_else(|| api::error::Error::RoleNotFound.into())
    }

    pub(crate) fn put_user(&mut self, record: authpb::User, ops: &mut Vec<Op>) {
        ops.push(schema::auth_users::put(&record));
        let merged = self.merge_permissions(&record);
        self.users.insert(record.name.clone(), User { record, merged });
    }

    /// Inserts or updates a role, and recomputes the permissions of its users.
    pub(crate) fn put_role(&mut self, role: Role, ops: &mut Vec<Op>) {
        ops.push(schema::auth_roles::put(&role));
        let name = role.name.clone();
        self.roles.insert(name.clone(), role);
        self.refresh_users_of(&name);
    }

    /// Increments and stores the auth revision. This is the last step of every change.
    pub(crate) fn commit_revision(&mut self, ops: &mut Vec<Op>) {
        self.revision += 1;
        self.unsaved = false;
        ops.push(schema::auth::put_revision(self.revision));
    }

    fn refresh_users_of(&mut self, role: &[u8]) {
        let holds = |user: &User| user.record.roles.iter().any(|name| name.as_bytes() == role);
        let names: Vec<Bytes> = self
            .users
            .iter()
            .filter(|(_, user)| holds(user))
            .map(|(name, _)| name.clone())
            .collect();
        for name in names {
            let merged = self.merge_permissions(&self.users[&name].record);
            let user = self.users.get_mut(&name).expect("its name was just found");
            user.merged = merged;
        }
    }

    fn merge_permissions(&self, record: &authpb::User) -> MergedPermissions {
        MergedPermissions::merge(self.permissions_of(record))
    }

    /// Returns the permissions of a user's roles in order. Missing roles are skipped.
    fn permissions_of<'s>(
        &'s self,
        record: &'s authpb::User,
    ) -> impl Iterator<Item = &'s Permission> + Clone {
        let roles = record.roles.iter().filter_map(|name| self.roles.get(name.as_bytes()));
        roles.flat_map(|role| &role.key_permission)
    }
}
