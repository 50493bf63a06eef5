//! Prints line-by-line diffs of decoded values.

use std::io::{self, Write};

use inspect::key_view::{
    decode::{Show, Style, decode, paint::Paint},
    diff::{ChangeTag, hunks},
};

pub(crate) fn changed(
    before: &[u8],
    after: &[u8],
    show: Show,
    paint: Paint,
    out: &mut dyn Write,
) -> io::Result<()> {
    if before == after {
        return writeln!(out, "  {}", paint.faint("(value unchanged)"));
    }
    let before = text(before, show);
    let after = text(after, show);
    if before == after {
        return writeln!(out, "  {}", paint.faint("(only hidden fields or the encoding changed)"));
    }
    for (at, hunk) in hunks(&before, &after).iter().enumerate() {
        if at > 0 {
            writeln!(out, "  {}", paint.faint("..."))?;
        }
        for change in hunk {
            line(change.tag, &change.text, paint, out)?;
        }
    }
    Ok(())
}

/// Prints every line of a value with the marker for `tag`.
pub(super) fn whole(
    value: &[u8],
    tag: ChangeTag,
    show: Show,
    paint: Paint,
    out: &mut dyn Write,
) -> io::Result<()> {
    text(value, show).lines().try_for_each(|text| line(tag, text, paint, out))
}

fn line(tag: ChangeTag, text: &str, paint: Paint, out: &mut dyn Write) -> io::Result<()> {
    let line = match tag {
        ChangeTag::Equal => format!("    {text}"),
        ChangeTag::Delete => paint.removed(&format!("  - {text}")),
        ChangeTag::Insert => paint.added(&format!("  + {text}")),
    };
    writeln!(out, "{}", line.trim_end())
}

fn text(value: &[u8], show: Show) -> String {
    decode(value, show).render(Style::Yaml, Paint::OFF)
}
