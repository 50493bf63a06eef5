//! The actions of a member that takes part in Raft, and the tasks that run its machine.

use std::{sync::Arc, time::Duration};

use anyhow::Context;
use api::{
    error::Error,
    ids::{MemberId, RaftIndex},
};
use conditions::{Evidence, kinds};
use datadir::{Fence, Repair, Roster};
use member_runtime::{common::fatal, handle::Handle, peers::client::PeerClient};
use repair::{
    life::{self, Founder, Gate, GateEnd, INTERVAL_MS, NO_QUORUM_YET, Reply, Running, Stop, View},
    reports::{MemberReport, Peer, Service, Stage},
    rules::advice::Advice,
};
use tokio::time::timeout;
use vfs::os::check_claim;

use super::{ActionError, Driver, Phase, blocking};
use crate::{
    life_cycle::{advice, local::Local, notes::StandingNote, peers, routes},
    publish,
};

impl Phase for Handle {
    fn client(&self) -> &PeerClient {
        &self.peers
    }
}

/// Returns the stage and the service that a running member reports.
pub(in crate::life_cycle) fn standing(handle: &Handle, local: &Local) -> (Stage, Service) {
    let (stage, service) = *local.standing.lock();
    let progress = handle.progress();
    let has_leader = progress.leader() != MemberId(0) && !progress.lateness().is_leader_silent;
    (stage, life::reported_service(local, stage, service, has_leader))
}

/// The state machine of a running member.
pub(crate) struct Life {
    driver: Driver<Handle>,
    gate: Gate,
}

impl Life {
    /// Must be called before the member responds to peers or probes.
    pub(crate) fn new(handle: &Handle, local: &Local, founder: Option<Founder>) -> Arc<Life> {
        if local.auto {
            match local.dir.read::<StandingNote>() {
                Ok(note) => local.standing.lock().0 = note.unwrap_or_default().0.stage,
                Err(error) => fatal("failed to read the data dir", &format!("{error:#}")),
            }
            handle.monitoring.note(|findings| findings.unready = Some(NO_QUORUM_YET.to_owned()));
            conditions::begin(&kinds::NOT_READY, NO_QUORUM_YET, Evidence::default());
        }
        Arc::new(Life { driver: Driver::running(handle, local), gate: Gate::new(founder) })
    }

    /// Runs the gate until the member stops. Clients are served only after `publish` has returned
    /// true.
    pub(crate) async fn admit_clients(self: Arc<Life>, publish: impl Future<Output = bool>) {
        tokio::select! {
            end = Box::pin(self.gate.run(&self.driver, publish)) => self.obey(end),
            () = self.driver.phase.progress().wait_stopping() => {}
        }
    }

    /// Runs the monitor until the member stops.
    pub(crate) async fn monitor(self: Arc<Life>) {
        let driver = &self.driver;
        tokio::select! {
            stop = life::monitor(driver) => self.stop(stop),
            () = driver.drop_outdated_list(), if driver.local.auto => {}
            () = driver.phase.progress().wait_stopping() => {}
        }
    }

    /// Returns only if the removed member is to shut down.
    pub(crate) async fn removed(&self) {
        self.obey(self.gate.removed(&self.driver).await);
    }

    /// Restarts the member, unless that would run it on files that an operator is still arranging.
    fn stop(&self, stop: Stop) -> ! {
        if let Err(error) = check_claim(self.driver.local.dir.root()) {
            fatal(&format!("failed to restart {}", super::reason(&stop)), &error);
        }
        self.driver.stop(stop)
    }

    fn obey(&self, end: Option<GateEnd<ActionError>>) {
        match end {
            Some(GateEnd::Restart(stop)) => self.stop(stop),
            Some(GateEnd::Exit { what, why }) => {
                fatal(what, &format!("{:#}", self.driver.exit_error(why)))
            }
            None => {}
        }
    }
}

impl Driver<Handle> {
    pub(in crate::life_cycle) fn running(handle: &Handle, local: &Local) -> Driver<Handle> {
        Driver::new(handle.clone(), local.clone(), handle.limits().election_timeout)
    }

    /// Forgets the list of `etcdutl resize` once it is outdated, or its grace period has ended.
    async fn drop_outdated_list(&self) {
        let mut known = Vec::new();
        loop {
            let mut wanted = self.local.wanted.lock().await;
            let voters: Vec<Peer> =
                self.phase.shared().membership().voters().map(Peer::from).collect();
            let is_outdated =
                wanted.received().is_some_and(|list| life::outdates_list(list, &known, &voters));
            if is_outdated || wanted.has_expired(self.began.elapsed()) {
                wanted.forget(&self.local.dir).await;
            }
            drop(wanted);
            known = voters;
            self.tick().await;
        }
    }
}

impl Running for Driver<Handle> {
    async fn tick(&self) {
        executor::next_tick(Duration::from_millis(INTERVAL_MS)).await;
    }

