//! Finds secrets in the settings before anything is parsed, because errors and notices quote
//! values.

use go_flags::secret;

use crate::{
    env::{self, Env},
    flags,
};

pub(super) fn check_arguments(args: &[String]) -> Result<(), String> {
    let is_flag =
        |word: &str| word.starts_with('-') && flags::find(word.trim_start_matches('-')).is_some();
    args.windows(2).try_for_each(|pair| match pair[1].split_once('=') {
        Some((name, value)) if is_flag(name) => secret::check(name, value),
        _ if is_flag(&pair[0]) => secret::check(&pair[0], &pair[1]),
        _ => secret::check_word(&pair[1]),
    })
}

/// Checks the variables of flags. The values of other variables are never shown.
pub(super) fn check_environment(env: &Env) -> Result<(), String> {
    let mut variables = flags::all().map(|flag| env::variable(flag.name));
    variables.try_for_each(|name| secret::check(&name, env.get(&name)))
}

/// Checks the lines of a configuration file, apart from its comments.
pub(super) fn check_file(bytes: &[u8]) -> Result<(), String> {
    // Quotes in a value may be escaped.
    let text = go_text::encoding::decode(bytes).unwrap_or_default().replace('\\', "");
    for (line, number) in text.lines().map(str::trim).zip(1..) {
        let setting = line.split_once(':').map(|(key, value)| (key.trim_matches('"'), value));
        let is_key = |key: &str| key.bytes().all(|it| it.is_ascii_lowercase() || it == b'-');
        let checked = match setting {
            _ if line.starts_with('#') => Ok(()),
            Some((key, value)) if is_key(key) => secret::check(key, value),
            _ => secret::check("a setting", line),
        };
        checked.map_err(|why| format!("line {number}: {why}"))?;
    }
    Ok(())
}
