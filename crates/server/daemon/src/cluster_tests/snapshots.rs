//! Tests of members that are too far behind for the Raft log, and need a snapshot.

use api::{ids::RaftIndex, raftpb::HardState, walpb};
use backend::{Backend, DbSum, engine::LmdbBackend, snapshot::DbSnapshot};

use super::*;
use member_runtime::{disk, peers::received_path};

/// Starts members that keep a short Raft log.
async fn with_short_log() -> Rig {
    Rig::new(3).with("snapshot-count", 200).with("snapshot-catchup-entries", 10).launch().await
}

/// Writes the key `old` on all members, and returns a follower.
async fn follower_with_old_key(rig: &Rig) -> usize {
    let follower = rig.follower().await;
    rig.put(follower, "old", "1").await;
    rig.assert_equal().await;
    follower
}

/// Returns whether the member has created or received a Raft snapshot.
fn has_snapshot_file(rig: &Rig, number: usize) -> bool {
    let files = std::fs::read_dir(rig.data_dir(number).join("member/snap")).unwrap();
    let mut names = files.map(|entry| entry.unwrap().file_name());
    names.any(|name| name.to_string_lossy().ends_with(".snap"))
}

/// Writes more entries than the Raft log keeps, and waits until the leader has trimmed it.
async fn fill(rig: &Rig, leader: usize) {
    let first = rig.handle(leader).progress().applied();
    for i in 0..400 {
        rig.put(leader, &format!("k{}", i % 50), &i.to_string()).await;
    }
    let handle = rig.handle(leader);
    let trimmed = async {
        loop {
            let inspection = handle.inspect_raft().await.expect("the member is running");
            if inspection.status.first > first {
                return;
            }
            rig.put(leader, "more", "").await;
        }
    };
    tokio::time::timeout(TIMEOUT, trimmed).await.expect("the log is cut");
}

