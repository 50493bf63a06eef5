//! Cancels watchers whose user has lost the permission to read their range (`--watch-needs-right`).
//! Without the flag they continue, as in etcd.

use std::{collections::HashMap, future::pending, time::Duration};

use api::{error::Error, range::KeyRange};
use auth::Identity;
use member_runtime::handle::Handle;
use tokio::time::{Interval, interval};
use watch::request::Action;

use super::refusal_error;

/// The interval at which a stream checks whether users or roles have changed.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The watchers of one stream, each with the user who created it. It stays empty without the flag.
pub(super) struct Permissions {
    watchers: HashMap<i64, (String, KeyRange)>,
    /// Whether authentication was enabled, and the auth revision, at the last check.
    checked: (bool, u64),
    timer: Option<Interval>,
}

impl Permissions {
    pub(super) fn new(member: &Handle) -> Permissions {
        let timer = member.auth.ends_watches.then(|| interval(CHECK_INTERVAL));
        Permissions { watchers: HashMap::new(), checked: (false, 0), timer }
    }

    /// Tracks the creation of a watcher by `user`, or its cancellation.
    pub(super) fn follow(&mut self, action: &Action, user: &str) {
        match action {
            Action::Create { watch_id, spec } if self.timer.is_some() => {
                self.watchers.insert(*watch_id, (user.to_owned(), spec.range.clone()));
            }
            Action::Cancel { watch_id } => drop(self.watchers.remove(watch_id)),
            _ => {}
        }
    }

    /// Waits until some watchers have lost their permission, and returns them with their errors.
    /// This is cancel safe.
    pub(super) async fn lost(&mut self, member: &Handle) -> Vec<(i64, Error)> {
        let Some(timer) = &mut self.timer else { return pending().await };
        loop {
            timer.tick().await;
            let auth = member.status.shared.auth();
            let now = (auth.is_enabled(), auth.revision());
            if std::mem::replace(&mut self.checked, now) == now {
                continue;
            }
            // The check uses the user's name, because a watcher outlives the expiry of its token.
            let checked = self.watchers.iter().filter_map(|(watch_id, (user, range))| {
                let revision = if user.is_empty() { 0 } else { now.1 };
                let who = Identity { user: user.clone(), revision };
                let refusal = auth.check_read(&who, range).err()?;
                Some((*watch_id, refusal_error(refusal.into())))
            });
            let lost: Vec<_> = checked.collect();
            if !lost.is_empty() {
                return lost;
            }
        }
    }
}
