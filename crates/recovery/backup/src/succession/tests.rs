//! Tests of two installations, `prod` and `staging`, under one prefix.

use std::convert::Infallible;

use api::ids::{RaftIndex, Term};

use super::*;
use crate::{lineage::Origin, names::Object};

const NOW_MS: u64 = 1_000_000;
const NEW: ClusterId = ClusterId(99);

#[derive(Default)]
struct Bucket {
    names: Vec<String>,
    hosts: BTreeMap<Timeline, &'static str>,
}

fn at(host: &str) -> Installation {
    Installation::at([format!("http://{host}:2380")])
}

impl Bucket {
    /// Adds a timeline with one full backup. `number` is its time in seconds and its revision.
    fn add(&mut self, host: &'static str, number: u64, origins: &[(Kind, Timeline)]) -> Timeline {
        let time_ms = number * 1000;
        let timeline = Timeline { start_ms: time_ms, cluster: ClusterId(number) };
        let full_backup =
            FullBackup { index: RaftIndex(7), term: Term(2), revision: number as i64, time_ms };
        self.names.push(Object::Snapshot(timeline, full_backup).to_string());
        self.names.push(Object::Info(timeline, full_backup).to_string());
        for (kind, predecessor) in origins {
            let fact = Fact::Origin(Origin::of(*kind, *predecessor));
            self.names.push(Marker { timeline, fact }.to_string());
        }
        self.hosts.insert(timeline, host);
        timeline
    }

    fn seen_by(&self, own: Installation) -> Survey {
        let catalog = Catalog::read(self.names.iter().map(|name| (name, 1)));
        let members_of = |timeline, _| match self.hosts[&timeline] {
            "corrupt" => Ok::<_, Infallible>(Installation::default()),
            host => Ok(at(host)),
        };
        Survey::read(catalog, own, members_of).unwrap()
    }

    fn latest_of(&self, host: &str) -> Result<Timeline, PlanError> {
        self.seen_by(at(host)).select(&latest(None)).map(|plan| plan.timeline)
    }
}

fn latest(timeline: Option<Timeline>) -> Selection {
    Selection { timeline, ..Selection::new(Target::Latest, NOW_MS) }
}

fn recorded(selection: &Selection, installation: Installation, revision: i64) -> Recorded {
    Recorded { request: request(selection), installation, start: Earlier { revision, time_ms: 5 } }
}

#[test]
fn requests_are_recorded_in_a_fixed_form() {
    let text = |target| request(&Selection::new(target, 0));
    assert_eq!(text(Target::Time(5)), "--restore-from=time:5");
    assert_eq!(text(Target::Revision(5)), "--restore-from=revision:5");
}

#[test]
fn only_a_cluster_that_shares_an_address_succeeds_a_timeline() {
    let mut bucket = Bucket::default();
    let prod = bucket.add("prod", 10, &[]);
    let succeeds = |own| bucket.seen_by(own).name_successor(prod, NEW).is_some();
    assert!(succeeds(Installation::at(["https://prod:2380", "https://added:2380"])));
    assert!(!succeeds(at("staging")) && !succeeds(Installation::default()));

    let mut moved = bucket.seen_by(at("moved"));
    moved.learn(prod, at("moved"));
    assert!(moved.name_successor(prod, NEW).is_some());
}

#[test]
fn every_installation_is_asked_if_a_later_timeline_may_be_a_move_or_a_copy() {
    for kind in [Kind::Unrelated, Kind::Elsewhere] {
        let mut bucket = Bucket::default();
        let prod = bucket.add("prod", 10, &[]);
        assert_eq!(bucket.latest_of("staging"), Ok(prod));

        let staging = bucket.add("staging", 20, &[(kind, prod)]);
        for host in ["prod", "staging", "third"] {
            let refusal = bucket.latest_of(host).unwrap_err().to_string();
            for timeline in [prod, staging] {
                assert!(refusal.contains(&format!("--timeline {timeline}")), "{refusal}");
                let named = bucket.seen_by(at(host)).select(&latest(Some(timeline)));
                assert_eq!(named.unwrap().timeline, timeline);
            }
        }
    }
}

#[test]
fn the_running_cluster_decides_between_the_lineages_that_had_begun() {
    let mut bucket = Bucket::default();
    let old = bucket.add("prod", 10, &[]);
    let moved = bucket.add("prod", 20, &[(Kind::Elsewhere, old)]);
    let newest = bucket.add("prod", 30, &[(Kind::Continued, moved)]);
    let catalog = bucket.seen_by(at("prod")).catalog;
    let select = |target, live| {
        let selection = Selection { live_timeline: Some(live), ..Selection::new(target, NOW_MS) };
        catalog.select(&selection).map(|plan| plan.timeline)
    };

    for (live, expected) in [(old, old), (moved, newest), (newest, newest)] {
        assert_eq!(select(Target::Latest, live), Ok(expected));
    }
    assert_eq!(select(Target::Revision(20), newest), Ok(moved));
    assert_eq!(select(Target::Revision(10), newest), Ok(old));
    let stranger = Timeline { start_ms: 40_000, cluster: NEW };
    assert!(matches!(select(Target::Latest, stranger), Err(PlanError::Ambiguous { .. })));
}

#[test]
fn a_copy_does_not_stand_in_for_a_state_of_its_original_that_has_expired() {
    let mut bucket = Bucket::default();
    let expired = Timeline { start_ms: 10_000, cluster: ClusterId(10) };
    bucket.add("staging", 20, &[(Kind::Unrelated, expired)]);
    bucket.add("prod", 30, &[(Kind::Continued, expired)]);
    for target in [Target::Time(20_000), Target::Revision(20)] {
        let plan = bucket.seen_by(at("prod")).select(&Selection::new(target, NOW_MS));
        assert!(matches!(plan, Err(PlanError::Ambiguous { .. })), "{plan:?}");
    }
}

