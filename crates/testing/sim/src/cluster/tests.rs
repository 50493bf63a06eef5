//! A smoke of seeds; `cargo run -p sim` runs as many as one likes.

use super::run;

#[test]
fn a_few_seeds_run_clean() {
    let mut resumed = false;
    for seed in 0..5 {
        let report = run(seed).unwrap_or_else(|what| panic!("{what}"));
        assert!(report.entries > 10 && report.answered > 20, "seed {seed}: {report:?}");
        resumed |= report.faults.contains_key("starts from a checkpoint of the index");
    }
    assert!(resumed);
}

#[test]
fn seeds_that_once_failed_run_clean() {
    // As the simulator drew them then. A lease that was granted after another one of its id had
    // expired, and not yet where that was decided, was taken for that one (381, 1883, 2054). A
    // lease came back while its revocation was on its way (767). A leader lived on that could not
    // commit its store for a follower (1552). Of a key that was deleted and put by one transaction,
    // a compaction there leaves the put alone (5928). A member that says that its store is damaged
    // was taken at its word as to the answer (7970). A bit turned over in the length of a record,
    // and what followed in the log was lost (38887). The only voter said that a lease is gone
    // before it had applied what its learner had (40198). A leader that was removed took the one
    // member that was left for itself, and renewed leases (130). A backup filled a gap, and went on to ask
    // the log for entries that the bucket had, and that were let go (8870). A new leader had not
    // yet read back its predecessor's segments (750). A segment arrived after its entries were purged (925).
    // The marker that links a new timeline to the previous one was still being uploaded (1765).
    // A former leader stopped reporting lag although its restore point had not advanced (2178).
    // A restore by time included a later write (4341). A listed time of a wrong clock was refused (2962).
    for seed in [
        130, 381, 750, 767, 925, 1552, 1765, 1883, 2054, 2178, 2323, 2425, 2962, 4341, 5928, 7970,
        8870, 38887, 40198,
    ] {
        run(seed).unwrap_or_else(|what| panic!("{what}"));
    }
}

#[test]
fn backups_that_once_failed_are_whole() {
    // Marks of time were lifted when entries were shipped again (183), and a log was let go for a history
    // that nobody had seen yet (57). Segments behind a gap were shipped again without marks (9472).
    for seed in [15, 57, 183, 211, 407, 9472] {
        let report = run(seed).unwrap_or_else(|what| panic!("{what}"));
        assert!(report.restores > 0, "seed {seed}: {report:?}");
    }
}

#[test]
fn a_damaged_member_heals_and_a_lost_quorum_is_recovered() {
    let faults = run(1104).unwrap_or_else(|what| panic!("{what}")).faults;
    assert!(faults.contains_key("damaged members healed") && faults.contains_key("recoveries"));
}

#[test]
fn concurrent_recoveries_leave_one_cluster_that_the_other_members_rejoin() {
    let faults = run(6).unwrap_or_else(|what| panic!("{what}")).faults;
    for event in [
        "twins meet",
        "fenced members keep their newer data",
        "fenced members rejoin",
        "empty members rejoin",
    ] {
        assert!(faults.contains_key(event), "no {event}");
    }
}

#[test]
fn the_autopilot_promotes_replaces_and_clears() {
    let reports = [4, 12, 20].map(|seed| run(seed).unwrap_or_else(|what| panic!("{what}")));
    for step in ["promotions", "removals of dead voters", "removals of unstarted members"] {
        let step = format!("autopilot: {step} proposed");
        assert!(reports.iter().any(|report| report.faults.contains_key(&*step)), "no {step}");
    }
}

#[test]
fn leadership_moves_to_a_member_with_a_higher_priority() {
    let moves = |seed| {
        let report = run(seed).unwrap_or_else(|what| panic!("{what}"));
        report.faults.contains_key("leaders yield to a higher priority")
    };
    assert!((5..200).step_by(16).any(moves));
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let (one, other) = (run(3).expect("runs clean"), run(3).expect("runs clean"));
    assert_eq!(one.digest, other.digest);
    assert_eq!(format!("{one:?}"), format!("{other:?}"));
}

#[cfg(feature = "switch")]
#[test]
fn an_old_sin_is_caught() {
    use mutants::Mutant;

    use crate::runner::Seeds;

    for mutant in [Mutant::FutureEvents, Mutant::TxnRetried, Mutant::CompactedReadable] {
        let row = crate::mutant_table::hunt(mutant, Seeds { from: 0, count: 20, every: 1 });
        assert!(row.caught.is_some(), "{} is not caught by 20 seeds", mutant.name());
    }
}

#[test]
fn stores_of_the_real_engine_are_defragmented_under_faults() {
    use rand::{SeedableRng, rngs::StdRng};

    let is_real = |seed: &u64| super::Swarm::draw(&mut StdRng::seed_from_u64(*seed)).real;
    let mut swaps = 0;
    for seed in (0..).filter(is_real).take(3) {
        let report = run(seed).unwrap_or_else(|what| panic!("{what}"));
        swaps += report.faults.get("defragmented copies become the store").unwrap_or(&0);
    }
    assert!(swaps > 0);
}
