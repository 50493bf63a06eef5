//! The state that apply writes and all other threads read.

use std::sync::Arc;

use auth::{AuthStore, SimpleTokens};
use lease::Lessor;
use membership::Membership;
use mvcc::Store;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::Alarms;

/// Handles of the state, cheap to clone. Only the apply thread changes anything through them, but
/// for time: promotion, renewal and expiry of leases, use and expiry of tokens.
#[derive(Clone)]
pub struct Shared {
    store: Arc<Store>,
    lessor: Arc<Mutex<Lessor>>,
    alarms: Arc<RwLock<Alarms>>,
    membership: Arc<RwLock<Membership>>,
    auth: Arc<RwLock<AuthStore>>,
    tokens: Arc<Mutex<SimpleTokens>>,
    v2: Arc<RwLock<v2store::Store>>,
}

impl Shared {
    /// Shares the state that a member starts with.
    pub(crate) fn new(
        store: Store,
        lessor: Lessor,
        alarms: Alarms,
        membership: Membership,
        auth: AuthStore,
        tokens: SimpleTokens,
        v2: v2store::Store,
    ) -> Shared {
        Shared {
            store: Arc::new(store),
            lessor: Arc::new(Mutex::new(lessor)),
            alarms: Arc::new(RwLock::new(alarms)),
            membership: Arc::new(RwLock::new(membership)),
            auth: Arc::new(RwLock::new(auth)),
            tokens: Arc::new(Mutex::new(tokens)),
            v2: Arc::new(RwLock::new(v2)),
        }
    }

    /// Keys and their history.
    pub fn store(&self) -> &Arc<Store> {
        &self.store
    }

    /// Leases.
    pub fn lessor(&self) -> &Mutex<Lessor> {
        &self.lessor
    }

    /// The tokens of users who logged in.
    pub fn tokens(&self) -> MutexGuard<'_, SimpleTokens> {
        self.tokens.lock()
    }

    /// Raised alarms.
    pub fn alarms(&self) -> RwLockReadGuard<'_, Alarms> {
        self.alarms.read()
    }

    /// Members and the cluster version.
    pub fn membership(&self) -> RwLockReadGuard<'_, Membership> {
        self.membership.read()
    }

    /// Users and roles. When taken together, before [`Shared::tokens`] and [`Shared::lessor`].
    pub fn auth(&self) -> RwLockReadGuard<'_, AuthStore> {
        self.auth.read()
    }

    /// The keys of the v2 API. When taken together, after [`Shared::membership`].
    pub fn v2(&self) -> RwLockReadGuard<'_, v2store::Store> {
        self.v2.read()
    }

    /// Locks the alarms for a change.
    pub(crate) fn alarms_mut(&self) -> RwLockWriteGuard<'_, Alarms> {
        self.alarms.write()
    }

    /// Locks the members for a change: by apply, or by a recovery before the member runs.
    pub fn membership_mut(&self) -> RwLockWriteGuard<'_, Membership> {
        self.membership.write()
    }

    /// Locks users and roles for a change.
    pub(crate) fn auth_mut(&self) -> RwLockWriteGuard<'_, AuthStore> {
        self.auth.write()
    }

    /// Locks the v2 store for a change: by apply, or of its watchers.
    pub fn v2_mut(&self) -> RwLockWriteGuard<'_, v2store::Store> {
        self.v2.write()
    }
}
