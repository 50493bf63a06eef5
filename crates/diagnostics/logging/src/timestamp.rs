//! Formats the timestamps of log lines: `2006-01-02T15:04:05.000000Z0700` in local time.

use std::{fmt::Write as _, sync::LazyLock, time::SystemTime};

use jiff::{Timestamp, tz::TimeZone};

use crate::{Concern, Notice};

/// The zone that `TZ` or `/etc/localtime` names, or else UTC. As in Go, it is looked up only once.
static LOCAL: LazyLock<TimeZone> = LazyLock::new(TimeZone::system);

/// Returns a warning if `TZ` names no zone that can be found.
pub fn unknown_zone() -> Option<Notice> {
    let value = std::env::var_os("TZ")?.to_string_lossy().into_owned();
    let text = "ignoring TZ, because its time zone was not found";
    let solution = "correct its name, install or mount /usr/share/zoneinfo, or set TZ to a POSIX \
                    rule such as CET-1CEST,M3.5.0,M10.5.0/3";
    is_missing(&LOCAL, &value).then(|| {
        Notice::warning(Concern::Ignored, text).text("TZ", value).text("solution", solution)
    })
}

/// Without zone files not even UTC is found, but the result is what that name asks for.
fn is_missing(found: &TimeZone, name: &str) -> bool {
    found.is_unknown() && !matches!(name.trim_start_matches(':'), "" | "UTC" | "Etc/UTC")
}

/// Appends the local time, followed by `Z` in UTC and by the offset as `+hhmm` elsewhere.
pub(crate) fn write_timestamp(out: &mut String, now: SystemTime) {
    write_in(&LOCAL, out, now);
}

fn write_in(zone: &TimeZone, out: &mut String, now: SystemTime) {
    let time = Timestamp::try_from(now).unwrap_or_default().to_zoned_datetime(zone.clone());
    let format = if time.offset().is_zero() { "%FT%T%.6fZ" } else { "%FT%T%.6f%z" };
    write!(out, "{}", time.strftime(format)).expect("writing to a String cannot fail");
}

/// Appends the local time in whole seconds, followed by `Z` or by the offset as `+hh:mm`.
pub(crate) fn write_rfc3339(out: &mut String, now: SystemTime) {
    let time = Timestamp::try_from(now).unwrap_or_default().to_zoned_datetime(LOCAL.clone());
    let format = if time.offset().is_zero() { "%FT%TZ" } else { "%FT%T%:z" };
    write!(out, "{}", time.strftime(format)).expect("writing to a String cannot fail");
}

/// Formats a time for the name of a rotated file: `2006-01-02T15-04-05.000`, in UTC or local time.
pub(crate) fn for_file_name(now: SystemTime, local: bool) -> String {
    let zone = if local { LOCAL.clone() } else { TimeZone::UTC };
    let time = zone.to_datetime(Timestamp::try_from(now).unwrap_or_default());
    time.strftime("%FT%H-%M-%S%.3f").to_string()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn utc_is_never_a_missing_zone() {
        let unknown = TimeZone::unknown();
        assert!(!["", "UTC", ":UTC", "Etc/UTC"].iter().any(|name| is_missing(&unknown, name)));
        assert!(is_missing(&unknown, "Europe/Berlin") && !is_missing(&TimeZone::UTC, "GMT0"));
    }

    #[test]
    fn a_time_has_six_decimals_and_the_offset_that_its_zone_had_then() {
        let eastern = "EST5EDT,M3.2.0,M11.1.0";
        for (rule, seconds, nanos, expected) in [
            ("UTC0", 0, 0, "1970-01-01T00:00:00.000000Z"),
            ("UTC0", 951_782_400, 5_000, "2000-02-29T00:00:00.000005Z"),
            ("UTC0", 1_709_251_199, 999_999_999, "2024-02-29T23:59:59.999999Z"),
            ("EET-2", 0, 0, "1970-01-01T02:00:00.000000+0200"),
            ("NST3:30", 0, 0, "1969-12-31T20:30:00.000000-0330"),
            (eastern, 1_767_225_600, 0, "2025-12-31T19:00:00.000000-0500"),
            (eastern, 1_783_000_000, 0, "2026-07-02T09:46:40.000000-0400"),
        ] {
            let mut text = String::new();
            let time = UNIX_EPOCH + Duration::new(seconds, nanos);
            write_in(&TimeZone::posix(rule).unwrap(), &mut text, time);
            assert_eq!(text, expected);
        }
    }

    #[test]
    fn a_file_name_has_milliseconds_and_no_colons() {
        let time = UNIX_EPOCH + Duration::new(951_826_154, 20_999_999);
        assert_eq!(for_file_name(time, false), "2000-02-29T12-09-14.020");
    }
}
