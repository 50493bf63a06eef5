//! Damages each part of a hub, which its structural check must notice.

use api::range::KeyRange;

use super::*;

const OPEN: StreamId = StreamId(0);
const CLOSED: StreamId = StreamId(9);
const SYNCED: Slot = Slot(0);
const WAITING: Slot = Slot(1);

fn hub() -> WatchHub {
    let mut world = World::new(1, 10);
    world.put("a", "1");
    world.watch_now(0, 0, "a", "");
    world.watch(0, 1, spec("a", "c", Start::At(1)));
    world.hub
}

fn key() -> KeyRange {
    KeyRange::Single("a".into())
}

fn stream(hub: &mut WatchHub) -> &mut Stream {
    hub.streams.get_mut(&OPEN).unwrap()
}

#[test]
fn a_damaged_hub_fails_the_check() {
    invariant::assert_detects(
        hub,
        WatchHub::check_invariants,
        &[
            ("exactly the empty slots are free", |it| it.free.push(SYNCED)),
            ("a watcher is active in its stream", |it| _ = stream(it).dropped.insert(1)),
            ("a stream has no other watchers", |it| _ = stream(it).watchers.insert(7, SYNCED)),
            ("a watcher is in its group", |it| it.synced.remove(&key(), SYNCED)),
            ("a group has no other watchers", |it| it.waiting.add(&key(), SYNCED)),
            ("a waiting watcher is queued at its cursor", |it| it.watcher_mut(WAITING).cursor = 2),
            ("a ticket has been issued", |it| it.scheduler.last_ticket = 0),
            ("only waiting watchers are queued", |it| _ = it.scheduler.join(OPEN, SYNCED, 1)),
            ("a planned skip is queued for a waiting watcher", |it| it.skips.clear()),
            ("a blocked stream is open", |it| it.scheduler.block(CLOSED)),
            ("a load blocks its stream", |it| _ = it.loads.streams.insert(OPEN)),
            ("a stream waits for one known load", |it| _ = it.loads.streams.insert(CLOSED)),
            ("only a delay owes progress", |it| _ = it.loads.owed_progress.insert(OPEN)),
        ],
    );
}
