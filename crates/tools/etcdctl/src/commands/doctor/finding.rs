//! One thing that the doctor has to say.

use std::time::Duration;

use go_flags::exit::Code;

use crate::printer::{Record, Value};

/// The weight of a finding, in the order in which they are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    /// No member could be asked.
    Unknown,
    /// Requests fail or data is damaged, now or within days.
    Critical,
    /// The cluster serves, and somebody has to act.
    Warning,
    /// Nothing is wrong.
    Healthy,
    /// Worth knowing.
    Note,
}

impl Level {
    /// Returns the exit code. Those of findings are apart from etcdctl's own, such as 1 for a bad flag.
    pub(super) fn exit_code(self) -> u8 {
        match self {
            Level::Unknown => Code::BadConnection as u8,
            Level::Critical => 20,
            Level::Warning => 10,
            Level::Healthy | Level::Note => 0,
        }
    }

    /// Makes a finding of this level.
    pub(super) fn of(self, code: &'static str, problem: String, remedy: &str) -> Finding {
        Finding { level: self, code, member: None, problem, remedy: remedy.to_owned() }
    }

    fn word(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// A problem and its remedy.
#[derive(Clone, Debug)]
pub(super) struct Finding {
    pub(super) level: Level,
    /// The name that scripts go by.
    pub(super) code: &'static str,
    member: Option<u64>,
    problem: String,
    remedy: String,
}

impl Finding {
    /// Names the member that it is about.
    pub(super) fn about(self, member: u64) -> Finding {
        Finding { member: Some(member), ..self }
    }

    /// Returns it as one sentence.
    pub(super) fn line(&self) -> String {
        format!("{}: {}; {}.\n", self.level.word(), self.problem, self.remedy)
    }

    /// Returns it for the other formats.
    pub(super) fn record(&self) -> Record {
        let columns = [
            ("level", self.level.word()),
            ("code", self.code.to_owned()),
            ("member_id", self.member.map(|id| format!("{id:x}")).unwrap_or_default()),
            ("problem", self.problem.clone()),
            ("remedy", self.remedy.clone()),
        ];
        let columns = columns.map(|(name, text)| (name, Value::Text(text))).into();
        Record { columns, details: Vec::new() }
    }
}

/// Writes a time in whole seconds.
pub(super) fn seconds(ms: u64) -> String {
    go_text::duration::format(Duration::from_secs(ms / 1000))
}
