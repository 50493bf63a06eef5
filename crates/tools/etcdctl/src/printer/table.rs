//! The table format, for what has rows.

use std::io::Write;

use go_flags::{
    exit::Outcome,
    format::{Format, table},
};

use super::{answer::Answer, rows};

/// Writes an answer.
pub(super) fn print(answer: &Answer<'_>, out: &mut dyn Write) -> Outcome {
    let rows = match answer {
        Answer::MemberList(response) => rows::members(response),
        Answer::EndpointHealth(list) => rows::health(list),
        Answer::EndpointStatus(list) => rows::status(list),
        Answer::EndpointHashKv(list) => rows::hashes(list),
        _ => return Err(Format::unsupported("table")),
    };
    Ok(out.write_all(table(rows.headings, &rows.rows).as_bytes())?)
}
