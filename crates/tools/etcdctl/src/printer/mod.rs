//! Prints the results of commands in each output format.
//!
//! A command passes an [`Output`] to its [`Display`]. A format that does not support that output
//! fails with the message and exit code of etcd's etcdctl.

mod fields;
mod json;
mod output;
mod protobuf;
mod records;
mod rows;
mod simple;

use std::io::{BufWriter, IsTerminal, Write, stdout};

use go_flags::{exit::Outcome, format::Format};

pub(crate) use output::{Health, Output, Reply, Status};
pub(crate) use records::{Record, Records, Value};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Display {
    pub(crate) format: Format,
    pub(crate) hex: bool,
    /// Whether the simple format omits keys.
    pub(crate) value_only: bool,
}

impl Display {
    /// Prints to standard output.
    pub(crate) fn print(self, output: &Output<'_>) -> Outcome {
        let mut out = BufWriter::new(stdout().lock());
        let outcome = self.write(output, &mut out);
        out.flush()?;
        outcome
    }

    pub(crate) fn write(self, output: &Output<'_>, out: &mut dyn Write) -> Outcome {
        let Display { format, hex, value_only } = self;
        match format {
            Format::Simple => {
                let terminal = stdout().is_terminal();
                Ok(simple::Simple { hex, value_only, terminal }.print(output, out)?)
            }
            Format::Fields => fields::Fields { hex }.print(output, out),
            Format::Json => json::Json { hex }.print(output, out),
            Format::Protobuf => protobuf::print(output, out),
            Format::Table => rows::print_table(output, out),
        }
    }
}

#[cfg(test)]
mod tests;
