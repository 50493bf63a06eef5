//! The files in which the notes of the state machine are stored.

use datadir::Note;
use repair::{
    life::{Outdated, Standing},
    reports::Recovery,
    rules::outdated,
};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct StandingNote(pub(super) Standing);

impl Note for StandingNote {
    const PATH: &str = "member/oxetcd.standing";
}

#[derive(Serialize, Deserialize)]
pub(super) struct OutdatedNote(pub(super) Outdated);

impl Note for OutdatedNote {
    const PATH: &str = outdated::MARKER;
}

/// The recoveries that led to the cluster that a member is joining. Its backend has them only after
/// the first snapshot, and until then it must still recognize a cluster that fences its own.
#[derive(Serialize, Deserialize)]
pub(super) struct Origin(pub(super) Vec<Recovery>);

impl Note for Origin {
    const PATH: &str = "member/oxetcd.origin";
}

#[cfg(test)]
mod tests {
    use repair::reports::{Hold, Stage};

    use super::*;

    #[test]
    fn stored_notes_stay_readable() {
        for (text, stage, hold) in [
            (r#""Forming","hold":"Abandoned""#, Stage::Forming, Some(Hold::Abandoned)),
            (r#""Sealed","hold":null"#, Stage::Sealed, None),
            (r#""Formed","hold":"Removed""#, Stage::Formed, Some(Hold::Removed)),
            (r#""Formed","hold":{"Rival":"a"}"#, Stage::Formed, Some(Hold::Rival("a".into()))),
        ] {
            let text = format!(r#"{{"stage":{text},"had_served":true}}"#);
            let read: StandingNote = serde_json::from_str(&text).unwrap();
            assert_eq!(read.0, Standing { stage, hold, had_served: true });
            assert_eq!(serde_json::to_string(&read).unwrap(), text);
        }
        let read: OutdatedNote = serde_json::from_str(r#"{"evidence":"e"}"#).unwrap();
        assert_eq!(read.0, Outdated { evidence: "e".into(), is_sole_voter: false });
    }
}
