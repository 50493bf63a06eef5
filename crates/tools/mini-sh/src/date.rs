//! The `date` utility. It accepts only conversions that jiff prints as GNU `date` does.

use std::io::{Write, stdout};

use go_flags::Invocation;
use jiff::{Timestamp, ZonedDateTime, fmt::strtime, tz::TimeZone};

use crate::{
    tools::{Parsed, job},
    variables::shown,
};

const CONVERSIONS: &[u8] = b"aAbBCdDeFgGhHIjmMnNpRsStTuUVwWyYzZ%";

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
    let zone = if utc { Ok(TimeZone::UTC) } else { TimeZone::try_system() };
    let is_lost = zone.is_err() && std::env::var("TZ").is_ok_and(|name| !name.ends_with("UTC"));
    let zone = zone.unwrap_or(TimeZone::UTC);
    let time = time.unwrap_or_else(Timestamp::now).to_zoned_datetime(zone);
    let line = render(format.unwrap_or(b"%a %b %e %T %Z %Y"), &time)?;
    job(move || {
        if is_lost {
            eprintln!("date: using UTC, because the time zone in TZ was not found");
        }
        Ok(stdout().write_all(&line)?)
    })
}

fn timestamp(word: &[u8]) -> Result<Timestamp, String> {
    let seconds = shown(word).strip_prefix('@').and_then(|digits| digits.parse().ok());
    let time = seconds.filter(|it| *it >= 0).and_then(|it| Timestamp::from_second(it).ok());
    time.ok_or_else(|| format!("unsupported date {:?}", shown(word)))
}

fn render(mut format: &[u8], time: &ZonedDateTime) -> Result<Vec<u8>, String> {
    let mut line = Vec::new();
    while let Some(at) = format.iter().position(|byte| *byte == b'%') {
        let end = match &format[at + 1..] {
            [b':', b'z', ..] => at + 3,
            [letter, ..] if CONVERSIONS.contains(letter) => at + 2,
            _ => return Err(format!("unsupported format at {:?}", shown(&format[at..]))),
        };
        let text = strtime::format(&format[at..end], time).map_err(|error| error.to_string())?;
        line.extend_from_slice(&format[..at]);
        line.extend_from_slice(text.as_bytes());
        format = &format[end..];
    }
    Ok([&line, format, b"\n"].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected texts are those of GNU `date`.
    #[test]
    fn every_conversion_is_printed_as_gnu_date_does() {
        let letters = CONVERSIONS.iter().map(|letter| format!("%{} ", char::from(*letter)));
        let format = letters.collect::<String>() + "%:z";
        let time = Timestamp::from_second(1_767_323_045).unwrap();
        let time = time.to_zoned_datetime(TimeZone::posix("IST-5:30").unwrap());
        assert_eq!(
            shown(&render(format.as_bytes(), &time).unwrap()),
            "Fri Friday Jan January 20 02 01/02/26  2 2026-01-02 26 2026 Jan 08 08 002 01 34 \n \
             000000000 AM 08:34 1767323045 05 \t 08:34:05 5 00 01 5 00 26 2026 +0530 IST % +05:30\n"
        );
    }
}