    async fn view(&self) -> View {
        let handle = &self.phase;
        let members = handle.shared().membership().clone();
        let mut connected: Vec<MemberId> = members.members().map(|member| member.id).collect();
        if connected.is_empty() {
            connected.extend(self.local.dir.roster().iter().map(|peer| peer.id));
        }
        connected.retain(|id| handle.status.active_since(*id).is_some());
        let (stage, service) = *self.local.standing.lock();
        let mut has_lost_log = false;
        handle.monitoring.note(|findings| has_lost_log = findings.has_lost_log);
        View {
            cluster: handle.cluster(),
            member: handle.member(),
            policy: handle.monitoring.policy(&members),
            members,
            connected,
            leads: handle.status.leads(),
            has_leader: handle.progress().leader() != MemberId(0),
            stage,
            service,
            is_corrupt: handle.store.corrupt_rows.reason().is_some(),
            has_lost_log,
        }
    }

    async fn report(&self) -> Option<MemberReport> {
        routes::report(&self.phase, &self.local).await.ok()
    }

    /// Meanwhile, it logs what a publication without a leader would.
    async fn await_leader(&self, applied: RaftIndex) -> MemberId {
        let progress = self.phase.progress();
        progress.wait_for_state(|| progress.applied() >= applied).await;

        let limit = self.phase.limits().request_timeout;
        let mut leader = progress.watch_leader();
        while timeout(limit, leader.wait_for(|id| *id != 0)).await.is_err() {
            publish::log_failure(Error::Timeout.message());
        }
        progress.leader()
    }

    async fn confirm_read(&self) -> bool {
        timeout(self.quorum_limit, self.phase.reader.linearizable()).await == Ok(Ok(()))
    }

    async fn hand_over_leadership(&self) {
        self.phase.proposer.hand_over_leadership().await;
    }

    async fn show_stage(&self, stage: Stage) {
        self.local.standing.lock().0 = stage;
    }

    async fn show_service(&self, service: Service) {
        self.local.standing.lock().1 = service;
        if service == Service::Serving {
            self.phase.monitoring.note(|findings| findings.unready = None);
            conditions::retain(&kinds::NOT_READY, |_| false);
            self.phase.progress().set_ready();
        }
    }

    async fn wait_for(&self, advice: &Advice) {
        let reason = advice::text(advice, &self.local);
        conditions::retain(&kinds::NOT_READY, |earlier| earlier == reason);
        if conditions::begin(&kinds::NOT_READY, &reason, Evidence::default()) {
            tracing::info!(reason, "the member serves no clients yet");
        }
        self.phase.monitoring.note(|findings| findings.unready = Some(reason));
    }

    async fn show_repair(&self, state: Option<String>) {
        conditions::set(&kinds::SELF_HEALING, state);
    }

    async fn show_recovery(
        &self,
        expected: Vec<String>,
        twins: Vec<String>,
        unfenced: Vec<String>,
    ) {
        self.phase.monitoring.note(|findings| findings.expected = expected);
        for twin in twins.iter().filter(|twin| conditions::is_new(&kinds::TWIN, twin)) {
            conditions::raise!(ERROR, TWIN, "{twin}");
        }

        conditions::retain(&kinds::UNFENCED, |text| unfenced.iter().any(|it| it == text));
        for text in unfenced.iter().filter(|text| conditions::is_new(&kinds::UNFENCED, text)) {
            conditions::raise!(ERROR, UNFENCED, "{text}");
        }
    }

    async fn show_forks(&self, urls: &[String]) {
        self.phase.observers().metrics.forked_peers.set(urls.len() as i64);
        conditions::retain(&kinds::FORK, |url| urls.iter().any(|it| it == url));
        for url in urls.iter().filter(|url| conditions::is_new(&kinds::FORK, url)) {
            conditions::raise!(
                WARN,
                FORK[url],
                "remote-peer-url" = url,
                "a member with this cluster's ID has another history, so its Raft messages are \
                 dropped; one of the two clusters runs on a copy of the other's data"
            );
        }
    }

    async fn new_caller(&self) {
        self.local.callers.arrival().await;
    }

    async fn note_replies(&self, urls: &[String], replies: &[Reply]) {
        self.local.callers.note_replies(urls, replies);
    }

    async fn fence(&self, url: &str, own: &MemberReport) -> bool {
        peers::fence(&self.phase.peers, url, own).await
    }

    async fn resized(&self) -> Option<Vec<String>> {
        let wanted = self.local.wanted.lock().await;
        wanted.received().map(|list| list.iter().flat_map(|(_, urls)| urls.to_vec()).collect())
    }

    async fn store_roster(&self, members: Vec<Peer>) -> bool {
        let dir = self.local.dir.clone();
        let write = move || match dir.roster() == members {
            true => Ok(()),
            false => dir.write(&Roster(members)),
        };
        let Ok(written) = executor::blocking(write).await else { return false };
        conditions::attempted("store the list of members", written.as_ref().err());
        written.is_ok()
    }

    async fn mail(&self) -> Option<Stop> {
        let dir = self.local.dir.clone();
        let look = move || match dir.is_in_repair() {
            true => Some(Stop::Ordered),
            false => dir.path_of::<Fence>().exists().then_some(Stop::Marked),
        };
        let root = self.local.dir.root().to_owned();
        // The notes in a directory that has replaced the member's own are meant for its successor.
        let own = move || look().filter(|_| check_claim(&root).is_ok());
        executor::blocking(own).await.ok().flatten()
    }

    async fn rehearse(&self) -> Result<(), ActionError> {
        let dir = self.local.dir.clone();
        blocking(move || {
            check_claim(dir.root())?;
            let held = dir.try_hold()?.context("another process has locked the data dir")?;
            held.prepare(Repair::Heal).map(drop)
        })
        .await
    }
}
