//! Draws resuming watchers on a young and on an old history, and counts the events that are read
//! for them.

use std::{collections::VecDeque, ops::Range};

use proptest::{
    prelude::Rng as _,
    test_runner::{RngAlgorithm, TestRng},
};

use super::world::{World, spec};
use crate::{delivery::Delivery, history::History as _, hub::Budget, watcher::Start};

const BUDGET: Budget = Budget { max_watchers: 16, max_revisions: 10, max_bytes: 1 << 20 };
const YOUNG: usize = 400;
const OLD: usize = 10 * YOUNG;
const WATCHERS: usize = 100;

struct Draws(TestRng);

impl Draws {
    fn new(seed: u8) -> Draws {
        Draws(TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]))
    }

    fn within(&mut self, range: Range<usize>) -> usize {
        range.start + self.0.next_u32() as usize % range.len()
    }

    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.within(0..choices.len())]
    }
}

/// Returns a history of heartbeats, which nobody watches.
fn aged(revisions: usize, streams: u64, capacity: usize, budget: Budget) -> World {
    let mut world = World::with_budget(streams, capacity, budget);
    (0..revisions).for_each(|_| world.put("heartbeat", ""));
    world
}

fn step(world: &mut World) {
    if world.hub.needs_sync() {
        world.hub.sync(&world.store, &mut world.sink).unwrap();
    }
}

/// Resumes watchers that have each missed one event, and returns the number of events read.
fn resume(seed: u8, revisions: usize, indexed_max: Option<usize>) -> usize {
    let mut draws = Draws::new(seed);
    let streams = draws.one_of(&[1, 7, WATCHERS as u64]);
    let budget = Budget { max_bytes: draws.one_of(&[100, 1 << 20]), ..BUDGET };
    let arrivals_per_step = draws.one_of(&[1, 5, WATCHERS]);
    let steps_per_drain = draws.one_of(&[1, 5]);
    let steps_per_load = draws.one_of(&[1, 7]);
    let keeps_writing = draws.one_of(&[false, true]);
    let direction = draws.one_of(&[-1, 0, 1]);

    let mut world = aged(revisions, streams, draws.one_of(&[4, 100]), budget);
    world.store.indexed_max = indexed_max;
    world.store.cached_from = draws.one_of(&[0, revisions / 2, revisions]) as i64;
    (0..WATCHERS).for_each(|id| world.put(&format!("{id}/key"), ""));

    let mut cursors = Vec::from_iter((0..WATCHERS).map(|_| draws.within(2..revisions) as i64));
    cursors.sort_by_key(|cursor| cursor * direction);
    let mut arrivals = VecDeque::from_iter((0..).zip(cursors));
    let mut received = [0; WATCHERS];

    for now in 0..100 * revisions {
        for (id, cursor) in arrivals.drain(..arrivals_per_step.min(arrivals.len())) {
            let end = if draws.one_of(&[false, true]) { format!("{id}0") } else { String::new() };
            let spec = spec(&format!("{id}/key"), &end, Start::At(cursor));
            world.watch(id as u64 % streams, id, spec);
        }
        step(&mut world);

        if now % steps_per_load == 0 {
            world.load();
            if keeps_writing {
                world.put("heartbeat", "");
            }
        }
        if now % steps_per_drain == 0 {
            for stream in Vec::from_iter(world.sink.queues.keys().copied()) {
                for delivery in world.take(stream.0) {
                    received[delivery.watch_id() as usize] += delivery.count();
                }
            }
        }
        if received == [1; WATCHERS] && world.hub.stats().slow_watchers == 0 {
            return world.store.events_visited.get();
        }
    }
    panic!("seed {seed}: the watchers have not caught up, and have received {received:?}");
}

#[test]
fn resumed_watchers_share_a_few_passes_over_the_history() {
    for seed in 0..12 {
        let [young, old] = [YOUNG, OLD].map(|revisions| resume(seed, revisions, None));
        assert!(old <= young + 4 * (OLD - YOUNG), "seed {seed}: read {young} and {old} events");
    }
}

#[test]
fn watchers_of_a_few_keys_read_no_more_of_an_old_history_than_of_a_young_one() {
    for seed in 0..12 {
        let [young, old] = [YOUNG, OLD].map(|revisions| resume(seed, revisions, Some(1)));
        assert!(old <= young + WATCHERS, "seed {seed}: read {young} and {old} events");
    }
}

/// Returns the steps until a watcher that is `behind` gets its event. Watchers of the same stream
/// are spread over the older half of the history, and each step brings an old and a new one.
fn steps_in_a_crowd(revisions: usize, behind: usize) -> usize {
    let mut world = aged(revisions, 1, 100, BUDGET);
    world.put("key", "");
    let current = world.store.revision();
    let mut ids = 0..;
    let mut watch = |world: &mut World, key, start| {
        world.watch(0, ids.next().unwrap(), spec(key, "", Start::At(start)));
    };

    for number in (0..WATCHERS).rev() {
        watch(&mut world, "other", (2 + number * revisions / 2 / WATCHERS) as i64);
    }
    (0..10).for_each(|_| step(&mut world));
    watch(&mut world, "key", current - behind as i64);

    let served = (1..revisions).find(|_| {
        watch(&mut world, "other", 1);
        watch(&mut world, "other", current);
        step(&mut world);
        matches!(world.take(0)[..], [Delivery::Events { .. }])
    });
    served.expect("the watcher starves")
}

