//! Runs the fair queues of [`member_core::fair`]: a request takes a [`Turn`] before it starts, and
//! gives it back when it is done.
//!
//! A request that may start immediately only updates atomic counters. The queue is locked only by
//! requests that wait, and by those that finish while others wait.

use std::sync::{
    Arc,
    atomic::{
        AtomicBool, AtomicU64,
        Ordering::{Relaxed, SeqCst},
    },
};

use member_core::fair::{
    admission::{Lane, Load, NARROWED_COST, write_window},
    queue::{FairQueue, Sender},
};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::clients::{Client, Connection};

/// The number of epochs whose requests are counted separately. An epoch ends when writes may have
/// been lost.
const EPOCHS: usize = 4;
/// Writes must be slow for at least this long before the window widens.
const LATENCY_PERIOD_MS: u64 = 500;

/// The resource that a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Queue {
    /// Raft, the WAL and the apply thread.
    Write,
    /// The apply thread, for a write that compares or deletes very many keys.
    LongWrite,
    /// The reader threads, and the sending of what they have read.
    LongRead,
}

/// The lowest latency of the last two periods that had a write.
#[derive(Default)]
struct LowestLatency {
    /// The lowest microseconds of the previous period and of the current one.
    periods: [Option<u64>; 2],
    period_ends_ms: u64,
}

impl LowestLatency {
    /// Adds the latency of a write, and returns the lowest one.
    fn observe(&mut self, latency: u64, now_ms: u64) -> u64 {
        let [previous, current] = &mut self.periods;
        if now_ms >= self.period_ends_ms {
            *previous = current.take();
            self.period_ends_ms = now_ms + LATENCY_PERIOD_MS;
        }
        let lowest = latency.min(current.unwrap_or(u64::MAX));
        *current = Some(lowest);
        lowest.min(previous.unwrap_or(u64::MAX))
    }
}

/// One queue and the requests that it has let through.
#[derive(Default)]
pub(super) struct Gate {
    window: AtomicU64,
    /// The epoch, and the cost in each lane of the requests that started in each of the last
    /// epochs.
    epoch: AtomicU64,
    running: [[AtomicU64; 3]; EPOCHS],
    has_waiting: AtomicBool,
    waiting: Mutex<FairQueue<(oneshot::Sender<Turn>, Turn)>>,
    /// Whether the request that began to wait last was part of a flood.
    is_flooded: AtomicBool,
    /// The cost of waiting requests that must still be served before the window is no longer
    /// narrowed.
    narrowed: AtomicU64,
    /// The latency of the recent writes that ran alone.
    alone: Mutex<LowestLatency>,
    /// The sum of [`Turn::visits`] over the running writes.
    visits: AtomicU64,
}

impl Gate {
    pub(super) fn new(window: u64) -> Gate {
        Gate { window: AtomicU64::new(window), ..Gate::default() }
    }

    /// Counts only the requests that start from now on.
    pub(super) fn begin_epoch(&self) {
        self.epoch.fetch_add(1, SeqCst);
        self.dispatch();
    }

    fn slot(&self) -> usize {
        self.epoch.load(SeqCst) as usize % EPOCHS
    }

    /// Counts a request as running, and returns the slot of its epoch and its lane.
    fn start(&self, lane: Lane, cost: u64) -> (usize, Lane) {
        let slot = self.slot();
        self.running[slot][lane as usize].fetch_add(cost, SeqCst);
        (slot, lane)
    }

    fn load(&self) -> Load {
        Load {
            window: self.window.load(Relaxed),
            running: self.running[self.slot()].each_ref().map(|cost| cost.load(SeqCst)),
            has_waiting: self.has_waiting.load(SeqCst),
            is_narrowed: self.narrowed.load(Relaxed) > 0,
        }
    }

    /// Returns the cost that the running writes put on the network and the WAL.
    fn replicating(&self, load: &Load) -> u64 {
        load.running.iter().sum::<u64>().saturating_sub(self.visits.load(Relaxed))
    }

