//! A bounded queue and a writer thread for each output. An unread pipe or a stalled or full disk
//! causes lines to be dropped, but never blocks the thread that logs.
//!
//! Dropped lines are counted. Once the queue is half empty again, a warning with their number is
//! inserted where they are missing. Until then all new lines are dropped too, so that a slow output
//! gets contiguous runs of lines.

use std::collections::VecDeque;
use std::io;
use std::panic::Location;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use go_text::error;

use super::encode::{Format, Head, Line};
use super::notice::Severity;
use super::output::{Output, WriteError};

/// The memory that one queue may use, which is enough for a few thousand lines.
const BYTES_MAX: usize = 1 << 20;
/// The size of one write. Pipe writes up to this size are atomic (`PIPE_BUF`), so lines of several
/// processes do not interleave, and an exit leaves no partial line.
const CHUNK_BYTES: usize = 4096;
/// The pause after emptying the queue. It batches lines that arrive in quick succession, and saves
/// a wake-up for each.
const BATCH_DELAY: Duration = Duration::from_millis(1);

/// How long an exiting process waits for its outputs. It is enough for a busy disk, and too short
/// to matter to a supervisor.
pub const PATIENCE: Duration = Duration::from_secs(1);

static LOST: AtomicU64 = AtomicU64::new(0);

/// Returns the number of log lines that this process has dropped because an output was blocked or
/// failed.
pub fn lines_lost() -> u64 {
    LOST.load(Ordering::Relaxed)
}

/// An encoded line, with the metadata that the journal needs.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) severity: Severity,
    pub(crate) file: Option<&'static str>,
    pub(crate) text: String,
    /// If this is a warning about dropped lines, their number.
    reported_losses: u64,
}

impl Entry {
    /// Creates an entry without credentials in URLs. Every logged line passes through here.
    pub(crate) fn new(severity: Severity, file: Option<&'static str>, text: String) -> Entry {
        let text = match crate::redact::urls(&text) {
            std::borrow::Cow::Owned(redacted) => redacted,
            std::borrow::Cow::Borrowed(_) => text,
        };
        Entry { severity, file, text, reported_losses: 0 }
    }

    fn loss_warning(lines: u64, error: Option<&io::Error>, format: Format) -> Entry {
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
        Entry { severity: Severity::Warn, file: Some(here.file()), text, reported_losses: lines }
    }

    fn bytes(&self) -> usize {
        size_of::<Entry>() + self.text.capacity()
    }
}

/// The queue of one output. Its thread starts with the first line, and exits when the queue is
/// dropped.
pub(crate) struct Queue(Arc<Shared>);

struct Shared {
    /// Locked by the writer thread for as long as it runs.
    output: Mutex<Output>,
    state: Mutex<State>,
    /// Wakes the writer thread when a line is queued or the queue is closed.
    has_work: Condvar,
    /// Notified when the queue has been written completely.
    written: Condvar,
}

