//! The operator's commands. Each waits for its result, and fails the run if that does not come.

use ::repair::{
    reports::Peer,
    rules::plan::{self, PlanOptions},
};
use api::{
    ids::MemberId,
    raftpb::{ConfChange, ConfChangeType},
};
use member_core::autopilot;
use membership::{Member, Membership};
use raft_node::Input;
use rand::RngExt;

use super::{Fleet, HOSTS, History, Mode};
use crate::{
    cluster::{
        disk::Disk,
        world::{driver::Site, server::Volume},
    },
    tally,
    verdict::{Check, RunError, fail},
};

/// The rounds for which the operator waits for the result of one step.
const PATIENCE_ROUNDS: u64 = 900;

impl Fleet {
    pub(super) fn wait(&mut self, rounds: u64) -> Result<(), RunError> {
        (0..rounds).try_for_each(|_| self.step())
    }

    pub(super) fn wait_up_to(&mut self, rounds: u64) -> Result<(), RunError> {
        let rounds = self.rng.random_range(0..=rounds);
        self.wait(rounds)
    }

    /// Makes an attempt in each round, until one reports that `goal` is reached.
    fn repeat(
        &mut self,
        check: Check,
        goal: &str,
        attempt: impl Fn(&mut Fleet) -> Result<bool, RunError>,
    ) -> Result<(), RunError> {
        tally::ran(check);
        for _ in 0..PATIENCE_ROUNDS {
            if attempt(self)? {
                return Ok(());
            }
            self.step()?;
        }
        fail(check, format!("the operator waits in vain until {goal}"))
    }

    pub(super) fn wait_until(
        &mut self,
        check: Check,
        goal: &str,
        is_reached: impl Fn(&Fleet) -> bool,
    ) -> Result<(), RunError> {
        self.repeat(check, goal, |fleet| Ok(is_reached(fleet)))
    }

    /// Waits until each of these hosts is a voter, and has acknowledged a new write.
    pub(super) fn await_writes(&mut self, check: Check, hosts: &[usize]) -> Result<(), RunError> {
        let began = self.round;
        self.wait_until(check, &format!("the hosts {hosts:?} serve"), |fleet| {
            hosts.iter().map(|at| &fleet.hosts[*at]).all(|host| {
                host.written > began && host.server.voters().contains(&host.server.ids().1)
            })
        })
    }

    /// Starts a host with the `listed` ones in `--initial-cluster`.
    pub(super) fn start(&mut self, at: usize, listed: &[usize]) {
        self.note("hosts are started", (at, listed));
        self.hosts[at].list = listed.iter().map(|it| self.hosts[*it].peer.clone()).collect();
        self.hosts[at].starts = Some(self.round);
    }

    /// Cuts a host's power.
    pub(super) fn stop(&mut self, at: usize) {
        self.note("hosts are stopped", at);
        self.hosts[at].server.stop(Some(self.rng.random()));
        self.hosts[at].starts = None;
        self.packets.retain(|(from, _)| *from != at);
    }

    pub(super) fn restart(&mut self, at: usize) {
        self.stop(at);
        self.hosts[at].starts = Some(self.round);
    }

    /// Stops a host, and gives it another volume.
    pub(super) fn install(&mut self, at: usize, volume: Option<Volume>, history: History) {
        self.stop(at);
        let host = &mut self.hosts[at];
        host.server.volume = volume;
        host.history = history;
        host.cause = None;
    }

    fn member_at(&self, at: usize, id: u64) -> Member {
        Member { id: MemberId(id), ..Member::from(&self.hosts[at].peer) }
    }

    /// Returns the volume that the flags create. As in etcd, equal flags give equal IDs.
    pub(super) fn first_volume(&self, at: usize, founders: &[usize], token: &str) -> Volume {
        let id = |at: usize| membership::member_id(&self.hosts[at].peer.urls, token, None);
        let context = |at| membership::member_to_json(&self.member_at(at, id(at).0)).into();
        Volume {
            cluster: membership::cluster_id(founders.iter().map(|at| id(*at))).0,
            member: id(at).0,
            founders: founders.iter().map(|at| (id(*at), context(*at))).collect(),
            disk: Some(Disk::in_memory()),
            ..Volume::default()
        }
    }

    pub(super) fn found(&mut self, hosts: &[usize]) -> Result<(), RunError> {
        for &at in hosts {
            if self.mode != Mode::Automatic {
                self.hosts[at].server.volume = Some(self.first_volume(at, hosts, ""));
            }
            self.start(at, hosts);
        }
        self.await_writes(Check::ProcedureEnds, hosts)
    }

    /// Adds the other hosts to the cluster of the first, one at a time and on empty volumes.
    pub(super) fn grow(&mut self, hosts: &[usize]) -> Result<(), RunError> {
        (1..hosts.len()).try_for_each(|last| self.add(&hosts[..=last]))
    }

