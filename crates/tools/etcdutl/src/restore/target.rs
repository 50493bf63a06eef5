//! Which state is wanted, as people say it.

use std::time::{SystemTime, UNIX_EPOCH};

use backup::plan::Target;
use go_flags::exit::Failure;
use go_text::moment;

const NS_PER_MS: i128 = 1_000_000;

/// The time in unix milliseconds.
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Reads `--at` and `--revision`, of which one may be given. `now_ms` is the time in unix milliseconds, for
/// what is said to be some time ago.
pub fn target(at: &str, revision: Option<i64>, now_ms: u64) -> Result<Target, Failure> {
    match (at, revision) {
        ("", None) => Ok(Target::Latest),
        ("", Some(revision)) if revision > 0 => Ok(Target::Revision(revision)),
        ("", Some(revision)) => Err(Failure::bad_args(format!(
            "invalid --revision {revision}: it must be greater than zero"
        ))),
        (at, None) => time(at, now_ms).map(Target::Time).ok_or_else(|| {
            Failure::bad_args(format!(
                "invalid --at {at:?}: expected a time such as 2026-01-31T14:02:11Z or \
                 \"2026-01-31 14:02:11\" (UTC), or a duration such as 15m for 15 minutes ago"
            ))
        }),
        (_, Some(_)) => Err(Failure::bad_args("--at and --revision cannot be used together")),
    }
}

fn time(text: &str, now_ms: u64) -> Option<u64> {
    let text = text.trim();
    if let Ok(ago) = go_text::duration::GoDuration::parse(text.trim_start_matches('-')) {
        let ago_ms = u64::try_from(ago.to_std().as_millis()).ok()?;
        return (ago_ms > 0).then(|| now_ms.saturating_sub(ago_ms));
    }
    let date = text.replacen(' ', "T", 1);
    let unix_ns =
        [date.clone(), format!("{date}Z"), format!("{date}:00Z"), format!("{date}T00:00:00Z")]
            .iter()
            .find_map(|text| moment::parse(text))?;
    u64::try_from(unix_ns / NS_PER_MS).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: u64 = 1_767_182_400_000;

    #[test]
    fn times_are_read_as_people_write_them() {
        for (text, ms) in [
            ("2025-12-31T12:00:00Z", NOON),
            ("2025-12-31T13:00:00+01:00", NOON),
            ("2025-12-31 12:00:00", NOON),
            (" 2025-12-31 12:00 ", NOON),
            ("2025-12-31T12:00:00.250Z", NOON + 250),
            ("2025-12-31", NOON - 12 * 3_600_000),
            ("15m", NOON - 900_000),
            ("-1h30m", NOON - 5_400_000),
        ] {
            assert_eq!(target(text, None, NOON).unwrap(), Target::Time(ms), "{text}");
        }
        for text in ["yesterday", "2025-13-31", "0s", "14:02", "2025-12-31T25:00:00Z"] {
            let error = target(text, None, NOON).unwrap_err().to_string();
            assert!(error.contains("invalid --at"), "{text}: {error}");
        }
    }

    #[test]
    fn a_revision_or_a_time() {
        assert_eq!(target("", None, NOON).unwrap(), Target::Latest);
        assert_eq!(target("", Some(7), NOON).unwrap(), Target::Revision(7));
        assert!(target("", Some(0), NOON).is_err());
        assert!(target("15m", Some(7), NOON).is_err());
    }
}
