//! Judges the server log and the exit of every process in a slot.

use std::{
    fs::File,
    io::{Read, Seek, SeekFrom},
    os::unix::process::ExitStatusExt,
    path::PathBuf,
    process::ExitStatus,
    time::{Duration, SystemTime},
};

use serde_json::Value;

use crate::{
    binary::Kind,
    ledger::{Allowance, Cause, Claim, Ledger},
    process::{self, Signal},
};

/// A panic, a fatal error or an exit that nothing excuses.
pub(super) struct Crash {
    pub(super) text: String,
    /// Whether it is a panic of oxetcd or a signal to it, which no test can expect.
    pub(super) is_defect: bool,
}

pub(super) struct Conduct {
    slot: usize,
    log: PathBuf,
    ledger: Ledger,
    /// The program of the running or the last process.
    kind: Kind,
    /// The length of the log that has been judged.
    judged: u64,
    /// What the errors of this process would excuse an exit with status 1 by.
    excuse: Option<Allowance>,
    pub(super) crashes: Vec<Crash>,
}

impl Conduct {
    pub(super) fn new(slot: usize, log: PathBuf, ledger: Ledger) -> Conduct {
        let kind = Kind::Oxetcd;
        Conduct { slot, log, ledger, kind, judged: 0, excuse: None, crashes: Vec::new() }
    }

    /// Prepares for a process that is about to start.
    pub(super) fn begin(&mut self, kind: Kind, is_joining: bool) {
        self.read_log();
        self.kind = kind;
        self.excuse = None;

        self.ledger.end(&[Cause::Etcd, Cause::Joining], self.slot);
        if kind == Kind::Etcd {
            self.ledger.begin(Cause::Etcd, self.slot);
        }
        if is_joining {
            self.ledger.begin(Cause::Joining, self.slot);
        }
    }

