//! Tests that a large revision costs its events plus its watchers, by counting the events that are
//! read from history.

use super::world::{World, read_all, spec};
use crate::{delivery::Delivery, history::History as _, watcher::Start};

const KEYS: usize = 10_000;
const WATCHERS: usize = 1000;
/// The responses that a stream's queue holds.
const QUEUE: usize = 8;
/// A limit on listed events that the deletion exceeds, and none.
const LISTINGS: [Option<usize>; 2] = [Some(2000), None];

fn key(number: usize) -> String {
    format!("k{number:05}")
}

/// Writes one transaction that puts or deletes these keys.
fn write(world: &mut World, numbers: impl Iterator<Item = usize>, value: Option<&str>) {
    let keys: Vec<String> = numbers.map(key).collect();
    world.write(&Vec::from_iter(keys.iter().map(|key| (key.as_str(), value))));
}

fn filled(streams: u64, listed_max: Option<usize>) -> World {
    let mut world = World::new(streams, QUEUE);
    write(&mut world, 0..KEYS, Some("v"));
    world.store.listed_max = listed_max;
    world
}

/// Spreads the watchers over the keys and the streams. Each watches `width` keys.
fn watch(world: &mut World, streams: u64, width: usize, start: i64) {
    for watcher in 0..WATCHERS {
        let first = watcher * KEYS / WATCHERS;
        let end = if width == 1 { String::new() } else { key(first + width) };
        let spec = spec(&key(first), &end, Start::At(start));
        world.watch(watcher as u64 % streams, watcher as i64, spec);
    }
}

/// Lets the streams read to the end, one after the other, and returns the number of their events.
fn drain(world: &mut World, streams: u64) -> usize {
    let mut count = 0;
    for stream in 0..streams {
        loop {
            world.sync();
            let deliveries = world.take(stream);
            if deliveries.is_empty() {
                break;
            }
            for delivery in deliveries {
                count += match delivery {
                    Delivery::Large { events, .. } => {
                        read_all(&events, &world.store).unwrap().len()
                    }
                    delivery => delivery.count(),
                };
            }
        }
    }
    assert_eq!(world.hub.stats().slow_watchers, 0);
    count
}

/// Checks that the hub and the streams have gone over the keys only a few times. Going over them
/// for each queue of responses would take 125 times.
#[track_caller]
fn assert_linear(world: &World) {
    let visited = world.store.events_visited.get();
    assert!(visited <= 5 * (KEYS + WATCHERS), "{visited} events were read");
}

#[test]
fn a_deletion_is_not_read_again_whenever_a_queue_has_room() {
    for listed_max in LISTINGS {
        for (streams, width) in [(1, 1), (1, 10), (20, 1), (1000, 1)] {
            let mut world = filled(streams, listed_max);
            watch(&mut world, streams, width, 3);
            write(&mut world, 0..KEYS, None);
            assert_eq!(drain(&mut world, streams), WATCHERS * width);
            assert_linear(&world);
        }
    }
}

#[test]
fn watchers_that_catch_up_share_a_pass_over_a_deletion() {
    for listed_max in LISTINGS {
        for streams in [1, 20] {
            let mut world = filled(streams, listed_max);
            write(&mut world, 0..KEYS, None);
            world.sync();
            watch(&mut world, streams, 1, 3);
            assert_eq!(drain(&mut world, streams), WATCHERS);
            assert_linear(&world);
        }
    }
}

#[test]
fn watchers_that_wait_before_a_deletion_do_not_read_into_it() {
    for listed_max in LISTINGS {
        let mut world = filled(1, listed_max);
        write(&mut world, 0..1, Some("w"));
        write(&mut world, 0..KEYS, None);
        world.sync();
        for watcher in 0..WATCHERS as i64 {
            world.watch(0, watcher, spec(&key(0), "", Start::At(3)));
        }
        assert_eq!(drain(&mut world, 1), 2 * WATCHERS);
        assert_linear(&world);
    }
}

#[test]
fn a_stream_skips_the_events_between_those_of_its_watcher() {
    let mut world = filled(1, LISTINGS[0]);
    for watcher in 0..20 {
        world.watch_now(0, watcher, &key(0), &key(300));
    }
    write(&mut world, (1..KEYS).chain([0]), None);
    assert_eq!(drain(&mut world, 1), 20 * 300);
    assert_linear(&world);
}

#[test]
fn the_header_of_a_large_revision_does_not_pass_later_events() {
    let mut world = filled(1, LISTINGS[0]);
    write(&mut world, 0..KEYS, None);
    write(&mut world, 0..1, Some("w"));
    world.sync();
    world.watch(0, 0, spec("k", "l", Start::At(3)));
    world.sync();
    let deliveries = world.take(0);
    let [Delivery::Large { events, .. }, Delivery::Events { .. }] = &deliveries[..] else {
        panic!("the deletion is not left to the stream")
    };
    assert_eq!((events.header_revision, world.store.revision()), (3, 4));
}

#[test]
fn a_watcher_is_served_if_its_revision_stops_being_listed_while_it_waits() {
    let mut world = filled(1, None);
    write(&mut world, 0..KEYS, None);
    world.sync();
    for watcher in 0..=QUEUE as i64 {
        world.watch(0, watcher, spec("k", "l", Start::At(3)));
    }
    world.sync();
    // A lower memory limit has this effect.
    world.store.listed_max = LISTINGS[0];
    assert_eq!(drain(&mut world, 1), (QUEUE + 1) * KEYS);
}
