//! Runs the rules of [`member_core::fair`] against random greedy clients.
//!
//! The member is modelled as it appears to those rules: it works on one request at a time in the
//! order in which they started, for as long as their cost, and responds after a further fixed
//! latency. Time is in microseconds.

use std::collections::VecDeque;

use member_core::fair::{
    CALL_COST,
    admission::{Lane, Load, write_window},
    memory::{Need, Usage, response_max, to_close},
    queue::{FairQueue, Sender},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};

/// The simulated time of one seed.
const DURATION: u64 = 3_000_000;
/// The highest cost of a request.
const COST_MAX: u64 = 4000;

/// A connection that sends its next request as soon as it has a response.
struct Connection {
    sender: Sender,
    cost: u64,
    outstanding: u64,
}

struct Running {
    responds_at: u64,
    connection: usize,
    lane: Lane,
    arrived_at: u64,
}

struct Member {
    now: u64,
    latency: u64,
    busy_until: u64,
    load: Load,
    queue: FairQueue<(usize, u64)>,
    running: VecDeque<Running>,
    connections: Vec<Connection>,
}

impl Member {
    fn arrive(&mut self, number: usize) {
        let connection = &mut self.connections[number];
        connection.outstanding += connection.cost;
        match self.load.lane(connection.outstanding, false) {
            Some(lane) => self.start(number, lane, self.now),
            None => {
                self.queue.push(connection.sender, connection.cost, (number, self.now));
                self.load.has_waiting = true;
            }
        }
    }

    fn start(&mut self, connection: usize, lane: Lane, arrived_at: u64) {
        let cost = self.connections[connection].cost;
        self.load.running[lane as usize] += cost;
        self.busy_until = self.busy_until.max(self.now) + cost;
        let responds_at = self.busy_until + self.latency;
        self.running.push_back(Running { responds_at, connection, lane, arrived_at });
    }

    /// Advances to the next response. Returns its connection and the time that it took.
    fn respond(&mut self) -> Option<(usize, u64)> {
        let done = self.running.pop_front()?;
        let connection = &mut self.connections[done.connection];
        self.now = done.responds_at;
        connection.outstanding -= connection.cost;
        self.load.running[done.lane as usize] -= connection.cost;
        while self.load.has_capacity()
            && let Some((next, arrived_at)) = self.queue.pop()
        {
            self.start(next, Lane::Ordinary, arrived_at);
        }
        self.load.has_waiting = !self.queue.is_empty();
        Some((done.connection, self.now - done.arrived_at))
    }
}

/// Checks for one seed that the member stays busy, that greedy clients share it by weight, and that
/// a modest connection waits for little more than the window, even if it belongs to a greedy
/// client.
pub fn queuing(seed: u64) -> Result<(), String> {
    let mut rng = StdRng::seed_from_u64(seed);
    let latency = rng.random_range(100..4000);
    let window = write_window(latency);
    let weights: Vec<u32> = (0..rng.random_range(1..5)).map(|_| rng.random_range(1..4)).collect();
    let modest = Sender { client: 0, weight: weights[0], connection: 0 };
    let mut connections = vec![Connection { sender: modest, cost: CALL_COST, outstanding: 0 }];
    for (client, &weight) in (0..).zip(&weights) {
        for _ in 0..rng.random_range(1..6) {
            let sender = Sender { client, weight, connection: connections.len() as u64 };
            let cost = [200, 1000, COST_MAX][rng.random_range(0..3)];
            connections.push(Connection { sender, cost, outstanding: 0 });
        }
    }
    let is_narrowed = seed % 2 == 1;
    let load = Load { window, running: [0; 3], has_waiting: false, is_narrowed };
    let (ahead, busy_tenths) = if is_narrowed { (window / 3, 6) } else { (window + window / 4, 9) };
    let queue = FairQueue::default();
    let running = VecDeque::new();
    let mut member = Member { now: 0, latency, busy_until: 0, load, queue, running, connections };
    for number in 1..member.connections.len() {
        let depth = 2 * window / member.connections[number].cost + rng.random_range(2..50);
        (0..depth).for_each(|_| member.arrive(number));
    }
    member.arrive(0);
    let mut served = vec![0; weights.len()];
    while member.now < DURATION {
        let (number, took) = member.respond().ok_or("requests wait while none is running")?;
        if number == 0 && took > ahead + CALL_COST + COST_MAX + latency {
            return Err(format!("a modest request took {took} with a window of {window}"));
        }
        served[member.connections[number].sender.client as usize] +=
            member.connections[number].cost;
        member.arrive(number);
    }
    let total: u64 = served.iter().sum();
    if total < DURATION / 10 * busy_tenths {
        return Err(format!("the member worked for only {total} of {DURATION}"));
    }
    let shares: u64 = weights.iter().copied().map(u64::from).sum();
    for (served, weight) in served.iter().zip(&weights) {
        let due = total * u64::from(*weight) / shares;
        if served.abs_diff(due) > due / 10 {
            return Err(format!(
                "a client of weight {weight} was served {served} instead of {due}"
            ));
        }
    }
    Ok(())
}

/// Checks for one seed that connections which take memory and never release it cannot exceed the
/// budget, and that the largest response fits again after they are closed.
pub fn memory(seed: u64) -> Result<(), String> {
    let mut rng = StdRng::seed_from_u64(seed);
    let limit = rng.random_range(64 << 20..1 << 30);
    let clients = rng.random_range(1..4);
    let mut held = vec![0; rng.random_range(1..30)];
    let usage = |held: &[usize], connection: usize| Usage {
        limit,
        lasting: 0,
        total: held.iter().sum(),
        client: held.iter().skip(connection % clients).step_by(clients).sum(),
        connection: held[connection],
    };
    for _ in 0..1000 {
        let connection = rng.random_range(0..held.len());
        let bytes = 1 << rng.random_range(17..26);
        if usage(&held, connection).allows(bytes, Need::Ordinary) {
            held[connection] += bytes;
        }
    }
    if held.iter().sum::<usize>() > limit {
        return Err(format!("connections hold more than {limit} bytes: {held:?}"));
    }
    held.push(0);
    let waiting = held.len() - 1;
    let bytes = response_max(limit);
    while !usage(&held, waiting).allows(bytes, Need::Ordinary) {
        let closed =
            to_close(limit, held.iter().copied().zip(0..).collect::<Vec<(usize, usize)>>());
        if closed.is_empty() {
            return Err(format!("a response waits forever behind {held:?}"));
        }
        closed.into_iter().for_each(|connection| held[connection] = 0);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn greedy_clients_neither_delay_nor_starve_the_others() {
        for seed in 0..40 {
            assert_eq!(super::queuing(seed), Ok(()), "seed {seed}");
            assert_eq!(super::memory(seed), Ok(()), "seed {seed}");
        }
    }
}
