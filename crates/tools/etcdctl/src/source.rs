//! Where a command reads keys: the cluster, or the snapshot, copy of `db`, data directory or backup
//! that `--from` names (docs/tasks/files.md).

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use api::{
    etcdserverpb::{RangeRequest, RangeResponse},
    range::KeyRange,
};
use backup::plan::{Moment, Selection, Target};
use bytes::Bytes;
use client::kv::get;
use go_flags::{
    Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Flags, Kind},
    progress::Step,
};
use key_copy::source::{Source, prefixed};
use key_view::{
    keyspace::{Keyspace, Origin, Read},
    values::RESPONSE_BYTES_MAX,
};
use restore::{Fetch, Keys, State};
use restore_cli::REPORTER;
pub(crate) use restore_cli::{KEY_FILE, TIMELINE};

use crate::{hint, session::Session};

pub(crate) const FROM: Flag = Flag::new(
    "from",
    Kind::Text,
    "snapshot, copy of db, stopped member's data directory or backup URL to read",
);
pub(crate) const AT: Flag = Flag::new(
    "at",
    Kind::Text,
    "time of the backup in --from, such as 2026-01-31T14:02:11Z, or 15m for 15 minutes ago",
);
pub(crate) const REVISION: Flag =
    Flag::new("revision", Kind::Int, "revision of the source in --from, instead of --at");
pub(crate) const INDEX: Flag =
    Flag::new("index", Kind::Uint, "Raft index of the backup in --from, instead of --at");

pub(crate) const TO: Flag = Flag::new(
    "to",
    Kind::Text,
    "source to compare with instead of the cluster, in its latest state",
);

/// Appends the flags that select a source to those of a command.
macro_rules! with_source {
    ($($flag:expr),* $(,)?) => {{
        use $crate::source::{AT, FROM, INDEX, KEY_FILE, REVISION, TIMELINE};
        &[$($flag,)* FROM, AT, REVISION, INDEX, TIMELINE, KEY_FILE]
    }};
}
pub(crate) use with_source;

const SELECTORS: [Flag; 5] = [AT, REVISION, INDEX, TIMELINE, KEY_FILE];

/// The default of `--from` for the `backup` commands. No other command reads it, so a variable
/// never turns a read of the cluster into one of old data.
pub(crate) const URL_VARIABLE: &str = "ETCDCTL_BACKUP_URL";
/// The default of `--encryption-key`.
pub(crate) const KEY_VARIABLE: &str = "ETCDCTL_BACKUP_ENCRYPTION_KEY";

/// A source that has not been read yet.
pub(crate) enum Stored {
    /// A file or a data directory, and a revision before its last.
    File(PathBuf, Option<i64>),
    Backup(Box<Fetch>, Selection),
}

impl Stored {
    /// Returns the source in `--from`, if there is one.
    pub(crate) fn from_flags(flags: &Flags) -> Result<Option<Stored>, Failure> {
        if flags.changed(FROM.name) {
            return Stored::named(&FROM, flags, restore_cli::selection(flags)?).map(Some);
        }
        match SELECTORS.iter().find(|flag| flags.changed(flag.name)).map(|flag| flag.name) {
            None => Ok(None),
            Some(name) if flags.find("rev").is_some() && name == REVISION.name => {
                Err(Failure::bad_args("--revision needs --from; to read the cluster, use --rev"))
            }
            Some(name) => Err(Failure::bad_args(format!("--{name} needs --from"))),
        }
    }

    /// Returns the source that `flag` names.
    pub(crate) fn named(
        flag: &Flag,
        flags: &Flags,
        selection: Selection,
    ) -> Result<Stored, Failure> {
        let text = flags.text(flag.name);
        if is_url(text) {
            return Ok(Stored::Backup(Box::new(fetch(text, flags)?), selection));
        }
        match selection.target {
            // An unset variable must not select the cluster.
            _ if text.is_empty() => Err(Failure::bad_args(format!("--{} is empty", flag.name))),
            Target::Latest if selection.timeline.is_none() => Ok(Stored::File(text.into(), None)),
            Target::Revision(at) if selection.timeline.is_none() => {
                Ok(Stored::File(text.into(), Some(at)))
            }
            _ => Err(Failure::bad_args(
                "--at, --index and --timeline need the URL of a backup; for a file, use --revision",
            )),
        }
    }

    /// Verifies the source, and opens the keys of `range`. The cluster is not contacted.
    pub(crate) fn open(&self, range: &KeyRange) -> Result<Keys, Failure> {
        let (fetch, selection) = match self {
            Stored::File(path, revision) => return open_file(path, *revision, range),
            Stored::Backup(fetch, selection) => (fetch, selection),
        };
        let plan = fetch.plan(&fetch.catalog()?, selection).map_err(restore_cli::failure)?;
        let state = State::temporary(fetch, &plan)?;
        if hint::is_on_terminal() {
            eprintln!("Reading the backup at {}.", point(&state));
        }
        Ok(state.keys(range)?)
    }
}

pub(crate) fn open_file(
    path: &Path,
    revision: Option<i64>,
    range: &KeyRange,
) -> Result<Keys, Failure> {
    // The check of a hash reports its own progress.
    let has_hash = restore::snapshot::open(path).is_ok_and(|it| restore::snapshot::has_hash(&it));
    let _step = (!has_hash && hint::is_on_terminal())
        .then(|| Step::begin(format!("Reading {}", path.display())));
    let mut keys = Keys::open(path, range, REPORTER)?;
    revision.map_or(Ok(()), |revision| keys.rewind(revision))?;
    Ok(keys)
}

fn is_url(text: &str) -> bool {
    text.contains("://") || text.starts_with("file:")
}

