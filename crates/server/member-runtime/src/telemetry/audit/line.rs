//! Formats an audit record as a line of JSON.

use std::{cell::RefCell, fmt::Write as _, net::SocketAddr, time::Duration};

use api::{error::Error, method::Method};
use go_text::{json, quote::escape, time::rfc3339};
use tonic::Code;

use super::{anonymous::Kind, writer::Gap};
use crate::{
    calls::{CallKind, Details, KeyUse},
    common::clock::unix_ns,
};

const INFALLIBLE: &str = "writing to a string cannot fail";
/// Longer keys and names are cut.
const TEXT_BYTES_MAX: usize = 1024;
/// A request that had no effect has a short record: its texts are cut earlier, and it lists keys
/// only up to this number and until the line has this length.
const FAILED_TEXT_BYTES_MAX: usize = 128;
const FAILED_KEYS_MAX: usize = 16;
const FAILED_LINE_BYTES: usize = 1024;
/// The most keys in one line of the records that list changed keys, whose number no request limits.
const CHANGED_KEYS_MAX: usize = 1000;

/// The event that a record describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Call(CallKind),
    /// A client has read a key outside of the API, as in the console.
    Reveal,
    /// A lease has expired.
    Expiry,
    /// A write was applied after its call had stopped waiting.
    Applied,
}

impl Event {
    /// Returns whether the record lists the keys that were changed instead of those in a request.
    fn lists_changes(self) -> bool {
        match self {
            Event::Call(kind) => kind == CallKind::Grpc(Method::LeaseRevoke),
            Event::Reveal => false,
            Event::Expiry | Event::Applied => true,
        }
    }
}

/// The contents of a record.
#[derive(Clone, Copy)]
pub(super) struct Line<'a> {
    pub(super) client: &'a str,
    pub(super) remote: Option<SocketAddr>,
    pub(super) event: Event,
    /// The name of `event` in the record, such as `KV/Put`.
    pub(super) method: &'a str,
    pub(super) keys: &'a [KeyUse],
    pub(super) details: &'a Details,
    pub(super) revision: i64,
    pub(super) code: Code,
    /// A fixed text of the server, which cannot contain anything that the client sent.
    pub(super) error: Option<&'static str>,
    pub(super) took: Duration,
}

/// Appends the start of a line: the time and the member.
fn begin(out: &mut String, member: &str) {
    thread_local! {
        static SECOND: RefCell<(i64, String)> = const { RefCell::new((-1, String::new())) };
    }
    let micros = unix_ns() / 1000;
    out.push_str("{\"time\":\"");
    SECOND.with_borrow_mut(|(second, text)| {
        if std::mem::replace(second, micros / 1_000_000) != *second {
            *text = rfc3339(*second, None).unwrap_or_default();
        }
        out.push_str(text.trim_end_matches('Z'));
    });
    write!(out, ".{:06}Z\"", micros % 1_000_000).expect(INFALLIBLE);
    text(out, ",\"member\":", member.as_bytes());
}

/// Returns the record of a gap in the log.
pub(super) fn of_gap(member: &str, gap: Gap) -> String {
    let mut line = String::new();
    begin(&mut line, member);
    let at_least = if gap.is_lower_bound { ",\"at_least\":true" } else { "" };
    format!("{line},\"method\":\"Audit/Dropped\",\"dropped\":{}{at_least}}}\n", gap.records)
}

/// Returns the record of calls that were only counted.
pub(super) fn of_count(member: &str, Kind { client, method, code }: &Kind, count: u64) -> String {
    let mut line = String::new();
    begin(&mut line, member);
    text(&mut line, ",\"client\":", client.as_bytes());
    text(&mut line, ",\"method\":\"Audit/Suppressed\",\"request\":", method.as_bytes());
    text(&mut line, ",\"code\":", code.as_bytes());
    format!("{line},\"suppressed\":{count}}}\n")
}

/// Appends `lead` and a JSON string that has only printable characters.
fn text(out: &mut String, lead: &str, bytes: &[u8]) {
    cut_text(out, lead, bytes, TEXT_BYTES_MAX);
}

fn cut_text(out: &mut String, lead: &str, bytes: &[u8], bytes_max: usize) {
    out.push_str(lead);
    let mut text = escape(&bytes[..bytes.len().min(bytes_max)]);
    if bytes.len() > bytes_max {
        // No other escape is a backslash followed by a period.
        write!(text.to_mut(), "\\...({} bytes)", bytes.len()).expect(INFALLIBLE);
    }
    if text.contains('"') || text.contains('\\') {
        return json::string(out, &text, json::Escapes::LOG);
    }
    out.push('"');
    out.push_str(&text);
    out.push('"');
}

