//! Checks and hashes passwords on background threads, and caches the results of the checks.
//!
//! Bcrypt is deliberately slow. When thousands of clients reconnect at once, most of them send a
//! password that has been checked before. Results are cached under an HMAC of the user name, the
//! stored hash and the password, keyed with a secret of this process. Because the stored hash is
//! part of the key, an entry becomes obsolete when its password changes, but survives other changes
//! to users and roles.
//!
//! There is at most one thread for every two CPUs, and short requests preempt them.

use std::{collections::HashMap, sync::Arc};

use api::error::{Code, Error};
use auth::password;
use aws_lc_rs::hmac;
use bytes::Bytes;
use executor::{Workers, priority};
use parking_lot::Mutex;
use rand::RngExt;
use tokio::{
    runtime::Handle,
    sync::{Semaphore, watch},
};

use crate::{
    common::{BadInput, RpcError},
    limits::{PASSWORDS_KEPT_MAX, PASSWORDS_WAITING_MAX, PASSWORDS_WAITING_OF_USER_MAX},
};

type Digest = [u8; 32];

pub(super) struct Passwords {
    inner: Arc<Inner>,
    /// `--bcrypt-cost`.
    cost: u32,
    /// Runs each comparison as a task, which all callers with the same password share.
    tasks: Handle,
}

struct Inner {
    secret: hmac::Key,
    /// Limits how many passwords are processed at once.
    turns: Semaphore,
    /// Limits how many passwords may wait.
    queue_slots: Arc<Semaphore>,
    comparisons: Mutex<Comparisons>,
    workers: Workers,
}

/// The running comparisons, and two generations of cached results.
#[derive(Default)]
struct Comparisons {
    pending: HashMap<Digest, watch::Receiver<Option<bool>>>,
    /// The number of running comparisons for each user.
    pending_of: HashMap<String, usize>,
    recent: HashMap<Digest, bool>,
    older: HashMap<Digest, bool>,
}

impl Comparisons {
    fn cached(&mut self, digest: &Digest) -> Option<bool> {
        if let Some(is_match) = self.recent.get(digest) {
            return Some(*is_match);
        }
        let is_match = self.older.remove(digest)?;
        self.cache(*digest, is_match);
        Some(is_match)
    }

    /// Counts a new comparison, or returns false if the user is at its limit. An attack on one
    /// user's password must not block the logins of other users.
    fn enter(&mut self, user: &str) -> bool {
        let count = self.pending_of.entry(user.to_owned()).or_default();
        let fits = *count < PASSWORDS_WAITING_OF_USER_MAX;
        *count += usize::from(fits);
        fits
    }

    fn leave(&mut self, user: &str) {
        let Some(count) = self.pending_of.get_mut(user) else { return };
        *count -= 1;
        if *count == 0 {
            self.pending_of.remove(user);
        }
    }

    fn cache(&mut self, digest: Digest, is_match: bool) {
        if self.recent.len() >= PASSWORDS_KEPT_MAX {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(digest, is_match);
    }
}

impl Passwords {
    /// Processes at most `turns` passwords at once. Call this on the member's runtime.
    pub(super) fn new(cost: u32, turns: usize) -> Passwords {
        let secret: Digest = rand::rng().random();
        let inner = Inner {
            secret: hmac::Key::new(hmac::HMAC_SHA256, &secret),
            turns: Semaphore::new(turns),
            queue_slots: Arc::new(Semaphore::new(PASSWORDS_WAITING_MAX)),
            comparisons: Mutex::default(),
            workers: Workers::new("passwords", turns, priority::set_background),
        };
        Passwords { inner: Arc::new(inner), cost, tasks: Handle::current() }
    }

