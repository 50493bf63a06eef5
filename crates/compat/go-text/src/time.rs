//! Formats times in UTC according to RFC 3339.

use jiff::{SignedDuration, civil::DateTime};

/// The start of Unix time. Times count from it, because jiff's `Timestamp` ends a day before the
/// year 9999 does.
pub(crate) const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Formats Unix seconds as `2026-11-21T08:25:35Z`, or with `micros` as `...35.364551Z`. Returns
/// `None` outside the years 0 to 9999.
pub fn rfc3339(seconds: i64, micros: Option<u32>) -> Option<String> {
    let fraction = SignedDuration::from_micros(micros.unwrap_or(0).into());
    let time = EPOCH.checked_add(SignedDuration::from_secs(seconds).checked_add(fraction)?).ok()?;
    let format = if micros.is_some() { "%FT%T%.6fZ" } else { "%FT%TZ" };
    (time.year() >= 0).then(|| time.strftime(format).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_follow_the_gregorian_calendar() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_826_154, "2000-02-29T12:09:14Z"),
            (1_735_689_599, "2024-12-31T23:59:59Z"),
            (4_107_542_399, "2100-02-28T23:59:59Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
            (-1, "1969-12-31T23:59:59Z"),
            (-62_135_596_800, "0001-01-01T00:00:00Z"),
            (253_402_300_799, "9999-12-31T23:59:59Z"),
        ] {
            assert_eq!(rfc3339(seconds, None).as_deref(), Some(text));
        }
        assert_eq!(rfc3339(1, Some(7)).as_deref(), Some("1970-01-01T00:00:01.000007Z"));
        assert_eq!(rfc3339(253_402_300_800, None), None);
        assert_eq!(rfc3339(i64::MAX, None), None);
        assert_eq!(rfc3339(i64::MIN, None), None);
    }
}