    /// Adds the last host to the cluster of the others.
    pub(super) fn add(&mut self, hosts: &[usize]) -> Result<(), RunError> {
        let new = hosts[hosts.len() - 1];
        self.install(new, None, self.hosts[hosts[0]].history);
        match self.mode {
            Mode::Automatic => self.start(new, hosts),
            Mode::Default | Mode::SelfHeal => self.add_member(new, hosts)?,
        }
        self.await_writes(Check::ProcedureEnds, &[new])
    }

    pub(super) fn move_leader(&mut self, to: usize) -> Result<(), RunError> {
        let transferee = MemberId(self.server(to).ids().1);
        self.repeat(Check::ProcedureEnds, "the leadership moves", |fleet| {
            match (0..HOSTS).find(|at| fleet.can_decide(*at)) {
                Some(leader) if leader == to => Ok(true),
                Some(leader) => {
                    fleet.feed(leader, Input::TransferLeader(transferee)).map(|()| false)
                }
                None => Ok(false),
            }
        })
    }

    /// Runs `etcdctl member add`, starts the member, and promotes it if it is a learner.
    fn add_member(&mut self, new: usize, hosts: &[usize]) -> Result<(), RunError> {
        let id = self.id();
        let is_learner = self.rng.random();
        let member = Member { name: String::new(), is_learner, ..self.member_at(new, id) };
        self.change(hosts, |it| it.member(member.id).is_none().then(|| it.addition(&member)))?;

        let first = self.server(hosts[0]);
        let roster: Vec<Peer> = first.members();
        let cluster = first.ids().0;
        let disk = Some(Disk::in_memory());
        self.hosts[new].server.volume =
            Some(Volume { cluster, member: id, roster, disk, ..Volume::default() });
        self.start(new, hosts);
        self.wait_until(Check::ProcedureEnds, "a member joins", |it| it.hosts[new].serves())?;

        let promotion = autopilot::Step::Promote(member.id).change();
        self.change(hosts, |it| it.learners().next().map(|_| promotion.clone()))
    }

    /// Runs `etcdctl member update`, to give a sole voter the address of its host.
    pub(super) fn update_address(&mut self, at: usize) -> Result<(), RunError> {
        let moved = self.member_at(at, self.server(at).ids().1);
        let update = ConfChange {
            r#type: ConfChangeType::ConfChangeUpdateNode as i32,
            node_id: moved.id.0,
            context: membership::member_to_json(&moved).into(),
            id: 0,
        };
        self.change(&[at], |it| {
            (it.member(moved.id)?.peer_urls != moved.peer_urls).then(|| update.clone())
        })
    }

    /// Has the leader among `hosts` make the change that the first of them lacks.
    pub(super) fn change(
        &mut self,
        hosts: &[usize],
        missing: impl Fn(&Membership) -> Option<ConfChange>,
    ) -> Result<(), RunError> {
        self.repeat(Check::ProcedureEnds, "the membership changes", |fleet| {
            let Some(first) = fleet.server(hosts[0]).live() else { return Ok(false) };
            let Some(change) = missing(&first.shared().membership()) else { return Ok(true) };
            if let Some(leader) = hosts.iter().find(|at| fleet.can_decide(**at)) {
                fleet.propose(*leader, change)?;
            }
            Ok(false)
        })
    }

    /// Starts a host with `--force-new-cluster`, and perhaps restarts it without that flag.
    pub(super) fn force(&mut self, at: usize, listed: &[usize]) -> Result<(), RunError> {
        self.note("hosts force a new cluster", at);
        self.stop(at);
        self.hosts[at].history = History::Second;
        self.hosts[at].is_forced = true;
        self.start(at, listed);
        self.await_writes(Check::ProcedureEnds, &[at])?;

        self.hosts[at].is_forced = false;
        if self.rng.random() {
            self.restart(at);
            self.await_writes(Check::ProcedureEnds, &[at])?;
        }
        Ok(())
    }

    /// Runs `etcdutl recover` on a host that reaches nobody, until it succeeds.
    pub(super) fn recover(&mut self, at: usize) -> Result<(), RunError> {
        self.repeat(Check::ProcedureEnds, "a recovery succeeds", |fleet| {
            if fleet.hosts[at].history == History::Second {
                return Ok(true);
            }
            let now_ms = fleet.now_ms();
            let options = PlanOptions { now_ms, ..PlanOptions::default() };
            if fleet.server(at).live().is_some()
                && let Ok(plan) = plan::plan(&[fleet.report(at)], options, fleet.rng.random())
            {
                fleet.hosts[at].server.order_recovery(plan.order, now_ms);
            }
            Ok(false)
        })?;
        self.await_writes(Check::ProcedureEnds, &[at])
    }
}