    /// Returns whether `password` matches `hash`, which is the stored hash of `user`.
    pub(super) async fn matches(
        &self,
        user: &str,
        hash: Bytes,
        password: String,
    ) -> Result<bool, RpcError> {
        let digest = self.inner.digest(user, &hash, &password);
        let mut is_match = {
            let mut comparisons = self.inner.comparisons.lock();
            if let Some(is_match) = comparisons.cached(&digest) {
                return Ok(is_match);
            }
            match comparisons.pending.get(&digest) {
                Some(pending) => pending.clone(),
                None => {
                    let slot = self.inner.queue_slots.clone().try_acquire_owned();
                    let slot = slot.map_err(|_| RpcError::from(Error::TooManyRequests))?;
                    if !comparisons.enter(user) {
                        return Err(Error::TooManyRequests.into());
                    }

                    let user = user.to_owned();
                    let (sender, receiver) = watch::channel(None);
                    comparisons.pending.insert(digest, receiver.clone());
                    // This is a separate task because other callers may wait for it after this one
                    // is gone.
                    let inner = self.inner.clone();
                    self.tasks.spawn(async move {
                        let is_match = inner.compare(hash, password).await;
                        let mut comparisons = inner.comparisons.lock();
                        comparisons.pending.remove(&digest);
                        comparisons.leave(&user);
                        if let Some(is_match) = is_match {
                            comparisons.cache(digest, is_match);
                        }
                        sender.send_replace(is_match);
                        drop(slot);
                    });
                    receiver
                }
            }
        };

        let is_match = is_match.wait_for(Option::is_some).await.map(|is_match| *is_match);
        is_match.ok().flatten().ok_or_else(|| Error::Stopped.into())
    }

    /// Hashes a new password, and encodes the hash for a Raft request.
    pub(super) async fn hash(&self, password: String) -> Result<String, RpcError> {
        if password.len() > password::BYTES_MAX {
            let message = "bcrypt: password length exceeds 72 bytes".into();
            return Err(RpcError::new(Code::Unknown, message).for_input(BadInput::LongPassword));
        }
        let slot = self.inner.queue_slots.try_acquire();
        let _place = slot.map_err(|_| RpcError::from(Error::TooManyRequests))?;
        let cost = self.cost;
        let salt = rand::rng().random();
        let hashing = move || {
            let hash = password::hash(password.as_bytes(), cost, salt);
            password::encode(&hash.expect("the length was checked"))
        };
        self.inner.work(hashing).await.ok_or_else(|| Error::Stopped.into())
    }
}

impl Inner {
    /// Each part is prefixed with its length, so that different triples give different inputs.
    fn digest(&self, user: &str, hash: &[u8], password: &str) -> Digest {
        let mut context = hmac::Context::with_key(&self.secret);
        for part in [user.as_bytes(), hash, password.as_bytes()] {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part);
        }
        context.sign().as_ref().try_into().expect("the digest has 32 bytes")
    }

    async fn compare(&self, hash: Bytes, password: String) -> Option<bool> {
        self.work(move || password::matches(password.as_bytes(), &hash)).await
    }

    /// Runs `work` on a background thread. Returns `None` if the member stops.
    async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let _turn = self.turns.acquire().await.ok()?;
        self.workers.run(work).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(password: &str) -> Bytes {
        password::hash(password.as_bytes(), 4, [7; 16]).unwrap().into()
    }

    #[tokio::test]
    async fn a_password_is_compared_once() {
        let passwords = Passwords::new(4, 1);
        let stored = hash("secret");
        let ask = |password: &str| passwords.matches("alice", stored.clone(), password.to_owned());
        assert!(ask("secret").await.unwrap());
        assert!(!ask("wrong").await.unwrap());
        // No further comparison can run, but cached results are still returned.
        passwords.inner.turns.close();
        assert!(ask("secret").await.unwrap());
        assert!(!ask("wrong").await.unwrap());
        assert!(ask("another").await.is_err());
    }

