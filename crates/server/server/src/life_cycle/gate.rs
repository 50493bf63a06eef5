//! Lets clients in. With `--auto-membership`, it first waits until the cluster has formed, and it
//! stops a member that was removed or finds an unrelated cluster (`repair::founding`).

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use api::ids::MemberId;
use datadir::Note;
use member_runtime::{common::fatal, handle::Handle};
use repair::{
    founding::{self, Caller, Hold, Review, Service, Stage},
    member_report::Peer,
    outdated::is_sole_voter,
};
use tokio::time::sleep;

use super::{
    fenced,
    listed::{Standing, is_connected, survey},
    local::Local,
    outdated,
    replace::PAUSE,
    restart::restart,
    routes::report,
};

/// The pause between two reviews. A member that is connected to all listed ones sends nothing.
const INTERVAL: Duration = Duration::from_secs(1);

/// Returns the stage and the service that a running member reports. Without the flag, it must not
/// stop a cluster whose list still has its address.
pub(super) fn standing(handle: &Handle, local: &Local) -> (Stage, Service) {
    let (stage, service) = *local.standing.lock();
    let is_able = local.auto && stage == Stage::Formed && handle.progress().leader() != MemberId(0);
    (stage, if is_able { service } else { Service::None })
}

#[derive(Clone)]
pub(crate) struct Gate {
    handle: Handle,
    local: Local,
    /// A learner may be removed only to make room for another, so it applies again by itself.
    has_voted: Arc<AtomicBool>,
}

impl Gate {
    /// Must be called before the member responds to peers or probes.
    pub(crate) fn new(handle: &Handle, local: &Local) -> Gate {
        let gate = Gate { handle: handle.clone(), local: local.clone(), has_voted: Arc::default() };
        if local.auto {
            match local.dir.read::<Standing>() {
                Ok(note) => local.standing.lock().0 = note.unwrap_or_default().stage,
                Err(error) => fatal("failed to read the data dir", &format!("{error:#}")),
            }
            gate.wait_for("the member has not reached a quorum of its cluster yet".to_owned());
        }
        gate
    }

    /// Runs until the member stops. Clients are served only after `publish` has returned true.
    pub(crate) async fn run(self, publish: impl Future<Output = bool>) {
        let steps = async {
            let is_published = tokio::select! {
                is_published = publish => is_published,
                never = self.watch() => match never {},
            };
            if !is_published {
                return;
            }
            self.listen_if_alone().await;
            self.local.standing.lock().1 = Service::Imminent;
            while self.local.auto && !self.review().await {
                sleep(PAUSE).await;
            }
            self.local.standing.lock().1 = Service::Serving;
            self.handle.monitoring.note(|findings| findings.unready = None);
            self.handle.progress().set_ready();
            match self.watch().await {}
        };
        tokio::select! {
            () = steps => {}
            () = self.handle.progress().wait_stopping() => {}
        }
    }

    /// Makes a removed member wait for its next admission instead of exiting.
    pub(crate) fn removed(&self) {
        if self.local.auto {
            self.leave(founding::removal(self.stage()));
        }
    }

    fn stage(&self) -> Stage {
        self.local.standing.lock().0
    }

    /// A sole voter has needed nobody to get this far, and its list may lack the rest of its
    /// cluster.
    async fn listen_if_alone(&self) {
        let Gate { handle, local, .. } = self;
        if local.auto && is_sole_voter(&handle.shared().membership(), handle.member()) {
            local.callers.listen().await;
            outdated::check(handle, local).await;
        }
    }

    async fn watch(&self) -> Infallible {
        if !self.local.auto {
            return std::future::pending().await;
        }
        loop {
            executor::next_tick(INTERVAL).await;
            self.review().await;
        }
    }

