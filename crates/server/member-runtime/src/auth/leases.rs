//! Permission checks for the lease requests that bypass Raft: keep-alive, time to live and list.
//!
//! A lease has no owner, so the permissions on its keys decide. Administrators pass at any auth
//! revision. For other users, the auth revision must not have changed since they were identified.

use api::{error::Error, etcdserverpb::LeaseTimeToLiveRequest, ids::LeaseId};
use apply::Permit;
use auth::Identity;

use super::{Authenticator, Caller};
use crate::common::RpcError;

impl Authenticator {
    /// Checks that the user may write all keys of the lease, as for a revocation.
    pub fn may_renew(&self, who: Option<&Identity>, id: LeaseId) -> Result<(), RpcError> {
        let auth = self.status.shared.auth();
        if !auth.is_enabled() {
            return Ok(());
        }
        let who = who.ok_or(Error::UserEmpty)?;
        Ok(Permit { auth: &auth, lessor: &self.status.shared.lessor, who }.write_lease(id)?)
    }

    /// Checks that a caller that asks for the keys of a lease may read all of
    /// them. In that case it returns the auth revision of the check, for [`Self::still_seen`].
    pub async fn may_see_lease(
        &self,
        caller: &Caller,
        request: &LeaseTimeToLiveRequest,
    ) -> Result<Option<u64>, RpcError> {
        if !request.keys {
            return Ok(None);
        }
        let who = self.identify(caller).await?;
        let auth = self.status.shared.auth();
        if auth.is_enabled() {
            let who = &who.ok_or(Error::UserEmpty)?;
            let id = LeaseId(request.id);
            Permit { auth: &auth, lessor: &self.status.shared.lessor, who }.read_lease(id)?;
        }
        Ok(Some(auth.revision()))
    }

    /// Fails if users or roles have changed since [`Self::may_see_lease`] returned `revision`.
    pub fn still_seen(&self, revision: Option<u64>) -> Result<(), RpcError> {
        let auth = self.status.shared.auth();
        if auth.is_enabled() && revision.is_some_and(|revision| revision != auth.revision()) {
            return Err(Error::AuthOldRevision.into());
        }
        Ok(())
    }

    /// Checks that the caller may read all keys of all these leases.
    pub async fn may_list_leases(&self, caller: &Caller, ids: &[LeaseId]) -> Result<(), RpcError> {
        let who = self.identify(caller).await?;
        let auth = self.status.shared.auth();
        if !auth.is_enabled() {
            return Ok(());
        }
        let who = &who.ok_or(Error::UserEmpty)?;
        let permit = Permit { auth: &auth, lessor: &self.status.shared.lessor, who };
        Ok(ids.iter().try_for_each(|id| permit.read_lease(*id))?)
    }
}
