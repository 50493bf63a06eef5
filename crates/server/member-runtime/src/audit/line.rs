//! Formats an audit record as a line of JSON.

use std::{cell::RefCell, fmt::Write as _, net::SocketAddr, time::Duration};

use go_text::{json, quote::escape, time::rfc3339};
use tonic::Code;

use crate::{
    calls::{Details, KeyUse},
    clock::unix_ns,
};

const INFALLIBLE: &str = "writing to a string cannot fail";

/// The contents of a record.
pub(super) struct Line<'a> {
    pub(super) client: &'a str,
    pub(super) remote: Option<SocketAddr>,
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
pub(super) fn begin(out: &mut String, member: &str) {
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

/// Appends `lead` and a JSON string that has only printable characters.
fn text(out: &mut String, lead: &str, bytes: &[u8]) {
    out.push_str(lead);
    let text = escape(bytes);
    if text.contains('"') || text.contains('\\') {
        return json::string(out, &text, json::Escapes::LOG);
    }
    out.push('"');
    out.push_str(&text);
    out.push('"');
}

impl Line<'_> {
    /// Appends the line.
    pub(super) fn write(&self, out: &mut String, member: &str) {
        begin(out, member);
        text(out, ",\"client\":", self.client.as_bytes());
        if let Some(remote) = self.remote {
            write!(out, ",\"remote\":\"{remote}\"").expect(INFALLIBLE);
        }
        text(out, ",\"method\":", self.method.as_bytes());
        for (field, name) in &self.details.names {
            text(out, &format!(",\"{field}\":"), name.as_bytes());
        }
        self.write_keys(out);
        if let Some(succeeded) = self.details.succeeded {
            write!(out, ",\"succeeded\":{succeeded}").expect(INFALLIBLE);
        }
        for (lead, number) in
            [(",\"deleted\":", self.details.deleted), (",\"revision\":", self.revision)]
        {
            if number != 0 {
                write!(out, "{lead}{number}").expect(INFALLIBLE);
            }
        }
        text(out, ",\"code\":", client::error::code_name(self.code).as_bytes());
        if let Some(error) = self.error {
            text(out, ",\"error\":", error.as_bytes());
        }
        writeln!(out, ",\"took_us\":{}}}", self.took.as_micros() as u64).expect(INFALLIBLE);
    }

    /// Appends the keys. Those in the branch that a transaction did not take are left out.
    fn write_keys(&self, out: &mut String) {
        let taken = self.details.succeeded;
        let was_used = |it: &&KeyUse| it.branch.zip(taken).is_none_or(|(own, taken)| own == taken);
        let mut is_first = true;
        for used in self.keys.iter().filter(was_used) {
            out.push_str(if std::mem::take(&mut is_first) { ",\"keys\":[" } else { "," });
            text(out, "{\"op\":", used.op.as_bytes());
            text(out, ",\"key\":", &used.key);
            if !used.range_end.is_empty() {
                text(out, ",\"range_end\":", &used.range_end);
            }
            out.push('}');
        }
        if !is_first {
            out.push(']');
        }
    }
}
