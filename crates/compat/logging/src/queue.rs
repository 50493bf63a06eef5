//! A bounded queue of lines before each output, and the thread that writes them: a pipe that nobody
//! reads, a disk that hangs or is full costs lines, and never a moment of the thread that logs.
//!
//! What does not fit is lost and counted. Once half of the queue is free again, a line says how many
//! there were, in the place where they are missing; until then further lines are lost too, so that
//! an output that is merely slow has whole stretches of the log.

use std::collections::VecDeque;
use std::io;
use std::panic::Location;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use go_text::error;

use super::encode::{Format, Head, Line};
use super::notice::Severity;
use super::output::{Output, Refused};

/// What may wait for one output, in bytes of memory: some thousand lines.
const BYTES_MAX: usize = 1 << 20;
/// What is written at once. Up to this size a pipe takes all or nothing (`PIPE_BUF`), so that lines
/// of several processes do not mix, and an end in the middle leaves no half of a line.
const CHUNK_BYTES: usize = 4096;
/// Rest after a write: lines that come in quick succession are written together, and need not wake
/// the thread each.
const REST: Duration = Duration::from_millis(1);

/// How long an end waits for the outputs: a disk that is busy takes the lines in that time, and no
/// supervisor notices the delay.
pub const PATIENCE: Duration = Duration::from_secs(1);

/// Lines lost by all outputs of this process.
static LOST: AtomicU64 = AtomicU64::new(0);

/// How many log lines this process has lost, because an output did not take them.
pub fn lines_lost() -> u64 {
    LOST.load(Ordering::Relaxed)
}

/// A finished line, and what the journal wants to know of it.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) severity: Severity,
    pub(crate) file: Option<&'static str>,
    pub(crate) text: String,
    /// How many lost lines this one tells of.
    tells_of: u64,
}

impl Entry {
    /// Creates an entry without credentials in URLs. Every logged line passes through here.
    pub(crate) fn new(severity: Severity, file: Option<&'static str>, text: String) -> Entry {
        let text = match crate::redact::urls(&text) {
            std::borrow::Cow::Owned(redacted) => redacted,
            std::borrow::Cow::Borrowed(_) => text,
        };
        Entry { severity, file, text, tells_of: 0 }
    }

    fn of_lost(lines: u64, error: Option<&io::Error>, format: Format) -> Entry {
        let here = Location::caller();
        let mut line = Line::new(format);
        line.raw("lines", lines);
        if let Some(error) = error {
            line.text("error", &error::system(error));
        }
        let head = Head {
            severity: Severity::Warn,
            at: SystemTime::now(),
            logger: "",
            caller: Some((here.file(), here.line())),
            message: "dropped log lines because the log output was blocked or failed",
        };
        let text = line.finish(&head);
        Entry { severity: Severity::Warn, file: Some(here.file()), text, tells_of: lines }
    }

    fn bytes(&self) -> usize {
        size_of::<Entry>() + self.text.capacity()
    }
}

/// The way to one output. Its thread begins with the first line and ends with the queue.
pub(crate) struct Queue(Arc<Shared>);

struct Shared {
    /// Held by the thread for as long as it runs.
    output: Mutex<Output>,
    state: Mutex<State>,
    /// Tells the thread of lines, or of the end.
    lines_came: Condvar,
    /// Tells those who wait that everything is written.
    written: Condvar,
}

struct State {
    lines: VecDeque<Entry>,
    /// Of the lines, and of those being written.
    bytes: usize,
    /// Lines that were lost and are not told of yet.
    lost: u64,
    /// Why the output refused what it was last given.
    refused: Option<io::Error>,
    /// The form of the lines.
    format: Format,
    thread: Thread,
    closed: bool,
    /// How many wait for everything to be written.
    waiting: usize,
    /// Whether one of them gave up, and nothing was written since.
    given_up: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Thread {
    NotStarted,
    Busy,
    Asleep,
}

impl Queue {
    pub(crate) fn new(output: Output) -> Queue {
        let state = State {
            lines: VecDeque::new(),
            bytes: 0,
            lost: 0,
            refused: None,
            format: Format::Json,
            thread: Thread::NotStarted,
            closed: false,
            waiting: 0,
            given_up: false,
        };
        Queue(Arc::new(Shared {
            output: Mutex::new(output),
            state: Mutex::new(state),
            lines_came: Condvar::new(),
            written: Condvar::new(),
        }))
    }

