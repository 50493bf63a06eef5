//! A second installation on the same bucket. After the run, a careless operator rehearses the
//! restore there with production's backup URL. Production may then have to name its timeline, and
//! must still restore what it would have before. It is then lost repeatedly, with a value of
//! `--restore-from` left set.

use std::convert::Infallible;

use ::backup::{
    catalog::Catalog,
    names::Timeline,
    plan::{PlanError, Selection, Target},
    revisions::{self, Earlier},
    shipper::Settings,
    succession::{Installation, Recorded, Survey, request},
};
use api::ids::ClusterId;
use bytes::Bytes;
use rand::RngExt;

use super::{
    Backup,
    twin::{TURN_US, Twin},
};
use crate::{
    cluster::bucket::Bucket,
    tally::ran,
    verdict::{Check, RunError, fail},
};

const PRODUCTION: &str = "http://production:2380";
const STAGING: &str = "http://staging:2380";
/// The clusters of staging have IDs from here on, and the restored ones of production follow them.
const STAGING_IDS: std::ops::Range<u64> = 1 << 62..(1 << 62) + 100;

/// Returns the bucket as an installation sees it.
pub(super) fn survey(bucket: &Bucket, own: &Installation) -> Survey {
    let members_of = |timeline: Timeline, _| {
        let url = if STAGING_IDS.contains(&timeline.cluster.0) { STAGING } else { PRODUCTION };
        Ok::<_, Infallible>(Installation::at([url]))
    };
    let Ok(survey) = Survey::read(Catalog::read(bucket.all()), own.clone(), members_of);
    survey
}

/// Returns the last time in a listing.
pub(super) fn end_ms(catalog: &Catalog) -> u64 {
    let ends = catalog.timelines.iter().map(|(it, contents)| it.start_ms.max(contents.last_ms()));
    ends.chain(catalog.markers.iter().map(|marker| marker.timeline.start_ms)).fold(0, u64::max)
}

/// A copy of the bucket's listing, and the records of the restores from it.
struct Shared {
    bucket: Bucket,
    records: Vec<Recorded>,
    settings: Settings,
    production: Installation,
}

/// What a founder of production would do with a value.
struct Outcome {
    text: String,
    /// The timeline that it restores, or those between which the operator must choose.
    timeline: Option<Timeline>,
    offered: Vec<Timeline>,
    is_spent: bool,
}

impl Outcome {
    /// Returns whether it differs from `before` only in that it asks about staging, which could be
    /// production at new addresses.
    fn only_adds_staging_to(&self, before: &Outcome) -> bool {
        let is_staging = |it: &Timeline| STAGING_IDS.contains(&it.cluster.0);
        // A revision at which a timeline begins is restored from its predecessor.
        let is_own =
            |it: &Timeline| !is_staging(it) && before.timeline.is_none_or(|own| own <= *it);
        self.is_spent == before.is_spent
            && self.offered.iter().any(is_staging)
            && self.offered.iter().any(is_own)
    }
}

impl Shared {
    fn outcome(&self, selection: &Selection) -> Outcome {
        let survey = survey(&self.bucket, &self.production);
        let plan = survey.select(selection);
        let timeline = plan.as_ref().ok().map(|plan| plan.timeline);
        let successor = timeline.and_then(|it| survey.name_successor(it, ClusterId(0)));
        let spent = survey.check_unspent(selection, &self.records);
        let text = format!("{plan:?}, {successor:?}, {spent:?}");

        let offered = match plan {
            Err(PlanError::Ambiguous { choices, .. }) => {
                choices.iter().filter_map(|it| Timeline::parse(it.split(' ').next()?)).collect()
            }
            _ => Vec::new(),
        };
        Outcome { text, timeline, offered, is_spent: spent.is_err() }
    }