    /// Starts waiting requests while there is capacity.
    ///
    /// No wake-up is lost: a request that begins to wait sets `has_waiting` before it reads
    /// `running` here, and one that finishes lowers `running` before it reads `has_waiting`.
    fn dispatch(&self) {
        let mut started = Vec::new();
        let mut waiting = self.waiting.lock();
        while self.load().has_capacity()
            && let Some((sender, mut turn)) = waiting.pop()
        {
            if !sender.is_closed() {
                turn.lane = Some(self.start(Lane::Ordinary, turn.cost));
                self.narrowed.store(self.narrowed.load(Relaxed).saturating_sub(turn.cost), Relaxed);
            }
            started.push((sender, turn));
        }
        self.has_waiting.store(!waiting.is_empty(), SeqCst);
        // A turn whose request was cancelled is dropped below, which may take the lock again.
        drop(waiting);
        for (sender, turn) in started {
            drop(sender.send(turn));
        }
    }
}

/// A request's claim on a queue's capacity, which ends when this is dropped.
pub struct Turn {
    connection: Arc<Connection>,
    queue: Queue,
    /// The epoch and the lane in which the request runs, or `None` until it has started.
    lane: Option<(usize, Lane)>,
    cost: u64,
    /// The part of a write's cost that visits keys, and so delays no commit.
    visits: u64,
    /// Whether little else was being replicated when the request started.
    is_alone: bool,
}

impl Turn {
    /// Starts a request of this `cost` if the queue allows that now. Otherwise the returned turn
    /// must [`wait`](Turn::wait). Returns `None` if fair queuing is off.
    pub(crate) fn request(
        connection: &Arc<Connection>,
        queue: Queue,
        cost: u64,
        is_urgent: bool,
    ) -> Option<Turn> {
        let gates = connection.clients.gates.as_ref()?;
        let gate = &gates[queue as usize];
        let outstanding = connection.outstanding[queue as usize].fetch_add(cost, Relaxed) + cost;
        let load = gate.load();
        let lane = load.lane(outstanding, is_urgent).map(|lane| gate.start(lane, cost));
        if queue == Queue::Write
            && load.has_waiting
            && load.is_light(outstanding)
            && gate.is_flooded.load(Relaxed)
        {
            gate.narrowed.store(NARROWED_COST, Relaxed);
        }
        let is_alone = load.is_light(gate.replicating(&load)) && !has_long_write(gates);
        Some(Turn { connection: connection.clone(), queue, lane, cost, visits: 0, is_alone })
    }

    /// Returns whether the request may run.
    pub(crate) fn has_started(&self) -> bool {
        self.lane.is_some()
    }

    /// Waits until the request may run, as one of `client`.
    pub(crate) async fn wait(self, client: &Client) -> Turn {
        if self.has_started() {
            return self;
        }

        let connection = self.connection.clone();
        let queue = self.queue;
        let gate = gate(&connection, queue);
        let metrics = &connection.clients.metrics;
        let from = Sender { client: client.id, weight: client.weight, connection: connection.id };
        let (sender, receiver) = oneshot::channel();

        let _queued = metrics.queued(queue);
        let outstanding = connection.outstanding[queue as usize].load(Relaxed);
        gate.is_flooded.store(gate.load().is_flood(outstanding), Relaxed);
        {
            let mut waiting = gate.waiting.lock();
            waiting.push(from, self.cost, (sender, self));
            gate.has_waiting.store(true, SeqCst);
        }

        if gate.load().has_capacity() {
            gate.dispatch();
        }
        receiver.await.expect("a waiting request is never discarded")
    }

    /// Returns the part of the cost that has not been released.
    pub(crate) fn cost(&self) -> u64 {
        self.cost
    }

    /// Releases the part of the cost that is done.
    pub(crate) fn release(&mut self, cost: u64) {
        let cost = cost.min(self.cost);
        self.cost -= cost;
        self.connection.outstanding[self.queue as usize].fetch_sub(cost, Relaxed);
        let Some((slot, lane)) = self.lane else { return };
        let gate = gate(&self.connection, self.queue);
        gate.running[slot][lane as usize].fetch_sub(cost, SeqCst);
        if gate.has_waiting.load(SeqCst) && gate.load().has_capacity() {
            gate.dispatch();
        }
    }

    /// Notes that this part of a running write's cost visits keys.
    pub(crate) fn add_visits(&mut self, cost: u64) {
        if cost > 0 {
            self.visits += cost;
            gate(&self.connection, self.queue).visits.fetch_add(cost, Relaxed);
        }
    }

    /// Returns the cost that a write puts on the network and the WAL.
    pub(crate) fn replication_cost(&self) -> u64 {
        self.cost - self.visits
    }

    /// Sets the window of this turn's queue.
    pub(crate) fn set_window(&self, window: u64) {
        let gate = gate(&self.connection, self.queue);
        if gate.window.swap(window, Relaxed) < window && gate.has_waiting.load(SeqCst) {
            gate.dispatch();
        }
    }

