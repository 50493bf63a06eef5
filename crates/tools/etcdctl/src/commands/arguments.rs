//! What several commands have for arguments.

use go_flags::{Invocation, exit::Failure};
use go_text::number;

/// The only argument; fails with `usage` if there are none or several.
pub(super) fn only(invocation: &Invocation, usage: &str) -> Result<String, Failure> {
    match invocation.args().len() {
        1 => Ok(invocation.arg(0)),
        _ => Err(Failure::bad_args(usage)),
    }
}

/// Fails with `usage` if there are arguments.
pub(super) fn none(invocation: &Invocation, usage: &str) -> Result<(), Failure> {
    if invocation.args().is_empty() { Ok(()) } else { Err(Failure::bad_args(usage)) }
}

/// A lease in hex; the error is that of `strconv`.
pub(super) fn lease(text: &str) -> Result<i64, String> {
    number::parse_int(number::hex_digits(text), 16)
}

/// A member in hex; the error is that of `strconv`.
pub(super) fn member(text: &str) -> Result<u64, String> {
    number::parse_uint(number::hex_digits(text), 16, u64::MAX)
}
