//! The steps that `import`, `restore-keys` and `restore-namespace` share: showing the changes,
//! checking that the cluster will accept them, asking for confirmation, writing them, and reporting
//! what was not written.

mod quotas;

use std::io::{IsTerminal, Write, stdin};

use api::{error::Error, etcdserverpb::TxnRequest};
use go_flags::{
    Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Flags, Kind},
    format::Format,
    progress,
};
use key_copy::{
    changes::{self, Change, Written},
    list,
};
use key_view::decode::{Show, paint::Screen};

use super::doctor::commands;
use crate::{
    browser::{history::diff::changed, tree::OutputStyle},
    confirm::is_confirmed,
    session::Session,
};

pub(super) const INCLUDE_LEASED: Flag = Flag::new(
    "include-leased",
    Kind::Bool,
    "also write missing keys that had a lease, as keys that never expire",
);
pub(super) const BRIEF: Flag =
    Flag::new("brief", Kind::Bool, "show only the keys, without the changes to their values")
        .short('b');
pub(super) const DRY_RUN: Flag =
    Flag::new("dry-run", Kind::Bool, "show the changes without writing them");
pub(super) const YES: Flag =
    Flag::new("yes", Kind::Bool, "write the changes without asking for confirmation").short('y');
pub(super) const MAX_TXN_OPS: Flag =
    Flag::new("max-txn-ops", Kind::Uint, "maximum number of operations in one transaction")
        .default("128");

/// Returns whether the command will ask for confirmation, and fails if it could not.
pub(super) fn will_ask(flags: &Flags) -> Result<bool, Failure> {
    let asks = !flags.bool(YES.name) && !flags.bool(DRY_RUN.name);
    if asks && !stdin().is_terminal() {
        return Err(Failure::bad_args(
            "cannot ask for confirmation because standard input is not a terminal; add --yes \
             or --dry-run",
        ));
    }
    Ok(asks)
}

/// Returns whether the output is JSON. The only other supported format is the simple one.
pub(super) fn is_json(session: &Session) -> Result<bool, Failure> {
    match session.format {
        Format::Simple => Ok(false),
        Format::Json => Ok(true),
        _ => Err(Format::unsupported(session.flags.text("write-out"))),
    }
}

pub(super) fn ops_max(session: &Session) -> usize {
    usize::try_from(session.flags.uint(MAX_TXN_OPS.name)).unwrap_or(usize::MAX).max(1)
}

/// Prints the changes as `diff` does.
pub(super) fn show(session: &Session, changes: &[Change]) -> Outcome {
    let style = OutputStyle { screen: Screen::stdout(), json: is_json(session)? };
    let show = (!session.flags.bool(BRIEF.name)).then(|| Show::from_flags(&session.flags));
    let mut out = printer::buffered_stdout();
    for change in changes {
        changed(style, change, show, &mut out)?;
    }
    Ok(out.flush()?)
}

/// Prints the notes, and writes the changes unless there are none or the user declines. Returns
/// whether they were written.
pub(super) fn confirm_and_write(
    invocation: &Invocation,
    session: &Session,
    asks: bool,
    changes: &[Change],
    notes: &[String],
) -> Result<bool, Failure> {
    notes.iter().for_each(|note| eprintln!("{note}"));
    check(invocation, session, changes)?;
    if changes.is_empty() || session.flags.bool(DRY_RUN.name) || asks && !is_confirmed()? {
        return Ok(false);
    }
    write(invocation, session, changes).map(|()| true)
}

/// Fails if the changes do not fit into the quotas, and prints what could not be checked.
pub(super) fn check(invocation: &Invocation, session: &Session, changes: &[Change]) -> Outcome {
    for warning in check_quotas(invocation, session, changes)? {
        eprintln!("Warning: {warning}");
    }
    Ok(())
}

fn check_quotas(
    invocation: &Invocation,
    session: &Session,
    changes: &[Change],
) -> Result<Vec<String>, Failure> {
    let puts: Vec<_> = changes.iter().filter_map(|change| change.then.as_ref()).collect();
    quotas::check(session, &commands(&invocation.flags, session), &puts)
}

/// Checks the quotas again, the permissions and the request size, and then writes the changes in
/// order. Fails unless all of them were written.
pub(super) fn write(invocation: &Invocation, session: &Session, changes: &[Change]) -> Outcome {
    check_quotas(invocation, session, changes)?;
    let ops_max = ops_max(session);
    let client = session.client()?;
    let send = |request| -> Result<bool, Failure> {
        match session.run(client.with_timeout(session.timeout()).txn(request)) {
            Err(error) if error.is(Error::NoSpace) => Err(Failure::error(format!(
                "{error} (a prefix quota, the backend quota or a disk is full)"
            ))),
            response => Ok(response?.succeeded),
        }
    };
    for batch in changes.chunks(ops_max) {
        send(changes::probe(batch))
            .map_err(|error| Failure::error(format!("{error}; nothing was written")))?;
    }
    if let Some(request) = changes::largest_probe(changes, ops_max)? {
        let keys = list(&Vec::from_iter(request.compare.iter().map(|compare| &compare.key)));
        send(request).map_err(|error| {
            Failure::error(format!(
                "{error}; nothing was written. If the request is too large, use --max-txn-ops=1, \
                 leave out large values with --exclude, or raise --max-request-bytes on the members \
                 and for this command. The largest transaction has these keys:{keys}"
            ))
        })?;
    }
    let mut advance = progress::begin("Writing the changes", changes.len() as u64);
    let mut commit = |request: TxnRequest| {
        let count = request.success.len() as u64;
        send(request).inspect(|holds| advance(if *holds { count } else { 0 }))
    };
    let mut written = Written::default();
    let outcome = changes::write(changes, ops_max, &mut commit, &mut written);
    let count = written.count;
    let all = changes.len();
    match outcome {
        Err(error) => Err(Failure::error(format!(
            "{error}; at least {count} of {all} keys were written before the failure; run the \
             command again to write the rest"
        ))),
        Ok(()) if written.conflicts.is_empty() => Ok(()),
        Ok(()) => Err(Failure::error(format!(
            "{count} of {all} keys were written. Another client changed the others \
             meanwhile, so they were skipped; run the command again to compare them again:{}",
            list(&written.conflicts)
        ))),
    }
}