    /// Asks the listed members and the callers, and acts on their reports. Returns whether the
    /// member may serve.
    async fn review(&self) -> bool {
        let Gate { handle, local, has_voted } = self;
        let votes = handle.shared().membership().voters().any(|it| it.id == handle.member());
        has_voted.fetch_or(votes, Ordering::Relaxed);
        let (is_formed, mut peers) = (self.stage() == Stage::Formed, local.other_listed());
        if is_formed {
            self.explain_short_list();
        }
        let mut callers = local.callers.recent();
        callers.retain(|it| it.cluster != handle.cluster().0 && !it.is_in(&local.list));
        if is_formed && callers.is_empty() && peers.iter().all(|it| is_connected(handle, it)) {
            return true;
        }
        // Until it serves, it must learn from the connected members whether its cluster does.
        peers.retain(|peer| !(handle.progress().is_ready() && is_connected(handle, peer)));
        let Ok(own) = report(handle, local).await else { return false };
        let callers = callers.iter().map(Caller::peer).collect();
        let ((others, _), (callers, _)) =
            tokio::join!(survey(&handle.peers, peers), survey(&handle.peers, callers));
        let roster = if own.own().is_none() { local.dir.roster() } else { Vec::new() };
        match founding::review(&own, &local.name, &roster, &others, &callers) {
            Review::Serve => return own.service != Service::None,
            Review::Wait(why) => self.wait_for(why),
            Review::Advance(stage) => {
                self.store(&Standing::at(stage));
                local.standing.lock().0 = stage;
            }
            // Healing has removed it, and the monitor continues that.
            Review::Leave(Hold::Removed) if handle.store.corrupt_rows.reason().is_some() => {}
            // Entries that have arrived during the survey may be writes of clients.
            Review::Leave(Hold::Abandoned)
                if !report(handle, local).await.is_ok_and(|now| now.last == own.last) => {}
            Review::Leave(hold) => self.leave(hold),
            Review::Fence(mark) => {
                tracing::error!("{}", fenced::cause(&own, &mark));
                self.store(&mark);
                restart("because the member has been fenced")
            }
        }
        false
    }

    /// Names the unlisted voters that a starting member lacks for a quorum.
    fn explain_short_list(&self) {
        let Gate { handle, local, .. } = self;
        if local.standing.lock().1 != Service::None || handle.progress().leader() != MemberId(0) {
            return;
        }
        let mut absent: Vec<Peer> = handle.shared().membership().voters().map(Peer::from).collect();
        absent.retain(|voter| {
            voter.id != handle.member().0
                && !local.list.iter().any(|listed| listed.is_at(&voter.urls))
                && !is_connected(handle, voter)
        });
        if !absent.is_empty() {
            self.wait_for(format!(
                "the member has no quorum, and its cluster has voters that --initial-cluster lacks \
                 ({}): start them with the former list, and shrink with `etcdutl resize`; if their \
                 data is lost, run `etcdutl recover`",
                Vec::from_iter(absent.iter().map(Peer::label)).join(", ")
            ));
        }
    }

    fn wait_for(&self, reason: String) {
        self.handle.monitoring.note(|findings| {
            if findings.unready.as_ref().is_some_and(|earlier| *earlier != reason) {
                tracing::info!(reason, "the member serves no clients yet");
            }
            findings.unready = Some(reason);
        });
    }

    fn store(&self, note: &impl Note) {
        if let Err(error) = self.local.dir.write(note) {
            fatal("failed to write to the data dir", &format!("{error:#}"));
        }
    }

    fn leave(&self, hold: Hold) -> ! {
        let why = match &hold {
            Hold::Abandoned => "as an empty member, because its cluster cannot continue".to_owned(),
            Hold::Removed => "because the member has been removed from the cluster".to_owned(),
            Hold::Rival(name) => format!("because {name} serves an unrelated cluster"),
        };
        let had_served =
            self.handle.progress().is_ready() && self.has_voted.load(Ordering::Relaxed);
        self.store(&Standing { stage: self.stage(), hold: Some(hold), had_served });
        restart(&why)
    }
}