#[test]
fn an_empty_start_at_new_addresses_does_not_hide_the_lost_cluster() {
    let mut bucket = Bucket::default();
    let lost = bucket.add("prod", 10, &[]);
    let empty = bucket.add("moved", 20, &[(Kind::Unrelated, lost)]);
    let refusal = bucket.latest_of("moved").unwrap_err();
    assert!(refusal.to_string().contains(&format!("--timeline {lost}")), "{refusal}");
    assert!(format!("{refusal:#}").contains(&format!("@{lost}")), "{refusal:#}");
    let survey = bucket.seen_by(at("moved"));
    let advised = latest(Some(lost));
    assert_eq!(survey.select(&advised).unwrap().timeline, lost);
    assert_eq!(survey.check_unspent(&advised, &[]), Ok(()));

    let restored = bucket.add("moved", 30, &[(Kind::Accepted, lost), (Kind::Accepted, empty)]);
    assert_eq!(bucket.latest_of("moved"), Ok(restored));
}

#[test]
fn a_timeline_does_not_inherit_the_writer_of_one_that_it_has_overruled() {
    let mut bucket = Bucket::default();
    let older = bucket.add("old", 5, &[]);
    let first = bucket.add("prod", 10, &[(Kind::Unrelated, older)]);
    let staging = bucket.add("staging", 20, &[(Kind::Unrelated, first)]);
    let continued = bucket.add("old", 25, &[(Kind::Continued, older)]);
    let origins =
        [(Kind::Continued, first), (Kind::Accepted, staging), (Kind::Accepted, continued)];
    let second = bucket.add("corrupt", 30, &origins);
    assert_eq!(bucket.seen_by(at("prod")).writer(second), Some(&at("prod")));
}

#[test]
fn an_older_cluster_stays_a_possible_past_with_all_its_timelines() {
    let mut bucket = Bucket::default();
    let old = bucket.add("old", 10, &[]);
    let new = bucket.add("prod", 20, &[(Kind::Unrelated, old)]);
    let continued = bucket.add("old", 30, &[(Kind::Continued, old)]);
    let head = bucket.add("prod", 40, &[(Kind::Continued, new), (Kind::Accepted, continued)]);
    let catalog = bucket.seen_by(Installation::default()).catalog;
    assert_eq!(catalog.timelines(&latest(None)), Ok(vec![old, new, continued, head]));
}

#[test]
fn only_an_operator_moves_a_backup_to_other_addresses() {
    for kind in [Kind::Restored, Kind::Accepted] {
        let mut bucket = Bucket::default();
        let old = bucket.add("prod", 10, &[]);
        let new = bucket.add("moved", 20, &[(kind, old)]);
        assert_eq!(bucket.latest_of("moved"), Ok(new));
        match bucket.latest_of("prod") {
            Err(PlanError::Ambiguous { choices, .. }) if kind == Kind::Restored => {
                assert_eq!(choices.len(), 2);
            }
            other => assert_eq!((kind, other), (Kind::Accepted, Ok(new))),
        }
    }
}

#[test]
fn a_copy_that_production_has_overruled_is_not_a_part_of_its_past() {
    let mut bucket = Bucket::default();
    let before_the_move = bucket.add("old", 5, &[]);
    let first = bucket.add("prod", 10, &[(Kind::Unrelated, before_the_move)]);
    let staging = bucket.add("staging", 20, &[(Kind::Unrelated, first)]);
    let origins =
        [(Kind::Continued, first), (Kind::Accepted, staging), (Kind::Accepted, before_the_move)];
    let second = bucket.add("prod", 30, &origins);
    let catalog = bucket.seen_by(Installation::default()).catalog;
    assert_eq!(catalog.timelines(&latest(None)), Ok(vec![before_the_move, first, second]));
}

#[test]
fn a_value_is_spent_only_by_an_own_restore_that_has_reached_the_backup() {
    let mut bucket = Bucket::default();
    let prod = bucket.add("prod", 10, &[]);
    let staging = bucket.add("staging", 20, &[(Kind::Unrelated, prod)]);
    let value = Selection::new(Target::Revision(10), NOW_MS);
    let check = |bucket: &Bucket, installation| {
        let earlier = [recorded(&value, installation, 15)];
        bucket.seen_by(at("prod")).check_unspent(&value, &earlier).map_err(|it| it.alternatives)
    };
    for installation in [at("staging"), at("prod"), Installation::default()] {
        assert_eq!(check(&bucket, installation), Ok(()));
    }
    let restored = bucket.add("prod", 30, &[(Kind::Restored, prod)]);
    assert_eq!(check(&bucket, at("staging")), Ok(()));
    // A record without `peer_addresses` has no installation.
    for installation in [at("prod"), Installation::default()] {
        assert_eq!(
            check(&bucket, installation),
            Err(vec![latest(Some(restored)), latest(Some(staging))])
        );
    }
}

#[test]
fn a_spent_value_does_not_lead_back_to_an_ambiguous_one() {
    let mut bucket = Bucket::default();
    let old = bucket.add("prod", 10, &[]);
    let new = bucket.add("prod", 20, &[(Kind::Unrelated, old)]);
    assert!(bucket.latest_of("prod").is_err());
    let earlier = [recorded(&latest(Some(old)), at("prod"), 15)];
    let spent = bucket.seen_by(at("prod")).check_unspent(&latest(Some(old)), &earlier).unwrap_err();
    let advice =
        format!("set --restore-from=latest@{new}, or set --restore-from=index:7@{old}, or");
    assert!(spent.to_string().contains(&advice), "{spent}");
}
