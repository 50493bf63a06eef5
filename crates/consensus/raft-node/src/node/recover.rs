//! Checks the saved state that a node starts from.

use api::ids::RaftIndex;

use crate::{
    config::{Error, Recovered},
    convert,
    log::Log,
    pace::Pace,
};

/// Validates the persisted state, and returns the Raft log and the applied index.
pub(super) fn recover(recovered: Recovered, pace: Pace) -> Result<(Log, u64), Error> {
    check(&recovered)?;
    let Recovered { snapshot: (start, start_term, conf_state), mut hard_state, entries, applied } =
        recovered;

    // The commit index is written without a sync, so the backend may be ahead of it.
    hard_state.commit = hard_state.commit.max(applied.0);

    // A torn write has lost the hard state of the last entries' term.
    let last_term = entries.last().map_or(start_term.0, |e| e.term);
    if hard_state.term < last_term {
        hard_state.term = last_term;
        hard_state.vote = 0;
    }

    let entries: Option<Vec<_>> = entries.into_iter().map(convert::entry_in).collect();
    let entries = entries.ok_or_else(|| Error::Config("an entry has an unknown type".into()))?;
    let hard_state = convert::hard_state_in(hard_state);
    let conf_state = convert::conf_state_in(conf_state);
    let start = (start.0, start_term.0);
    Ok((Log::new(start, entries, hard_state, conf_state, applied.0, pace), applied.0))
}

/// Rejects a state on which raft-rs would panic.
fn check(recovered: &Recovered) -> Result<(), Error> {
    let Recovered { snapshot: (start, _, ref conf_state), ref hard_state, ref entries, applied } =
        *recovered;
    for (i, entry) in entries.iter().enumerate() {
        let expected = RaftIndex(start.0 + 1 + i as u64);
        if entry.index != expected.0 {
            return Err(Error::Gap { expected, found: RaftIndex(entry.index) });
        }
    }

    let last = RaftIndex(start.0 + entries.len() as u64);
    if applied < start {
        return Err(Error::AppliedBeforeLog { applied, start });
    }
    if last < applied {
        return Err(Error::AppliedBeyondLog { applied, last });
    }
    if last.0 < hard_state.commit {
        return Err(Error::CommitBeyondLog { commit: RaftIndex(hard_state.commit), last });
    }

    if !convert::is_valid_conf_state(conf_state) {
        return Err(Error::ConfState(
            "a member ID is duplicated or 0, or the configuration uses joint consensus",
        ));
    }
    Ok(())
}