struct State {
    lines: VecDeque<Entry>,
    /// The memory used by `lines` and by the chunk that is being written.
    bytes: usize,
    /// The number of dropped lines that have not been reported yet.
    lost: u64,
    /// The error of the last write, if it failed.
    write_error: Option<io::Error>,
    /// The format for the warning about dropped lines.
    format: Format,
    thread: Thread,
    closed: bool,
    /// The number of threads in `wait_written`.
    waiting: usize,
    /// Whether `wait_written` has timed out and no write has completed since.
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
            write_error: None,
            format: Format::Json,
            thread: Thread::NotStarted,
            closed: false,
            waiting: 0,
            given_up: false,
        };
        Queue(Arc::new(Shared {
            output: Mutex::new(output),
            state: Mutex::new(state),
            has_work: Condvar::new(),
            written: Condvar::new(),
        }))
    }

    /// Queues a line, or drops it if the queue is full. Lines at level `dpanic` and above are never
    /// dropped.
    pub(crate) fn push(&self, entry: Entry, format: Format) {
        let mut state = self.0.state();
        state.format = format;
        let losing = state.lost > 0 && state.bytes > BYTES_MAX / 2;
        let fits = !losing && state.bytes + entry.bytes() <= BYTES_MAX;
        if !fits && entry.severity < Severity::DPanic {
            state.lose(&entry);
            return;
        }
        state.report_lost();
        state.add(entry);
        match state.thread {
            Thread::Busy => {}
            Thread::Asleep => {
                state.thread = Thread::Busy;
                drop(state);
                self.0.has_work.notify_one();
            }
            Thread::NotStarted => {
                let shared = Arc::clone(&self.0);
                let thread = std::thread::Builder::new().name("log".to_owned());
                // If the thread cannot be started, the next line tries again.
                if thread.spawn(move || shared.write_lines()).is_ok() {
                    state.thread = Thread::Busy;
                }
            }
        }
    }

    /// Waits until the queue is written, or until `deadline`. Returns immediately if an earlier
    /// wait timed out and the output has made no progress since.
    pub(crate) fn wait_written(&self, deadline: Instant) {
        let mut state = self.0.state();
        // If no thread could be started, blocking is better than exiting without a message.
        while state.thread == Thread::NotStarted && !state.lines.is_empty() {
            state.thread = Thread::Busy;
            let mut chunk: Vec<Entry> = state.lines.drain(..).collect();
            drop(state);
            let result = self.0.output.lock().unwrap_or_else(PoisonError::into_inner).write(&chunk);
            self.0.done(&mut chunk, result);
            state = self.0.state();
            state.thread = Thread::NotStarted;
        }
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
        self.0.has_work.notify_one();
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs the writer thread until the queue is closed.
    fn write_lines(&self) {
        let mut output = self.output.lock().unwrap_or_else(PoisonError::into_inner);
        let mut chunk = Vec::new();
        while self.take(&mut chunk) {
            let result = output.write(&chunk);
            if !self.done(&mut chunk, result) {
                std::thread::sleep(BATCH_DELAY);
            }
        }
    }

    /// Waits for lines and moves some into `chunk`. Returns `false` once the queue is closed and
    /// empty.
    fn take(&self, chunk: &mut Vec<Entry>) -> bool {
        let mut state = self.state();
        while state.lines.is_empty() {
            if state.closed {
                return false;
            }
            state.thread = Thread::Asleep;
            state = self.has_work.wait(state).unwrap_or_else(PoisonError::into_inner);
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

    /// Records the result of writing `chunk`, and returns whether more lines are queued.
    fn done(&self, chunk: &mut Vec<Entry>, result: Result<(), WriteError>) -> bool {
        let mut state = self.state();
        let written =
            result.as_ref().map_or_else(|write_error| write_error.written, |()| chunk.len());
        for (at, entry) in chunk.drain(..).enumerate() {
            state.bytes -= entry.bytes();
            if at >= written {
                state.lose(&entry);
            }
        }
        state.given_up = false;
        state.write_error = result.err().map(|write_error| write_error.error);
        // After an error, the output is not retried until the next line is logged.
        if state.write_error.is_none() && state.bytes <= BYTES_MAX / 2 {
            state.report_lost();
        }
        if state.bytes == 0 && state.waiting > 0 {
            self.written.notify_all();
        }
        !state.lines.is_empty()
    }
}

impl State {
    fn lose(&mut self, entry: &Entry) {
        // If the entry is itself a warning about dropped lines, those are already counted in
        // `LOST`.
        self.lost += entry.reported_losses.max(1);
        LOST.fetch_add(u64::from(entry.reported_losses == 0), Ordering::Relaxed);
    }

    /// Queues the warning about dropped lines, if there are any.
    fn report_lost(&mut self) {
        if self.lost > 0 {
            let lines = std::mem::take(&mut self.lost);
            self.add(Entry::loss_warning(lines, self.write_error.as_ref(), self.format));
        }
    }

    fn add(&mut self, entry: Entry) {
        self.bytes += entry.bytes();
        self.lines.push_back(entry);
    }
}

#[cfg(test)]
mod tests;
