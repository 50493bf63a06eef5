//! The rules by which a search catches a mutant. `.ci/run` searches for the common ones.

#![cfg(debug_assertions)]

use std::collections::BTreeMap;

use mutants::Mutant;
use sim::{
    mutant_table::{Row, named},
    verdict::{Check, RunError},
};

fn fail(check: Check, what: &str) -> Result<(), RunError> {
    Err(RunError { check, what: what.to_owned() })
}

#[test]
fn only_a_failure_of_the_declared_check_that_needs_the_mutant_is_a_catch() {
    let mutant = Mutant::PromotedAgain;
    let mut row = Row { mutant, caught: None, others: BTreeMap::new() };
    let with_mutant = |check| move || if mutants::is_on(mutant) { fail(check, "") } else { Ok(()) };
    assert!(row.catch(with_mutant(Check::EarlyExpiry)).is_some());
    assert!(row.catch(with_mutant(Check::ChangeChecked)).is_none());
    assert!(row.catch(|| fail(Check::EarlyExpiry, "")).is_none());
    assert!(row.catch(|| Ok(())).is_none());
    assert_eq!(row.others, BTreeMap::from([(Check::ChangeChecked, 1)]));
}

#[test]
fn a_panic_in_another_crate_is_no_catch() {
    let mutant = Mutant::CheckpointOverflow;
    let mut row = Row { mutant, caught: None, others: BTreeMap::new() };
    let at =
        |file| move || if mutants::is_on(mutant) { fail(Check::Assertion, file) } else { Ok(()) };
    assert!(row.catch(at("crates/state/mvcc/src/lib.rs")).is_some());
    assert!(row.catch(at("crates/testing/sim/src/lib.rs")).is_none());
}

#[test]
fn the_common_mutants_are_selected_by_their_rarity() {
    let common = named("common").unwrap();
    assert!(common.contains(&Mutant::TxnRetried));
    assert!(!common.contains(&Mutant::RivalsIgnored));
}

#[test]
fn an_unknown_name_is_an_error() {
    assert_eq!(named("txn-retried,early-vote"), Ok(vec![Mutant::TxnRetried, Mutant::EarlyVote]));
    assert!(named("txn-retried,txn").unwrap_err().starts_with("unknown mutant \"txn\""));
}