    /// Adapts the window to the latency of a small entry's commit. That is at most the microseconds
    /// that the write `took`, and at least those that it `waited` while the apply thread was idle.
    ///
    /// Any write can show that the cluster has become faster, but only those that ran alone for a
    /// whole period show that it has become slower. A short stall, a flood or a long write must not
    /// widen the window: a flood that fills it delays every write, so none would narrow it again.
    pub(crate) fn observe_write(&self, took: u64, waited: u64, now_ms: u64) {
        let Some(gates) = &self.connection.clients.gates else { return };
        let gate = &gates[self.queue as usize];
        let is_still_alone = || {
            let load = gate.load();
            let others = gate.replicating(&load).saturating_sub(self.replication_cost());
            load.is_light(others) && !has_long_write(gates)
        };
        let least = match self.is_alone && is_still_alone() {
            true => gate.alone.lock().observe(waited, now_ms),
            false => 0,
        };

        // A flood that visits keys prolongs `took` with whatever the window admits, so that would
        // never narrow it again.
        let most = if gate.load().is_light(gate.visits.load(Relaxed)) { took } else { waited };

        let before = gate.window.load(Relaxed);
        let window = before.max(write_window(least)).min(write_window(most));
        if window != before {
            self.set_window(window);
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if self.visits > 0 {
            gate(&self.connection, self.queue).visits.fetch_sub(self.visits, Relaxed);
        }
        self.release(self.cost);
    }
}

impl Connection {
    /// Returns whether the running and waiting writes of this connection are a flood.
    pub(crate) fn floods(&self) -> bool {
        let Some(gates) = &self.clients.gates else { return false };
        let outstanding = self.outstanding[Queue::Write as usize].load(Relaxed);
        outstanding > 0 && gates[Queue::Write as usize].load().is_flood(outstanding)
    }
}

fn has_long_write(gates: &[Gate; 3]) -> bool {
    gates[Queue::LongWrite as usize].load().running != [0; 3]
}

fn gate(connection: &Connection, queue: Queue) -> &Gate {
    &connection.clients.gates.as_ref().expect("only fair queuing creates turns")[queue as usize]
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::calls::{Clients, Ends};

    const LARGE: u64 = 1 << 20;

    fn connect(clients: &Arc<Clients>, name: &str) -> Arc<Connection> {
        clients.connect(Ends::default(), Some(name))
    }

    async fn enter(connection: &Arc<Connection>, cost: u64) -> Turn {
        let turn = Turn::request(connection, Queue::Write, cost, false).unwrap();
        turn.wait(&connection.anonymous).await
    }

    #[test]
    fn a_second_client_waits_for_at_most_one_queued_request_of_the_first() {
        let clients = Arc::new(Clients::default());
        let greedy = connect(&clients, "greedy");
        let modest = connect(&clients, "modest");
        let running = enter(&greedy, LARGE).now_or_never().unwrap();
        let mut backlog: Vec<_> = (0..10).map(|_| Box::pin(enter(&greedy, LARGE))).collect();
        assert!(backlog.iter_mut().all(|waiting| waiting.now_or_never().is_none()));
        assert!(greedy.floods() && !modest.floods());
        assert!(enter(&modest, 10).now_or_never().is_some(), "a light request waits");
        let mut large = Box::pin(enter(&modest, LARGE));
        assert!((&mut large).now_or_never().is_none());
        drop(running);
        drop((&mut backlog[0]).now_or_never().unwrap());
        let _turn = large.now_or_never().unwrap();
        assert!((&mut backlog[1]).now_or_never().is_none());
    }

    /// Keeps 2,000 small writes of one connection outstanding until `count` have finished, and
    /// returns how many are running then.
    fn flood(connection: &Arc<Connection>, count: usize, meanwhile: impl FnOnce()) -> u64 {
        let start = || {
            let mut write = Box::pin(futures_util::future::maybe_done(enter(connection, 10)));
            write.as_mut().now_or_never();
            write
        };
        let mut writes: std::collections::VecDeque<_> = (0..2000).map(|_| start()).collect();
        meanwhile();
        for _ in 0..count {
            writes.pop_front();
            writes.push_back(start());
        }
        gate(connection, Queue::Write).load().running.iter().sum::<u64>() / 10
    }

    #[test]
    fn a_flood_has_fewer_writes_in_flight_while_a_light_connection_writes() {
        let clients = Arc::new(Clients::default());
        let greedy = connect(&clients, "greedy");
        let modest = connect(&clients, "modest");
        let write = || drop(enter(&modest, 10).now_or_never().unwrap());
        assert_eq!(flood(&greedy, 1000, || {}), 600);
        assert_eq!(flood(&greedy, 1000, write), 200);
        assert_eq!(flood(&greedy, NARROWED_COST as usize / 10 + 1, write), 600);
    }

    #[test]
    fn a_flood_that_visits_keys_does_not_keep_the_window_that_a_stall_has_widened() {
        let clients = Arc::new(Clients::default());
        let connection = connect(&clients, "a");
        let window = || gate(&connection, Queue::Write).load().window;
        let usual = window();
        let mut flood = enter(&connection, LARGE).now_or_never().unwrap();
        flood.add_visits(LARGE);

        flood.observe_write(50_000, 50_000, 0);
        assert!(window() > usual);
        flood.observe_write(200_000, 0, 0);
        assert_eq!(window(), usual);
    }

    #[test]
    fn only_writes_that_nothing_has_delayed_widen_the_window() {
        let clients = Arc::new(Clients::default());
        let connection = connect(&clients, "a");
        let slow = 20_000;
        let window = || gate(&connection, Queue::Write).load().window;
        let usual = window();
        for queue in [Queue::Write, Queue::LongWrite] {
            let write = enter(&connection, 10).now_or_never().unwrap();
            let _delay = Turn::request(&connection, queue, LARGE, false);
            write.observe_write(slow, slow, 0);
            assert_eq!(window(), usual);
        }
        enter(&connection, 10).now_or_never().unwrap().observe_write(slow, slow, 0);
        assert_eq!(window(), 80_000);
    }

    /// Runs one write after another, each given by its time and its latency in milliseconds, and
    /// returns the window after each.
    fn windows_after<const N: usize>(writes: [(u64, u64); N]) -> [u64; N] {
        let connection = connect(&Arc::new(Clients::default()), "a");
        writes.map(|(now_ms, latency_ms)| {
            let write = enter(&connection, 10).now_or_never().unwrap();
            write.observe_write(latency_ms * 1000, latency_ms * 1000, now_ms);
            gate(&connection, Queue::Write).load().window
        })
    }

    #[test]
    fn a_short_stall_does_not_widen_the_window() {
        for at in [100, LATENCY_PERIOD_MS - 1, 60_000] {
            let writes = [(0, 2), (at, 20), (at + 1, 20), (at + 400, 20)];
            assert_eq!(windows_after(writes), [8000; 4], "at {at} ms");
        }
    }

    #[test]
    fn lasting_latency_widens_the_window_until_one_write_is_fast() {
        for gap in [LATENCY_PERIOD_MS, 60_000] {
            let writes = [(0, 2), (gap, 20), (2 * gap, 30), (2 * gap + 2, 2)];
            assert_eq!(windows_after(writes), [8000, 8000, 80_000, 8000], "every {gap} ms");
        }
    }

    #[test]
    fn writes_of_an_earlier_term_do_not_hold_back_new_ones() {
        let clients = Arc::new(Clients::default());
        let connection = connect(&clients, "a");
        let lost = enter(&connection, LARGE).now_or_never().unwrap();
        let mut next = Box::pin(enter(&connection, LARGE));
        assert!((&mut next).now_or_never().is_none());
        clients.begin_epoch();
        let _running = next.now_or_never().unwrap();
        drop(lost);
        assert!(enter(&connection, LARGE).now_or_never().is_none());
    }

    #[test]
    fn cancelled_requests_leave_no_cost_behind() {
        let clients = Arc::new(Clients::default());
        let connection = connect(&clients, "a");
        let running = enter(&connection, LARGE).now_or_never().unwrap();
        let [mut early, mut late, mut last] = [(); 3].map(|()| Box::pin(enter(&connection, LARGE)));
        for waiting in [&mut early, &mut late, &mut last] {
            assert!(waiting.now_or_never().is_none());
        }
        drop(early);
        drop(running);
        // This one has been started, and is cancelled before it notices.
        drop(late);
        drop(last.now_or_never().unwrap());
        let load = gate(&connection, Queue::Write).load();
        assert_eq!((load.running, load.has_waiting), ([0; 3], false));
        assert_eq!(connection.outstanding[0].load(Relaxed), 0);
        assert_eq!(clients.metrics.waiting[0].get(), 0);
    }
}
