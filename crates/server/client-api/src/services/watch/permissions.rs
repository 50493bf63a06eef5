//! Ends the watchers of a client that has lost its access (`--watch-requires-permission`).
//!
//! The check uses the user's name, because a watcher outlives the expiry of its token. It runs
//! before the first delivery after a change to users or roles, so nothing that is written later
//! reaches the client. All other deliveries only compare two numbers.
//!
//! A watcher whose user may no longer read its range is cancelled. If the client may still have
//! access with other credentials, its stream is closed with Unavailable instead. Clients then log
//! in and resume their watchers.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use api::{
    error::{Code, Error},
    range::KeyRange,
};
use auth::{AuthStore, Identity, User};
use bytes::Bytes;
use member_runtime::{auth::Caller, common::RpcError, handle::Handle};
use parking_lot::Mutex;
use watch::request::Action;

/// The watchers of one stream, which its task and its responses share. It stays empty without the
/// flag.
pub(super) struct Permissions {
    member: Handle,
    /// The user that the client's certificate identifies, if the stream has no token.
    certified: Option<Arc<str>>,
    /// The count of auth changes at which all watchers were last found to be permitted.
    checked: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// `None` if all watchers were created while authentication was disabled.
    user: Option<String>,
    /// The hash of the password with which the user has logged in.
    password: Option<Bytes>,
    watchers: HashMap<i64, KeyRange>,
    /// The watchers that get nothing more, until their client has been told. Each has whether its
    /// cancellation has begun.
    lost: HashMap<i64, bool>,
    /// The count of auth changes at the last check.
    checked: u64,
    /// Why the client must log in again.
    outdated: Option<Error>,
}

impl Permissions {
    pub(super) fn new(member: &Handle, caller: &Caller) -> Permissions {
        Permissions {
            member: member.clone(),
            certified: member.auth.certified_user(caller),
            checked: AtomicU64::new(member.shared().auth_changes()),
            state: Mutex::default(),
        }
    }

    /// Tracks the creation of a watcher, or its cancellation. `user` was identified and permitted
    /// when the count of auth changes was at least `since`.
    pub(super) fn follow(&self, action: &Action, user: &str, since: u64) {
        match action {
            Action::Create { watch_id, spec } if self.member.auth.ends_watches => {
                let mut state = self.state.lock();
                if state.user.is_none() && !user.is_empty() {
                    let auth = self.member.shared().auth();
                    let record = auth.user(user).filter(|_| self.certified.is_none());
                    state.password = record.map(User::password_hash);
                    state.user = Some(user.to_owned());
                }
                state.watchers.insert(*watch_id, spec.range.clone());
                state.checked = state.checked.min(since);
                self.checked.fetch_min(since, Ordering::Release);
            }
            Action::Cancel { watch_id } => {
                // The queue may still hold deliveries for the watcher.
                let mut state = self.state.lock();
                self.check(&mut state);
                state.watchers.remove(watch_id);
                state.lost.entry(*watch_id).and_modify(|has_begun| *has_begun = true);
            }
            _ => {}
        }
    }

    /// Returns whether a delivery may be sent. The progress of the whole stream may not while a
    /// watcher's events are withheld, because its client could resume after them.
    pub(super) fn allows(&self, watch_id: i64) -> bool {
        if self.is_checked() {
            return true;
        }
        let mut state = self.state.lock();
        self.check(&mut state);
        let is_unaffected = state.lost.is_empty()
            || state.watchers.contains_key(&watch_id) && !state.lost.contains_key(&watch_id);
        state.outdated.is_none() && is_unaffected
    }

    /// Notes that the response that cancels a watcher is being sent, after all its deliveries.
    pub(super) fn cancelled(&self, watch_id: i64) {
        self.state.lock().lost.remove(&watch_id);
    }

    /// Returns the watchers that must be cancelled now, or the error that closes the stream.
    pub(super) fn take_lost(&self) -> Result<Vec<i64>, RpcError> {
        if self.is_checked() {
            return Ok(Vec::new());
        }
        let mut state = self.state.lock();
        self.check(&mut state);
        if let Some(error) = state.outdated {
            return Err(RpcError::from(error).with_code(Code::Unavailable));
        }

        let is_new = |has_begun: &mut bool| !std::mem::replace(has_begun, true);
        Ok(state.lost.iter_mut().filter_map(|(id, it)| is_new(it).then_some(*id)).collect())
    }

    fn is_checked(&self) -> bool {
        self.checked.load(Ordering::Acquire) == self.member.shared().auth_changes()
    }

    fn check(&self, state: &mut State) {
        let changes = self.member.shared().auth_changes();
        if std::mem::replace(&mut state.checked, changes) != changes && !state.watchers.is_empty() {
            let auth = self.member.shared().auth();
            if auth.is_enabled() {
                state.check(&auth, self.certified.as_deref());
            }
        }
        if state.lost.is_empty() && state.outdated.is_none() {
            self.checked.store(changes, Ordering::Release);
        }
    }
}

impl State {
    fn check(&mut self, auth: &AuthStore, certified: Option<&str>) {
        let user = self.user.as_deref().or(certified).unwrap_or_default().to_owned();
        let who = Identity { user, revision: auth.revision() };
        let mut denied =
            self.watchers.iter().filter(|(_, range)| auth.check_read(&who, range).is_err());

        let password = auth.user(&who.user).map(User::password_hash);
        if self.password.is_some() && password.is_some() && password != self.password {
            self.outdated = Some(Error::InvalidAuthToken);
        } else if self.user.is_some() {
            for (watch_id, _) in denied {
                self.lost.entry(*watch_id).or_default();
            }
        } else if denied.next().is_some() {
            self.outdated = Some(Error::UserEmpty);
        }
    }
}
