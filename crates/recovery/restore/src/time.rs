//! Parses points in time in the forms that people type or copy from other tools.

use go_text::duration;
use jiff::{Timestamp, civil::DateTime, fmt::temporal::Pieces, tz::Offset};

/// How `kubectl describe`, `date` and dashboards print a time in English, without the zone.
const PRINTED: [&str; 11] = [
    "%a, %d %b %Y %T",
    "%a %b %d %T %Y",
    "%a %b %d %I:%M:%S %p %Y",
    "%a %d %b %T %Y",
    "%a %d %b %Y %T",
    "%a %d %b %Y %I:%M:%S %p",
    "%a, %d %b %Y %R",
    "%b %d %T %Y",
    "%d %b %Y %T",
    "%F %I:%M:%S %p",
    "%F",
];

pub fn now_ms() -> u64 {
    u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0)
}

/// Returns the Unix milliseconds of a date, a Unix time, or a duration before `now_ms`.
pub fn parse(text: &str, now_ms: u64) -> Option<u64> {
    let text = text.trim();
    unix(text)
        .or_else(|| ago_ms(text).map(|ago_ms| now_ms.saturating_sub(ago_ms)))
        .or_else(|| date(&text.to_ascii_uppercase()))
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Parses Unix seconds or milliseconds. Shorter numbers are more likely a revision or a mistake.
fn unix(text: &str) -> Option<u64> {
    let text = text.strip_prefix('@').unwrap_or(text);
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    match whole.len() {
        _ if !is_number(whole) || !is_number(fraction) => None,
        10 => format!("{whole}{fraction:0<3.3}").parse().ok(),
        13 => whole.parse().ok(),
        _ => None,
    }
}

/// Parses a duration before now. A plus sign would mean the future.
fn ago_ms(text: &str) -> Option<u64> {
    let text = text.strip_suffix("ago").or(text.strip_prefix('-')).unwrap_or(text);
    let time = duration::parse(text.trim_end()).ok().filter(|_| !text.starts_with('+'))?;
    u64::try_from(time.as_millis()).ok().filter(|ms| *ms > 0)
}

/// Returns whether a text is a date without a zone, which is read as UTC.
pub fn lacks_zone(text: &str) -> bool {
    zoned_date(&text.trim().to_ascii_uppercase()).is_some_and(|(_, has_zone)| !has_zone)
}

/// Parses an uppercase date with an optional time and zone.
pub(crate) fn date(text: &str) -> Option<u64> {
    zoned_date(text).map(|(unix_ms, _)| unix_ms)
}

/// Also returns whether the date has a zone. Zone names other than UTC are ambiguous, so they count
/// only after a numeric offset, as Go prints them.
fn zoned_date(text: &str) -> Option<(u64, bool)> {
    let is_offset = |word: &str| word.starts_with(['+', '-']);
    let mut words: Vec<&str> = text.split_whitespace().collect();
    if matches!(words[..], [_, _, offset, name] if is_offset(offset) && !matches!(name, "AM" | "PM"))
    {
        words.pop();
    }

    // Rewrite the text in ISO 8601, where the zone is no word of its own.
    let zone = words.iter().position(|it| is_offset(it) || matches!(*it, "Z" | "UTC" | "GMT"));
    let zone =
        zone.map(|at| words.remove(at)).map_or("", |it| if is_offset(it) { it } else { "Z" });
    let local = words.join(" ");
    let printed = PRINTED.iter().find_map(|format| DateTime::strptime(format, &local).ok());
    let iso = printed.map_or(local, |time| time.to_string()) + zone;

    // jiff also allows eight digits as a date, a zone's name in brackets, and an hour without
    // minutes, which would make `14-02` an hour with an offset.
    let after_hour = iso.split_once(['T', ' ']).and_then(|(_, time)| time.chars().nth(2));
    let has_minutes = after_hour.is_some_and(|it| it == ':' || it.is_ascii_digit());
    let pieces = Pieces::parse(&iso).ok().filter(|_| has_minutes && !iso.contains('['))?;
    let offset = pieces.to_numeric_offset();
    let local = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    let time = offset.unwrap_or(Offset::UTC).to_timestamp(local).ok()?;
    Some((u64::try_from(time.as_millisecond()).ok()?, offset.is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;
    const NOON: u64 = 1_767_182_400_000;

    #[test]
    fn only_a_date_can_lack_a_zone() {
        assert!(["2025-12-31 12:00", "2025-12-31", "20251231t120000"].into_iter().all(lacks_zone));
        let clear = ["2025-12-31t12:00z", "2025-12-31 12:00 +01", "1767182400", "15m"];
        assert!(!clear.into_iter().any(lacks_zone));
    }

    #[test]
    fn times_are_parsed_as_people_type_them() {
        for (text, ms) in [
            ("2025-12-31T12:00:00Z", NOON),
            ("2025-12-31t12:00z", NOON),
            ("2025-12-31T13:00:00+01:00", NOON),
            ("2025-12-31T12:00:00+0000", NOON),
            ("2025-12-31 07:00:00-05", NOON),
            ("2025-12-31 12:00:00", NOON),
            ("2025-12-31 12:00:00 UTC", NOON),
            ("2025-12-31 13:00:00.25 +0100 CET", NOON + 250),
            ("2025-12-31T12:00:00,250000000+00:00", NOON + 250),
            (" 2025-12-31 12:00 ", NOON),
            ("2025-12-31", NOON - 12 * 3_600_000),
            ("Wed, 31 Dec 2025 13:00:00 +0100", NOON),
            ("Wed Dec 31 12:00:00 UTC 2025", NOON),
            ("Wed Dec 31 12:00:00 PM UTC 2025", NOON),
            ("Wed Dec 31 12:00:00 AM UTC 2025", NOON - 12 * 3_600_000),
            ("Wed Dec 31 01:00:00 PM +01 2025", NOON),
            ("Wed 31 Dec 12:00:00 UTC 2025", NOON),
            ("Wed 31 Dec 2025 12:00:00 UTC", NOON),
            ("Wed 31 Dec 2025 12:00:00 PM UTC", NOON),
            ("Wed, 31 Dec 2025 12:00:00 GMT", NOON),
            ("Thu Jan  1 12:00:00 UTC 2026", NOON + DAY_MS),
            ("2025-12-31 15:00:00 +0300 +03", NOON),
            ("2025-12-31T13:00:00.25+0100", NOON + 250),
            ("20251231T120000Z", NOON),
            ("2025-12-31 UTC", NOON - 12 * 3_600_000),
            ("2025-12-31 01:00:00 PM +01", NOON),
            ("31 Dec 2025 12:00:00 UTC", NOON),
            ("Dec 31 12:00:00 UTC 2025", NOON),
            ("Wed, 31 Dec 2025 12:00 +0000", NOON),
            ("5 minutes ago", NOON - 300_000),
            ("1767182400", NOON),
            ("@1767182400.5", NOON + 500),
            ("1767182400123", NOON + 123),
            ("15m", NOON - 900_000),
            ("15m ago", NOON - 900_000),
            ("-1h30m", NOON - 5_400_000),
            ("1d", NOON - DAY_MS),
            ("1w1d12h", NOON - 8 * DAY_MS - DAY_MS / 2),
        ] {
            assert_eq!(parse(text, NOON), Some(ms), "{text}");
        }
    }

    #[test]
    fn anything_that_would_need_a_guess_is_rejected() {
        for text in [
            "",
            "yesterday",
            "+15m",
            "1d-2h",
            "0s",
            "4711",
            "14:02",
            "2025-13-31",
            "2025-12-31T25:00:00Z",
            "2025-12-31 12:00:00 CET",
            "Wed Dec 31 13:00:00 PM UTC 2025",
            "Wed Dec 31 01:00:00 PM CET 2025",
            "Thu Dec 31 12:00:00 UTC 2025",
            "Wed Dec 31 12:00:00 UTC 25",
            "2025-12-31 14",
            "2025-12-31 14-02",
            "2025-12-31T14-02",
            "2025-12-31T14Z",
            "2025-12-31 13:00:00+01:00 UTC",
            "2025-12-31T12:00[Europe/Berlin]",
            "2025-12-31 9:00",
            "1969-12-31",
            "20251231",
            "5M ago",
            "99999999999999999999d",
            "2025-12-3é 12:00",
        ] {
            assert_eq!(parse(text, NOON), None, "{text}");
        }
    }
}
