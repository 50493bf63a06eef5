//! `backup restore-keys`: restores keys in a running cluster to an earlier point in time.
//!
//! The source is a backup, which is restored to a temporary directory, or a file. The differences
//! are shown, and written after confirmation.

use backup::plan::Target;
use go_flags::{
    Command, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};
use key_copy::{
    comparison::{Rules, compare, keys},
    list,
    pattern::{EXCLUDE, Exclusions, Pattern},
    services,
    source::Source,
};
use key_view::decode::print::{MANAGED_FIELDS, REVEAL};
use restore_cli::{AT, INDEX, KEY_FILE, REVISION, TIMELINE};

use super::{
    super::apply::{self, BRIEF, DRY_RUN, INCLUDE_LEASED, MAX_TXN_OPS, YES},
    deletions::Search,
    earlier::{self, FROM, restored},
};
use crate::{
    session::Session,
    source::{self, Stored},
};

pub(super) static COMMAND: Command = Command::new(
    "restore-keys [options] <key>...",
    "Restores keys in the running cluster to an earlier point in time",
    run,
)
.long(
    "Restores keys, or with --prefix all keys with those prefixes, to their values at an earlier point\n\
     in time. The command shows the changes and asks for confirmation before it writes them to the\n\
     running cluster. Keys created after the restore point are kept unless --delete-newer is given.\n\
     Concurrent writes by other clients are never overwritten. Deleted keys that had a lease are left\n\
     out unless --include-leased is given. Kubernetes objects that were already marked for deletion\n\
     are refused, because Kubernetes would delete them again.",
)
.example(
    "  etcdctl backup restore-keys /shop/prices --at 15m --from s3://backups/prod\n  \
     etcdctl backup restore-keys /shop/ --prefix --from snapshot.db\n  \
     etcdctl backup restore-keys '/apps/*/config/' --glob --prefix --exclude /apps/test \\\n    \
     --missing-only --at 15m --from s3://backups/prod",
)
.flags(FLAGS);

/// The earlier name of the command, which scripts may still use.
pub(super) static OLD_NAME: Command =
    Command::new("get-back [options] <key>...", "Alias of restore-keys", run).flags(FLAGS);

const FLAGS: &[Flag] = &[
    AT,
    REVISION,
    INDEX,
    Flag::new("prefix", Kind::Bool, "restore all keys with these prefixes"),
    Flag::new("glob", Kind::Bool, "treat * and ? in the keys as wildcards, which do not match /"),
    EXCLUDE,
    Flag::new("missing-only", Kind::Bool, "restore only keys that do not exist now"),
    Flag::new("delete-newer", Kind::Bool, "delete keys that were created after the restore point"),
    INCLUDE_LEASED,
    BRIEF,
    DRY_RUN,
    YES,
    MAX_TXN_OPS,
    FROM,
    KEY_FILE,
    TIMELINE,
    REVEAL,
    MANAGED_FIELDS,
];

fn run(invocation: &Invocation) -> Outcome {
    let flags = &invocation.flags;
    let is_prefix = flags.bool("prefix");
    let is_glob = flags.bool("glob");
    let patterns: Vec<_> =
        invocation.args.iter().map(|text| Pattern { text, is_prefix, is_glob }).collect();
    let Some(first) = patterns.first().map(|pattern| pattern.range().key) else {
        return Err(Failure::bad_args("backup restore-keys expects at least one key"));
    };
    if !is_prefix && patterns.iter().any(|pattern| pattern.text.is_empty()) {
        return Err(Failure::bad_args("the key is empty; to restore all keys, add --prefix"));
    }
    let rules = Rules {
        exclusions: Exclusions::from_flags(flags)?,
        missing_only: flags.bool("missing-only"),
        delete_newer: flags.bool("delete-newer"),
        include_leased: flags.bool(INCLUDE_LEASED.name),
    };
    if rules.missing_only && rules.delete_newer {
        return Err(Failure::bad_args("--missing-only and --delete-newer cannot be used together"));
    }
    check_time_is_whole(flags.text(AT.name), &invocation.args)?;
    let asks = apply::will_ask(flags)?;
    let session = Session::open(invocation)?;
    apply::is_json(&session)?;

    let range = match &patterns[..] {
        [only] => source::range_in(&only.range()),
        _ => source::below(b""),
    };
    let stored = earlier::select(&session)?;
    let (then, point) = match &stored {
        Stored::File(path, revision) => {
            let keys = source::open_file(path, *revision, &range)?;
            let point = format!("revision {} of {}", keys.revision, path.display());
            (keys, point)
        }
        Stored::Backup(_, selection) if selection.target == Target::Latest => {
            return Err(Failure::bad_args("no restore point was given: use --at or --revision"));
        }
        Stored::Backup(fetch, selection) => {
            let state = restored(&session, fetch, *selection, &first)?;
            (state.keys(&range)?, source::point(&state))
        }
    };

    let (now, revision) = source::cluster(&session, &first)?;
    let comparison = compare(&now, &Source::stored(then), &patterns, &rules)?;
    if comparison.unmatched.len() == patterns.len() {
        return Err(Failure::error(format!(
            "nothing matched, either at {point} or now:\n  {}",
            comparison.unmatched.join("\n  ")
        )));
    }
    if !comparison.marked.is_empty() {
        let keys: Vec<_> = comparison.marked.iter().map(|kv| kv.key.clone()).collect();
        let objects = match &stored {
            Stored::File(..) => list(&keys),
            Stored::Backup(fetch, selection) => Search::new(fetch, selection, keys, &|_| false)?
                .before_marks(&Vec::from_iter(&comparison.marked)),
        };
        return Err(Failure::error(format!(
            "some objects were already marked for deletion at {point}, so Kubernetes would delete \
             them again. Nothing was written. Select an earlier state, or leave them out with \
             --exclude.{objects}"
        )));
    }
    let changes = &comparison.changes;
    services::check(&now, changes)?;
    apply::show(&session, changes)?;
    eprintln!(
        "{} to be changed to restore {point}; the current revision is {revision}",
        keys(changes.len())
    );
    if apply::confirm_and_write(invocation, &session, asks, changes, &comparison.notes(&rules))? {
        eprintln!("Keys restored: {}", changes.len());
    }
    Ok(())
}

/// Fails if a key is the rest of a time that the shell has split.
fn check_time_is_whole(at: &str, keys: &[impl AsRef<[u8]>]) -> Outcome {
    let parse = |text: &str| restore::parse_time(text, u64::MAX);
    for key in keys {
        let key = String::from_utf8_lossy(key.as_ref());
        let whole = format!("{at} {key}");
        let changes = |text: &str| parse(at).zip(parse(text)).is_some_and(|(at, text)| at != text);
        // An hour may lack its leading zero.
        if changes(&whole) || key.contains(':') && changes(&format!("{at} 0{key}")) {
            let message = format!("a part of the time was read as a key; write --at {whole:?}");
            return Err(Failure::bad_args(message));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_without_quotes_is_refused() {
        let error = check_time_is_whole("2027-01-08", &["/a", "10:21:02"]).unwrap_err();
        assert!(error.message.ends_with("--at \"2027-01-08 10:21:02\""), "{error}");
        check_time_is_whole("2027-01-08", &["9:21"]).unwrap_err();
        check_time_is_whole("1h", &["30m"]).unwrap_err();
        for at in ["2027-01-08", "2027-01-08T10:21:02+01:00", "15m", ""] {
            check_time_is_whole(at, &["", "/a", "name", "7"]).unwrap();
        }
    }
}
