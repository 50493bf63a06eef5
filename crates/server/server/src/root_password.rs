//! `--root-password-file`: enables authentication before the member serves clients.
//!
//! The requests are anonymous, so the state machine rejects them once authentication is enabled.
//! Any number of members may therefore send them at once, and none can replace a password in use.

use std::{fs::File, io::Read, time::Duration};

use anyhow::{Context, Result, ensure};
use api::{
    error::Error,
    etcdserverpb::{self as pb, InternalRaftRequest},
};
use auth::{ROOT_ROLE, ROOT_USER, password};
use config::Config;
use member_runtime::proposals::Proposer;

const RETRY: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(crate) struct RootPassword {
    text: String,
    cost: u32,
}

impl RootPassword {
    pub(crate) fn read(config: &Config) -> Result<Option<RootPassword>> {
        let path = config.root_password_file();
        if path.is_empty() {
            return Ok(None);
        }
        // Bitnami's image has a variable of the same name, and its scripts create the user.
        if !config.auto_membership() {
            tracing::warn!("--root-password-file is ignored without --auto-membership");
            return Ok(None);
        }
        let mut text = String::new();
        let read = File::open(path).and_then(|file| file.take(1024).read_to_string(&mut text));
        read.context("failed to read --root-password-file")?;
        let text = text.trim_end_matches(['\r', '\n']).to_owned();
        ensure!(
            (1..=password::BYTES_MAX).contains(&text.len()),
            "invalid --root-password-file: the password must have 1 to {} bytes",
            password::BYTES_MAX
        );
        let cost = u32::try_from(config.bcrypt_cost()).ok();
        let cost = cost.filter(|cost| password::COSTS.contains(cost));
        Ok(Some(RootPassword { text, cost: cost.unwrap_or(password::DEFAULT_COST) }))
    }

    /// Returns true once authentication is enabled, or false if the member stops first. The member
    /// must have caught up with the cluster.
    pub(crate) async fn enable_auth(self, proposer: &Proposer) -> bool {
        let status = &proposer.status;
        let is_enabled = || status.shared.auth().is_enabled();
        while !is_enabled() {
            if status.progress.stopping() {
                return false;
            }
            match self.propose(proposer).await {
                Ok(()) => tracing::info!("enabled authentication"),
                Err(_) if is_enabled() => {}
                Err(error) => {
                    tracing::warn!(%error, "failed to enable authentication");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
        let hash = status.shared.auth().user(ROOT_USER).map(auth::User::password_hash);
        let is_same = move || password::matches(self.text.as_bytes(), &hash.unwrap_or_default());
        if matches!(executor::blocking(is_same).await, Ok(false)) {
            tracing::warn!(
                "root keeps its password, which differs from --root-password-file, because \
                 authentication was already enabled"
            );
        }
        true
    }

    async fn propose(&self, proposer: &Proposer) -> Result<()> {
        let (RootPassword { text, cost }, mut salt) = (self.clone(), [0; 16]);
        aws_lc_rs::rand::fill(&mut salt).expect("the system provides random bytes");
        let hash = executor::blocking(move || password::hash(text.as_bytes(), cost, salt)).await?;
        let hashed_password = password::encode(&hash.expect("the length was checked"));
        // etcd 3.4 does not know hashes in requests, and would set an empty password.
        let version = proposer.status.shared.membership().cluster_version();
        let is_old = version.is_some_and(|version| (version.major, version.minor) == (3, 4));
        let password = if is_old { self.text.clone() } else { String::new() };

        let name = ROOT_USER.to_owned();
        let change = pb::AuthUserChangePasswordRequest { name, password, hashed_password };
        let pb::AuthUserChangePasswordRequest { name, password, hashed_password } = change.clone();
        let user = pb::AuthUserAddRequest { name, password, hashed_password, options: None };
        let role = pb::AuthRoleAddRequest { name: ROOT_ROLE.into() };
        let grant = pb::AuthUserGrantRoleRequest { user: ROOT_USER.into(), role: ROOT_ROLE.into() };
        let empty = InternalRaftRequest::default;
        for request in [
            InternalRaftRequest { auth_user_add: Some(user), ..empty() },
            InternalRaftRequest { auth_user_change_password: Some(change), ..empty() },
            InternalRaftRequest { auth_role_add: Some(role), ..empty() },
            InternalRaftRequest { auth_user_grant_role: Some(grant), ..empty() },
            InternalRaftRequest { auth_enable: Some(pb::AuthEnableRequest {}), ..empty() },
        ] {
            if let Err(failure) = proposer.propose(request).await {
                let exists =
                    failure.is(Error::UserAlreadyExist) || failure.is(Error::RoleAlreadyExist);
                ensure!(exists, "{}", failure.message());
            }
        }
        Ok(())
    }
}
