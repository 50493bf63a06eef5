//! Trouble that processes on one machine do not get into; `tests/cluster/tests/operations/doctor.rs` has
//! the rest.

use api::{
    etcdserverpb::Member,
    oxetcdpb::{AutopilotSettings, Replication, replication::State},
};

use super::{visits::Visit, *};

/// Changes the answers of three healthy members, of which the first leads.
#[track_caller]
fn check(code: &str, exit: u8, change: impl FnOnce(&mut Vec<Visit>)) {
    let member = |id| Member { id, name: format!("m{id}"), ..Member::default() };
    let visit = |id| {
        let mut visit =
            Visit { id, serves: true, clock_ahead_ms: Some((0, 9)), ..Visit::default() };
        visit.status.leader = 1;
        visit.told.members = (1..=3).map(member).collect();
        visit.told.autopilot = Some(AutopilotSettings::default());
        visit.told.replication =
            (1..=3).map(|id| Replication { id, ..Default::default() }).collect();
        visit
    };
    let mut answered = (1..=3).map(visit).collect();
    change(&mut answered);
    let findings = diagnose(&Visits { answered, failed: Vec::new() });
    let found: Vec<_> = findings.iter().map(|it| (it.code, it.level.exit_code())).collect();
    assert_eq!(found, [(code, exit)]);
}

#[test]
fn each_trouble_gives_one_finding() {
    check("healthy", 0, |_| ());
    check("no-leader", 20, |all| all.iter_mut().for_each(|visit| visit.serves = false));
    check("not-serving", 10, |all| all[2].serves = false);
    check("client-url", 10, |all| all.truncate(2));
    check("behind", 10, |all| all[0].told.replication[2].set_state(State::Behind));
    check("damaged", 20, |all| all[1].told.damage = "2 stored rows are damaged".to_owned());
    check("disk-full", 20, |all| all[1].status.errors.push("no space left on device".into()));
    let hangs = "the disk of the log has not answered for 12s";
    check("disk-hangs", 20, |all| all[1].status.errors.push(hangs.into()));
    check("disk-low", 10, |all| all[1].told.room_bytes = Some(100_000_000));
    check("disk-slow", 10, |all| all[1].told.sync_ms = 150);
    check("backup-fails", 10, |all| all[0].told.backup_failures = 3);
    check("quota-near", 10, |all| (all[1].status.db_size, all[1].status.db_size_quota) = (8, 10));
    check("autopilot-differs", 10, |all| {
        all[1].told.autopilot.as_mut().unwrap().enabled = Some(true)
    });
}

#[test]
fn a_slow_answer_is_not_taken_for_a_wrong_clock() {
    check("healthy", 0, |all| all[1].clock_ahead_ms = Some((-10, 4_000)));
    check("clocks-differ", 10, |all| all[1].clock_ahead_ms = Some((3_990, 4_000)));
}
