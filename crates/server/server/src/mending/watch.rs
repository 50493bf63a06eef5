//! The watch of a running member: for an order to recover, for a cluster that has taken the place of its
//! own, and for its turn to heal.

use std::{os::unix::process::CommandExt, process::Command, time::Duration};

use datadir::{DataDir, Roster, Superseded};
use futures_util::future::join_all;
use member_runtime::{fatal::fatal, handle::Handle};
use repair::{
    healing::{self, Answer, Request},
    standing::Peer,
};
use tokio::time::{Instant, sleep};

use super::{
    ask::{self, Reply},
    start::{data_dir, refusal, tell_once},
};
use crate::settings::Settings;

/// The pause between two looks. A look at a sound, connected member sends nothing.
const LOOK: Duration = Duration::from_secs(1);
/// The pause before a damaged leader hands over again: its successor may be damaged too.
const HAND_OVER_PAUSE: Duration = Duration::from_secs(30);

/// The watch over one member.
#[derive(Clone)]
pub(crate) struct Warden {
    handle: Handle,
    dir: DataDir,
    heals: bool,
}

impl Warden {
    pub(crate) fn new(handle: &Handle, settings: &Settings) -> Warden {
        Warden {
            handle: handle.clone(),
            dir: data_dir(settings),
            heals: settings.config.self_heal(),
        }
    }

    /// Watches until the member stops.
    pub(crate) async fn run(self) {
        let look_around = async {
            loop {
                sleep(LOOK).await;
                self.end_if_superseded().await;
            }
        };
        tokio::select! {
            () = look_around => {}
            () = self.keep_notes() => {}
            () = self.seek_healing(), if self.heals => {}
            () = self.handle.progress().wait_stopping() => {}
        }
    }

    /// Runs `publish`, after which clients are served, once the peers had their say: old members that come
    /// back together have a quorum among themselves.
    pub(crate) async fn admit(self, publish: impl Future<Output = ()>) {
        self.end_if_superseded().await;
        publish.await;
    }

    /// Goes on with a healing whose removal took effect after the member had given up waiting for it.
    pub(crate) fn removed(&self) {
        let handle = &self.handle;
        if self.heals && handle.store().damaged().reason().is_some() {
            let has_heir =
                healing::replacement(&handle.shared().membership(), handle.member()).is_some();
            if has_heir {
                restart("to replace the corrupt member");
            }
            // Its heir may have been added while it was down. Supervisors restart only what has failed.
            fatal(
                "the corrupt member was removed from the cluster",
                &"start it again to continue self-healing",
            );
        }
    }

    fn members(&self) -> Vec<Peer> {
        self.handle.shared().membership().members().map(Peer::from).collect()
    }

    /// Asks the members that are not connected whether they have become another cluster.
    async fn end_if_superseded(&self) {
        let (handle, dir) = (&self.handle, self.dir.clone());
        // `etcdutl recover` also marks members that run.
        if let Ok(Ok(Some(mark))) = executor::blocking(move || dir.read::<Superseded>()).await {
            fatal(
                "the member belongs to a cluster that has been replaced",
                &refusal(&self.dir, &mark),
            );
        }
        let mut away = self.members();
        if away.is_empty() {
            away = self.dir.roster();
        }
        away.retain(|peer| {
            peer.id != handle.member().0
                && handle.status().active_since(api::ids::MemberId(peer.id)).is_none()
        });
        let asked: Vec<_> =
            away.iter().map(|peer| ask::standing(handle.peers(), &peer.urls)).collect();
        for reply in join_all(asked).await {
            if let Reply::Told(other) = reply
                && other.supersedes(handle.cluster().0)
            {
                let mark = Superseded::of(&other);
                if let Err(error) = self.dir.write(&mark) {
                    tracing::warn!(error = %format!("{error:#}"), "failed to mark the data dir as superseded");
                }
                fatal(
                    "the member belongs to a cluster that has been replaced",
                    &refusal(&self.dir, &mark),
                );
            }
        }
    }

    /// Keeps the roster up to date, and looks for an order.
    async fn keep_notes(&self) {
        let mut written = Vec::new();
        loop {
            let members = self.members();
            if members != written && self.write_roster(members.clone()).await {
                written = members;
            }
            sleep(LOOK).await;
            let dir = self.dir.clone();
            if executor::blocking(move || dir.is_in_repair()).await.unwrap_or(false) {
                restart("to recover the cluster, as requested by `etcdutl recover`");
            }
        }
    }

    /// Returns whether the file has these members now. A failing disk is reported by the log and the store.
    async fn write_roster(&self, members: Vec<Peer>) -> bool {
        let (dir, own) = (self.dir.clone(), self.handle.member().0);
        let is_listed = members.iter().any(|peer| peer.id == own);
        let write = move || dir.roster() == members || dir.write(&Roster(members)).is_ok();
        is_listed && executor::blocking(write).await.unwrap_or(false)
    }

    /// Asks for the turn to heal while the member is damaged, and for its vote while it is an heir.
    async fn seek_healing(&self) {
        let (handle, mut told) = (&self.handle, String::new());
        let mut handed: Option<Instant> = None;
        loop {
            sleep(LOOK).await;
            let is_damaged = handle.store().damaged().reason().is_some();
            let old = match is_damaged {
                true => Some(handle.member()),
                false => healing::awaited_vote(&handle.shared().membership(), handle.member()),
            };
            let Some(old) = old else { continue };
            let (mut urls, mut others) = (Vec::new(), Vec::new());
            for peer in self.members() {
                if peer.id == handle.member().0 { &mut urls } else { &mut others }
                    .extend(peer.urls);
            }
            let is_due = handed.is_none_or(|at| at.elapsed() > HAND_OVER_PAUSE);
            if is_damaged && is_due && handle.status().leads() && !others.is_empty() {
                handle.proposer().hand_over_leadership().await;
                handed = Some(Instant::now());
            }
            let request =
                Request { cluster: handle.cluster().0, member: old.0, urls, dry_run: is_damaged };
            match ask::heal(handle.peers(), &others, &request).await {
                Answer::Wait(why) => tell_once(&mut told, why),
                Answer::GoOn | Answer::Join { .. } if is_damaged => {
                    restart("to replace the corrupt member")
                }
                _ => {}
            }
        }
    }
}

/// The environment variable by which [`restart`] tells the new program that no operator started it.
const RESTARTED: &str = "OXETCD_RESTARTED";

/// Whether this program was started by [`restart`].
pub(crate) fn has_restarted() -> bool {
    std::env::var_os(RESTARTED).is_some()
}

/// Executes the program again in this process. For the data that is a crash, which loses nothing; a
/// graceful stop would tell systemd that the service is exiting.
fn restart(why: &str) -> ! {
    tracing::warn!("restarting {why}");
    logging::written();
    diagnostics::profile::stop_before_exec();
    // LMDB leaves its file open across `exec`, which would keep its space after it is deleted. Kernels
    // before 5.11 refuse the call, and do keep it.
    // SAFETY: the call takes plain numbers, and closes nothing before the program is replaced.
    unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, libc::CLOSE_RANGE_CLOEXEC) };
    // The link also leads to a program that an upgrade has deleted, but would name the process "exe".
    let program = std::env::current_exe().ok().filter(|program| program.exists());
    let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
    let mut args = std::env::args_os();
    let error = command.arg0(args.next().unwrap_or_default()).args(args).env(RESTARTED, "1").exec();
    fatal("failed to restart; start the member again to continue", &error)
}
