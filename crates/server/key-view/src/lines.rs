//! Compares, prints and searches the lines of decoded values.

use std::io::{self, Write};

use crate::{
    decode::{Show, Style, decode, paint::Paint},
    diff::{ChangeTag, hunks},
};

pub fn changed(
    before: &[u8],
    after: &[u8],
    show: Show,
    paint: Paint,
    out: &mut dyn Write,
) -> io::Result<()> {
    if before == after {
        return writeln!(out, "  {}", paint.faint("(value unchanged)"));
    }
    let [old, new] = [before, after].map(|value| text(value, show));
    if old == new {
        return writeln!(out, "  {}", paint.faint("(only hidden fields or the encoding changed)"));
    }
    for (at, hunk) in hunks(&old, &new).iter().enumerate() {
        if at > 0 {
            writeln!(out, "  {}", paint.faint("..."))?;
        }
        for change in hunk {
            line(change.tag, change.text, paint, out)?;
        }
    }

    if !show.secrets && new.contains("(hidden") {
        let revealed = [before, after].map(|value| text(value, Show { secrets: true, ..show }));
        if count_changes(&revealed) > count_changes(&[old, new]) {
            writeln!(out, "  {}", paint.faint("(hidden fields changed too)"))?;
        }
    }
    Ok(())
}

fn count_changes([old, new]: &[String; 2]) -> usize {
    hunks(old, new).iter().flatten().filter(|change| change.tag != ChangeTag::Equal).count()
}

/// Prints every line of a value with the marker for `tag`.
pub fn whole(
    value: &[u8],
    tag: ChangeTag,
    show: Show,
    paint: Paint,
    out: &mut dyn Write,
) -> io::Result<()> {
    text(value, show).lines().try_for_each(|text| line(tag, text, paint, out))
}

/// Returns the lines that contain `wanted`. With `fold`, they are compared in lower case.
pub fn containing<'a>(text: &'a str, wanted: &str, fold: bool) -> Vec<&'a str> {
    let contains = |line: &&str| match fold {
        true => line.to_lowercase().contains(wanted),
        false => line.contains(wanted),
    };
    text.lines().filter(contains).collect()
}

fn line(tag: ChangeTag, text: &str, paint: Paint, out: &mut dyn Write) -> io::Result<()> {
    let (marker, colour): (_, fn(Paint, &str) -> String) = match tag {
        ChangeTag::Equal => ("    ", |_, line| line.trim_end().to_owned()),
        ChangeTag::Delete => ("  - ", Paint::removed),
        ChangeTag::Insert => ("  + ", Paint::added),
    };
    if paint != Paint::OFF {
        return writeln!(out, "{}", colour(paint, &[marker, text].concat()));
    }
    let text = text.trim_end();
    out.write_all(if text.is_empty() { marker.trim_end() } else { marker }.as_bytes())?;
    out.write_all(text.as_bytes())?;
    out.write_all(b"\n")
}

fn text(value: &[u8], show: Show) -> String {
    decode(value, show).render(Style::Yaml, Paint::OFF)
}
