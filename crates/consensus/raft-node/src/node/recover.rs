//! Checks the saved state that a node starts from.

use api::ids::RaftIndex;

use crate::{
    config::{Error, Recovered},
    convert,
    log::Log,
    pace::Pace,
};

/// Checks what was saved and makes the log of it; also returns the applied index.
pub(super) fn recover(recovered: Recovered, pace: Pace) -> Result<(Log, u64), Error> {
    let Recovered { snapshot: (start, start_term, conf_state), hard_state, entries, applied } =
        recovered;
    let found = |found| RaftIndex(found);
    for (i, entry) in entries.iter().enumerate() {
        let expected = RaftIndex(start.0 + 1 + i as u64);
        if entry.index != expected.0 {
            return Err(Error::Gap { expected, found: found(entry.index) });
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
    if !convert::conf_state_is_sound(&conf_state) {
        return Err(Error::ConfState(
            "a member ID is duplicated or 0, or the configuration uses joint consensus",
        ));
    }
    let last_term = entries.last().map_or(start_term.0, |e| e.term);
    let mut hard_state = hard_state;
    // The commit index is saved without a sync and the store with one: it may know better.
    hard_state.commit = hard_state.commit.max(applied.0);
    // Entries of a term whose own record was torn off.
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
