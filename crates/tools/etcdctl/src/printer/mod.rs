//! What commands print, in each output format.
//!
//! A command hands an [`Answer`] to its [`Display`]; a format that cannot show an answer fails with the
//! text and exit code of etcdctl.

mod answer;
mod fields;
mod json;
mod protobuf;
mod records;
mod rows;
mod simple;

use std::io::{BufWriter, IsTerminal, Write, stdout};

use go_flags::{exit::Outcome, format::Format};

pub(crate) use answer::{Answer, Hash, Health, Status};
pub(crate) use records::{Record, Records, Value};

/// How answers are printed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Display {
    /// The format.
    pub(crate) format: Format,
    /// `--hex`.
    pub(crate) hex: bool,
    /// The simple format leaves out keys.
    pub(crate) value_only: bool,
}

impl Display {
    /// Prints an answer to standard output.
    pub(crate) fn print(self, answer: &Answer<'_>) -> Outcome {
        let mut out = BufWriter::new(stdout().lock());
        let outcome = self.write(answer, &mut out);
        out.flush()?;
        outcome
    }

    /// Writes an answer to `out`.
    pub(crate) fn write(self, answer: &Answer<'_>, out: &mut dyn Write) -> Outcome {
        let Display { format, hex, value_only } = self;
        match format {
            Format::Simple => {
                let terminal = stdout().is_terminal();
                Ok(simple::Simple { hex, value_only, terminal }.print(answer, out)?)
            }
            Format::Fields => fields::Fields { hex }.print(answer, out),
            Format::Json => json::Json { hex }.print(answer, out),
            Format::Protobuf => protobuf::print(answer, out),
            Format::Table => rows::print_table(answer, out),
        }
    }
}

#[cfg(test)]
mod tests;
