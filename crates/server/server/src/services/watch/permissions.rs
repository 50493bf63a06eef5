//! Watchers that end when their user loses the right to what they watch (`--watch-needs-right`).
//! Without the flag they go on, as in etcd.

use std::{collections::HashMap, future::pending, time::Duration};

use api::{error::Error, range::KeyRange};
use auth::Identity;
use member_runtime::handle::Handle;
use tokio::time::{Interval, interval};
use watch::request::Action;

use super::known;

/// How often a stream looks whether users or roles have changed.
const LOOK: Duration = Duration::from_millis(500);

/// The watchers of one stream, each with the user who asked for it. There are none without the flag.
pub(super) struct Permissions {
    watchers: HashMap<i64, (String, KeyRange)>,
    /// Whether authentication was on, and the auth revision, when they were judged last.
    judged: (bool, u64),
    looks: Option<Interval>,
}

impl Permissions {
    pub(super) fn new(member: &Handle) -> Permissions {
        let looks = member.auth().ends_watches().then(|| interval(LOOK));
        Permissions { watchers: HashMap::new(), judged: (false, 0), looks }
    }

    /// Learns of a watcher that `user` made, or that ended.
    pub(super) fn follow(&mut self, action: &Action, user: &str) {
        match action {
            Action::Create { watch_id, spec } if self.looks.is_some() => {
                self.watchers.insert(*watch_id, (user.to_owned(), spec.range.clone()));
            }
            Action::Cancel { watch_id } => drop(self.watchers.remove(watch_id)),
            _ => {}
        }
    }

    /// Waits until there are watchers whose users may no longer have them; each with the reason. May be
    /// dropped and called again.
    pub(super) async fn lost(&mut self, member: &Handle) -> Vec<(i64, Error)> {
        let Some(looks) = &mut self.looks else { return pending().await };
        loop {
            looks.tick().await;
            let auth = member.status().shared().auth();
            let now = (auth.is_enabled(), auth.revision());
            if std::mem::replace(&mut self.judged, now) == now {
                continue;
            }
            // By name: a token may have ended while its watch goes on.
            let judged = self.watchers.iter().filter_map(|(watch_id, (user, range))| {
                let revision = if user.is_empty() { 0 } else { now.1 };
                let who = Identity { user: user.clone(), revision };
                let refusal = auth.check_read(&who, range).err()?;
                Some((*watch_id, known(refusal.into())))
            });
            let lost: Vec<_> = judged.collect();
            if !lost.is_empty() {
                return lost;
            }
        }
    }
}
