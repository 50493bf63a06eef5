//! Writes the log lines of etcdctl and etcdutl to standard error. Each is written before the call
//! returns, so that it stays in order with the tool's other output.

use std::time::SystemTime;

use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::{Layer, layer::Context, prelude::*};

use crate::{
    encode::{Format, Head},
    last_words::to_stderr,
    layer::Fields,
    notice::Notice,
};

impl Notice {
    /// Prints the line as etcdctl does.
    pub fn print_json(&self) {
        to_stderr(&self.line(Format::Json).finish(&self.head()));
    }

    /// Prints the line as etcdutl does.
    pub fn print_console(&self) {
        to_stderr(&self.line(Format::Utility).finish(&self.head()));
    }
}

/// Prints the events of the `client` crate up to `level`, as etcd's client does. Only the first
/// call in a process has an effect.
pub fn print_client_events(level: Level) {
    let subscriber = tracing_subscriber::registry().with(ClientEvents(level));
    let _already_installed = tracing::subscriber::set_global_default(subscriber);
}

struct ClientEvents(Level);

impl<S: Subscriber> Layer<S> for ClientEvents {
    fn enabled(&self, metadata: &Metadata<'_>, _context: Context<'_, S>) -> bool {
        *metadata.level() <= self.0 && metadata.target().split("::").next() == Some("client")
    }

    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        let Some(Fields { line, message, severity }) = Fields::of(event, Format::Json) else {
            return;
        };
        let caller = event.metadata().file().zip(event.metadata().line());
        let at = SystemTime::now();
        let head = Head { severity, at, logger: "etcd-client", caller, message: &message };
        to_stderr(&line.finish(&head));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_etcdutl_has_whole_seconds_and_spaced_fields() {
        let notice = Notice::info("added").plain("learner", false).text("path", "a");
        let line = notice.line(Format::Utility).finish(&notice.head());
        let (time, rest) = line.split_once('\t').unwrap();
        assert!(time.parse::<jiff::Timestamp>().is_ok() && !time.contains('.'), "{time}");
        assert!(rest.starts_with("info\tlogging/tool.rs:"), "{rest}");
        assert!(rest.ends_with("\tadded\t{\"learner\": false, \"path\": \"a\"}\n"), "{rest}");
    }
}
