//! A progress line on standard error that is redrawn in place. Nothing is written unless standard
//! error is a terminal.

use std::{
    io::{IsTerminal, Write, stderr, stdout},
    time::{Duration, Instant},
};

use go_text::size;

/// The minimum time between two redraws.
const PAUSE: Duration = Duration::from_millis(200);
/// The width of the bar in characters.
const BAR: u64 = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Bytes,
    /// Items with this plural name.
    Items(&'static str),
    /// Elapsed time.
    Seconds,
}

pub(crate) struct Progress {
    what: String,
    unit: Unit,
    terminal: bool,
    start: Instant,
    first_pause: Duration,
    shown: Option<Instant>,
}

impl Progress {
    pub(crate) fn new(what: impl Into<String>, unit: Unit) -> Progress {
        let terminal = stderr().is_terminal();
        Progress {
            what: what.into(),
            unit,
            terminal,
            start: Instant::now(),
            first_pause: Duration::ZERO,
            shown: None,
        }
    }

    /// Counts the keys that a command has read, from the first pause on. Unless the command
    /// `is_silent` until it ends, its output would tear the line, so that must not be a terminal.
    pub(crate) fn of_keys(is_silent: bool) -> Progress {
        let mut progress = Progress::new("reading", Unit::Items("keys"));
        progress.terminal &= is_silent || !stdout().is_terminal();
        progress.first_pause = PAUSE;
        progress
    }

    /// Updates the line. With a `total`, it includes a bar.
    pub(crate) fn show(&mut self, done: u64, total: Option<u64>) {
        let (since, pause) = self.shown.map_or((self.start, self.first_pause), |at| (at, PAUSE));
        if !self.terminal || since.elapsed() < pause {
            return;
        }
        self.shown = Some(Instant::now());
        let line = line(&self.what, self.unit, done, total, self.start.elapsed());
        // Progress is optional, so write errors are ignored.
        let _ = write!(stderr(), "\r{line}\x1b[K");
    }

    /// Runs `work`, and shows the elapsed time until it completes.
    pub(crate) async fn during<T>(mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            match tokio::time::timeout(PAUSE, &mut work).await {
                Ok(result) => return result,
                Err(_) => self.show(self.start.elapsed().as_secs(), None),
            }
        }
    }
}

impl Drop for Progress {
    /// Clears the line.
    fn drop(&mut self) {
        if self.shown.is_some() {
            let _ = write!(stderr(), "\r\x1b[K");
        }
    }
}

fn line(what: &str, unit: Unit, done: u64, total: Option<u64>, elapsed: Duration) -> String {
    let amount = |amount: u64| match unit {
        Unit::Bytes => size::bytes(amount),
        Unit::Items(name) => format!("{amount} {name}"),
        Unit::Seconds => format!("{amount} s"),
    };
    let mut line = what.to_owned();
    if let Some(total) = total.filter(|total| *total > 0) {
        let share = (done.min(total) as f64) / total as f64;
        let filled = (share * BAR as f64) as usize;
        let empty = " ".repeat(BAR as usize - filled);
        let filled = "=".repeat(filled);
        line += &format!(" [{filled}{empty}] {:3.0}% of {}", share * 100.0, amount(total));
    } else {
        line += &format!(" {}", amount(done));
    }
    let seconds = elapsed.as_secs_f64();
    if unit == Unit::Seconds || done == 0 || seconds < 1.0 {
        return line;
    }
    let rate = done as f64 / seconds;
    line += &format!(", {}/s", amount(rate as u64));
    if let Some(left) = total.and_then(|total| total.checked_sub(done)).filter(|left| *left > 0) {
        line += &format!(", {:.0} s left", left as f64 / rate);
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_shows_a_bar_the_rate_and_the_remaining_time() {
        let at = |seconds| Duration::from_secs(seconds);
        assert_eq!(
            line("saving", Unit::Bytes, 250_000_000, Some(1_000_000_000), at(5)),
            "saving [=======                       ]  25% of 1.0 GB, 50 MB/s, 15 s left"
        );
        assert_eq!(
            line("saving", Unit::Bytes, 9, Some(9), at(0)),
            "saving [==============================] 100% of 9 B"
        );
        // A snapshot can exceed its announced size if the backend grows.
        assert_eq!(
            line("saving", Unit::Bytes, 20, Some(10), at(1)),
            "saving [==============================] 100% of 10 B, 20 B/s"
        );
        assert_eq!(
            line("copying", Unit::Items("keys"), 3000, None, at(2)),
            "copying 3000 keys, 1500 keys/s"
        );
        assert_eq!(line("defragmenting", Unit::Seconds, 7, None, at(7)), "defragmenting 7 s");
        assert_eq!(
            line("writing", Unit::Seconds, 15, Some(60), at(15)),
            "writing [=======                       ]  25% of 60 s"
        );
    }

    #[test]
    fn work_is_done_whether_or_not_it_is_shown() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let work = async {
            tokio::task::yield_now().await;
            7
        };
        assert_eq!(runtime.block_on(Progress::new("x", Unit::Seconds).during(work)), 7);
    }
}
