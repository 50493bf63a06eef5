//! Formats an audit record as a line of JSON.

use std::{cell::RefCell, fmt::Write as _, net::SocketAddr, time::Duration};

use go_text::{json, quote::escape, time::rfc3339};
use tonic::Code;

use crate::{
    calls::{Details, KeyUse},
    clock::unix_ns,
};

const INFALLIBLE: &str = "writing to a string cannot fail";
/// Longer keys and names are cut, and a request that had no effect lists only this many keys, so that a
/// few requests cannot flood the log.
const TEXT_BYTES_MAX: usize = 1024;
const FAILED_KEYS_MAX: usize = 16;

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
    let mut text = escape(&bytes[..bytes.len().min(TEXT_BYTES_MAX)]);
    if bytes.len() > TEXT_BYTES_MAX {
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
        self.details.is_proposed
            && matches!(self.code, Cancelled | DeadlineExceeded | Unavailable | Unknown)
    }

    /// Appends the keys. Those in the branch that a transaction did not take are left out.
    fn write_keys(&self, out: &mut String) {
        let taken = self.details.succeeded;
        let was_used = |it: &&KeyUse| it.branch.zip(taken).is_none_or(|(own, taken)| own == taken);
        let mut is_first = true;
        let has_effect = self.code == Code::Ok || self.details.revision != 0 || self.is_uncertain();
        let mut keys = self.keys.iter().filter(was_used);
        for used in keys.by_ref().take(if has_effect { usize::MAX } else { FAILED_KEYS_MAX }) {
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
        if let omitted @ 1.. = keys.count() {
            write!(out, ",\"keys_omitted\":{omitted}").expect(INFALLIBLE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::subjects::key_use;

    fn line(code: Code) -> serde_json::Value {
        let keys = vec![key_use("put", &vec![0xff; 100_000].into(), &"".into()); 20];
        let details = &Details { is_proposed: true, ..Details::default() };
        let (client, method, took, mut out) =
            ("addr:local", "KV/Txn", Duration::ZERO, String::new());
        let (keys, remote, error) = (&keys[..], None, None);
        Line { client, remote, method, keys, details, revision: 0, code, error, took }
            .write(&mut out, "m");
        serde_json::from_str(&out).unwrap()
    }

    #[test]
    fn long_keys_are_cut_and_only_requests_that_may_have_an_effect_list_all_keys() {
        let (denied, cancelled) = (line(Code::PermissionDenied), line(Code::Cancelled));
        assert_eq!(denied["keys"][0]["key"], r"\xff".repeat(1024) + r"\...(100000 bytes)");
        assert!(denied["keys_omitted"] == 4 && denied["uncertain"].is_null());
        assert!(
            cancelled["keys"].as_array().unwrap().len() == 20 && cancelled["uncertain"] == true
        );
    }
}
