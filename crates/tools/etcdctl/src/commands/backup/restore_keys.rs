//! `backup restore-keys`: restores a key or a prefix in a running cluster to an earlier point in time.
//!
//! The backup is restored to a temporary directory. The differences are shown, and written after confirmation.

use std::io::{IsTerminal, Write, stdin, stdout};

use api::{etcdserverpb::RangeRequest, range::prefix_end};
use backup::plan::{Moment, Selection, Target};
use bytes::Bytes;
use etcdctl_shell::{
    Look,
    decode::{
        Show,
        paint::Screen,
        print::{MANAGED_FIELDS, REVEAL},
    },
    decoded,
};
use etcdutl::restore::{
    self, State,
    flags::{AT, INDEX, REVISION},
};
use go_flags::{
    Command, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
    format::Format,
};

use super::{
    FROM, KEY_FILE, TIMELINE,
    changes::{Change, Keys, changes, transactions},
};
use crate::session::Session;

/// `backup restore-keys`.
pub(super) static COMMAND: Command = Command::new(
    "restore-keys [options] <key>",
    "Restores a key or a prefix in the running cluster to an earlier point in time",
    run,
)
.long(
    "Restores a key, or with --prefix all keys with that prefix, to its value at an earlier point in\n\
     time. The command shows the changes and asks for confirmation before it writes them to the\n\
     running cluster. Keys created after the restore point are kept unless --delete-newer is given.\n\
     Concurrent writes by other clients are never overwritten. Leases are not restored.",
)
.example("  etcdctl backup restore-keys /shop/prices --at 15m --from s3://backups/prod")
.flags(FLAGS);

/// The earlier name of the command, which scripts may still use.
pub(super) static OLD_NAME: Command =
    Command::new("get-back [options] <key>", "Alias of restore-keys", run).flags(FLAGS);

const FLAGS: &[Flag] = &[
    AT,
    REVISION,
    INDEX,
    Flag::new("prefix", Kind::Bool, "restore all keys with this prefix"),
    Flag::new("delete-newer", Kind::Bool, "delete keys that were created after the restore point"),
    Flag::new("dry-run", Kind::Bool, "show the changes without writing them"),
    Flag::new("yes", Kind::Bool, "write the changes without asking for confirmation").short('y'),
    Flag::new("max-txn-ops", Kind::Uint, "maximum number of operations in one transaction")
        .default("128"),
    FROM,
    KEY_FILE,
    TIMELINE,
    REVEAL,
    MANAGED_FIELDS,
];

fn run(invocation: &Invocation) -> Outcome {
    let [key] = invocation.args() else {
        return Err(Failure::bad_args("backup restore-keys expects exactly one key"));
    };
    let flags = invocation.flags();
    if key.is_empty() && !flags.bool("prefix") {
        return Err(Failure::bad_args("the key is empty; to restore all keys, add --prefix"));
    }
    let selection = restore::flags::selection(flags)?;
    if selection.target == Target::Latest {
        return Err(Failure::bad_args("no restore point was given: use --at or --revision"));
    }
    let asks = !flags.bool("yes") && !flags.bool("dry-run");
    if asks && !stdin().is_terminal() {
        return Err(Failure::bad_args(
            "cannot ask for confirmation because standard input is not a terminal; add --yes \
             or --dry-run",
        ));
    }
    let session = Session::open(invocation)?;
    let json = match session.format() {
        Format::Simple => false,
        Format::Json => true,
        _ => return Err(Format::unsupported(session.flags().text("write-out"))),
    };
    let state = state(&session, selection, key)?;
    let (mut changes, revision) = compare(&session, &state, key)?;
    let newer = changes.iter().filter(|change| change.is_newer()).count();
    let deletes = session.flags().bool("delete-newer");
    if !deletes {
        changes.retain(|change| !change.is_newer());
    }
    show(&session, &changes, json)?;
    let time = Moment(state.progress.time_ms);
    eprintln!(
        "{} to be changed to restore revision {} ({time}); the current revision is {revision}",
        keys(changes.len()),
        state.progress.revision,
    );
    if newer > 0 && !deletes {
        eprintln!(
            "{} newer than the restore point and will be kept; use --delete-newer to delete \
             newer keys",
            keys(newer)
        );
    }
    drop(state);
    if changes.is_empty() || session.flags().bool("dry-run") || asks && !is_confirmed()? {
        return Ok(());
    }
    write(&session, &changes)
}

