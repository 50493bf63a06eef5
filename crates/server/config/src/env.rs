//! `ETCD_*` variables. Each flag has one, which is used if the flag is not on the command line.
//!
//! The rules are etcd's: an empty variable is ignored, a variable whose flag is also on the command
//! line is fatal, and an unknown variable causes a warning. Unlike etcd, the warning omits the
//! value, because images and charts keep passwords in variables such as `ETCD_ROOT_PASSWORD`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use go_text::quote::quote;
use logging::{Concern, Notice, Severity, redact};

use crate::{
    argv::Argv,
    flags::{self, Status},
    meant,
    parse::FlagError,
    settings::Config,
    similar,
};

const PREFIX: &str = "ETCD_";
const VERSION: &str = "ETCD_VERSION";
const SHADOWED: &str = "conflicting environment variable is shadowed by corresponding \
                        command-line flag (either unset environment variable or disable flag))";

/// A variable conflicts with its flag, which a notice has already reported.
const CONFLICT: FlagError = FlagError::Exit(1, String::new());

pub(crate) struct Env(pub(crate) Vec<(String, String)>);

impl Env {
    /// Returns the value of a variable, or an empty string if it is not set.
    pub(crate) fn get(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(key, _)| key == name);
        found.map_or("", |(_, value)| value.as_str())
    }
}

pub(crate) fn variable(flag: &str) -> String {
    format!("{PREFIX}{}", flag.replace('-', "_").to_uppercase())
}

/// Applies the variables of the flags that are not on the command line, and returns the names of
/// the flags that were set.
pub(crate) fn apply(
    env: &Env,
    argv: &Argv,
    config: &mut Config,
    notices: &mut Vec<Notice>,
) -> Result<BTreeSet<&'static str>, FlagError> {
    let version = env.get(VERSION);
    if !version.is_empty() {
        let notice =
            Notice::warning(Concern::Ignored, "cannot set special environment variable").early();
        notices.push(notice.text("key", VERSION).text("value", version));
    }

    let mut used = BTreeSet::new();
    let mut given = BTreeSet::new();
    let mut invalid = None;
    let mut flags: Vec<_> = flags::all().filter(|flag| flag.name != "version").collect();
    flags.sort_by_key(|flag| (flag.status != Status::Alias, flag.name));
    let has_backup =
        !config.backup_url.is_empty() || !meant::path(env.get("ETCD_BACKUP_URL")).is_empty();

    for flag in flags {
        let key = variable(flag.name);
        let value = env.get(&key);
        if meant::path(value).is_empty()
            || flag.names_set().iter().any(|name| argv.given.contains(name))
        {
            continue;
        }

        // Backup scripts share etcd's environment file, and have their own meanings for these
        // names.
        if flag.name.starts_with("backup-") && !has_backup {
            let text = "ignored environment variable because --backup-url is not set";
            let notice = Notice::warning(Concern::Ignored, text).early();
            notices.push(notice.text("environment-variable", key.as_str()));
            used.insert(key);
            continue;
        }

        match check_directory(flag.name, value).and_then(|()| flag.take(config, value)) {
            Err(error) => {
                invalid = Some(format!("invalid value {} for {key}: {error}", quote(value)));
            }
            Ok(meant) => {
                let text = "recognized and used environment variable";
                let notice = Notice::new(Severity::Info, text).early();
                let notice = notice.text("variable-name", key.as_str());
                notices.push(notice.text("variable-value", redact::value(&key, value)));
                if let Some(meant) = meant {
                    notices.push(meant::notice("variable-name", &key, value, &meant).early());
                }
                given.extend(flag.names_set());
            }
        }
        used.insert(key);
    }

    report_rest(env, argv, config, &used, notices)?;
    invalid.map_or(Ok(given), |error| Err(FlagError::Invalid(error)))
}

