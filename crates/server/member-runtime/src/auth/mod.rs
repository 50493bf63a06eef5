//! Identifies and judges callers: tokens and certificates become identities, identities
//! are judged by the store of users.
//!
//! The judgement of what goes through raft is apply's; services ask here for what never does. Both
//! use the same rules (`apply::Permit`).

mod authenticator;
mod caller;
mod leases;
mod login;
mod v2;

use std::{
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use api::{
    error::Error,
    etcdserverpb::{
        AuthenticateRequest, AuthenticateResponse, InternalAuthenticateRequest, InternalRaftRequest,
    },
    ids::{RaftIndex, Term},
};
use apply::{Permit, Response};
use auth::Identity;
use aws_lc_rs::digest;
use jwt::Provider;
use rand::Rng;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};

pub use caller::{Caller, CommonName};

use crate::{
    failure::Failure,
    member_status::MemberStatus,
    proposal::{Outcome, Proposal, Proposer},
    reader::Reader,
};

/// How often tokens that ended are dropped.
const SWEEP: Duration = Duration::from_secs(1);
/// Letters in a simple token before the index.
const TOKEN_LETTERS: usize = 16;

/// The port that identifies callers, judges their rights and proposes in their name.
pub struct Authenticator {
    status: Arc<MemberStatus>,
    proposer: Arc<Proposer>,
    reader: Arc<Reader>,
    provider: Provider,
    passwords: login::Passwords,
    logins: Semaphore,
    /// `--client-cert-auth`: certificates name users.
    trusts_certificates: bool,
    ends_watches: bool,
}

impl Authenticator {
    /// One permit for each login that may be on its way through the cluster: thousands at once would
    /// all be in front of the writes that come after them.
    pub fn logins(&self) -> &Semaphore {
        &self.logins
    }

    /// `--watch-needs-right`.
    pub fn ends_watches(&self) -> bool {
        self.ends_watches
    }

    /// The sender of a call: the user of its token, else of its certificate; `None` when it does not
    /// say, or while authentication is off. A token that is not good is refused.
    pub async fn identify(&self, caller: &Caller) -> Result<Option<Identity>, Failure> {
        if !self.status.shared().auth().is_enabled() {
            return Ok(None);
        }
        if let Some(token) = caller.token() {
            let who = match &self.provider {
                // In a box: it is not to make the futures of those without a token larger.
                Provider::Simple => Box::pin(self.of_simple_token(token)).await,
                Provider::Jwt(jwt) => jwt.verify(token, since_epoch()),
                Provider::None => None,
            };
            if who.is_none() {
                tracing::warn!("token-fingerprint" = fingerprint(token), "invalid auth token");
            }
            return Ok(Some(who.ok_or(Error::InvalidAuthToken)?));
        }
        if !self.trusts_certificates {
            return Ok(None);
        }
        let revision = self.status.shared().auth().revision();
        let named = caller.common_name();
        Ok(named.map(|name| Identity { user: name.to_string(), revision }))
    }

    /// The user of a simple token. The index in the token is that of the entry before the one that
    /// made it: this member must have applied that one to judge the token.
    async fn of_simple_token(&self, token: &str) -> Option<Identity> {
        let (_, index) = token.split_once('.')?;
        let made = index.parse::<u64>().ok()?.saturating_add(1);
        let known = self.status.progress().wait_applied(RaftIndex(made));
        timeout(self.status.limits().request_timeout, known).await.ok()?;
        // The revision of the moment at which the token was found good.
        let auth = self.status.shared().auth();
        let mut tokens = self.status.shared().tokens();
        let user = tokens.user_of(token, self.status.clock().now_ms())?.to_owned();
        Some(Identity { user, revision: auth.revision() })
    }

    /// Refuses a call of nobody; any user will do.
    pub async fn require_user(&self, caller: &Caller) -> Result<(), Failure> {
        let who = self.identify(caller).await?;
        if who.is_none() && self.status.shared().auth().is_enabled() {
            return Err(Error::UserEmpty.into());
        }
        Ok(())
    }

    /// Refuses a call of anyone but an administrator.
    pub async fn require_admin(&self, caller: &Caller) -> Result<(), Failure> {
        let who = self.identify(caller).await?.unwrap_or_default();
        Ok(self.status.shared().auth().check_admin(&who)?)
    }

