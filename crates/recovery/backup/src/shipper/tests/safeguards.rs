//! Problems that no failed request reveals.

use super::*;
use crate::lineage::{Fact, Marker};

fn running(key: u64) -> Bench {
    let mut bench = Bench::new(Settings::default());
    bench.send(Event::Key(Ok(key)));
    bench.load(15_000);
    bench
}

/// Another member without a key, after its first listings.
fn peer(bench: &Bench, leads: bool) -> Bench {
    let mut peer = Bench { leads, ..bench.another(Settings::default()) };
    peer.run(2000);
    peer
}

#[test]
fn a_vanished_backup_is_reported_by_all_members_until_it_is_acknowledged() {
    for restarts in [false, true] {
        let mut bench = running(0);
        bench.bucket.clear();
        if restarts {
            let Status { timeline, backed_up, .. } = bench.shipper.status();
            let shipper =
                Shipper::new(Settings::default(), CLUSTER).with_past(timeline, Vec::new());
            bench.shipper = shipper.with_backed_up(backed_up);
        }
        bench.load(2 * MINUTE_MS);
        assert_eq!(bench.problems(), ["vanished"], "restarts: {restarts}");
        assert!(bench.shipper.status().lost > 0);
        assert_eq!(bench.end().0, bench.log.len() as u64);

        let mut next = peer(&bench, true);
        next.run(MINUTE_MS);
        assert_eq!((next.problems(), next.shipper.status().is_settled), (vec!["vanished"], true));
        next.send(Event::TakeFullBackup { accept: false });
        next.run(2000);
        assert!(!next.shipper.status().is_settled);
        next.run(MINUTE_MS);
        assert!(next.shipper.status().is_settled);
        assert_eq!((next.problems(), peer(&next, false).problems()), (vec![], vec![]));
        next.bucket.clear();
        next.load(2 * MINUTE_MS);
        assert_eq!(next.problems(), ["vanished"]);
    }
}

#[test]
fn a_timeline_that_has_expired_has_not_vanished() {
    let mut bench = running(0);
    let old = bench.shipper.status().backed_up.unwrap();
    bench.send(Event::Key(Ok(5)));
    bench.load(15_000);
    bench.bucket.retain(|name, _| !name.starts_with(&old.prefix()));
    let mut late = Bench { leads: false, ..bench.another(Settings::default()) };
    late.shipper = Shipper::new(Settings::default(), CLUSTER).with_backed_up(Some(old));
    late.send(Event::Key(Ok(5)));
    late.run(2000);
    assert_eq!((late.problems(), late.shipper.status().lost), (vec![], 0));
}

#[test]
fn a_failed_test_restore_is_reported_until_another_succeeds() {
    let mut bench = running(0);
    let Plan { timeline, full_backup, .. } = bench.catalog().plan(Target::Latest, None).unwrap();
    for time_ms in [bench.wall_ms() - 1, bench.wall_ms()] {
        let marker = Marker { timeline, fact: Fact::VerifyFailed(time_ms) };
        bench.store(marker.to_string(), Bytes::new());
    }
    bench.load(MINUTE_MS);
    assert_eq!([bench.problems(), peer(&bench, false).problems()], [["verify"]; 2]);
    assert_eq!(bench.shipper.status().full_backups, 2);
    for (is_restored, problems) in [(false, vec!["verify"]), (true, vec![])] {
        let verification = Verification { time_ms: bench.wall_ms(), full_backup, is_restored };
        bench.store(Object::Verification(timeline, verification).to_string(), Bytes::new());
        bench.load(15_000);
        assert_eq!(bench.problems(), problems);
    }
    let mut next = peer(&bench, true);
    next.load(MINUTE_MS);
    assert_eq!(next.bucket.keys().filter(|name| name.contains("verify-failed")).count(), 1);
}

#[test]
fn an_encrypted_backup_continues_unencrypted_only_with_consent() {
    let encrypted = running(5);
    assert_eq!(peer(&encrypted, false).problems(), ["unencrypted"]);
    // The same cluster, a recovered one and a restored one.
    for (cluster, ancestors) in [(7, vec![]), (8, vec![CLUSTER]), (8, vec![])] {
        let mut bench = encrypted.another(Settings::default());
        let shipper = Shipper::new(Settings::default(), ClusterId(cluster));
        bench.shipper = shipper.with_past(None, ancestors);
        bench.load(MINUTE_MS);
        bench.send(Event::TakeFullBackup { accept: true });
        bench.load(MINUTE_MS);
        assert_eq!((bench.problems()[0], &bench.bucket), ("unencrypted", &encrypted.bucket));

        bench.send(Event::AllowUnencrypted);
        bench.send(Event::TakeFullBackup { accept: false });
        bench.load(15_000);
        assert_eq!((bench.problems(), bench.catalog().timelines.len()), (vec![], 2));
    }

    // The encrypted timeline vanishes, alone or together with an unencrypted one before it.
    for keeps_older in [false, true] {
        let mut first = running(0);
        let older = if keeps_older { first.bucket.clone() } else { BTreeMap::new() };
        first.send(Event::Key(Ok(5)));
        first.load(15_000);
        let mut bench = peer(&first, true);
        bench.bucket = older.clone();
        bench.load(2 * MINUTE_MS);
        assert_eq!((bench.problems()[0], &bench.bucket), ("unencrypted", &older));

        bench.send(Event::AllowUnencrypted);
        bench.send(Event::TakeFullBackup { accept: false });
        bench.load(15_000);
        assert_eq!((bench.problems(), bench.shipper.status().encrypted), (vec![], None));
    }
}

#[test]
fn a_follower_finds_the_first_full_backup_soon_and_settles_without_it() {
    let leader = running(0);
    let alone =
        || Bench { leads: false, bucket: BTreeMap::new(), ..leader.another(Settings::default()) };
    let mut early = alone();
    early.run(2000);
    assert_eq!(early.problems(), ["unrestorable"]);
    early.bucket = leader.bucket.clone();
    early.run(1500);
    assert_eq!(early.problems(), [""; 0]);

    let mut apart = alone();
    apart.run(30_000);
    assert!(!apart.shipper.status().is_settled);
    apart.run(15_000);
    assert!(apart.shipper.status().is_settled);

    let mut behind = Bench { bucket: leader.bucket.clone(), ..alone() };
    behind.log.truncate(3);
    behind.run(MINUTE_MS);
    assert_eq!(
        (behind.problems(), behind.shipper.status().is_settled),
        (vec!["unrestorable"], false)
    );
}
