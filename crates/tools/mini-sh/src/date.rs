//! The `date` utility. It accepts only conversions that glibc and musl print as GNU `date` does.

use std::{
    io::{Write, stdout},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use go_flags::Invocation;

use crate::{
    tools::{Parsed, job},
    variables::shown,
};

/// Conversions that are passed to `strftime`.
const CONVERSIONS: &[u8] = b"aAbBCdDeFgGhHIjmMnpRStTuUVwWyYzZ%";
/// The beginning of the last day of the year 9999.
const SECONDS_MAX: u64 = 253_402_214_400;

pub(crate) fn date(invocation: &Invocation<Parsed>) -> Parsed {
    let mut utc = false;
    let mut format = None;
    let mut time = None;
    let mut words = invocation.args.iter().map(Vec::as_slice);
    while let Some(word) = words.next() {
        let chosen: &[u8] = match word {
            b"-u" | b"--utc" => {
                utc = true;
                continue;
            }
            b"-d" => {
                time = Some(timestamp(words.next().unwrap_or_default())?);
                continue;
            }
            b"-I" | b"-Idate" | b"--iso-8601" => b"%F",
            b"-Iseconds" | b"--iso-8601=seconds" => b"%FT%T%:z",
            [b'+', format @ ..] => format,
            _ => return Err(format!("unsupported argument {:?}", shown(word))),
        };
        if format.replace(chosen).is_some() {
            return Err("more than one format was given".into());
        }
    }
    let time = time.unwrap_or(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
    let line = render(format.unwrap_or(b"%a %b %e %T %Z %Y"), time, utc)?;
    job(move || Ok(stdout().write_all(&line)?))
}

fn timestamp(word: &[u8]) -> Result<Duration, String> {
    let seconds = shown(word).strip_prefix('@').and_then(|digits| digits.parse().ok());
    let seconds = seconds.filter(|seconds| *seconds <= SECONDS_MAX);
    seconds.map(Duration::from_secs).ok_or_else(|| format!("unsupported date {:?}", shown(word)))
}

fn render(mut format: &[u8], time: Duration, utc: bool) -> Result<Vec<u8>, String> {
    let calendar = calendar(time, utc).ok_or("the time is out of range")?;
    let mut line = Vec::new();
    while let Some(at) = format.iter().position(|byte| *byte == b'%') {
        line.extend_from_slice(&format[..at]);
        let (text, rest) = match &format[at + 1..] {
            [b's', rest @ ..] => (time.as_secs().to_string(), rest),
            [b'N', rest @ ..] => (format!("{:09}", time.subsec_nanos()), rest),
            [b'Z', rest @ ..] if utc => ("UTC".to_owned(), rest),
            [b':', b'z', rest @ ..] => {
                let sign = if calendar.tm_gmtoff < 0 { '-' } else { '+' };
                let minutes = calendar.tm_gmtoff.abs() / 60;
                (format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60), rest)
            }
            [letter, rest @ ..] if CONVERSIONS.contains(letter) => {
                (convert(*letter, &calendar), rest)
            }
            _ => return Err(format!("unsupported format at {:?}", shown(&format[at..]))),
        };
        line.extend_from_slice(text.as_bytes());
        format = rest;
    }
    Ok([&line, format, b"\n"].concat())
}

fn calendar(time: Duration, utc: bool) -> Option<libc::tm> {
    let seconds = time.as_secs().try_into().ok()?;
    let split = if utc { libc::gmtime_r } else { libc::localtime_r };
    // SAFETY: `tm` is a plain C struct, for which zeroes are valid, and both pointers refer to
    // local variables that outlive the call.
    unsafe {
        let mut calendar = std::mem::zeroed();
        (!split(&seconds, &mut calendar).is_null()).then_some(calendar)
    }
}

fn convert(letter: u8, calendar: &libc::tm) -> String {
    let format = [b'%', letter, 0];
    let mut text = [0_u8; 64];
    // SAFETY: the format ends with a zero byte, `calendar` was filled in by libc, and `strftime`
    // writes at most `text.len()` bytes.
    let length = unsafe {
        libc::strftime(text.as_mut_ptr().cast(), text.len(), format.as_ptr().cast(), calendar)
    };
    shown(&text[..length]).into_owned()
}