/// Fails if the path of a directory has lost bytes that were not UTF-8. The member would otherwise
/// start empty, beside its data.
fn check_directory(flag: &str, value: &str) -> Result<(), String> {
    let has_lost_bytes = flag.ends_with("-dir") && value.contains(char::REPLACEMENT_CHARACTER);
    if has_lost_bytes && !Path::new(meant::path(value)).exists() {
        return Err("the path is not valid UTF-8".to_string());
    }
    Ok(())
}

/// Reports unknown variables, and fails for a variable that conflicts with a flag.
fn report_rest(
    env: &Env,
    argv: &Argv,
    config: &Config,
    used: &BTreeSet<String>,
    notices: &mut Vec<Notice>,
) -> Result<(), FlagError> {
    // The variable of an older name also conflicts with the current flag.
    let on_command_line: BTreeMap<String, &str> = flags::all()
        .filter_map(|flag| {
            let given = flag.names_set().into_iter().find(|name| argv.given.contains(name));
            given.map(|given| (variable(flag.name), given))
        })
        .collect();

    for (key, value) in env.0.iter().filter(|(key, _)| !used.contains(key)) {
        if key == VERSION && !value.is_empty() {
            continue; // reported above
        }

        if let Some(flag) = on_command_line.get(key) {
            let notice = Notice::new(Severity::Fatal, SHADOWED).early();
            let notice = notice.text("environment-variable", key.as_str());
            let solution = match value.as_str() {
                "" => format!("unset {key}: even an empty variable conflicts with --{flag}"),
                _ => format!("unset {key} to use --{flag}, or remove --{flag} to use {key}"),
            };
            notices.push(notice.text("solution", solution));
            return Err(CONFLICT);
        }

        if let Some(name) = key.strip_prefix(PREFIX) {
            let intended =
                similar::flag(&name.to_ascii_lowercase().replace('_', "-")).and_then(flags::find);
            let concern = match intended {
                // Images export empty variables for the settings that they do not use.
                _ if meant::path(value).is_empty() => Concern::Advice,
                Some(flag) if flag.is_missed(config, value) => Concern::Mistake,
                _ => Concern::Ignored,
            };
            let notice = Notice::warning(concern, "unrecognized environment variable").early();
            let notice = notice.text("environment-variable", key.as_str());
            let similar = intended.map(|flag| variable(flag.name));
            notices.push(match similar.filter(|similar| similar != key) {
                Some(similar) => notice.text("did-you-mean", similar),
                None => notice,
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(
        given: &[&'static str],
        env: &[(&str, &str)],
    ) -> (Config, Vec<String>, Result<BTreeSet<&'static str>, FlagError>) {
        let argv = Argv { given: given.iter().copied().collect(), ..Argv::default() };
        let env = Env(env.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect());
        let mut config = Config::default();
        let mut notices = Vec::new();
        let result = apply(&env, &argv, &mut config, &mut notices);
        let shown = |notice: &Notice| {
            assert!(notice.early);
            format!("{} {} {:?}", notice.severity.name(), notice.message, notice.fields)
        };
        (config, notices.iter().map(shown).collect(), result)
    }

    #[test]
    fn variables_fill_flags_in_the_order_of_their_names() {
        let (config, notices, result) = run(
            &[],
            &[
                ("PATH", "/bin"),
                ("ETCD_PRE_VOTE", "false"),
                ("ETCD_BOGUS", "1"),
                ("ETCD_NAME", "a"),
                ("ETCD_WAL_DIR", ""),
                ("ETCD_VERSION", "3"),
            ],
        );
        assert_eq!(result, Ok(BTreeSet::from(["name", "pre-vote"])));
        assert!(config.name == "a" && !config.pre_vote);
        assert_eq!(
            notices,
            [
                "warn cannot set special environment variable \
                 [(\"key\", Text(\"ETCD_VERSION\")), (\"value\", Text(\"3\"))]",
                "info recognized and used environment variable \
                 [(\"variable-name\", Text(\"ETCD_NAME\")), (\"variable-value\", Text(\"a\"))]",
                "info recognized and used environment variable \
                 [(\"variable-name\", Text(\"ETCD_PRE_VOTE\")), \
                 (\"variable-value\", Text(\"false\"))]",
                "warn unrecognized environment variable \
                 [(\"environment-variable\", Text(\"ETCD_BOGUS\"))]",
                "warn unrecognized environment variable \
                 [(\"environment-variable\", Text(\"ETCD_WAL_DIR\"))]",
            ]
        );
    }

    #[test]
    fn a_shadowed_variable_is_fatal_even_when_empty() {
        for value in ["b", ""] {
            let (_, notices, result) = run(&["name"], &[("ETCD_NAME", value), ("ETCD_X", "1")]);
            assert_eq!(result, Err(CONFLICT));
            assert_eq!(notices.len(), 1);
            assert!(
                notices[0].starts_with("fatal conflicting environment variable is shadowed by")
            );
            assert!(notices[0].contains("ETCD_NAME"));
        }
    }

    #[test]
    fn the_last_bad_value_is_reported_and_the_rest_is_used() {
        let env =
            [("ETCD_HEARTBEAT_INTERVAL", "x"), ("ETCD_NAME", "n"), ("ETCD_PRE_VOTE", "maybe")];
        let (config, notices, result) = run(&[], &env);
        let error =
            "invalid value \"maybe\" for ETCD_PRE_VOTE: parse error (expected true or false)";
        assert_eq!(result, Err(FlagError::Invalid(error.to_string())));
        assert_eq!((config.name.as_str(), notices.len()), ("n", 1));
    }

    #[test]
    fn quotes_and_line_endings_from_environment_files_are_removed() {
        let env = [("ETCD_DATA_DIR", "\"/none/etcd\"\r"), ("ETCD_DATADIR", "/x")];
        let (config, notices, result) = run(&[], &env);
        assert_eq!((config.data_dir.as_str(), result.is_ok()), ("/none/etcd", true));
        assert!(notices[1].contains("taken-as\", Text(\"/none/etcd\")"), "{notices:?}");
        assert!(notices[2].contains("did-you-mean\", Text(\"ETCD_DATA_DIR\")"), "{notices:?}");
    }

    #[test]
    fn a_variable_with_empty_quotes_is_ignored() {
        for nothing in ["\"\"", "''", " ", "\"\"\r"] {
            let env = [
                ("ETCD_NAME", nothing),
                ("ETCD_HEARTBEAT_INTERVAL", nothing),
                ("ETCD_INITIAL_CLUSTER_STATE", nothing),
            ];
            let (config, notices, result) = run(&[], &env);
            assert_eq!(result, Ok(BTreeSet::new()), "{nothing:?}");
            assert_eq!((config, notices.len()), (Config::default(), 3), "{nothing:?}");
        }
    }

    #[test]
    fn older_variables_count_and_conflict_with_modern_flags() {
        let env = [("ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME", "1h")];
        let (config, _, result) = run(&[], &env);
        assert!(result.expect("accepted").contains("corrupt-check-time"));
        assert_eq!(config.corrupt_check_time.to_string(), "1h0m0s");
        assert_eq!(run(&["corrupt-check-time"], &env).2, Err(CONFLICT));
    }

    #[test]
    fn the_variables_of_the_backup_are_ignored_without_its_url() {
        let env = [
            ("ETCD_BACKUP_KEEP", "7"),
            ("ETCD_BACKUP_UPLOAD_INTERVAL", "24h"),
            ("ETCD_BACKUP_ENCRYPTION_KEY", "hunter2"),
            ("ETCD_BACKUP_URL", "file:///backups"),
        ];
        let (config, notices, result) = run(&[], &env[..3]);
        assert_eq!((config, notices.len(), result), (Config::default(), 3, Ok(BTreeSet::new())));
        assert!(!notices.concat().contains("hunter2"));
        assert!(matches!(run(&[], &env).2, Err(FlagError::Invalid(_))));
    }
}
