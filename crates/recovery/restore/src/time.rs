//! Parses points in time in the forms that people type or copy from other tools.

use std::time::{SystemTime, UNIX_EPOCH};

use go_text::{duration, moment};

const MONTHS: [&str; 12] =
    ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];

pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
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
pub(crate) fn lacks_zone(text: &str) -> bool {
    zoned_date(&text.trim().to_ascii_uppercase()).is_some_and(|(_, has_zone)| !has_zone)
}

/// Parses an uppercase date with an optional time and zone.
pub(crate) fn date(text: &str) -> Option<u64> {
    zoned_date(text).map(|(unix_ms, _)| unix_ms)
}

/// Also returns whether the date has a zone. Zone names other than UTC are ambiguous, so they count
/// only after a numeric offset, as Go prints them.
fn zoned_date(text: &str) -> Option<(u64, bool)> {
    let (day, rest) = split_day(text)?;

    let in_clock = |c: char| c.is_ascii_digit() || matches!(c, ':' | '.' | ',');
    let (clock, zone) = rest.split_at(rest.find(|c| !in_clock(c)).unwrap_or(rest.len()));
    let mut clock = match clock.len() {
        0 => "00:00:00".to_owned(),
        5 => format!("{clock}:00"),
        _ => clock.replace(',', "."),
    };

    let mut zone: Vec<_> = zone.split_whitespace().collect();
    if let Some(&half @ ("AM" | "PM")) = zone.first() {
        let hour = clock.get(..2)?.parse::<u8>().ok().filter(|hour| (1..=12).contains(hour))?;
        clock.replace_range(..2, &format!("{:02}", hour % 12 + if half == "PM" { 12 } else { 0 }));
        zone.remove(0);
    }

    let has_zone = !zone.is_empty();
    let zone = match zone[..] {
        [] | ["Z" | "UTC" | "GMT"] => "Z".to_owned(),
        [offset] => with_colon(offset)?,
        [offset, name] if !matches!(name, "AM" | "PM") => with_colon(offset)?,
        _ => return None,
    };
    let unix_ms = moment::parse(&format!("{day}T{clock}{zone}"))? / 1_000_000;
    Some((u64::try_from(unix_ms).ok()?, has_zone))
}

/// Returns the day as `2026-01-31`, and the rest, which has the time and the zone.
fn split_day(text: &str) -> Option<(String, String)> {
    let mut words: Vec<&str> = text.split_whitespace().collect();

    Some(match words.iter().position(|word| MONTHS.contains(word)) {
        // `Sat, 31 Jan 2026 14:02:11 +0000` from kubectl, or `Sat Jan 31 14:02:11 UTC 2026` from
        // date.
        Some(at) => {
            let month = MONTHS.iter().position(|month| *month == words[at])? + 1;
            words.remove(at);
            let mut take = |lengths: &[usize]| {
                let is_it = |word: &&str| is_number(word) && lengths.contains(&word.len());
                words.iter().position(is_it).map(|at| words.remove(at))
            };
            let day = format!("{}-{month:02}-{:0>2}", take(&[4])?, take(&[1, 2])?);
            let is_weekday = |word: &str| word.starts_with(|first: char| first.is_alphabetic());
            let skip = usize::from(words.first().is_some_and(|word| is_weekday(word)));
            (day, words[skip..].join(" "))
        }
        // `20260131T140211Z`, the basic format of ISO 8601.
        None if text.get(..8).is_some_and(is_number) => {
            let (day, rest) = text.split_once('T').filter(|(day, _)| day.len() == 8)?;
            let (clock, zone) = rest.split_at_checked(6).filter(|(clock, _)| is_number(clock))?;
            let day = format!("{}-{}-{}", &day[..4], &day[4..6], &day[6..]);
            (day, format!("{}:{}:{}{zone}", &clock[..2], &clock[2..4], &clock[4..]))
        }
        None => {
            let (day, rest) = text.split_at_checked(10)?;
            (day.to_owned(), rest.strip_prefix('T').unwrap_or(rest).trim_start().to_owned())
        }
    })
}

/// Converts an offset of the form `+01`, `+0100` or `+01:00` to the last of these.
fn with_colon(offset: &str) -> Option<String> {
    let (hours, minutes) = offset.split_at_checked(3)?;
    let minutes = if minutes.is_empty() { "00" } else { minutes.trim_start_matches(':') };
    Some(format!("{hours}:{minutes}"))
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
            ("20251231T120000Z", NOON),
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
            "20251231",
            "5M ago",
            "99999999999999999999d",
            "2025-12-3é 12:00",
        ] {
            assert_eq!(parse(text, NOON), None, "{text}");
        }
    }
}
