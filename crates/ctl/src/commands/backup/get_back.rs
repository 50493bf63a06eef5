//! `backup get-back`: a key or a prefix of a running cluster as it was at some time.
//!
//! The state of that time is made from the bucket in a temporary folder. What differs is shown, and written
//! only after a yes.

use std::io::{IsTerminal, Write, stdin, stdout};

use api::{etcdserverpb::RangeRequest, range::prefix_end};
use backup::plan::{Moment, Target};
use bytes::Bytes;
use cli::{
    Command, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
    format::Format,
};
use explore::{
    Look,
    decode::{
        Show,
        paint::Screen,
        print::{MANAGED_FIELDS, REVEAL},
    },
    decoded,
};
use utl::restore::{self, State};

use super::{
    FROM, HISTORY, KEY_FILE, bucket,
    changes::{Change, Keys, changes, transactions},
};
use crate::session::Session;

/// `backup get-back`.
pub(super) static COMMAND: Command = Command::new("get-back [options] <key>", "Brings a key back as it was at some time, or all keys with a prefix", run).long("Brings a key back into the running cluster as it was at some time, or with --prefix all keys \
           that\nbegin with it. Shows first what would change, and asks. Keys that were created since stay, \
           unless\n--delete-newer is given. Nothing is written over what somebody else writes meanwhile.\n\
           Keys come back without the lease that they had.").example("  etcdctl backup get-back /registry/configmaps/shop/prices --at 15m --from s3://backups/prod").flags(&[
        Flag::new(
            "at",
            Kind::Text,
            "the time, such as 2026-01-31T14:02:11Z, or 15m for 15 minutes ago",
        ),
        Flag::new("revision", Kind::Int, "the revision, instead of a time"),
        Flag::new("prefix", Kind::Bool, "all keys that begin with it"),
        Flag::new("delete-newer", Kind::Bool, "delete keys that were created since"),
        Flag::new("dry-run", Kind::Bool, "only show what would change"),
        Flag::new("yes", Kind::Bool, "write without a question").short('y'),
        Flag::new("max-txn-ops", Kind::Uint, "most changes in one transaction").default("128"),
        FROM,
        KEY_FILE,
        HISTORY,
        REVEAL,
        MANAGED_FIELDS,
    ]);

fn run(invocation: &Invocation) -> Outcome {
    let [key] = invocation.args() else {
        return Err(Failure::bad_args("backup get-back takes one key"));
    };
    let flags = invocation.flags();
    if key.is_empty() && !flags.bool("prefix") {
        return Err(Failure::bad_args("the key is empty: for all keys, add --prefix"));
    }
    let revision = flags.changed("revision").then(|| flags.int("revision"));
    let target = restore::target(flags.text("at"), revision, restore::now_ms())?;
    if target == Target::Latest {
        return Err(Failure::bad_args("say of which time: --at"));
    }
    let asks = !flags.bool("yes") && !flags.bool("dry-run");
    if asks && !stdin().is_terminal() {
        return Err(Failure::bad_args("nobody can be asked here: add --yes, or --dry-run"));
    }
    let session = Session::open(invocation)?;
    let json = match session.format() {
        Format::Simple => false,
        Format::Json => true,
        _ => return Err(Format::unsupported(session.flags().text("write-out"))),
    };
    let state = state(&session, target)?;
    let (mut changes, revision) = compare(&session, &state, key)?;
    check_reached(&state, target, revision)?;
    let newer = changes.iter().filter(|change| change.is_newer()).count();
    let deletes = session.flags().bool("delete-newer");
    if !deletes {
        changes.retain(|change| !change.is_newer());
    }
    show(&session, &changes, json)?;
    let time = Moment(state.progress.time_ms);
    eprintln!(
        "{} to be written to have revision {} back, of {time}; now is revision {revision}",
        keys(changes.len()),
        state.progress.revision,
    );
    if newer > 0 && !deletes {
        eprintln!("{} created since, and will stay (--delete-newer deletes them)", keys(newer));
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

/// The state of that time, or the newest before it.
fn state(session: &Session, target: Target) -> Result<State, Failure> {
    let flags = session.flags();
    let fetch = bucket::open(flags, Some(flags.text("encryption-key")))?;
    let plan = restore::plan(&fetch, &fetch.catalog()?, target, bucket::history(flags))?;
    State::temporary(&fetch, &plan)
}

/// Refuses a state that is only near the wanted one. Where nothing has been written since, the backup has
/// no later moment, and its end is the state of now.
fn check_reached(state: &State, target: Target, revision: i64) -> Outcome {
    let end = state.progress;
    let is_now = matches!(target, Target::Time(_)) && end.revision == revision;
    if end.is_reached || is_now {
        return Ok(());
    }
    Err(Failure::error(format!(
        "the backup does not reach so far: it ends at revision {}, {}, and the cluster is at revision \
         {revision}",
        end.revision,
        Moment(end.time_ms),
    )))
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
        explore::difference(look, &change.key(), (now, then), show, &mut out)?;
    }
    Ok(out.flush()?)
}

/// Asks on the terminal. Only a yes is one.
fn is_confirmed() -> Result<bool, Failure> {
    eprint!("Write this? [y/N] ");
    let mut answer = String::new();
    stdin().read_line(&mut answer).map_err(|error| Failure::error(format!("read: {error}")))?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

fn write(session: &Session, changes: &[Change]) -> Outcome {
    let ops_max = usize::try_from(session.flags().uint("max-txn-ops")).unwrap_or(usize::MAX);
    let client = session.client()?;
    let mut written = 0;
    for (request, count) in transactions(changes, ops_max.max(1)) {
        let so_far = |why: &dyn std::fmt::Display| {
            let all = changes.len();
            let text = format!("{why}; {written} of {all} keys are written, the rest is as it was");
            Failure::error(text)
        };
        let answer = session.run(client.with_timeout(session.timeout()).txn(request));
        if !answer.map_err(|error| so_far(&error))?.succeeded {
            return Err(so_far(&"somebody has written one of the keys meanwhile"));
        }
        written += count;
    }
    eprintln!("{written} written");
    Ok(())
}