#[test]
fn a_watcher_that_is_nearly_current_does_not_wait_for_the_oldest() {
    for revisions in [YOUNG, OLD] {
        assert!(steps_in_a_crowd(revisions, 5) <= 3);
        assert!(steps_in_a_crowd(revisions, 3 * BUDGET.max_revisions) <= 30);
    }
}

#[test]
fn steady_arrivals_starve_no_watcher() {
    for behind in [YOUNG / 2, YOUNG * 3 / 4, YOUNG] {
        // Two sweeps are enough, and each has at least every third step.
        assert!(steps_in_a_crowd(YOUNG, behind) <= 2 * 3 * YOUNG / BUDGET.max_revisions);
    }
}

/// Starts watchers of all heartbeats at `bulk`, and later one of a single event at each revision of
/// `small`, all on one stream. Returns the heartbeats that arrive before the last of those events.
fn heartbeats_before(bulk: &[i64], small: &[i64], capacity: usize, steps: usize) -> usize {
    let mut world = World::with_budget(1, capacity, Budget { max_bytes: 200, ..BUDGET });
    world.store.indexed_max = Some(1);
    for revision in 2..OLD as i64 {
        let key = revision.to_string();
        world.put(if small.contains(&revision) { &key } else { "heartbeat" }, "");
    }
    let read = |world: &mut World| {
        (0..steps).for_each(|_| step(world));
        world.take(0)
    };

    for start in bulk {
        world.watch(0, -start, spec("heartbeat", "", Start::At(*start)));
    }
    (0..20).for_each(|_| drop(read(&mut world)));
    for revision in small {
        world.watch(0, *revision, spec(&revision.to_string(), "", Start::At(2)));
    }

    let mut missing = small.len();
    let mut heartbeats = 0;
    for delivery in (0..OLD).flat_map(|_| read(&mut world)) {
        match delivery.watch_id() > 0 {
            true => missing -= 1,
            false => heartbeats += delivery.count(),
        }
        if missing == 0 {
            return heartbeats;
        }
    }
    panic!("{missing} watchers starve");
}

#[test]
fn small_watchers_do_not_wait_for_the_backlogs_on_their_stream() {
    let spread = Vec::from_iter((2..OLD as i64).step_by(OLD / 10));
    for bulk in [&[2][..], &[2, 3], &[2, OLD as i64 / 2]] {
        for small in [&[2][..], &[OLD as i64 / 3], &spread] {
            for (capacity, steps) in [(1, 2), (2, 3), (3, 4), (100, 1)] {
                let waited = heartbeats_before(bulk, small, capacity, steps);
                let allowed = 2 * BUDGET.max_revisions * small.len();
                assert!(waited <= allowed, "{waited} for {bulk:?}, {small:?} and {capacity}");
            }
        }
    }
}

#[test]
fn small_watchers_that_overtake_a_backlog_share_one_pass() {
    let [alone, together] = [0, WATCHERS].map(|watchers| {
        let mut world = aged(OLD, 1, OLD, Budget { max_bytes: 200, ..BUDGET });
        world.watch(0, 0, spec("heartbeat", "", Start::At(2)));
        (0..20).for_each(|_| step(&mut world));

        for id in 1..=watchers {
            world.watch(0, id as i64, spec("idle", "", Start::At((id * OLD / WATCHERS) as i64)));
        }
        world.sync();
        world.store.events_visited.get()
    });
    assert!(together <= alone + OLD * 5 / 4, "read {alone} and {together} events");
}

#[test]
fn a_wide_range_with_a_busy_key_is_not_searched_after_every_read() {
    let mut world = aged(YOUNG, 1, YOUNG, BUDGET);
    world.store.indexed_max = Some(usize::MAX);
    (0..300).for_each(|number| world.put(&format!("idle/{number}"), ""));

    world.watch(0, 0, spec("h", "j", Start::At(2)));
    world.sync();
    assert_eq!(world.take(0).iter().map(Delivery::count).sum::<usize>(), YOUNG + 300);
    assert!(world.store.index_lookups.get() <= 5);
}

#[test]
fn a_watcher_whose_events_are_in_memory_does_not_wait_for_the_loads_of_an_older_one() {
    let mut world = aged(YOUNG, 2, 100, BUDGET);
    world.store.cached_from = 100;
    world.put("key", "");

    world.watch(0, 0, spec("key", "", Start::At(2)));
    world.watch(1, 0, spec("key", "", Start::At(100)));
    world.sync();
    assert_eq!([world.take(0).len(), world.take(1).len()], [0, 1]);
}
