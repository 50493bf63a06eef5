//! Parses and formats times with nanosecond precision, like `time.Time` in Go's JSON (RFC 3339).

use jiff::{Timestamp, fmt::temporal::Pieces};

use super::time::EPOCH;

/// Formats Unix nanoseconds in UTC, without trailing zeros in the fraction.
pub fn format(unix_ns: i64) -> String {
    let time = Timestamp::from_nanosecond(unix_ns.into());
    time.expect("64 bits of nanoseconds end in the year 2262").to_string()
}

/// Parses a time into Unix nanoseconds. Returns `None` if it is invalid.
pub fn parse(text: &str) -> Option<i128> {
    // Go rejects a leap second, which jiff reads as the second before it.
    let pieces = Pieces::parse(text).ok().filter(|_| text.get(16..19) != Some(":60"))?;
    let local = pieces.date().to_datetime(pieces.time()?).duration_since(EPOCH);
    Some(local.as_nanos() - i128::from(pieces.to_numeric_offset()?.seconds()) * 1_000_000_000)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn times_are_written_and_read() {
        for (ns, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400_500_000_000, "2000-02-29T00:00:00.5Z"),
            (1_709_210_096_123_456_000, "2024-02-29T12:34:56.123456Z"),
            (1_795_260_000_123_456_789, "2026-11-21T11:20:00.123456789Z"),
            (4_107_542_399_000_000_001, "2100-02-28T23:59:59.000000001Z"),
            (4_107_542_400_000_000_000, "2100-03-01T00:00:00Z"),
            (-1, "1969-12-31T23:59:59.999999999Z"),
            (i64::MIN, "1677-09-21T00:12:43.145224192Z"),
            (i64::MAX, "2262-04-11T23:47:16.854775807Z"),
        ] {
            assert_eq!(format(ns), text);
            assert_eq!(parse(text), Some(i128::from(ns)));
        }
    }

    #[test]
    fn times_of_other_zones_and_years() {
        for (text, ns) in [
            ("1970-01-01T01:30:00+01:30", 0),
            ("1970-01-01T00:00:00-07:30", 27_000_000_000_000),
            ("0001-01-01T00:00:00Z", -62_135_596_800_000_000_000),
            ("9999-12-31T23:59:59Z", 253_402_300_799_000_000_000),
        ] {
            assert_eq!(parse(text), Some(ns), "{text}");
        }
    }

    #[test]
    fn invalid_times_are_rejected() {
        for bad in [
            "",
            "x",
            "2024-02-29",
            "2024-02-29T1",
            "2024-02-29T12:34:56",
            "2024-02-29T12:34:56.5",
            "2024-13-01T00:00:00Z",
            "2100-02-29T00:00:00Z",
            "2024-06-31T00:00:00Z",
            "2024-06-00T00:00:00Z",
            "2024-02-29T24:00:00Z",
            "2016-12-31T23:59:60Z",
            "2024-02-29T12:34:5éZ",
            "2024-02-29T12:34:56+x:00",
            "2024-02-29T12:34:56 02:00",
            "2024-02-29T12:34:56+9223372036854775807:00",
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    proptest! {
        #[test]
        fn written_times_are_read_back(ns in any::<i64>()) {
            prop_assert_eq!(parse(&format(ns)), Some(i128::from(ns)));
        }

        #[test]
        fn any_text_is_read_without_a_panic(
            text in "(\\d{4}-\\d\\d-\\d\\dT\\d\\d:\\d\\d:\\d\\d)?(\\.\\d{0,30})?([+-]\\d{0,30}:\\d{0,30})?\\PC{0,10}"
        ) {
            let _read = parse(&text);
        }
    }
}