/// Starts a member that will get a snapshot. If that contains the member's first proposal, the
/// proposal has to time out before the member is ready.
async fn start_behind(rig: &mut Rig, number: usize) {
    rig.start_with(number, |it| it.limits.request_timeout = Duration::from_secs(2)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_far_behind_gets_a_snapshot() {
    let mut rig = with_short_log().await;
    let follower = follower_with_old_key(&rig).await;
    rig.stop(follower).await;
    fill(&rig, rig.leader().await).await;

    start_behind(&mut rig, follower).await;
    rig.wait_ready().await;
    rig.assert_equal().await;
    assert!(has_snapshot_file(&rig, follower), "it came as a snapshot");
    assert_eq!(rig.value(follower, "k49").as_deref(), Some("399"));
    // The received backend is fully usable: the member restarts from it, and then leads.
    rig.stop(follower).await;
    rig.start_ready(follower).await;
    rig.assert_equal().await;
    let leader = rig.leader().await;
    let target = rig.handle(follower).member();
    rig.handle(leader).proposer.transfer_leader(target, TIMEOUT).await.unwrap();
    rig.put(follower, "new", "2").await;
    rig.assert_equal().await;
    rig.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_member_installs_a_snapshot() {
    let rig = with_short_log().await;
    let follower = follower_with_old_key(&rig).await;
    let revision = rig.handle(follower).shared().store.revision();
    rig.isolate(follower);
    let others = rig.numbers_except(follower);
    rig.leader_among(&others).await;
    rig.time_out(follower).await;
    fill(&rig, rig.leader_among(&others).await).await;
    // Simulate a flush that is scheduled when the backend is replaced. Later changes need a new
    // flush.
    rig.handle(follower).progress().arm_flush(member_core::commits::Urgency::Now);
    rig.rejoin(follower);
    rig.assert_equal().await;
    rig.put(follower, "caught", "up").await;
    let applied = rig.handle(follower).progress().applied();
    eventually("changes after the replacement reach the backend", || {
        let view = rig.handle(follower).store.backend.read().unwrap();
        let stored = backend::schema::read_consistent(&*view).unwrap();
        stored.is_some_and(|(index, _)| index >= applied)
    })
    .await;
    rig.assert_equal().await;
    let store = &rig.handle(follower).shared().store;
    assert!(store.revision() >= revision + 400);
    assert!(has_snapshot_file(&rig, follower), "it came as a snapshot");
    assert_eq!(rig.value(follower, "k49").as_deref(), Some("399"));
    assert_eq!(rig.value(follower, "old").as_deref(), Some("1"));
    rig.put(follower, "after", "2").await;
    rig.assert_equal().await;
    rig.end().await;
}

/// Simulates a crash after the WAL has recorded the leader's snapshot, and before the backend has
/// installed it.
#[tokio::test(flavor = "multi_thread")]
async fn a_start_installs_a_snapshot_that_a_crash_interrupted() {
    let mut rig = with_short_log().await;
    let follower = follower_with_old_key(&rig).await;
    let behind = rig.handle(follower).progress().applied();
    let follower_id = rig.handle(follower).member();
    rig.stop(follower).await;
    fill(&rig, rig.leader().await).await;
    let leader = rig.leader().await;
    let term = rig.handle(rig.leader().await).progress().term();
    let handle = rig.handle(leader).clone();
    disk::flush(&handle.store);
    let (index, conf_state) = write_db(&handle, &rig.data_dir(follower).join("member/snap"));
    assert!(index > behind);
    drop(handle);
    let settings = rig.settings(follower);
    let fs: std::sync::Arc<dyn vfs::Fs> = std::sync::Arc::new(vfs::os::OsFs);
    let options = wal::Options { sync: false, ..wal::Options::default() };
    let at = wal::Wal::valid_snapshots(&*fs, &settings.wal_dir).unwrap().pop().unwrap();
    let (mut wal, _) = wal::Wal::open(fs, &settings.wal_dir, &at, options).unwrap();
    let record = walpb::Snapshot { index: index.0, term: term.0, conf_state: Some(conf_state) };
    wal.save_snapshot(&record).unwrap();
    let hard_state = HardState { term: term.0, vote: 0, commit: index.0 };
    wal.save(Some(&hard_state), &[]).unwrap();
    wal.sync().unwrap();
    drop(wal);
    // A snapshot file that was altered after it arrived is not installed.
    let path = received_path(&rig.data_dir(follower).join("member/snap"), index);
    DbSum::of(&vfs::os::OsFs, &path).unwrap().save(&vfs::os::OsFs, &path).unwrap();
    let whole = std::fs::read(&path).unwrap();
    let value = whole.windows(3).position(|bytes| bytes == b"399").expect("a value is there");
    let mut corrupt = whole.clone();
    corrupt[value] ^= 1;
    std::fs::write(&path, corrupt).unwrap();
    let error = rig.try_start(follower, rig.settings(follower)).await.unwrap_err();
    assert!(format!("{error:#}").contains("the snapshot file is corrupt"), "{error:#}");
    std::fs::write(&path, whole).unwrap();
    // The leader does not know of this snapshot, and would send another one.
    for number in rig.numbers() {
        rig.handle(number).status.network.transport().unwrap().pause(follower_id);
    }
    start_behind(&mut rig, follower).await;
    let left = std::fs::read_dir(path.parent().unwrap()).unwrap();
    let mut left = left.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert!(left.all(|name| !name.contains(".snap.db")), "it is the store now");
    assert!(rig.handle(follower).progress().applied() >= index);
    rig.rejoin(follower);
    rig.wait_ready().await;
    rig.assert_equal().await;
    assert_eq!(rig.value(follower, "k49").as_deref(), Some("399"));
    rig.end().await;
}

/// Writes a snapshot of a member's backend to the path at which a follower would receive it.
fn write_db(handle: &Handle, snap_dir: &std::path::Path) -> (RaftIndex, api::raftpb::ConfState) {
    let view = handle.store.backend.read().unwrap();
    let (index, _) = backend::schema::read_consistent(&*view).unwrap().unwrap();
    let mut file = Vec::new();
    let mut append = |chunk: bytes::Bytes| std::io::Write::write_all(&mut file, &chunk);
    DbSnapshot::plan(&*view).unwrap().write(&mut append).unwrap();
    std::fs::write(received_path(snap_dir, index), file).unwrap();
    (index, handle.shared().membership().conf_state())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_backend_fails_the_start() {
    let mut rig = with_short_log().await;
    fill(&rig, rig.leader().await).await;
    let follower = rig.follower().await;
    rig.assert_equal().await;
    let snap_dir = rig.data_dir(follower).join("member/snap");
    eventually("a snapshot is recorded", || has_snapshot_file(&rig, follower)).await;
    rig.stop(follower).await;
    std::fs::remove_file(snap_dir.join("db")).unwrap();
    let error = rig.try_start(follower, rig.settings(follower)).await.unwrap_err().to_string();
    assert!(
        error.starts_with("database file (") && error.contains("/db) of the backend is missing")
    );
    // The failed start must not leave a backend that looks valid.
    let store = LmdbBackend::open(&snap_dir.join("oxetcd"), Default::default()).unwrap();
    let view = store.read().unwrap();
    assert_eq!(backend::schema::read_consistent(&*view).unwrap(), None);
    rig.end().await;
}
