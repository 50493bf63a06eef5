//! Drives `repair::life`, the state machine that the server runs, on simulated [`Server`]s.
//!
//! Each action of the machine is queued, and the machine is suspended until [`act`] has carried it
//! out. A [`Site`] decides when that is, so it can run other servers or crash this one between any
//! two actions. It also decides which actions fail.

mod errors;
mod host;
mod opening;
mod running;
mod starting;

use std::{
    cell::RefCell,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, Waker},
};

use ::repair::{
    life::{self, ExitReason, Flags, Gate, GateEnd, Running, Stop, race},
    reports::{MemberReport, Service, Stage},
    rules::{
        admission::Route,
        advice::{Advice, Remedy},
        healing::Request,
        plan::Order,
        survey::Caller,
    },
};
use raft_node::Input;

use self::errors::{ActionError, errors};
use super::server::{Server, Volume};
use crate::{
    cluster::member::Identity,
    tally::{Strike, struck},
    verdict::{Check, RunError, fail},
};

/// The number of actions after which a machine must have paused.
const ACTIONS_MAX: usize = 1_000;

/// The surroundings of some servers, each of which has a number. By default, a server has no
/// neighbours and is never delayed.
pub(super) trait Site {
    fn now_ms(&self) -> u64;
    /// Stands for a random ID.
    fn id(&mut self) -> u64;
    fn server(&self, at: usize) -> &Server;
    fn server_mut(&mut self, at: usize) -> &mut Server;
    /// Returns the settings of a server's Raft member. Its volume supplies the IDs.
    fn identity(&self, at: usize) -> Identity;
    /// Returns the ID of the call if a leader is within reach, which then responds to the server.
    fn send(
        &mut self,
        at: usize,
        urls: &[String],
        route: Route,
        request: Request,
    ) -> Result<Option<u64>, RunError>;
    /// Gives a running member an input, and lets it do all the work that follows.
    fn feed(&mut self, at: usize, input: Input) -> Result<(), RunError>;
    /// Checks a change that is about to take place.
    fn observe(&mut self, at: usize, change: Change) -> Result<(), RunError>;
    fn count(&mut self, event: &'static str);
    /// Draws whether an action that can fail does so.
    fn draw_failure(&mut self) -> bool;

    /// Draws a failure, and counts it as `event`.
    fn injects(&mut self, event: &'static str) -> bool {
        let fails = self.draw_failure();
        if fails {
            struck(Strike::FailedAction);
            self.count(event);
        }
        fails
    }

    /// Returns whether the servers have peer certificates, which prove their addresses.
    fn has_certificates(&self) -> bool {
        false
    }

    /// Returns the time at which a server's next action takes place.
    fn due_ms(&mut self, _at: usize, _is_remote: bool) -> u64 {
        self.now_ms()
    }

    /// Returns the servers whose peer ports this one reaches.
    fn reachable(&self, _from: usize) -> Vec<usize> {
        Vec::new()
    }

    /// Returns whether a running server has a Raft connection to this member of its cluster.
    fn is_connected(&self, _at: usize, _member: u64) -> bool {
        false
    }

    /// Returns whether a server runs Raft, and a leader that knows it is connected to a quorum.
    fn has_quorum(&self, at: usize) -> bool {
        let (cluster, member) = self.server(at).ids();
        let leads = |it: usize| {
            let leader = self.server(it);
            leader.ids().0 == cluster
                && self.leads_quorum(it)
                && leader.members().iter().any(|peer| peer.id.0 == member)
        };
        self.server(at).live().is_some() && self.reachable(at).into_iter().any(leads)
    }

    fn leads_quorum(&self, at: usize) -> bool {
        let server = self.server(at);
        if !server.leads() {
            return false;
        }

        let voters = server.voters();
        let is_present = |id: &&u64| **id == server.ids().1 || self.is_connected(at, **id);
        voters.iter().filter(is_present).count() > voters.len() / 2
    }

    /// Returns whether a server reaches a member of its cluster that has applied this removal.
    fn reaches_remover(&self, at: usize, member: u64) -> bool {
        let cluster = self.server(at).ids().0;
        let mut others = self.reachable(at).into_iter().filter(|to| *to != at);
        others.any(|to| self.server(to).ids().0 == cluster && self.server(to).knows_removed(member))
    }

    fn callers(&self, _at: usize) -> Vec<Caller> {
        Vec::new()
    }

    fn report(&self, at: usize) -> MemberReport {
        self.server(at).report()
    }
}

/// A step of a server that a [`Site`] may want to check or count.
pub(super) enum Change<'a> {
    /// It confirms with a new nonce that it is empty.
    Confirms,
    Founds(&'a Volume),
    Joins(&'a Volume),
    Recovers(&'a Order),
    /// It gives up a recovery order.
    Declines,
    /// It begins to wait with this remedy, before it starts Raft.
    Waits(&'a Remedy),
    StartsRaft,
    Advances(Stage),
    Stops(&'a Stop),
    /// Its process exits, perhaps with this refusal.
    Exits(Option<&'a Advice>),
    /// Its process exits with an injected error.
    Fails,
}

/// Continues an action of a server, and returns whether it has ended.
type Action = Box<dyn FnMut(&mut dyn Site, usize) -> Result<bool, RunError>>;

/// The state machine of a process, and the actions that it waits for.
pub(super) struct Program {
    machine: Pin<Box<dyn Future<Output = End>>>,
    actions: Rc<RefCell<Vec<Action>>>,
}

enum End {
    Restart(Stop),
    Exit(Option<ExitReason<ActionError>>),
}

/// The machine's side of the queue of actions.
struct Driver {
    flags: Rc<Flags>,
    actions: Rc<RefCell<Vec<Action>>>,
}

impl Program {
    /// Runs a member's whole life.
    pub(super) fn member(flags: Rc<Flags>) -> Program {
        let actions = Rc::default();
        let driver = Driver { flags, actions: Rc::clone(&actions) };
        Program { machine: Box::pin(async move { driver.live().await }), actions }
    }

    /// Exits before it opens the data, for a site that runs Raft by itself.
    pub(super) fn start_only(flags: Rc<Flags>) -> Program {
        let actions = Rc::default();
        let driver = Driver { flags, actions: Rc::clone(&actions) };
        let machine = async move { End::Exit(life::start(&driver).await.err()) };
        Program { machine: Box::pin(machine), actions }
    }

    /// Stands for etcd, which takes part in Raft and knows nothing of the life cycle.
    pub(super) fn etcd(flags: Rc<Flags>) -> Program {
        let actions = Rc::default();
        let driver = Driver { flags, actions: Rc::clone(&actions) };
        Program { machine: Box::pin(async move { driver.live_as_etcd().await }), actions }
    }

    /// Ends the first action that can end now, and returns whether there was one.
    fn step(&self, site: &mut dyn Site, at: usize) -> Result<bool, RunError> {
        let mut actions = self.actions.borrow_mut();
        for index in 0..actions.len() {
            if actions[index](site, at)? {
                drop(actions.remove(index));
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Carries out the actions of a server that are due.
pub(super) fn act(site: &mut dyn Site, at: usize) -> Result<(), RunError> {
    let Some(mut program) = site.server_mut(at).process.program.take() else { return Ok(()) };
    for _ in 0..ACTIONS_MAX {
        let polled = program.machine.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        match polled {
            Poll::Ready(End::Restart(stop)) => return restart(site, at, stop),
            Poll::Ready(End::Exit(reason)) => return exit(site, at, reason),
            Poll::Pending if program.step(site, at)? => {}
            Poll::Pending => {
                site.server_mut(at).process.program = Some(program);
                return Ok(());
            }
        }
    }
    fail(Check::Assertion, format!("server {at} never pauses"))
}

fn restart(site: &mut dyn Site, at: usize, stop: Stop) -> Result<(), RunError> {
    site.observe(at, Change::Stops(&stop))?;

    if matches!(stop, Stop::Leave(_) | Stop::Fenced { .. } | Stop::Outdated(_)) {
        let stored = errors!("storing a stop", or_after).around(site, at, |site, at| {
            store_note(site.server_mut(at).volume(), stop);
            Ok(())
        })?;
        if let Err(error) = stored {
            return exit(site, at, Some(error.into()));
        }
    }

    let now_ms = site.now_ms();
    site.server_mut(at).restart(now_ms);
    Ok(())
}

fn store_note(volume: &mut Volume, stop: Stop) {
    match stop {
        Stop::Leave(standing) => volume.notes.standing = standing,
        Stop::Fenced { mark, .. } => volume.fence = Some(mark),
        Stop::Outdated(note) => volume.notes.outdated = Some(note),
        Stop::Marked | Stop::Reconsider(_) | Stop::Ordered | Stop::Corrupt => {}
    }
}

fn exit(
    site: &mut dyn Site,
    at: usize,
    reason: Option<ExitReason<ActionError>>,
) -> Result<(), RunError> {
    if reason.as_ref().is_some_and(errors::excuses) {
        site.observe(at, Change::Fails)?;
    } else {
        let refusal = reason.map(errors::advice);
        site.observe(at, Change::Exits(refusal.as_ref()))?;
        site.server_mut(at).refusal = refusal;
    }
    site.server_mut(at).stop(None);
    Ok(())
}

/// Returns the server that responds to `from` at this URL.
fn locate(site: &dyn Site, from: usize, url: &str) -> Option<usize> {
    site.reachable(from).into_iter().find(|to| site.server(*to).responds_at(url))
}

impl Driver {
    /// Runs the parts of the machine in the order that `repair::life` prescribes.
    async fn live(&self) -> End {
        if let Err(reason) = life::start(self).await {
            return End::Exit(Some(reason));
        }
        let (own, members, is_unwritten, founder) = match self.open().await {
            Ok(opened) => opened,
            Err(reason) => return End::Exit(reason),
        };
        if let Err(stop) = life::check_before_raft(self, own, &members, is_unwritten).await {
            return End::Restart(stop);
        }

        self.start_raft().await;
        let gate = Gate::new(founder);
        let removed = async {
            self.removal().await;
            gate.removed(self).await
        };
        let monitor = async { Some(race(life::monitor(self), self.accept_fences()).await.into()) };
        match race(removed, race(gate.run(self, self.publish()), monitor)).await {
            Some(GateEnd::Restart(stop)) => End::Restart(stop),
            Some(GateEnd::Exit { why, .. }) => End::Exit(Some(why)),
            None => End::Exit(None),
        }
    }

    async fn live_as_etcd(&self) -> End {
        if let Err(reason) = self.open().await {
            return End::Exit(reason);
        }

        self.start_raft().await;
        self.publish().await;
        self.show_service(Service::Serving).await;
        self.removal().await;
        End::Exit(None)
    }

    async fn removal(&self) {
        self.until(|site, at| Ok(site.server(at).process.is_removed.then_some(()))).await;
    }

    /// Queues an action, which is repeated until it has a result, or until the machine drops it.
    async fn until<T: 'static>(
        &self,
        mut action: impl FnMut(&mut dyn Site, usize) -> Result<Option<T>, RunError> + 'static,
    ) -> T {
        let result = Rc::new(RefCell::new(None));
        let slot = Rc::downgrade(&result);
        self.actions.borrow_mut().push(Box::new(move |site, at| {
            let Some(slot) = slot.upgrade() else { return Ok(true) };
            let result = action(site, at)?;
            let has_ended = result.is_some();
            slot.replace(result);
            Ok(has_ended)
        }));
        std::future::poll_fn(|_| result.take().map_or(Poll::Pending, Poll::Ready)).await
    }

    /// Queues an action that takes place at one instant, which the site chooses.
    async fn once<T: 'static>(
        &self,
        is_remote: bool,
        action: impl FnOnce(&mut dyn Site, usize) -> Result<T, RunError> + 'static,
    ) -> T {
        let mut action = Some(action);
        let mut due_ms = None;
        self.until(move |site, at| {
            let is_due = *due_ms.get_or_insert_with(|| site.due_ms(at, is_remote)) <= site.now_ms();
            action.take_if(|_| is_due).map(|action| action(site, at)).transpose()
        })
        .await
    }

    /// Queues an action that concerns only the server itself.
    async fn local<T: 'static>(&self, action: impl FnOnce(&mut Server) -> T + 'static) -> T {
        self.once(false, |site, at| Ok(action(site.server_mut(at)))).await
    }
}
