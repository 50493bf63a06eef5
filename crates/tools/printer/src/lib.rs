//! Prints the results of etcdctl's commands in each output format. Unlike etcdctl, this crate is
//! optimized for speed, because its code runs for each key.
//!
//! A command passes an [`Output`] to its [`Display`]. A format that does not support that output
//! fails with the message and exit code of etcd's etcdctl.

#![forbid(unsafe_code)]

mod fields;
mod json;
mod output;
mod protobuf;
mod records;
mod rows;
mod simple;

use std::io::{BufWriter, IsTerminal, Write, stdout};

use go_flags::{exit::Outcome, format::Format};

pub use output::{Health, Output, Reply, Status};
pub use records::{Record, Records, Value};

/// Returns standard output with a buffer of the size of a pipe.
pub fn buffered_stdout() -> impl Write {
    BufWriter::with_capacity(64 << 10, stdout().lock())
}

#[derive(Clone, Copy, Debug)]
pub struct Display {
    pub format: Format,
    pub hex: bool,
    /// Whether the simple format omits keys.
    pub value_only: bool,
}

impl Display {
    /// Prints to standard output.
    pub fn print(self, output: &Output<'_>) -> Outcome {
        let mut out = buffered_stdout();
        let outcome = self.write(output, &mut out);
        out.flush()?;
        outcome
    }

    pub fn write(self, output: &Output<'_>, out: &mut dyn Write) -> Outcome {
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