/// Describes the point of a backup that a state has reached.
pub(crate) fn point(state: &State) -> String {
    format!("revision {} ({})", state.progress.revision, Moment(state.progress.time_ms))
}

fn fetch(url: &str, flags: &Flags) -> Result<Fetch, Failure> {
    let key = key_file(flags)?;
    let key = (!key.is_empty()).then(|| Path::new(&key));
    Fetch::open(url, key, REPORTER).map_err(restore_cli::failure)
}

/// Returns the path of the backup's key, from the flags or [`KEY_VARIABLE`]. It may be empty.
pub(crate) fn key_file(flags: &Flags) -> Result<String, Failure> {
    Ok(match flags.find(KEY_FILE.name) {
        Some(flag) if flags.changed(flag.name) => flags.text(flag.name).to_owned(),
        Some(_) => variable(KEY_VARIABLE)?.unwrap_or_default(),
        None => String::new(),
    })
}

/// Opens the backup of a command that reads nothing else.
pub(crate) fn backup(flags: &Flags) -> Result<Fetch, Failure> {
    fetch(flags.text(FROM.name), flags)
}

/// Takes the `--from` of a `backup` command from [`URL_VARIABLE`], unless it is given.
pub(crate) fn apply_backup_url(flags: &mut Flags) -> Outcome {
    if let Some(flag) = flags.find(FROM.name).filter(|flag| !flags.changed(flag.name)) {
        let url = variable(URL_VARIABLE)?.ok_or_else(|| {
            Failure::bad_args(format!(
                "--from is required: give the URL of the backup, or set {URL_VARIABLE}"
            ))
        })?;
        if !is_url(&url) {
            return Err(Failure::bad_args(format!(
                "{URL_VARIABLE} must be a URL, such as file:///DIR"
            )));
        }
        flags.set(flag, &url).map_err(Failure::bad_args)?;
    }
    Ok(())
}

fn variable(name: &str) -> Result<Option<String>, Failure> {
    let value = std::env::var_os(name).unwrap_or_default();
    let value = value.to_string_lossy();
    go_flags::secret::check(name, &value).map_err(Failure::bad_args)?;
    // Environment files often leave quotes or a carriage return around a value.
    Ok(Some(config::meant::bare(&value).to_owned()).filter(|value| !value.is_empty()))
}

/// Returns whether a command reads a source instead of the cluster.
pub(crate) fn is_offline(invocation: &Invocation) -> bool {
    let flags = &invocation.flags;
    let has = |name| flags.find(name).is_some() && flags.changed(name);
    match invocation.path.get(1).map(|command| command.name()) {
        Some("backup") => false,
        Some("diff") => has(FROM.name) && (has(TO.name) || has("rev")),
        _ => has(FROM.name),
    }
}

/// Returns whether a flag has a part in selecting a source.
pub(crate) fn selects(flag: &Flag) -> bool {
    [FROM, TO].iter().chain(&SELECTORS).any(|own| own.name == flag.name)
}

/// Fails if a source is selected in a `place` that reads only its own.
pub(crate) fn refuse(invocation: &Invocation, place: &str) -> Outcome {
    let mut names =
        invocation.command().flags.iter().filter(|flag| selects(flag)).map(|flag| flag.name);
    match names.find(|name| invocation.flags.changed(name)) {
        Some(name) => Err(Failure::bad_args(format!("--{name} is not supported in {place}"))),
        None => Ok(()),
    }
}

/// Returns the range of all keys with a prefix.
pub(crate) fn below(prefix: &[u8]) -> KeyRange {
    range_in(&prefixed(prefix))
}

pub(crate) fn range_in(request: &RangeRequest) -> KeyRange {
    KeyRange::new(request.key.clone(), request.range_end.clone())
}

/// Returns the keys of the source in the session's flags, of which only `range` will be read.
pub(crate) fn keyspace(session: &Session, range: &KeyRange) -> Result<Keyspace, Failure> {
    let origin = match Stored::from_flags(&session.flags)? {
        Some(stored) => Origin::Stored(Arc::new(stored.open(range)?)),
        None => Origin::Cluster(session.client()?),
    };
    Ok(Keyspace { origin, timeout: session.timeout(), revision: 0 })
}

/// Reads the running cluster at its current revision, which is also returned. The user must have
/// permission to read `key`.
pub(crate) fn cluster<'a>(session: &'a Session, key: &[u8]) -> Result<(Source<'a>, i64), Failure> {
    let origin = Origin::Cluster(session.client()?);
    pinned(session, Keyspace { origin, timeout: session.timeout(), revision: 0 }, key)
}

/// Reads `keys` at their selected or else their current revision, which is also returned.
pub(crate) fn pinned<'a>(
    session: &'a Session,
    mut keys: Keyspace,
    key: &[u8],
) -> Result<(Source<'a>, i64), Failure> {
    let request = RangeRequest { count_only: true, ..get(Bytes::copy_from_slice(key)) };
    let current = session.run(keys.range(request))?.header.unwrap_or_default().revision;
    let revision = if keys.revision == 0 { current } else { keys.revision };
    keys.revision = revision;

    let read = move |request: &RangeRequest| match session
        .run(keys.range_within(request.clone(), RESPONSE_BYTES_MAX))
    {
        Err(error) if error.is_too_large() => {
            session.run(keys.range(RangeRequest { limit: 1, ..request.clone() }))
        }
        // Without the count, pages stay short. Only a cluster gains from long ones.
        Ok(response) if keys.client().is_err() => Ok(RangeResponse { count: 0, ..response }),
        response => response,
    };
    Ok((Source::new(Box::new(read)), revision))
}
