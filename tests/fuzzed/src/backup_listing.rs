//! The names of backup objects and `info.json`, and the restore plans and retention that follow
//! from them.

use backup::{
    catalog::Catalog,
    info::{Info, Member, VERSION},
    merge,
    names::{Object, Timeline},
    plan::{Plan, Selection, Target},
    retention::{self, Keep},
};

use crate::input::Input;

const HOUR_MS: u64 = 3_600_000;
/// A time has twelve hexadecimal digits in a name.
const TIME_MAX_MS: u64 = (1 << 48) - 1;

/// Every result of [`outcome`].
pub const OUTCOMES: &[&str] =
    &["info-read", "info-refused", "no-plan", "plan-with-segments", "plan-without-segments"];

pub fn run(input: &[u8]) {
    outcome(input);
}

/// Runs an input, and returns how far it got.
pub fn outcome(input: &[u8]) -> &'static str {
    let mut input = Input::new(input);
    if input.chance(5) { info(&mut input) } else { listing(&mut input) }
}

fn info(input: &mut Input<'_>) -> &'static str {
    let members = vec![Member { id: "1f".to_owned(), ..Member::default() }];
    let mut json =
        Info { version: VERSION, index: input.number(), members, ..Info::default() }.write();
    input.edits().apply(&mut json);
    let Ok(info) = Info::read(&json) else { return "info-refused" };
    assert_eq!(Info::read(&info.write()).expect("what was written is read"), info);
    "info-read"
}

fn time_ms(input: &mut Input<'_>) -> u64 {
    input.number().saturating_mul(input.pick(&[1, 700, 30 * HOUR_MS])).min(TIME_MAX_MS)
}

/// Formats the names of one object, or of the two of a full backup.
fn names(input: &mut Input<'_>) -> Vec<String> {
    let mut timeline = || format!("{:012x}-{:016x}", input.below(3), u8::from(input.chance(8)));
    let own = timeline();
    let other = timeline();
    let index = input.number();
    let term = input.number();
    let revision = input.number();
    let time = time_ms(input);
    let full_backup = format!("base/{index:016x}-{term:016x}-{revision:016x}-{time:012x}");
    let files = match input.below(12) {
        0..=2 => vec![format!("{full_backup}/db"), format!("{full_backup}/info.json")],
        3 => {
            let verified =
                format!("{}-{:012x}", input.pick(&["checked", "restored"]), time_ms(input));
            vec![format!("{full_backup}/{}", input.pick(&["db", "info.json", &verified]))]
        }
        4 => vec![format!("idle/{index:016x}-{time:012x}")],
        5 => {
            let kind = input.pick(&["continued", "recovered", "accepted", "reset", "diverged"]);
            let origin = format!("origin-{kind}-{other}");
            vec![input.pick(&["origin-first", "key-0123456789abcdef", &origin]).to_owned()]
        }
        _ => {
            let last = index.saturating_add(input.number());
            vec![format!(
                "log/{index:016x}-{last:016x}-{term:016x}-00000000-{revision:016x}-{time:012x}"
            )]
        }
    };
    let name = |file| {
        let mut name = format!("v1/{own}/{file}").into_bytes();
        if input.chance(16) {
            input.edits().apply(&mut name);
        }
        String::from_utf8_lossy(&name).into_owned()
    };
    files.into_iter().map(name).collect()
}

fn listing(input: &mut Input<'_>) -> &'static str {
    let target = match input.below(4) {
        0 => Target::Latest,
        1 => Target::Time(time_ms(input)),
        2 => Target::Revision(input.number() as i64),
        _ => Target::Index(api::ids::RaftIndex(input.number())),
    };
    let now_ms = time_ms(input);
    let keep = Keep { moments_ms: time_ms(input), days: input.number() };
    let names: Vec<String> = (0..input.below(30)).flat_map(|_| names(input)).collect();
    for name in &names {
        assert!(Object::parse(name).is_none_or(|object| object.to_string() == *name), "{name}");
    }
    let catalog = Catalog::read(names.iter().map(|name| (name, name.len() as u64)));
    catalog.spans().iter().for_each(|span| check_plan(&span.plan));
    for (&timeline, contents) in &catalog.timelines {
        let _ = catalog
            .select(&Selection { timeline: Some(timeline), ..Selection::new(target, now_ms) });
        let segments: Vec<_> =
            contents.segments.iter().map(|(name, size)| (*name, *size)).collect();
        let due = merge::choose(&segments, &merge::Policy::default());
        assert!(due.is_none_or(|due| segments[due].len() >= 2));
        check_retention(&catalog, &names, timeline, (now_ms, keep));
    }
    match catalog.select(&Selection::new(target, now_ms)) {
        Ok(plan) => {
            check_plan(&plan);
            if plan.segments.is_empty() { "plan-without-segments" } else { "plan-with-segments" }
        }
        Err(error) => {
            assert!(!error.to_string().is_empty());
            "no-plan"
        }
    }
}

/// Each segment of a plan adds entries, and leaves no gap.
fn check_plan(plan: &Plan) {
    let mut reached = plan.full_backup.index;
    for (segment, _) in &plan.segments {
        assert!(segment.first.0 - 1 <= reached.0 && reached < segment.last, "{plan:?}");
        reached = segment.last;
    }
}

/// Checks that retention keeps the latest state of the writer's timeline.
fn check_retention(
    catalog: &Catalog,
    names: &[String],
    own: Timeline,
    (now_ms, keep): (u64, Keep),
) {
    let expired = retention::expired(catalog, own, now_ms, &keep);
    let expired: Vec<String> = expired.iter().map(Object::to_string).collect();
    let kept = names.iter().filter(|name| !expired.contains(name));
    let after = Catalog::read(kept.map(|name| (name, name.len() as u64)));
    let latest = |catalog: &Catalog| {
        catalog.plan(Target::Latest, Some(own)).ok().map(|plan| (plan.full_backup, plan.end()))
    };
    assert_eq!(latest(&after), latest(catalog), "{expired:?}");
}
