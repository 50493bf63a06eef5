//! The load generator as a separate binary.

use std::process::ExitCode;

fn main() -> ExitCode {
    bench::main(std::env::args_os().collect())
}
