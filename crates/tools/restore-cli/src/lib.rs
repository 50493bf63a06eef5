//! The command line of the library `restore`: the flags that select a state of a backup, the
//! reports of progress, and the exit codes. `etcdutl` and the `etcdctl backup` commands share it.

#![forbid(unsafe_code)]

use api::ids::RaftIndex;
use backup::{
    names::Timeline,
    plan::{Selection, Target},
};
use go_flags::{
    exit::Failure,
    flag::{Flag, Flags, Kind},
    progress,
};
use restore::{Error, Reporter, lacks_zone, now_ms, parse_time};

/// The reporter of a command, which writes to standard error.
pub const REPORTER: Reporter = Reporter { begin: progress::begin, warn: progress::warn };

pub const FROM: Flag = Flag::new(
    "from",
    Kind::Text,
    "URL of the backup, in the same form as the server's --backup-url (required)",
);
pub const KEY_FILE: Flag = Flag::new(
    "encryption-key",
    Kind::Text,
    "file containing the secret key that decrypts the backup",
);
pub const TIMELINE: Flag =
    Flag::new("timeline", Kind::Text, "timeline to restore from, as listed by `backup ls`");
pub const AT: Flag = Flag::new(
    "at",
    Kind::Text,
    "time to restore to, such as 2026-01-31T14:02:11Z, or 15m for 15 minutes ago",
);
pub const REVISION: Flag =
    Flag::new("revision", Kind::Int, "revision to restore to, instead of --at");
pub const INDEX: Flag = Flag::new(
    "index",
    Kind::Uint,
    "Raft index to restore to, as printed for a restore point, instead of --at",
);

/// Gives an error its exit code. `?` alone yields the general one, which is wrong after a call that
/// checks arguments, such as [`restore::Fetch::plan`].
pub fn failure(error: Error) -> Failure {
    match error {
        Error::Arguments(message) => Failure::bad_args(message),
        error => Failure::error(error),
    }
}

/// Returns the flags, if the command has this one and it was given.
fn given<'a>(flags: &'a Flags, flag: &Flag) -> Option<&'a Flags> {
    (flags.find(flag.name).is_some() && flags.changed(flag.name)).then_some(flags)
}

fn text<'a>(flags: &'a Flags, flag: &Flag) -> Option<&'a str> {
    given(flags, flag).map(|flags| flags.text(flag.name)).filter(|text| !text.is_empty())
}

/// Parses whichever of [`AT`], [`REVISION`], [`INDEX`] and [`TIMELINE`] the command has.
pub fn selection(flags: &Flags) -> Result<Selection, Failure> {
    let now_ms = now_ms();
    let target = target(flags, now_ms)?;
    let timeline = text(flags, &TIMELINE).map(|name| {
        let invalid = || Failure::bad_args(format!("{name:?} is not a valid timeline name"));
        Timeline::parse(name).ok_or_else(invalid)
    });
    Ok(Selection { timeline: timeline.transpose()?, ..Selection::new(target, now_ms) })
}

fn target(flags: &Flags, now_ms: u64) -> Result<Target, Failure> {
    let revision = given(flags, &REVISION).map(|flags| flags.int(REVISION.name));
    let index = given(flags, &INDEX).map(|flags| flags.uint(INDEX.name));
    // An unset variable must not select the latest state.
    let at = given(flags, &AT).map(|flags| flags.text(AT.name));
    let at = at.filter(|at| !at.is_empty() || revision.is_none() && index.is_none());
    if let Some(at) = at.filter(|at| lacks_zone(at)) {
        progress::warn(&format!(
            "--at {at:?} has no time zone, and is read as UTC; for a local time, add its offset, \
             such as +01:00"
        ));
    }

    Ok(match (at, revision, index) {
        (None, None, None) => Target::Latest,
        (Some(at), None, None) => Target::Time(parse_time(at, now_ms).ok_or_else(|| {
            Failure::bad_args(format!(
                "invalid --at {at:?}: expected a time such as 2026-01-31T14:02:11Z or \
                 \"2026-01-31 14:02:11\" (UTC), Unix seconds, or a duration such as 15m or 2d \
                 for that long ago"
            ))
        })?),
        (None, Some(revision), None) if revision > 0 => Target::Revision(revision),
        (None, Some(revision), None) => {
            let message = format!("invalid --revision {revision}: it must be greater than zero");
            return Err(Failure::bad_args(message));
        }
        (None, None, Some(index)) => Target::Index(RaftIndex(index)),
        _ => return Err(Failure::bad_args("--at, --revision and --index cannot be used together")),
    })
}
