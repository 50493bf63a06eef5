//! The simulated network with its hosts, and the passing of time.

use std::{cell::Cell, collections::BTreeMap, rc::Rc, sync::Once, time::Duration};

use rafthttp::Transport;
use rand::RngExt;

use super::{
    host::{self, Host, address},
    ledger::ensure,
    world::{MEMBERS, Shared},
};

const TICK: Duration = Duration::from_millis(10);
/// The highest latency of a healthy link.
pub(crate) const LATENCY: Duration = Duration::from_millis(40);
/// The segments that may be unread on a connection before its writer has to wait.
const WINDOW_SEGMENTS: usize = 128;

thread_local! {
    /// Whether anything on this thread has panicked. tokio catches the panics of tasks.
    static PANICKED: Cell<bool> = const { Cell::new(false) };
}

fn watch_for_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANICKED.set(true);
            print(panic);
        }));
    });
    PANICKED.set(false);
}

pub(crate) struct Cluster {
    pub(crate) sim: turmoil::Sim<'static>,
    pub(crate) world: Shared,
    hosts: BTreeMap<u64, Rc<Host>>,
}

impl Cluster {
    pub(crate) fn start(world: Shared) -> Cluster {
        watch_for_panics();
        let mut sim = turmoil::Builder::new()
            .rng_seed(world.lock().rng.random())
            .enable_random_order()
            .tick_duration(TICK)
            .max_message_latency(LATENCY)
            .tcp_capacity(WINDOW_SEGMENTS)
            .build();
        let hosts = BTreeMap::from(MEMBERS.map(|id| (id, Rc::<Host>::default())));
        for (id, host) in hosts.clone() {
            let world = world.clone();
            sim.host(address(id), move || host::run(id, world.clone(), host.clone()));
        }
        Cluster { sim, world, hosts }
    }

    /// The transport of a member, unless the member is down or has not started yet.
    pub(crate) fn transport(&self, member: u64) -> Option<Transport> {
        self.hosts[&member].transport.borrow().clone()
    }

    pub(crate) fn crash(&mut self, member: u64, loses_power: bool) {
        self.world.lock().down.insert(member);
        self.hosts[&member].loses_power.set(loses_power);
        self.sim.crash(address(member));
        self.hosts[&member].transport.take();
        let mut world = self.world.lock();
        world.ledger.crash(member);
        // Sockets that are dropped outside of their host send nothing.
        world.orphans.clear();
    }

    pub(crate) fn restart(&mut self, member: u64) {
        if self.world.lock().down.remove(&member) {
            self.sim.bounce(address(member));
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.sim.elapsed()
    }

    /// Runs every host for one tick, and fails if a check has failed.
    pub(crate) fn tick(&mut self) -> Result<(), String> {
        self.sim.step().map_err(|error| format!("a host failed: {error}"))?;
        ensure!(!PANICKED.get(), "a task panicked");
        let mut world = self.world.lock();
        world.now = self.sim.elapsed();
        world.violation.take().map_or(Ok(()), Err)
    }

    pub(crate) fn run_for(&mut self, time: Duration) -> Result<(), String> {
        let end = self.now() + time;
        while self.now() < end {
            self.tick()?;
        }
        Ok(())
    }

    /// Runs until `check` passes, and fails with its error if that takes longer than `limit`.
    pub(crate) fn within(
        &mut self,
        limit: Duration,
        check: impl Fn(&Cluster) -> Result<(), String>,
    ) -> Result<(), String> {
        let end = self.now() + limit;
        while let Err(error) = check(self) {
            ensure!(self.now() < end, "{error} after {limit:?} without faults");
            self.run_for(10 * TICK)?;
        }
        Ok(())
    }
}
