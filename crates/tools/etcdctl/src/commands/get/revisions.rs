//! oxetcd's extensions to `get`: decoded values, and reads at several revisions.

use std::io::Write;

use api::etcdserverpb::{RangeRequest, RangeResponse};
use go_flags::{
    exit::{Code, Failure, Outcome},
    flag::{Flag, Flags, Kind},
    format::Format,
};
use inspect::key_view::{
    decode::{
        Show,
        paint::Screen,
        print::{DECODE, MANAGED_FIELDS, Printer, REVEAL, style},
    },
    keyspace::decoded,
};

use crate::{
    browser::history::revision,
    printer::{Display, Output},
    session::Session,
};

pub(crate) const AT_REV: Flag = Flag::new(
    "at-rev",
    Kind::List,
    "comma-separated list of revisions; the read is repeated at each of them",
);

/// Returns whether any flag of these extensions is set.
pub(crate) fn is_requested(flags: &Flags) -> bool {
    [&DECODE, &REVEAL, &MANAGED_FIELDS, &AT_REV].iter().any(|flag| flags.changed(flag.name))
}

pub(crate) fn run(session: &Session, request: RangeRequest) -> Outcome {
    let flags = &session.flags;
    let value_only = flags.bool("print-value-only");
    let style = style(flags)?;
    if style.is_some() && session.format != Format::Simple {
        return Err(Failure::bad_args(
            "--decode requires `--write-out=simple`; for JSON output, use --decode=json",
        ));
    }
    let revisions = revisions(flags, request.revision)?;
    let several = flags.changed(AT_REV.name);
    let client = session.client()?;
    let screen = Screen::stdout();
    let mut decoder = style.map(|style| Printer {
        style,
        show: Show::from_flags(flags),
        value_only,
        screen,
        has_printed: false,
    });
    let display = Display { value_only, ..session.display() };
    let mut failed = false;
    for revision in revisions {
        let client = client.with_timeout(session.timeout());
        let request = RangeRequest { revision, ..request.clone() };
        let response = match session.run(client.range(request)) {
            Ok(response) => response,
            Err(error) if several => {
                eprintln!("revision {revision}: {error}");
                failed = true;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let note = if several { format!(" at revision {revision}") } else { String::new() };
        match &mut decoder {
            Some(decoder) => print_decoded(decoder, &response, &note)?,
            None => {
                if several && display.format == Format::Simple && !value_only {
                    crate::session::print_line(
                        screen.paint.faint(&format!("revision {revision}")),
                    )?;
                }
                display.print(&Output::Get(&response))?;
            }
        }
    }
    if failed { Err(Failure::silent(Code::Error as u8)) } else { Ok(()) }
}

fn print_decoded(decoder: &mut Printer, response: &RangeResponse, note: &str) -> Outcome {
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    for kv in decoded(response)? {
        decoder.print(&kv, note, &mut out)?;
    }
    Ok(out.flush()?)
}

/// Returns the revisions of `--at-rev`, or else that of `--rev`.
fn revisions(flags: &Flags, rev: i64) -> Result<Vec<i64>, Failure> {
    if !flags.changed(AT_REV.name) {
        return Ok(vec![rev]);
    }
    if flags.changed("rev") {
        let text = "`--rev` and `--at-rev` cannot be set at the same time, choose one";
        return Err(Failure::bad_args(text));
    }
    flags.list(AT_REV.name).iter().map(|text| revision(text)).collect()
}
