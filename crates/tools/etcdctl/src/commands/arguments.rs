//! Parses the kinds of arguments that several commands take.

use go_flags::{Invocation, exit::Failure};
use go_text::number;

/// Returns the only argument, or fails with `usage`.
pub(super) fn only(invocation: &Invocation, usage: &str) -> Result<String, Failure> {
    match invocation.args.len() {
        1 => Ok(invocation.arg(0)),
        _ => Err(Failure::bad_args(usage)),
    }
}

/// Fails with `usage` if there are arguments.
pub(super) fn none(invocation: &Invocation, usage: &str) -> Result<(), Failure> {
    if invocation.args.is_empty() { Ok(()) } else { Err(Failure::bad_args(usage)) }
}

/// Parses a lease ID in hexadecimal. The error text is that of Go's `strconv`.
pub(super) fn lease(text: &str) -> Result<i64, String> {
    number::parse_int(number::hex_digits(text), 16)
}

/// Parses a member ID in hexadecimal. The error text is that of Go's `strconv`.
pub(super) fn member(text: &str) -> Result<u64, String> {
    number::parse_uint(number::hex_digits(text), 16, u64::MAX)
}
