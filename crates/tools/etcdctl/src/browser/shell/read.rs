//! The shell commands that read keys: `cat`, `get`, `find` and `grep`.

use std::io::Write;

use api::kv::KeyValue;
use go_flags::{
    Invocation,
    exit::{Failure, Outcome},
};
use key_copy::pattern::glob;
use key_view::{
    children::prefix_of,
    decode::{
        Show, Style, decode,
        paint::Paint,
        print::{Printer, style},
        text,
    },
    keyspace::{Content, Pages, Read, count, decoded, get as get_key},
    lines,
};

use super::place::Place;
use crate::{
    browser::tree::{ls::keys_text, nothing_at},
    commands::get,
};
use printer::Output;

/// The number of keys in one request without values.
const KEYS_PAGE: i64 = 10_000;

pub(super) async fn cat(place: &Place, invocation: &Invocation, out: &mut dyn Write) -> Outcome {
    let Invocation { flags, args, .. } = invocation;
    if args.is_empty() {
        return Err(Failure::bad_args("cat expects at least one key"));
    }
    let show = Show::from_flags(flags);
    let style = if flags.bool("json") { Style::Json } else { Style::Yaml };
    let paint = place.view.style.screen.paint;
    for (at, word) in args.iter().enumerate() {
        let kv = value(place, &place.resolve(word)).await?;
        if flags.bool("raw") {
            out.write_all(&kv.value)?;
            continue;
        }
        if at > 0 && style == Style::Yaml {
            out.write_all(b"---\n")?;
        }
        out.write_all(decode(&kv.value, show).render(style, paint).as_bytes())?;
    }
    Ok(())
}

/// Reads a key. If the path is only a prefix, the error says so.
async fn value(place: &Place, key: &[u8]) -> Result<KeyValue, Failure> {
    if !key.is_empty()
        && let Some(kv) = get_key(&place.view.keys, key, 0).await?
    {
        return Ok(kv);
    }
    match count(&place.view.keys, &prefix_of(key), 0).await? {
        0 => Err(nothing_at(key)),
        keys => {
            let keys = keys_text(keys);
            Err(Failure::bad_args(format!(
                "{} is not a key but a prefix of {keys}; use ls to list them",
                text::key(key)
            )))
        }
    }
}

/// Runs etcdctl's `get`, with keys given as paths.
pub(super) async fn get(place: &Place, invocation: &Invocation, out: &mut dyn Write) -> Outcome {
    let Invocation { flags, args, .. } = invocation;
    let args: Vec<_> = args.iter().map(|word| place.resolve(word)).collect();
    let request = get::request(flags, &args)?;
    get::refuse_several_revisions(flags, "the shell")?;
    let display = get::display(flags, place.display)?;

    let response = place.view.keys.range(request).await?;
    let value_only = display.value_only;
    let Some(style) = style(flags)? else {
        return display.write(&Output::Get(&response), out);
    };
    let screen = place.view.style.screen;
    let mut printer =
        Printer { style, show: Show::from_flags(flags), value_only, screen, has_printed: false };
    for kv in decoded(&response)? {
        printer.print(&kv, "", out)?;
    }
    Ok(())
}

pub(super) async fn find(place: &Place, args: &[Vec<u8>], out: &mut dyn Write) -> Outcome {
    let (pattern, prefix) = pattern(place, args, "find")?;

    let mut pages = Pages::new(&place.view.keys, &prefix, 0);
    loop {
        let page = pages.next(KEYS_PAGE, Content::Keys).await?;
        if page.is_empty() {
            return Ok(());
        }
        for kv in page.iter().filter(|kv| is_match(pattern, &kv.key)) {
            out.write_all(&place.view.style.screen.key(&kv.key))?;
            out.write_all(b"\n")?;
        }
        out.flush()?;
    }
}

/// Prints the lines of decoded values that contain a text.
pub(super) async fn grep(place: &Place, invocation: &Invocation, out: &mut dyn Write) -> Outcome {
    let Invocation { flags, args, .. } = invocation;
    let (wanted, prefix) = pattern(place, args, "grep")?;
    let fold = flags.bool("ignore-case");
    let wanted = String::from_utf8_lossy(wanted);
    let wanted = if fold { wanted.to_lowercase() } else { wanted.into_owned() };
    let show = Show::from_flags(flags);
    let screen = place.view.style.screen;
    let mut pages = Pages::new(&place.view.keys, &prefix, 0);
    loop {
        let page = pages.next_values().await?;
        if page.is_empty() {
            return Ok(());
        }
        for kv in &page {
            let text = decode(&kv.value, show).render(Style::Yaml, Paint::OFF);
            for line in lines::containing(&text, &wanted, fold) {
                match screen.terminal {
                    true => write!(out, "{}", screen.paint.name(&text::key(&kv.key)))?,
                    false => out.write_all(&kv.key)?,
                }
                if flags.bool("keys") {
                    out.write_all(b"\n")?;
                    break;
                }
                writeln!(out, ": {}", line.trim_start())?;
            }
        }
        out.flush()?;
    }
}

fn pattern<'a>(
    place: &Place,
    args: &'a [Vec<u8>],
    verb: &str,
) -> Result<(&'a [u8], Vec<u8>), Failure> {
    match args {
        [pattern, rest @ ..] if rest.len() < 2 => Ok((pattern, place.argument(rest)?)),
        _ => Err(Failure::bad_args(format!("{verb} expects a pattern and an optional prefix"))),
    }
}

/// Returns whether a key matches the pattern of `find`. A pattern with `*` or `?` must match whole
/// trailing segments, and any other matches a substring.
fn is_match(pattern: &[u8], key: &[u8]) -> bool {
    if !pattern.iter().any(|byte| b"*?".contains(byte)) {
        return pattern.is_empty() || key.windows(pattern.len()).any(|window| window == pattern);
    }
    // Match as many trailing segments as the pattern has, or the whole key if the pattern begins
    // with `/`.
    let slashes = |text: &[u8]| text.iter().filter(|byte| **byte == b'/').count();
    let parts = slashes(pattern);
    let starts = std::iter::once(0)
        .chain(key.iter().enumerate().filter(|(_, b)| **b == b'/').map(|(at, _)| at + 1));
    let mut tails = starts.map(|at| &key[at..]).filter(|tail| slashes(tail) == parts);
    pattern.first() == Some(&b'/') && glob(pattern, key) || tails.any(|tail| glob(pattern, tail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn find_matches_substrings_and_wildcards() {
        for (pattern, key, matches) in [
            ("web", "/r/pods/web-1", true),
            ("pods/w", "/r/pods/web-1", true),
            ("x", "/r/pods/web-1", false),
            ("", "/a", true),
            ("web-?", "/r/pods/web-1", true),
            ("web-??", "/r/pods/web-1", false),
            ("*-1", "/r/pods/web-1", true),
            ("p*", "/r/pods/web-1", false),
            ("pods/*", "/r/pods/web-1", true),
            ("pods/*", "/r/pods/shop/web-1", false),
            ("/r/*/web-1", "/r/pods/web-1", true),
            ("/r/*", "/r/pods/web-1", false),
            ("*a*b*c*", "xaybzc", true),
            ("*a*b*c*", "xaycz", false),
            ("a?c", "abc", true),
            ("a?c", "a/c", false),
        ] {
            assert_eq!(is_match(pattern.as_bytes(), key.as_bytes()), matches, "{pattern}");
        }
    }
}
