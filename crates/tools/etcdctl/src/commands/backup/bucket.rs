//! `backup ls` and `backup verify`: what a bucket has, without a member.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use backup::plan::{Moment, Target};
use etcdutl::restore::{self, Fetch, State};
use go_flags::{
    Invocation,
    exit::{Failure, Outcome},
    flag::Flags,
};
use go_text::{duration, size};

use super::spans::{Span, spans};
use crate::{
    printer::{Record, Records, Value},
    session::Session,
};

/// The bucket that `--from` names, with the keys that `--encryption-key` has.
pub(super) fn open(flags: &Flags, key_file: Option<&str>) -> Result<Fetch, Failure> {
    let url = flags.text("from");
    if url.is_empty() {
        return Err(Failure::bad_args("--from is required: give the URL of the backup"));
    }
    let key_file = key_file.filter(|path| !path.is_empty()).map(PathBuf::from);
    Fetch::open(url, key_file.as_deref())
}

/// `--timeline`, if it is given.
pub(super) fn history(flags: &Flags) -> Option<&str> {
    Some(flags.text("timeline")).filter(|name| !name.is_empty())
}

/// `backup ls`.
pub(super) fn ls(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let fetch = open(session.flags(), None)?;
    let spans = spans(&fetch.catalog()?);
    if spans.is_empty() {
        return Err(Failure::error(format!(
            "no backup found at {}; check the --from URL",
            fetch.place()
        )));
    }
    let list: Vec<Record> = spans.iter().map(record).collect();
    let text: String = spans.iter().map(told).collect();
    Records::Told(&list, &text).print(session.format())
}

fn record(span: &Span) -> Record {
    let bases: Vec<String> =
        span.bases.iter().map(|(base, _)| Moment(base.time_ms).to_string()).collect();
    Record {
        columns: vec![
            ("from", Value::Moment(span.first.time_ms)),
            ("to", Value::Moment(span.end_ms)),
            ("gap_before_ms", Value::Took(span.gap_ms)),
            ("first_revision", Value::Number(span.first.revision.unsigned_abs())),
            ("last_revision", Value::Number(span.end_revision.unsigned_abs())),
            ("bases", Value::Number(span.bases.len() as u64)),
            ("segments", Value::Number(span.segments)),
            ("size", Value::Bytes(span.bytes)),
            ("restored", Value::Moment(span.restored_ms)),
            ("history", Value::Text(span.history.to_string())),
        ],
        details: vec![
            ("cluster_id", Value::Id(span.history.cluster.0)),
            ("base_times", Value::Text(bases.join(" "))),
        ],
    }
}

/// One span in words.
fn told(span: &Span) -> String {
    let gap = match span.gap_ms {
        0 => String::new(),
        ms => format!(
            "  gap of {} that cannot be restored\n",
            duration::format(Duration::from_millis(ms))
        ),
    };
    let proof = match span.restored_ms {
        0 => String::new(),
        ms => format!("  verified by a test restore at {}\n", Moment(ms)),
    };
    let plural = |count: u64| if count == 1 { "" } else { "s" };
    let bases = span.bases.len() as u64;
    format!(
        "{gap}{} to {}, revisions {} to {}\n  {bases} full backup{}, {} segment{}, {}; \
         timeline {}\n{proof}",
        Moment(span.first.time_ms),
        Moment(span.end_ms),
        span.first.revision,
        span.end_revision,
        plural(bases),
        span.segments,
        plural(span.segments),
        size::bytes(span.bytes),
        span.history,
    )
}

/// `backup verify`.
pub(super) fn verify(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let flags = session.flags();
    let fetch = open(flags, Some(flags.text("encryption-key")))?;
    let (began, began_ms) = (Instant::now(), restore::now_ms());
    let plan = restore::plan(&fetch, &fetch.catalog()?, Target::Latest, history(flags))?;
    let restored = State::temporary(&fetch, &plan)?;
    let state = restored.progress;
    let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    let age_ms = restore::now_ms().saturating_sub(state.time_ms);
    // That of the base is one of them.
    let hashes = state.hashes + 1;
    let record = Record {
        columns: vec![
            ("time", Value::Moment(state.time_ms)),
            ("age_ms", Value::Took(age_ms)),
            ("revision", Value::Number(state.revision.unsigned_abs())),
            ("took_ms", Value::Took(took_ms)),
            ("hashes", Value::Number(hashes)),
            ("entries", Value::Number(state.entries)),
            ("segments", Value::Number(plan.segments.len() as u64)),
            ("fetched", Value::Bytes(plan.bytes())),
        ],
        details: vec![
            ("history", Value::Text(plan.history.to_string())),
            ("cluster_id", Value::Id(plan.history.cluster.0)),
            ("base", Value::Moment(plan.base.time_ms)),
        ],
    };
    let time = |ms| duration::format(Duration::from_millis(ms));
    let text = format!(
        "The backup can be restored: revision {} at {} ({} ago)\ndownloaded: {}, entries \
         applied: {}, hashes compared: {hashes}, duration: {}\n",
        state.revision,
        Moment(state.time_ms),
        time(age_ms),
        size::bytes(plan.bytes()),
        state.entries,
        time(took_ms),
    );
    Records::One(&record, &text).print(session.format())?;
    if !plan.is_reached {
        return Err(Failure::error(
            "the backup has a gap after this revision, so later changes cannot be restored; \
             take a full backup with `etcdctl backup now`",
        ));
    }
    if let Some(damage) = restored.damage.first() {
        return Err(Failure::error(format!(
            "part of the backup is corrupt, and the restore had to use other objects \
             instead: {damage}"
        )));
    }
    // Keys that may only read are enough to verify.
    if let Err(failure) = fetch.note_proof(&plan, began_ms) {
        eprintln!(
            "Warning: could not record the verification in object storage, so members will \
             not report it: {failure}"
        );
    }
    Ok(())
}
