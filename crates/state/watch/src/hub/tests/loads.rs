//! Tests that only the streams which need the disk wait for it.

use api::ids::Revision;

use super::world::{World, spec};
use crate::{
    hub::Load,
    watcher::{Start, WatcherSpec},
};

#[test]
fn streams_that_need_old_events_share_a_load_while_others_are_served() {
    let mut world = World::new(3, 100);
    world.put("a", "1");
    world.put("a", "2");
    world.store.cached_from = 3;
    for (stream, start) in [(0, 2), (1, 2), (2, 3)] {
        world.watch(stream, 0, spec("a", "", Start::At(start)));
    }
    world.sync();
    assert_eq!(world.read(2), "0@3: a=2/3");
    assert_eq!((world.store.event_reads.get(), world.load()), (1, vec![Load::Events(2)]));
    world.sync();
    assert_eq!([world.read(0), world.read(1)], ["0@3: a=1/2 a=2/3"; 2]);
}

#[test]
fn a_previous_value_delays_only_its_stream_and_its_progress_request_is_kept() {
    let mut world = World::new(2, 100);
    world.put("a", "1");
    world.store.cached_from = 3;
    world.watch(0, 0, WatcherSpec { prev_kv: true, ..spec("a", "", Start::After(2)) });
    world.watch_now(1, 0, "a", "");
    world.put("a", "2");
    assert_eq!((world.read(1).as_str(), world.progress(0)), ("0@3: a=2/3", None));
    world.sync();
    assert_eq!(world.store.value_reads.get(), 0);
    assert_eq!(world.load(), [Load::Values(vec![Revision { main: 2, sub: 0 }])]);
    world.sync();
    let received = world.read(0);
    assert!(
        received.starts_with("0@3: a=2/3") && received.ends_with("\n-1 progress 3"),
        "{received}"
    );
    assert_eq!(world.store.value_reads.get(), 1);
}

#[test]
fn a_stream_reads_the_revision_itself_if_one_load_was_not_enough() {
    let mut world = World::new(1, 100);
    let keys = ["a", "b", "c", "d", "e"];
    world.write(&keys.map(|key| (key, Some("1"))));
    world.store.cached_from = 3;
    world.watch(0, 0, WatcherSpec { prev_kv: true, ..spec("a", "z", Start::After(2)) });
    world.write(&keys.map(|key| (key, None)));
    assert_eq!(
        (world.read(0).as_str(), world.hub.needs_sync(), world.load().len()),
        ("", false, 1)
    );
    world.sync();
    assert_eq!((world.read(0).as_str(), world.store.value_reads.get()), ("0 large 5 of 3", 0));
}