    /// Judges the complete lines that have been logged since the last call.
    pub(super) fn read_log(&mut self) {
        // A slot that has never had a process has no log.
        let Ok(mut file) = File::open(&self.log) else { return };
        let mut fresh = Vec::new();
        let read =
            file.seek(SeekFrom::Start(self.judged)).and_then(|_| file.read_to_end(&mut fresh));
        read.expect("an open log can be read");
        fresh.truncate(memchr::memrchr(b'\n', &fresh).map_or(0, |last| last + 1));
        self.judged += fresh.len() as u64;

        let fresh = String::from_utf8_lossy(&fresh);
        let lines: Vec<&str> = fresh.lines().collect();
        if self.kind == Kind::Oxetcd {
            self.ledger.checked(Claim::ServerLog, lines.len());
        }
        for (at, line) in lines.iter().enumerate() {
            let level = line.strip_prefix(r#"{"level":""#).and_then(|it| it.split('"').next());
            match level {
                Some("debug" | "info" | "warn") => {}
                Some("error") if self.kind == Kind::Etcd => {}
                Some("error" | "fatal") => self.judge_error(line),
                None if !is_crash_report(line) => {}
                _ => self.crash(&lines[at..lines.len().min(at + 6)].join("\n"), true),
            }
        }
    }

    fn judge_error(&mut self, line: &str) {
        let fields = line.parse::<Value>().unwrap_or_default();
        let nanos = fields["ts"].as_str().and_then(go_text::moment::parse);
        let since_epoch = nanos.map(|nanos| Duration::from_nanos(nanos as u64));
        let at = since_epoch.map_or_else(SystemTime::now, |it| SystemTime::UNIX_EPOCH + it);

        match self.ledger.explain_line(self.slot, &fields, at) {
            Some(explained) => {
                self.ledger.excuse(explained.line);
                self.excuse = explained.exit.or(self.excuse);
            }
            None if fields["level"] == "fatal" => self.crash(line, false),
            None => {
                self.excuse = None;
                self.ledger.violate(Claim::ServerLog, format!("slot {} logged {line}", self.slot));
            }
        }
    }

    /// Judges the end of a process, to which the test has `sent` a signal or none.
    pub(super) fn judge_exit(&mut self, status: ExitStatus, sent: Option<Signal>) {
        self.read_log();
        self.ledger.checked(Claim::Exits, 1);

        let is_active = |cause| self.ledger.is_active(cause, self.slot);
        let sent = sent.or(is_active(Cause::Tracer).then_some(Signal::KILL));
        let excuse = match status.code() {
            None if status.signal() == sent.map(Signal::as_raw) => return,
            Some(0) if sent == Some(Signal::TERM) => return,
            Some(0) => is_active(Cause::Removal).then_some(Allowance::RemovedExit),
            Some(1) => self.excuse,
            _ => None,
        };

        match excuse {
            Some(allowance) => self.ledger.excuse(allowance),
            None => {
                let tail = process::log_tail(&self.log, 20);
                self.crash(&format!("ended by itself: {status}\n{tail}"), status.code().is_none());
            }
        }
    }

    fn crash(&mut self, what: &str, is_abrupt: bool) {
        let text = format!("slot {}: {what}", self.slot);
        self.crashes.push(Crash { text, is_defect: is_abrupt && self.kind == Kind::Oxetcd });
    }
}

/// Returns whether a line is from a panic of either program, or from the handler of SIGSEGV and
/// SIGBUS, which may exit with status 1.
fn is_crash_report(line: &str) -> bool {
    line.contains("panicked at")
        || line.starts_with("panic: ")
        || line.starts_with("oxetcd: invalid memory access")
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATUS_1: i32 = 1 << 8;
    const FAILED_SYNC: &str = r#"{"level":"error","error":"Input/output error (os error 5)"}"#;

    /// Returns whether a process passes that logs these lines under a cause, and then exits.
    fn passes(cause: Cause, lines: &[&str], status: i32) -> bool {
        let log = tempfile::NamedTempFile::new().unwrap();
        let ledger = Ledger::default();
        let mut conduct = Conduct::new(0, log.path().to_owned(), ledger.clone());
        ledger.begin(cause, 0);

        std::fs::write(&log, lines.join("\n") + "\n").unwrap();
        conduct.judge_exit(ExitStatus::from_raw(status), None);
        conduct.crashes.is_empty()
    }

    #[test]
    fn a_disk_fault_excuses_only_status_1_with_its_own_error() {
        assert!(passes(Cause::FailingDisk, &[FAILED_SYNC], STATUS_1));
        assert!(!passes(Cause::FullDisk, &[FAILED_SYNC], STATUS_1));
        assert!(!passes(Cause::FailingDisk, &[], STATUS_1));
        for status in [0, 2 << 8, libc::SIGSEGV, libc::SIGBUS, libc::SIGKILL, libc::SIGTERM] {
            assert!(!passes(Cause::FailingDisk, &[FAILED_SYNC], status), "{status}");
        }

        let earlier = FAILED_SYNC.replace('}', r#","ts":"2020-01-01T00:00:00Z"}"#);
        assert!(!passes(Cause::FailingDisk, &[&earlier], STATUS_1));
    }

    #[test]
    fn an_expected_error_hides_nothing_that_follows_it() {
        let no_peer = r#"{"level":"fatal","error":"cannot fetch cluster info from peer urls"}"#;
        for (cause, expected) in [(Cause::FailingDisk, FAILED_SYNC), (Cause::Joining, no_peer)] {
            assert!(passes(cause, &[expected], STATUS_1));
            for line in [
                "thread 'apply' panicked at src/lib.rs:1:1:",
                "oxetcd: invalid memory access; most likely the backend is corrupt",
                r#"{"level":"error","msg":"the data directory of this member was lost"}"#,
            ] {
                assert!(!passes(cause, &[expected, line], STATUS_1), "{line}");
            }
        }
    }
}
