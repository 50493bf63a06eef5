//! Orders waiting requests by start-time fair queuing, between clients and then between the
//! connections of each client.
//!
//! While several clients have requests waiting, each is served in proportion to its weight,
//! measured in cost. The requests of one connection keep their order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The virtual time of one unit of cost at weight 1. It keeps the division by a weight precise.
const SCALE: u64 = 1 << 12;

#[derive(Clone, Copy, Debug)]
pub struct Sender {
    pub client: u64,
    /// The client's share relative to others. It is at least 1.
    pub weight: u32,
    pub connection: u64,
}

/// The waiting requests, each of which is represented by a `T`.
pub struct FairQueue<T>(Flows<Flows<VecDeque<(u64, T)>>>);

impl<T> Default for FairQueue<T> {
    fn default() -> FairQueue<T> {
        FairQueue(Flows::default())
    }
}

impl<T> FairQueue<T> {
    pub fn push(&mut self, sender: Sender, cost: u64, request: T) {
        let connections = self.0.activate(sender.client, sender.weight);
        connections.activate(sender.connection, 1).push_back((cost, request));
    }

    /// Removes the next request, and charges its cost to its client and connection.
    pub fn pop(&mut self) -> Option<T> {
        let served = self.0.serve(|connections| {
            let served = connections.serve(|requests| {
                let served = requests.pop_front().expect("an active connection has requests");
                (served, !requests.is_empty())
            });
            (served.expect("an active client has requests"), !connections.active.is_empty())
        });
        served.map(|(_, request)| request)
    }

    pub fn is_empty(&self) -> bool {
        self.0.active.is_empty()
    }
}

/// One level of the hierarchy. A flow is a client or a connection, and `F` holds its waiting
/// requests.
#[derive(Default)]
struct Flows<F> {
    /// The virtual time at which a new flow starts.
    time: u64,
    arrivals: u64,
    /// The start time, arrival number and ID of each active flow.
    order: BTreeSet<(u64, u64, u64)>,
    /// The weight and the requests of each flow that has any.
    active: BTreeMap<u64, (u64, F)>,
    /// The next start time of flows without requests. Without it, a flow that sends one expensive
    /// request at a time would never pay for any.
    debts: BTreeMap<u64, u64>,
    /// The number of debts at which the settled ones are removed.
    debts_max: usize,
}

impl<F: Default> Flows<F> {
    fn activate(&mut self, id: u64, weight: u32) -> &mut F {
        if !self.active.contains_key(&id) {
            let start = self.debts.remove(&id).map_or(self.time, |debt| debt.max(self.time));
            self.schedule(id, start);
        }
        &mut self.active.entry(id).or_insert_with(|| (weight.max(1).into(), F::default())).1
    }

    fn schedule(&mut self, id: u64, start: u64) {
        self.arrivals += 1;
        self.order.insert((start, self.arrivals, id));
    }

    /// Serves the flow that starts first. `take` returns a request with its cost, and whether more
    /// remain.
    fn serve<T>(&mut self, take: impl FnOnce(&mut F) -> ((u64, T), bool)) -> Option<(u64, T)> {
        let (start, _, id) = self.order.pop_first()?;
        let flows = self.active.len() as u64;
        let (weight, flow) = self.active.get_mut(&id).expect("a scheduled flow is active");
        let ((cost, request), has_more) = take(flow);
        let length = cost.saturating_mul(SCALE) / *weight;
        // Time also advances while only new flows are served, so that they cannot starve an old
        // one.
        self.time = self.time.saturating_add(length / flows).max(start);
        let next = start.saturating_add(length);
        if has_more {
            self.schedule(id, next);
        } else if flows == 1 {
            *self = Flows::default();
        } else {
            self.active.remove(&id);
            self.debts.insert(id, next);
            if self.debts.len() > self.debts_max {
                self.debts.retain(|_, debt| *debt > self.time);
                self.debts_max = 2 * self.debts.len() + 16;
            }
        }
        Some((cost, request))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sender(client: u64, weight: u32, connection: u64) -> Sender {
        Sender { client, weight, connection }
    }

    /// Serves `count` requests of senders that each keep `depth` requests of a fixed cost waiting,
    /// and returns the cost that each was served.
    fn shares(senders: &[(Sender, u64, usize)], count: usize) -> Vec<u64> {
        let mut queue = FairQueue::default();
        for (number, (sender, cost, depth)) in senders.iter().enumerate() {
            (0..*depth).for_each(|_| queue.push(*sender, *cost, number));
        }
        let mut served = vec![0; senders.len()];
        for _ in 0..count {
            let number = queue.pop().unwrap();
            let (sender, cost, _) = senders[number];
            served[number] += cost;
            queue.push(sender, cost, number);
        }
        served
    }

    #[track_caller]
    fn assert_about(found: u64, expected: u64) {
        assert!(found.abs_diff(expected) <= expected / 20, "{found} instead of {expected}");
    }

    #[test]
    fn clients_share_by_cost_and_weight_whatever_their_number_of_requests() {
        let senders =
            [(sender(1, 1, 1), 10, 500), (sender(2, 1, 2), 1000, 1), (sender(3, 3, 3), 100, 7)];
        let served = shares(&senders, 20_000);
        assert_about(served[1], served[0]);
        assert_about(served[2], 3 * served[0]);
    }

    #[test]
    fn connections_divide_the_share_of_their_client() {
        let mut senders = vec![(sender(1, 1, 100), 10, 2)];
        senders.extend((0..10).map(|number| (sender(2, 1, number), 10 + 5 * number, 20)));
        let served = shares(&senders, 20_000);
        served[1..].iter().for_each(|share| assert_about(*share, served[0] / 10));
    }

    #[test]
    fn a_connection_keeps_its_order_and_a_newcomer_passes_its_backlog() {
        let mut queue = FairQueue::default();
        (0..100).for_each(|number| queue.push(sender(1, 1, 1), 50, number));
        assert_eq!([queue.pop(), queue.pop()], [Some(0), Some(1)]);
        queue.push(sender(1, 1, 2), 50, 1000);
        assert!([queue.pop(), queue.pop()].contains(&Some(1000)));
        assert!(std::iter::from_fn(|| queue.pop()).eq(3..100));
        assert!(queue.is_empty());
    }

    #[test]
    fn a_stream_of_new_connections_does_not_starve_an_old_one() {
        let mut queue = FairQueue::default();
        (0..2).for_each(|_| queue.push(sender(1, 1, 0), 1000, true));
        let mut old = 0;
        for connection in 1..1000 {
            queue.push(sender(1, 1, connection), 10, false);
            old += usize::from(queue.pop().unwrap());
        }
        assert_eq!(old, 2);
    }
}