fn keys(count: usize) -> String {
    if count == 1 { "1 key is".to_owned() } else { format!("{count} keys are") }
}

/// Restores the selected state. If the cluster has not been written to since, the backup is up to date.
fn state(session: &Session, selection: Selection, key: &[u8]) -> Result<State, Failure> {
    let fetch = restore::flags::open(session.flags())?;
    let key = Bytes::copy_from_slice(if key.is_empty() { &[0] } else { key });
    let request = RangeRequest { key, count_only: true, ..RangeRequest::default() };
    let response = session.run(session.client()?.with_timeout(session.timeout()).range(request))?;
    let revision = response.header.unwrap_or_default().revision;
    State::select(&fetch, &Selection { live_revision: Some(revision), ..selection })
}

/// What differs now, and the revision of now.
fn compare(session: &Session, state: &State, key: &[u8]) -> Result<(Vec<Change>, i64), Failure> {
    let (key, range_end) = match (session.flags().bool("prefix"), key) {
        (false, key) => (Bytes::copy_from_slice(key), Bytes::new()),
        (true, []) => (Bytes::from_static(&[0]), Bytes::from_static(&[0])),
        (true, key) => (Bytes::copy_from_slice(key), prefix_end(key)),
    };
    let request = RangeRequest { key, range_end, ..RangeRequest::default() };
    let past = state.keys()?;
    let mut then = Keys::new(request.clone(), |request: &RangeRequest| past.range(request));
    let client = session.client()?;
    let mut revision = 0;
    let mut now = Keys::new(request, |request: &RangeRequest| {
        let request = RangeRequest { revision, ..request.clone() };
        let answer = session.run(client.with_timeout(session.timeout()).range(request))?;
        if revision == 0 {
            revision = answer.header.unwrap_or_default().revision;
        }
        Ok((decoded(&answer)?, answer.more))
    });
    let changes = changes(&mut now, &mut then)?;
    drop(now);
    Ok((changes, revision))
}

fn show(session: &Session, changes: &[Change], json: bool) -> Outcome {
    let look = Look { screen: Screen::stdout(), json };
    let show = Show::from_flags(session.flags());
    let mut out = std::io::BufWriter::new(stdout().lock());
    for change in changes {
        let now = change.now.as_ref().map(|kv| &kv.value[..]);
        let then = change.then.as_ref().map(|kv| &kv.value[..]);
        etcdctl_shell::difference(look, &change.key(), (now, then), show, &mut out)?;
    }
    Ok(out.flush()?)
}

/// Asks on the terminal. Only a yes is one.
fn is_confirmed() -> Result<bool, Failure> {
    eprint!("Apply these changes? [y/N] ");
    let mut answer = String::new();
    stdin()
        .read_line(&mut answer)
        .map_err(|error| Failure::error(format!("cannot read standard input: {error}")))?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

fn write(session: &Session, changes: &[Change]) -> Outcome {
    let ops_max = usize::try_from(session.flags().uint("max-txn-ops")).unwrap_or(usize::MAX);
    let client = session.client()?;
    let mut written = 0;
    for (request, count) in transactions(changes, ops_max.max(1)) {
        let so_far = |why: &dyn std::fmt::Display| {
            let all = changes.len();
            let text = format!(
                "{why}; {written} of {all} keys were restored before the failure; run the \
                 command again to restore the rest"
            );
            Failure::error(text)
        };
        let answer = session.run(client.with_timeout(session.timeout()).txn(request));
        if !answer.map_err(|error| so_far(&error))?.succeeded {
            return Err(so_far(&"another client modified one of the keys during the restore"));
        }
        written += count;
    }
    eprintln!("Keys restored: {written}");
    Ok(())
}
