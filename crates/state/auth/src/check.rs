//! Permission checks.
//!
//! Errors come in etcd's order. For keys, that is a missing user name, an outdated auth revision,
//! and then the permissions. For administration, it is a missing user name, an unknown user, and
//! then the role. The auth revision is not checked there.

use api::{error::Error as ApiError, range::KeyRange};

use crate::{AuthStore, Error, ROOT_USER, User, merged::Access};

/// The sender of a request, and the auth revision at which it was authenticated.
///
/// Revision 0 means that the request has no credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    pub user: String,
    pub revision: u64,
}

impl Identity {
    pub fn anonymous() -> Identity {
        Identity::default()
    }
}

impl AuthStore {
    /// Returns the identity with which members make their own proposals, such as revoking expired
    /// leases.
    pub fn root(&self) -> Identity {
        Identity { user: ROOT_USER.to_owned(), revision: self.revision }
    }

    pub fn check_read(&self, who: &Identity, range: &KeyRange) -> Result<(), Error> {
        self.check_keys(who, |user| self.may(user, Access::Read, range))
    }

    pub fn check_read_key(&self, who: &Identity, key: &[u8]) -> Result<(), Error> {
        self.check_keys(who, |user| self.may_key(user, Access::Read, key))
    }

    /// Checks write permission for every key of a range. That includes deleting.
    pub fn check_write(&self, who: &Identity, range: &KeyRange) -> Result<(), Error> {
        self.check_keys(who, |user| self.may(user, Access::Write, range))
    }

    pub fn check_write_key(&self, who: &Identity, key: &[u8]) -> Result<(), Error> {
        self.check_keys(who, |user| self.may_key(user, Access::Write, key))
    }

    /// Checks that the user may administer users, roles, members and the backend.
    pub fn check_admin(&self, who: &Identity) -> Result<(), Error> {
        if !self.enabled {
            return Ok(());
        }
        if who.user.is_empty() {
            return Err(ApiError::UserEmpty.into());
        }
        match self.user(&who.user) {
            None => Err(ApiError::UserNotFound.into()),
            Some(user) if user.is_root() => Ok(()),
            Some(_) => Err(ApiError::PermissionDenied.into()),
        }
    }

    /// Users may see their own record, and root may see any.
    pub fn check_see_user(&self, who: &Identity, name: &str) -> Result<(), Error> {
        self.check_admin(who)
            .or_else(|refusal| if who.user == name { Ok(()) } else { Err(refusal) })
    }

    /// Users may see their own roles, and root may see any.
    pub fn check_see_role(&self, who: &Identity, name: &str) -> Result<(), Error> {
        let holds = || self.user(&who.user).is_some_and(|user| has_role(user, name));
        self.check_admin(who).or_else(|refusal| if holds() { Ok(()) } else { Err(refusal) })
    }

    /// Checks that `who.revision` is the current auth revision. A request without credentials
    /// always passes, because it is accepted only while authentication is disabled.
    pub fn check_current(&self, who: &Identity) -> Result<(), Error> {
        if who.revision != 0 && who.revision != self.revision {
            return Err(ApiError::AuthOldRevision.into());
        }
        Ok(())
    }

    fn check_keys(&self, who: &Identity, may: impl FnOnce(&User) -> bool) -> Result<(), Error> {
        if !self.enabled {
            return Ok(());
        }
        if who.revision == 0 {
            return Err(ApiError::UserEmpty.into());
        }
        if who.revision < self.revision && !mutants::is_on(mutants::Mutant::AuthRevisionIgnored) {
            return Err(ApiError::AuthOldRevision.into());
        }
        if self.user(&who.user).is_some_and(may) {
            return Ok(());
        }
        Err(ApiError::PermissionDenied.into())
    }
}

fn has_role(user: &User, name: &str) -> bool {
    user.roles().iter().any(|role| role == name)
}