    #[tokio::test]
    async fn a_cached_comparison_ends_when_the_stored_hash_changes() {
        let passwords = Passwords::new(4, 1);
        assert!(passwords.matches("alice", hash("secret"), "secret".into()).await.unwrap());
        passwords.inner.turns.close();
        let changed = passwords.matches("alice", hash("other"), "secret".into()).await;
        assert!(changed.is_err(), "it would have to be compared");
        let of_another = passwords.matches("bob", hash("secret"), "secret".into()).await;
        assert!(of_another.is_err());
    }

    #[tokio::test]
    async fn guesses_at_one_user_do_not_keep_others_waiting() {
        let passwords = Arc::new(Passwords::new(4, 1));
        let turn = passwords.inner.turns.acquire().await.unwrap();
        let stored = hash("secret");
        let mut guesses = tokio::task::JoinSet::new();
        for guess in 0..=PASSWORDS_WAITING_OF_USER_MAX {
            let passwords = passwords.clone();
            let stored = stored.clone();
            let guess = async move { passwords.matches("alice", stored, guess.to_string()).await };
            guesses.spawn(guess);
        }
        let refused = guesses.join_next().await.unwrap().unwrap().unwrap_err();
        assert_eq!(refused.message(), Error::TooManyRequests.message());
        let others = passwords.clone();
        let theirs = stored.clone();
        let bob = tokio::spawn(async move { others.matches("bob", theirs, "secret".into()).await });
        drop(turn);
        assert!(bob.await.unwrap().unwrap());
        while let Some(guess) = guesses.join_next().await {
            assert!(!guess.unwrap().unwrap());
        }
        assert!(passwords.inner.comparisons.lock().pending_of.is_empty());
    }

    #[tokio::test]
    async fn concurrent_logins_share_one_comparison() {
        let passwords = Arc::new(Passwords::new(4, 1));
        let turn = passwords.inner.turns.acquire().await.unwrap();
        let waiting: Vec<_> = (0..100)
            .map(|_| {
                let passwords = passwords.clone();
                let stored = hash("secret");
                tokio::spawn(
                    async move { passwords.matches("a", stored, "secret".to_owned()).await },
                )
            })
            .collect();
        while passwords.inner.comparisons.lock().pending.is_empty() {
            tokio::task::yield_now().await;
        }
        assert_eq!(passwords.inner.queue_slots.available_permits(), PASSWORDS_WAITING_MAX - 1);
        waiting[0].abort();
        drop(turn);
        for waiting in waiting.into_iter().skip(1) {
            assert!(waiting.await.unwrap().unwrap());
        }
        assert!(passwords.inner.comparisons.lock().pending.is_empty());
    }

    #[tokio::test]
    async fn new_passwords_are_hashed() {
        let passwords = Passwords::new(4, 1);
        let one = passwords.hash("secret".into()).await.unwrap();
        assert_ne!(one, passwords.hash("secret".into()).await.unwrap(), "salted");
        let long = passwords.hash("p".repeat(73)).await.unwrap_err();
        assert_eq!(long.message(), "bcrypt: password length exceeds 72 bytes");
        assert_eq!(BadInput::of(&tonic::Status::from(long)), Some(BadInput::LongPassword));
    }

    #[tokio::test]
    async fn the_threads_that_compare_are_not_niced() {
        let there = Passwords::new(4, 1).inner.workers.run(priority::niceness).await;
        assert_eq!(there, Some(priority::niceness()));
    }

    #[test]
    fn the_cache_is_bounded() {
        let mut comparisons = Comparisons::default();
        let digest = |n: usize| {
            let mut digest = [0; 32];
            digest[..8].copy_from_slice(&n.to_be_bytes());
            digest
        };
        for n in 0..3 * PASSWORDS_KEPT_MAX {
            comparisons.cache(digest(n), true);
            assert_eq!(comparisons.cached(&digest(0)), Some(true), "asked for all the time");
        }
        assert!(comparisons.recent.len() + comparisons.older.len() <= 2 * PASSWORDS_KEPT_MAX);
        assert_eq!(comparisons.cached(&digest(1)), None);
    }
}
