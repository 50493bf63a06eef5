//! Drives `repair::life`, the state machine that the server runs, on simulated [`Server`]s.
//!
//! Each action of the machine is queued, and the machine is suspended until [`act`] has carried it
//! out. A [`Site`] decides when that is, so it can run other servers or crash this one between any
//! two actions.

mod host;
mod running;
mod starting;

use std::{
    cell::RefCell,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, Waker},
};

use ::repair::{
    life::{self, Flags, Gate, Stop, race},
    reports::{MemberReport, Stage},
    rules::{admission::Route, advice::Advice, healing::Request, plan::Order, survey::Caller},
};
use api::ids::MemberId;
use raft_node::Input;

use super::server::{Server, Volume};
use crate::{
    cluster::member::Identity,
    verdict::{Check, Failure, fail},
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
    fn send(&mut self, at: usize, route: Route, request: Request) -> Result<Option<u64>, Failure>;
    /// Gives a running member an input, and lets it do all the work that follows.
    fn feed(&mut self, at: usize, input: Input) -> Result<(), Failure>;
    /// Checks a change that is about to take place.
    fn observe(&mut self, at: usize, change: Change) -> Result<(), Failure>;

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
    StartsRaft,
    Advances(Stage),
    Stops(&'a Stop),
    /// Its process exits, perhaps with this refusal.
    Exits(Option<&'a Advice>),
}

/// Continues an action of a server, and returns whether it has ended.
type Action = Box<dyn FnMut(&mut dyn Site, usize) -> Result<bool, Failure>>;

/// The state machine of a process, and the actions that it waits for.
pub(super) struct Program {
    machine: Pin<Box<dyn Future<Output = End>>>,
    actions: Rc<RefCell<Vec<Action>>>,
}

enum End {
    Restart(Stop),
    Exit(Option<Advice>),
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

    /// Ends the first action that can end now, and returns whether there was one.
    fn step(&self, site: &mut dyn Site, at: usize) -> Result<bool, Failure> {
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
pub(super) fn act(site: &mut dyn Site, at: usize) -> Result<(), Failure> {
    let Some(mut program) = site.server_mut(at).process.program.take() else { return Ok(()) };
    for _ in 0..ACTIONS_MAX {
        let polled = program.machine.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        match polled {
            Poll::Ready(End::Restart(stop)) => return restart(site, at, stop),
            Poll::Ready(End::Exit(refusal)) => return exit(site, at, refusal),
            Poll::Pending if program.step(site, at)? => {}
            Poll::Pending => {
                site.server_mut(at).process.program = Some(program);
                return Ok(());
            }
        }
    }
    fail(Check::Assertion, format!("server {at} never pauses"))
}

fn restart(site: &mut dyn Site, at: usize, stop: Stop) -> Result<(), Failure> {
    site.observe(at, Change::Stops(&stop))?;
    let volume = site.server_mut(at).volume();
    match stop {
        Stop::Leave(standing) => volume.notes.standing = standing,
        Stop::Fenced { mark, .. } => volume.fence = Some(mark),
        Stop::Outdated(note) => volume.notes.outdated = Some(note),
        Stop::Marked | Stop::Reconsider(_) | Stop::Ordered | Stop::Corrupt => {}
        Stop::Fatal { what, why } => return fail(Check::Assertion, format!("{what}: {why}")),
    }
    let now_ms = site.now_ms();
    site.server_mut(at).restart(now_ms);
    Ok(())
}

fn exit(site: &mut dyn Site, at: usize, refusal: Option<Advice>) -> Result<(), Failure> {
    site.observe(at, Change::Exits(refusal.as_ref()))?;
    let server = site.server_mut(at);
    server.stop(None);
    server.refusal = refusal;
    Ok(())
}

/// Returns the server that responds to `from` at this URL.
fn locate(site: &dyn Site, from: usize, url: &str) -> Option<usize> {
    site.reachable(from).into_iter().find(|to| site.server(*to).responds_at(url))
}

/// Returns whether a server runs Raft, and a leader that knows it is connected to a quorum.
pub(super) fn has_quorum(site: &dyn Site, at: usize) -> bool {
    let (cluster, member) = site.server(at).ids();
    let is_quorum = |leader: usize| {
        let members = site.server(leader).members();
        let voters = || members.iter().filter(|peer| !peer.is_learner);
        let own = site.server(leader).ids().1;
        let present =
            voters().filter(|it| it.id == MemberId(own) || site.is_connected(leader, it.id.0));
        members.iter().any(|peer| peer.id == MemberId(member))
            && present.count() > voters().count() / 2
    };
    let leads = |it: &usize| site.server(*it).leads() && site.server(*it).ids().0 == cluster;
    site.server(at).live().is_some() && site.reachable(at).into_iter().filter(leads).any(is_quorum)
}

impl Driver {
    /// Runs the parts of the machine in the order that `repair::life` prescribes.
    async fn live(&self) -> End {
        if let Err(refusal) = life::start(self).await {
            return End::Exit(Some(refusal));
        }
        // The flags alone would create a member of a cluster that has run, which is refused.
        let Some((own, members)) = self.open().await else { return End::Exit(None) };
        if let Err(stop) = life::check_before_raft(self, own, &members).await {
            return End::Restart(stop);
        }
        self.start_raft().await;
        let gate = Gate::default();
        let removed = async {
            self.until(|site, at| Ok(site.server(at).process.is_removed.then_some(()))).await;
            gate.removed(self).await
        };
        let monitor = async { Some(life::monitor(self).await) };
        let stop = race(removed, race(gate.run(self, self.publish()), monitor)).await;
        stop.map_or(End::Exit(None), End::Restart)
    }

    /// Queues an action, which is repeated until it has a result, or until the machine drops it.
    async fn until<T: 'static>(
        &self,
        mut action: impl FnMut(&mut dyn Site, usize) -> Result<Option<T>, Failure> + 'static,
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
        action: impl FnOnce(&mut dyn Site, usize) -> Result<T, Failure> + 'static,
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
