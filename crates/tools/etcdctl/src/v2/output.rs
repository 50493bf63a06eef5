//! Standard output, each write of which shows at once.

use std::io::Write;

use crate::v2::error::Outcome;

/// Writes a line to standard output.
pub(crate) fn say(line: impl AsRef<[u8]>) -> Outcome {
    print(&[line.as_ref(), b"\n"].concat())
}

/// Writes to standard output.
pub(crate) fn print(text: &[u8]) -> Outcome {
    let mut out = std::io::stdout();
    out.write_all(text)?;
    Ok(out.flush()?)
}