impl Line<'_> {
    /// Formats the record in `out`, and passes each of its lines to `push`. Only a record with very
    /// many changed keys has more than one.
    pub(super) fn write(&self, out: &mut String, member: &str, mut push: impl FnMut(&str)) {
        let keys_max = if self.event.lists_changes() { CHANGED_KEYS_MAX } else { usize::MAX };
        let mut parts = self.keys.chunks(keys_max);
        let first = parts.next().unwrap_or_default();
        for (number, keys) in std::iter::once(first).chain(parts).enumerate() {
            Line { keys, ..*self }.write_part(out, member, number > 0);
            push(out);
            out.clear();
        }
    }

    fn write_part(&self, out: &mut String, member: &str, is_continued: bool) {
        begin(out, member);
        text(out, ",\"client\":", self.client.as_bytes());
        if let Some(remote) = self.remote {
            write!(out, ",\"remote\":\"{remote}\"").expect(INFALLIBLE);
        }
        text(out, ",\"method\":", self.method.as_bytes());

        for (field, name) in &self.details.names {
            cut_text(out, &format!(",\"{field}\":"), name.as_bytes(), self.text_bytes_max());
        }
        self.write_keys(out);

        if let Some(succeeded) = self.details.succeeded {
            write!(out, ",\"succeeded\":{succeeded}").expect(INFALLIBLE);
        }
        if is_continued {
            out.push_str(",\"continued\":true");
        }
        let deleted = if is_continued { 0 } else { self.details.deleted };
        for (lead, number) in [(",\"deleted\":", deleted), (",\"revision\":", self.revision)] {
            if number != 0 {
                write!(out, "{lead}{number}").expect(INFALLIBLE);
            }
        }

        text(out, ",\"code\":", client::error::code_name(self.code).as_bytes());
        if self.is_uncertain() {
            out.push_str(",\"uncertain\":true");
        }
        if let Some(error) = self.error {
            text(out, ",\"error\":", error.as_bytes());
        }
        writeln!(out, ",\"took_us\":{}}}", self.took.as_micros() as u64).expect(INFALLIBLE);
    }

    /// Returns whether the request was proposed and may have taken effect although the call failed.
    fn is_uncertain(&self) -> bool {
        use Code::{Cancelled, DeadlineExceeded, Unavailable, Unknown};
        // Locks and elections report every error as `Unknown`, even a denial or a failed
        // comparison.
        let is_open = |code| matches!(code, Cancelled | DeadlineExceeded | Unavailable | Unknown);
        let known = self.error.and_then(Error::from_message);
        let is_refused = known.is_some_and(|error| !is_open(Code::from(error.code() as i32)));
        let has_lost = self.details.succeeded == Some(false) && self.details.pending.is_empty();
        let is_settled = self.code == Unknown && (has_lost || is_refused);
        self.details.is_proposed && is_open(self.code) && !is_settled
    }

    fn may_have_effect(&self) -> bool {
        self.code == Code::Ok || self.details.revision != 0 || self.is_uncertain()
    }

    fn text_bytes_max(&self) -> usize {
        if self.may_have_effect() { TEXT_BYTES_MAX } else { FAILED_TEXT_BYTES_MAX }
    }

    fn write_keys(&self, out: &mut String) {
        let is_short = !self.may_have_effect();
        let bytes_max = self.text_bytes_max();
        let mut listed = 0;

        for used in self.keys {
            if is_short && (listed == FAILED_KEYS_MAX || out.len() >= FAILED_LINE_BYTES) {
                break;
            }
            out.push_str(if listed == 0 { ",\"keys\":[" } else { "," });
            listed += 1;

            text(out, "{\"op\":", used.op.name().as_bytes());
            cut_text(out, ",\"key\":", &used.key, bytes_max);
            if !used.range_end.is_empty() {
                cut_text(out, ",\"range_end\":", &used.range_end, bytes_max);
            }
            if used.lease != 0 {
                write!(out, ",\"lease\":\"{:x}\"", used.lease).expect(INFALLIBLE);
            }
            if let Some(deleted) = used.deleted {
                write!(out, ",\"deleted\":{deleted}").expect(INFALLIBLE);
            }
            out.push('}');
        }

        if listed > 0 {
            out.push(']');
        }
        if let omitted @ 1.. = self.keys.len() - listed {
            write!(out, ",\"keys_omitted\":{omitted}").expect(INFALLIBLE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{calls::KeyOp, telemetry::audit::subjects::key_use};

    const TXN: Event = Event::Call(CallKind::Grpc(Method::Txn));

    fn lines(event: Event, keys: &[KeyUse], code: Code) -> Vec<serde_json::Value> {
        let details = &Details { is_proposed: true, deleted: 7, ..Details::default() };
        let line = Line {
            client: "addr:local",
            remote: None,
            event,
            method: "test",
            keys,
            details,
            revision: 0,
            code,
            error: None,
            took: Duration::ZERO,
        };
        let mut lines = Vec::new();
        line.write(&mut String::new(), "m", |it| lines.push(serde_json::from_str(it).unwrap()));
        lines
    }

    #[test]
    fn long_keys_are_cut_and_only_requests_that_may_have_an_effect_list_all_keys() {
        let keys = vec![key_use(KeyOp::Put, &vec![0xff; 100_000].into(), &"".into()); 20];
        let cancelled = &lines(TXN, &keys, Code::Cancelled)[0];
        assert_eq!(cancelled["keys"][19]["key"], r"\xff".repeat(1024) + r"\...(100000 bytes)");
        assert!(cancelled["keys_omitted"].is_null() && cancelled["uncertain"] == true);
        let denied = &lines(TXN, &keys, Code::PermissionDenied)[0];
        assert!(denied["keys_omitted"] == 18 && denied["uncertain"].is_null());
        assert!(denied.to_string().len() < 2048, "{denied}");
    }

    #[test]
    fn the_keys_of_a_large_lease_are_spread_over_lines_and_counted_once() {
        let keys = vec![key_use(KeyOp::Delete, &"k".into(), &"".into()); CHANGED_KEYS_MAX + 1];
        let [first, second] = &lines(Event::Expiry, &keys, Code::Ok)[..] else { panic!("two") };
        assert!(first["deleted"] == 7 && first["continued"].is_null());
        assert!(second["deleted"].is_null() && second["continued"] == true);
        assert_eq!(second["keys"].as_array().unwrap().len(), 1);
        let revocation = Event::Call(CallKind::Grpc(Method::LeaseRevoke));
        for (event, count) in [(revocation, 2), (Event::Applied, 2), (TXN, 1)] {
            assert_eq!(lines(event, &keys, Code::Ok).len(), count, "{event:?}");
        }
    }
}