    /// Takes a line, or loses it where there is no room. The last words of a process always fit.
    pub(crate) fn push(&self, entry: Entry, format: Format) {
        let mut state = self.0.state();
        state.format = format;
        let losing = state.lost > 0 && state.bytes > BYTES_MAX / 2;
        let fits = !losing && state.bytes + entry.bytes() <= BYTES_MAX;
        if !fits && entry.severity < Severity::DPanic {
            state.lose(&entry);
            return;
        }
        state.tell_of_lost();
        state.add(entry);
        match state.thread {
            Thread::Busy => {}
            Thread::Asleep => {
                state.thread = Thread::Busy;
                drop(state);
                self.0.lines_came.notify_one();
            }
            Thread::NotStarted => {
                let shared = Arc::clone(&self.0);
                let thread = std::thread::Builder::new().name("log".to_owned());
                // Where there can be no thread now, the next line tries again.
                if thread.spawn(move || shared.write_lines()).is_ok() {
                    state.thread = Thread::Busy;
                }
            }
        }
    }

    /// Waits until everything is written, but not beyond `deadline`, nor again for an output that
    /// has taken nothing since somebody waited in vain.
    pub(crate) fn wait_written(&self, deadline: Instant) {
        let mut state = self.0.state();
        state.waiting += 1;
        while state.bytes > 0 && !state.given_up {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                state.given_up = true;
                break;
            }
            let woken = self.0.written.wait_timeout(state, left);
            state = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
        state.waiting -= 1;
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.wait_written(Instant::now() + PATIENCE);
        self.0.state().closed = true;
        self.0.lines_came.notify_one();
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes what comes until the queue is closed.
    fn write_lines(&self) {
        let mut output = self.output.lock().unwrap_or_else(PoisonError::into_inner);
        let mut chunk = Vec::new();
        while self.take(&mut chunk) {
            let result = output.write(&chunk);
            if !self.done(&mut chunk, result) {
                std::thread::sleep(REST);
            }
        }
    }

    /// Waits for lines and takes some of them; `false` when there will be none.
    fn take(&self, chunk: &mut Vec<Entry>) -> bool {
        let mut state = self.state();
        while state.lines.is_empty() {
            if state.closed {
                return false;
            }
            state.thread = Thread::Asleep;
            state = self.lines_came.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state.thread = Thread::Busy;
        let mut bytes = 0;
        while let Some(entry) = state.lines.front()
            && (bytes == 0 || bytes + entry.text.len() <= CHUNK_BYTES)
        {
            bytes += entry.text.len();
            chunk.extend(state.lines.pop_front());
        }
        true
    }

    /// Notes that these lines were written, or how many of them; returns whether there are more.
    fn done(&self, chunk: &mut Vec<Entry>, result: Result<(), Refused>) -> bool {
        let mut state = self.state();
        let taken = result.as_ref().map_or_else(|refused| refused.taken, |()| chunk.len());
        for (at, entry) in chunk.drain(..).enumerate() {
            state.bytes -= entry.bytes();
            if at >= taken {
                state.lose(&entry);
            }
        }
        state.given_up = false;
        state.refused = result.err().map(|refused| refused.error);
        // An output that refuses is tried again with the next line.
        if state.refused.is_none() && state.bytes <= BYTES_MAX / 2 {
            state.tell_of_lost();
        }
        if state.bytes == 0 && state.waiting > 0 {
            self.written.notify_all();
        }
        !state.lines.is_empty()
    }
}

impl State {
    fn lose(&mut self, entry: &Entry) {
        // A line that told of lost ones had them counted before.
        self.lost += entry.tells_of.max(1);
        LOST.fetch_add(u64::from(entry.tells_of == 0), Ordering::Relaxed);
    }

    /// Puts the line that tells of lost ones where they are missing.
    fn tell_of_lost(&mut self) {
        if self.lost > 0 {
            let lines = std::mem::take(&mut self.lost);
            self.add(Entry::of_lost(lines, self.refused.as_ref(), self.format));
        }
    }

    fn add(&mut self, entry: Entry) {
        self.bytes += entry.bytes();
        self.lines.push_back(entry);
    }
}

#[cfg(test)]
mod tests;