    /// Judges a call that is answered from the state here. What it returns is to be shown to
    /// [`Self::still_permitted`] when the answer is made.
    pub async fn permitted(
        &self,
        caller: &Caller,
        check: impl FnOnce(&Permit<'_>) -> Result<(), auth::Error>,
    ) -> Result<Identity, Failure> {
        let who = self.identify(caller).await?.unwrap_or_default();
        let auth = self.status.shared().auth();
        if auth.is_enabled() {
            check(&Permit { auth: &auth, lessor: self.status.shared().lessor(), who: &who })?;
        }
        Ok(who)
    }

    /// Refuses an answer when users or roles have changed since its caller was judged.
    pub fn still_permitted(&self, who: &Identity) -> Result<(), Failure> {
        Ok(self.status.shared().auth().check_current(who)?)
    }

    /// Takes a caller's request through raft; see [`crate::proposal::Proposer::propose`]. Apply judges it by the name
    /// that it carries.
    pub fn propose_as(
        &self,
        caller: &Caller,
        request: impl Into<Proposal>,
    ) -> impl Future<Output = Outcome> + Send {
        // Not within the future: see `Proposal`.
        let proposal = request.into();
        async move {
            self.proposer.check_pressure_on(&proposal)?;
            let who = self.identify(caller).await?;
            self.proposer.propose_for(who.unwrap_or_default(), proposal).await
        }
    }

    /// Takes a request of this member itself through raft, with every right, while it leads `term`:
    /// what one leader decided by its clock is not the next one's to propose.
    pub(crate) async fn propose_as_leader(
        &self,
        request: InternalRaftRequest,
        term: Term,
    ) -> Outcome {
        let who = {
            let auth = self.status.shared().auth();
            if auth.is_enabled() { auth.root() } else { Identity::nobody() }
        };
        let proposal = Proposal::from(request);
        self.proposer.check_pressure_on(&proposal)?;
        self.proposer.propose_in(who, proposal, term).await
    }

    /// Hashes the password of a user that an administrator makes or changes. Hashing costs time:
    /// whoever is surely refused later is refused before it.
    pub async fn hash_password(
        &self,
        caller: &Caller,
        password: String,
    ) -> Result<String, Failure> {
        if self.require_admin(caller).await.is_err() {
            // This member may be behind.
            self.reader.linearizable().await?;
            self.require_admin(caller).await?;
        }
        self.passwords.hash(password).await
    }

    /// Logs a user in: compares the password here, then lets every member know the token. When the
    /// store of users changed in between, the password is compared again: it may be another.
    pub async fn authenticate(
        &self,
        request: AuthenticateRequest,
    ) -> Result<AuthenticateResponse, Failure> {
        {
            let _turn = self.login_turn().await?;
            self.reader.linearizable().await?;
        }
        // No turn is held while a password is compared, which takes long.
        loop {
            let revision = self.compare_password(&request).await?;
            let (mut response, signed_at) = {
                let _turn = self.login_turn().await?;
                self.propose_login(&request.name).await?
            };
            if revision != self.status.shared().auth().revision() {
                tracing::info!("revision when password checked became stale; retrying");
                continue;
            }
            if let Provider::Jwt(jwt) = &self.provider {
                let who = Identity { user: request.name, revision: signed_at };
                response.token = jwt.sign(&who, since_epoch());
            }
            return Ok(response);
        }
    }

    /// Waits until few enough logins are on their way, for as long as a request may take.
    async fn login_turn(&self) -> Result<SemaphorePermit<'_>, Failure> {
        let turn = timeout(self.status.limits().request_timeout, self.logins.acquire()).await;
        turn.map_err(|_| Error::Timeout)?.map_err(|_| Error::Stopped.into())
    }

    /// The auth revision at which a name and a password were found to belong together.
    async fn compare_password(&self, request: &AuthenticateRequest) -> Result<u64, Failure> {
        let (hash, revision) = {
            let auth = self.status.shared().auth();
            if !auth.is_enabled() {
                return Err(Error::AuthNotEnabled.into());
            }
            let user = auth.user(&request.name).ok_or(Error::AuthFailed)?;
            if user.has_no_password() {
                return Err(auth::Error::NO_PASSWORD_USER.into());
            }
            (user.password_hash(), auth.revision())
        };
        let (name, password) = (&request.name, request.password.clone());
        if self.passwords.matches(name, hash, password).await? {
            return Ok(revision);
        }
        tracing::warn!(user = %name, "invalid authentication was requested");
        Err(Error::AuthFailed.into())
    }

    /// Proposes the token of a login; with the answer comes the auth revision at its apply.
    async fn propose_login(&self, name: &str) -> Result<(AuthenticateResponse, u64), Failure> {
        let simple_token = match &self.provider {
            Provider::Simple => random_letters(),
            Provider::Jwt(jwt) if jwt.is_verify_only() => return Err(VERIFY_ONLY),
            Provider::Jwt(_) | Provider::None => String::new(),
        };
        let authenticate = Some(InternalAuthenticateRequest {
            name: name.to_owned(),
            // Never in the log: it was compared here.
            password: String::new(),
            simple_token,
        });
        let request = InternalRaftRequest { authenticate, ..Default::default() };
        match self.proposer.propose(request).await? {
            Response::Authenticate { .. } if matches!(self.provider, Provider::None) => {
                Err(Error::AuthFailed.into())
            }
            Response::Authenticate { response, revision } => Ok((response, revision)),
            other => unreachable!("unexpected response to an Authenticate request: {other:?}"),
        }
    }
}

/// etcd's error for a login at a member that has only a public key.
const VERIFY_ONLY: Failure = Failure::new(
    api::error::Code::Unknown,
    std::borrow::Cow::Borrowed("auth: token signing attempted with verify-only key"),
);

/// Returns a token's fingerprint, which is safe to log.
fn fingerprint(token: &str) -> String {
    let digest = digest::digest(&digest::SHA256, token.as_bytes());
    go_text::hex::encode(&digest.as_ref()[..6])
}

fn random_letters() -> String {
    let mut random = rand::rng();
    let letter = |n: u8| char::from(if n < 26 { b'a' + n } else { b'A' + n - 26 });
    (0..TOKEN_LETTERS).map(|_| letter(random.random_range(0..52))).collect()
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Drops tokens that ended, until the member stops.
pub async fn sweep(status: Arc<MemberStatus>) {
    let mut ticks = tokio::time::interval(SWEEP);
    loop {
        tokio::select! {
            _ = ticks.tick() => status.shared().tokens().sweep(status.clock().now_ms()),
            () = status.progress().wait_stopping() => return,
        }
    }
}

impl From<auth::Error> for Failure {
    fn from(error: auth::Error) -> Failure {
        Failure::new(error.code, error.message.into())
    }
}
