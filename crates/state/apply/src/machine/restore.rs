//! Loads the state from the backend, at startup and after a snapshot from the leader is installed.

use std::{ops::ControlFlow, sync::Arc};

use api::ids::{LeaseId, RaftIndex};
use backend::{Backend, Bucket, ReadTx, schema};
use bytes::Bytes;
use membership::Membership;

use super::{Config, OpenError, StateMachine};
use crate::{Alarms, Shared, cluster};

/// All replicated state except the key space.
struct Loaded {
    membership: Membership,
    lessor: ::lease::Lessor,
    alarms: Alarms,
    auth: ::auth::AuthStore,
    v2: v2store::Store,
}

impl Loaded {
    fn read(
        view: &dyn ReadTx,
        config: &Config,
        attachments: Vec<(LeaseId, Bytes)>,
    ) -> Result<Loaded, OpenError> {
        // These rows are read by name, so one with a corrupt name would count as absent, which can
        // turn authentication off. A scan verifies their checksums.
        for bucket in [Bucket::Meta, Bucket::Auth, Bucket::Cluster] {
            view.scan(bucket, b"", &mut |_, _| ControlFlow::Continue(()))?;
        }

        let membership = Membership::load(view, config.cluster_id, config.max_learners)?;
        if let Some(version) = membership.cluster_version().filter(|v| cluster::is_older_than(*v)) {
            return Err(OpenError::OlderThanCluster(version));
        }
        let mut lessor = ::lease::Lessor::new(config.lease.clone());
        lessor.restore(schema::lease::all(view)?, attachments);
        let alarms = Alarms::restore(schema::alarm::all(view)?);
        let auth = ::auth::AuthStore::load(view)?;
        let v2 = v2store::Store::load(view)?;
        Ok(Loaded { membership, lessor, alarms, auth, v2 })
    }
}

/// Loads all state at startup.
pub(super) fn open(
    backend: &Arc<dyn Backend>,
    config: &Config,
    dir: Option<&mvcc::CheckpointDir>,
) -> Result<Shared, OpenError> {
    let opened = mvcc::Store::open_from(backend.clone(), config.recent, dir)?;
    let view = backend.read()?;
    let loaded = Loaded::read(&*view, config, opened.attachments)?;
    let mut tokens = ::auth::SimpleTokens::new(config.token_ttl_ms);
    if loaded.auth.is_enabled() {
        tokens.enable();
    }
    let Loaded { membership, lessor, alarms, auth, v2 } = loaded;
    Ok(Shared::new(opened.store, lessor, alarms, membership, auth, tokens, v2))
}

impl StateMachine {
    /// Reloads the state after a snapshot has replaced the backend. `attachments` is the result of
    /// [`mvcc::Store::replace`], and `at` becomes the applied index.
    pub fn restore(
        &mut self,
        backend: &dyn Backend,
        attachments: Vec<(LeaseId, Bytes)>,
        at: RaftIndex,
    ) -> Result<(), OpenError> {
        let view = backend.read()?;
        let mut loaded = Loaded::read(&*view, &self.config, attachments)?;
        *self.shared.membership_mut() = loaded.membership;
        *self.shared.lessor.lock() = loaded.lessor;
        *self.shared.alarms_mut() = loaded.alarms;
        if !mutants::is_on(mutants::Mutant::AuthNotReloaded) {
            self.shared.replace_auth(loaded.auth);
        }
        let mut v2 = self.shared.v2_mut();
        loaded.v2.adopt_watchers(&mut v2);
        *v2 = loaded.v2;
        drop(v2);
        self.applied = at;
        self.auth_revision_saved = false;
        Ok(())
    }
}
