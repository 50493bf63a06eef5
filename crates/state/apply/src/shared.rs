//! The state that the apply thread writes and all other threads read.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use auth::{AuthStore, SimpleTokens};
use lease::Lessor;
use membership::Membership;
use mvcc::Store;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::Alarms;

/// Handles to the replicated state, which are cheap to clone. Only the apply thread changes it,
/// except for time-based state: the promotion, renewal and expiry of leases, and the use and expiry
/// of tokens.
#[derive(Clone)]
pub struct Shared {
    pub store: Arc<Store>,
    pub lessor: Arc<Mutex<Lessor>>,
    alarms: Arc<RwLock<Alarms>>,
    membership: Arc<RwLock<Membership>>,
    auth: Arc<RwLock<AuthStore>>,
    auth_changes: Arc<AtomicU64>,
    tokens: Arc<Mutex<SimpleTokens>>,
    v2: Arc<RwLock<v2store::Store>>,
}

impl Shared {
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
            auth_changes: Arc::default(),
            tokens: Arc::new(Mutex::new(tokens)),
            v2: Arc::new(RwLock::new(v2)),
        }
    }

    pub fn tokens(&self) -> MutexGuard<'_, SimpleTokens> {
        self.tokens.lock()
    }

    pub fn alarms(&self) -> RwLockReadGuard<'_, Alarms> {
        self.alarms.read()
    }

    pub fn membership(&self) -> RwLockReadGuard<'_, Membership> {
        self.membership.read()
    }

    /// Locks the users and roles. The lock order is this, then [`Shared::tokens`] or
    /// [`Shared::lessor`].
    pub fn auth(&self) -> RwLockReadGuard<'_, AuthStore> {
        self.auth.read()
    }

    /// Returns a number that grows before any change to [`Shared::auth`] becomes visible, and so
    /// before the events of later entries. It takes no lock.
    pub fn auth_changes(&self) -> u64 {
        self.auth_changes.load(Ordering::Acquire)
    }

    /// Locks the v2 store. The lock order is [`Shared::membership`], then this.
    pub fn v2(&self) -> RwLockReadGuard<'_, v2store::Store> {
        self.v2.read()
    }

    pub(crate) fn alarms_mut(&self) -> RwLockWriteGuard<'_, Alarms> {
        self.alarms.write()
    }

    /// Locks the membership for writing. Only the apply thread and a recovery before startup may do
    /// so.
    pub fn membership_mut(&self) -> RwLockWriteGuard<'_, Membership> {
        self.membership.write()
    }

    pub(crate) fn auth_mut(&self) -> RwLockWriteGuard<'_, AuthStore> {
        let auth = self.auth.write();
        self.auth_changes.fetch_add(1, Ordering::Release);
        auth
    }

    /// Locks the v2 store for writing, to apply an entry or to change its watchers.
    pub fn v2_mut(&self) -> RwLockWriteGuard<'_, v2store::Store> {
        self.v2.write()
    }
}
