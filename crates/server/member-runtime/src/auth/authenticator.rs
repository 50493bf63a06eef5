//! Creates the [`Authenticator`] from the flags.

use std::sync::Arc;

use super::{Authenticator, jwt::Provider, login::Passwords};
use config::Config;
use tokio::sync::Semaphore;

use crate::admission::{Proposer, Reader, limits::LOGINS_AT_ONCE_MAX};

impl Authenticator {
    pub(crate) fn new(
        config: &Config,
        proposer: Arc<Proposer>,
        reader: Arc<Reader>,
    ) -> anyhow::Result<Authenticator> {
        let provider = Provider::new(config.auth_token()).inspect_err(|error| {
            tracing::warn!(%error, "failed to create token provider");
        })?;
        let threads = proposer.status.limits.background_threads();
        let passwords = Passwords::new(checked_cost(config.bcrypt_cost()), threads);
        let trusts_certificates = config.client_tls().client_cert_auth;
        let logins = Semaphore::new(LOGINS_AT_ONCE_MAX);
        let ends_watches = config.watch_requires_permission();
        Ok(Authenticator {
            status: proposer.status.clone(),
            proposer,
            reader,
            provider,
            passwords,
            logins,
            trusts_certificates,
            ends_watches,
        })
    }
}

/// Replaces a cost that bcrypt does not support with the default, as etcd does.
fn checked_cost(given: u64) -> u32 {
    let cost = u32::try_from(given).ok().filter(|cost| auth::password::COSTS.contains(cost));
    cost.unwrap_or_else(|| {
        let (min, max) = auth::password::COSTS.into_inner();
        let default = auth::password::DEFAULT_COST;
        tracing::warn!(
            "min-cost" = min,
            "max-cost" = max,
            "default-cost" = default,
            "given-cost" = given,
            "use default bcrypt cost instead of the invalid given cost"
        );
        default
    })
}
