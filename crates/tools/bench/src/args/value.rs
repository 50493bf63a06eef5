//! Parsers for the values of options.

use std::time::Duration;

/// Parses a duration such as `10s`, `500ms` or `1h30m`, or a number of seconds.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string()),
        Err(_) => go_text::duration::parse(text),
    }
}

/// Parses a size such as `256` or `4KiB`.
pub(super) fn size(text: &str) -> Result<usize, String> {
    usize::try_from(go_text::size::parse(text)?).map_err(|error| error.to_string())
}

/// Parses `name:password`.
pub(super) fn user(text: &str) -> Result<User, String> {
    match text.split_once(':') {
        Some((name, password)) if !name.is_empty() => {
            Ok(User { name: name.to_owned(), password: password.to_owned() })
        }
        _ => Err("expected name:password".into()),
    }
}

/// The credentials of `--user`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct User {
    pub(crate) name: String,
    pub(crate) password: String,
}

pub(super) fn positive(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(number) if number > 0.0 && number.is_finite() => Ok(number),
        _ => Err(format!("{text:?} is not a positive number")),
    }
}