    /// Founds a cluster as `--restore-from` does, and runs it until it has a full backup. Returns
    /// false if the value is refused.
    fn found(&mut self, url: &str, selection: &Selection) -> bool {
        let own = if url == STAGING { &Installation::at([url]) } else { &self.production };
        let survey = survey(&self.bucket, own);
        let is_unspent = survey.check_unspent(selection, &self.records).is_ok();
        let Some(plan) = survey.select(selection).ok().filter(|_| is_unspent) else { return false };
        let first_id = if url == STAGING { STAGING_IDS.start } else { STAGING_IDS.end };
        let cluster = ClusterId(first_id + self.records.len() as u64);
        let time_ms = end_ms(&survey.catalog) + 1;
        let revision = revisions::start(&survey.catalog, None, time_ms);
        self.records.push(Recorded {
            request: request(selection),
            installation: survey.own.clone(),
            start: Earlier { revision, time_ms },
        });
        if let Some(marker) = survey.name_successor(plan.timeline, cluster) {
            self.bucket.put(marker.to_string(), Bytes::new());
        }
        let mut founded = Twin::restored(self.settings.clone(), cluster);
        founded.last = revision as u64;
        for now_ms in (1..10).map(|turn| turn * TURN_US / 1000) {
            founded.act(&mut self.bucket, time_ms + now_ms, now_ms);
        }
        true
    }

    /// Checks that a value which production has just restored is refused, with advice that works.
    fn check_advice(&self, selection: &Selection) -> Result<(), RunError> {
        let survey = survey(&self.bucket, &self.production);
        ran(Check::Installations);
        let Err(spent) = survey.check_unspent(selection, &self.records) else {
            return fail(Check::Installations, format!("{} is not spent", request(selection)));
        };
        let works = |it: &Selection| {
            survey.select(it).is_ok() && survey.check_unspent(it, &self.records).is_ok()
        };
        if spent.alternatives.is_empty() || !spent.alternatives.iter().all(works) {
            return fail(Check::Installations, format!("the advice does not work: {spent}"));
        }
        Ok(())
    }
}

impl Backup {
    /// Returns production's address in the full backups.
    pub(super) fn production() -> Installation {
        Installation::at([PRODUCTION])
    }

    pub(in crate::cluster) fn check_installations(&self, now_ms: u64) -> Result<(), RunError> {
        let mut rng = self.trial_rng();
        let mut bucket = Bucket::default();
        for (name, _) in self.bucket.all() {
            bucket.put(name.to_owned(), Bytes::new());
        }
        let catalog = Catalog::read(bucket.all());
        let spans = catalog.spans();
        let point = spans[rng.random_range(0..spans.len())].plan.end_point();
        let targets = [
            Target::Latest,
            Target::Time(point.time_ms),
            Target::Revision(point.revision),
            Target::Index(point.index),
        ];
        let named =
            |timeline| targets.map(|it| Selection { timeline, ..Selection::new(it, now_ms) });
        let values = [named(None), named(Some(point.timeline))].concat();

        let mut shared = Shared {
            bucket,
            records: Vec::new(),
            settings: self.settings.clone(),
            production: Backup::production(),
        };
        let before = Vec::from_iter(values.iter().map(|it| shared.outcome(it)));
        for _ in 0..3 {
            let rehearsed = values[rng.random_range(0..values.len())];
            shared.found(STAGING, &rehearsed);
            for (value, before) in values.iter().zip(&before) {
                let after = shared.outcome(value);
                ran(Check::Installations);
                if after.text != before.text && !after.only_adds_staging_to(before) {
                    let before = &before.text;
                    let after = &after.text;
                    let what = format!("{} led to {before}, and now to {after}", request(value));
                    return fail(
                        Check::Installations,
                        format!("after a rehearsal with {}: {what}", request(&rehearsed)),
                    );
                }
            }
        }
        for _ in 0..2 {
            // The first value is the latest state, which is never spent.
            let left_set = values[rng.random_range(1..values.len())];
            if shared.found(PRODUCTION, &left_set) {
                shared.check_advice(&left_set)?;
            }
        }
        Ok(())
    }
}
