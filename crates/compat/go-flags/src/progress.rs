//! Reports on standard error that long work is still running.

use std::{
    io::{IsTerminal, Write},
    sync::mpsc::{self, RecvTimeoutError},
    time::{Duration, Instant},
};

/// The time until a step is first reported.
const FIRST_REPORT: Duration = Duration::from_secs(2);
/// The time between two lines about the same work.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Begins a [`Progress`], and returns the callback that advances it.
pub fn begin(what: &'static str, total: u64) -> Box<dyn FnMut(u64) + Send> {
    let mut progress = Progress::new(what, total);
    Box::new(move |done| progress.add(done))
}

/// Prints a warning.
pub fn warn(warning: &str) {
    eprintln!("Warning: {warning}");
}

/// Work of unknown length. It is reported periodically until this is dropped.
pub struct Step {
    _running: mpsc::Sender<()>,
}

impl Step {
    /// Begins the work that `what` describes.
    pub fn begin(what: impl Into<String>) -> Step {
        let what = what.into();
        let began = Instant::now();
        let (running, ended) = mpsc::channel();
        // The work can continue without a thread that reports it.
        let _ = std::thread::Builder::new().spawn(move || {
            let mut pause = FIRST_REPORT;
            while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                let _ = writeln!(std::io::stderr(), "{what} ({} s)", began.elapsed().as_secs());
                pause = REPORT_INTERVAL;
            }
        });
        Step { _running: running }
    }
}

/// Work of known size. A terminal shows one line that is overwritten, and a log gets a line
/// periodically.
pub struct Progress {
    what: &'static str,
    total: u64,
    done: u64,
    is_terminal: bool,
    /// The percentage that the terminal shows.
    shown: Option<u64>,
    logged: Instant,
}

impl Progress {
    /// Begins the work that `what` describes.
    pub fn new(what: &'static str, total: u64) -> Progress {
        let is_terminal = std::io::stderr().is_terminal();
        Progress { what, total, done: 0, is_terminal, shown: None, logged: Instant::now() }
    }

    /// Records that more bytes are done. A failure to report that is ignored.
    pub fn add(&mut self, bytes: u64) {
        self.done += bytes;
        let percent = (self.done * 100).checked_div(self.total).unwrap_or(100).min(100);
        if self.is_terminal {
            if self.shown.replace(percent) != Some(percent) {
                let _ = write!(std::io::stderr(), "\r{} {percent:3}%", self.what);
            }
        } else if self.logged.elapsed() >= REPORT_INTERVAL {
            self.logged = Instant::now();
            let _ = writeln!(std::io::stderr(), "{}: {percent}%", self.what);
        }
    }
}

impl Drop for Progress {
    /// Clears the terminal's line.
    fn drop(&mut self) {
        if self.shown.is_some() {
            let _ = write!(std::io::stderr(), "\r{:1$}\r", "", self.what.len() + 5);
        }
    }
}
