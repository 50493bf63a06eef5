//! The table of flags: name, type, group, help and what this server does about each one.
//!
//! A row's [`Kind`] points at the field of [`Config`] that the flag fills, so the type of a value,
//! its default and its errors follow from the row. The command line, the environment, the
//! configuration file, `--help` and the reference page all read this table.
//!
//! Source: the flags that etcd 3.7.1 registers, and the older names that 3.4 to 3.6 manifests pass.

mod kind;
mod older;
mod row;
mod shared;
mod table;

pub(crate) use self::kind::Kind;
pub(crate) use self::row::{Agreement, Flag, Group, Status};
pub use self::table::Config;
use go_text::number::truth;

use crate::meant;

/// Every flag, in the order of `--help`.
pub(crate) fn all() -> impl Iterator<Item = &'static Flag> {
    table::FLAGS.iter().chain(older::OLDER)
}

/// The flag of this name.
pub(crate) fn find(name: &str) -> Option<&'static Flag> {
    all().find(|flag| flag.name == name)
}

/// Whether a name is an alias. Aliases are applied first, so that the current name takes precedence.
pub(crate) fn is_alias(name: &str) -> bool {
    find(name).is_some_and(|flag| flag.status == Status::Alias)
}

/// Whether the flag is about the certificates of one side, which the file has in sections.
pub(crate) fn is_certificate(flag: &Flag) -> bool {
    matches!(flag.field, "client_tls" | "peer_tls")
}

impl Config {
    /// Returns the flags that must be the same on all members, each with a value that contains no secret.
    pub fn shared_settings(&self) -> Vec<(&'static str, String)> {
        let mut config = self.clone();
        let setting = |flag: &Flag| {
            let value = match (flag.agreement, flag.kind) {
                (Agreement::Own, _) => return None,
                (Agreement::SameBy(value), _) => value(self),
                (Agreement::Same, Kind::Words(field)) => {
                    field(&mut config).sort();
                    flag.shown(&mut config)
                }
                (Agreement::Same, _) => flag.shown(&mut config),
            };
            Some((flag.name, logging::redact::value(flag.name, &value)))
        };
        // Without a backup, its other flags have no effect.
        let has_backup = !self.backup_url.is_empty();
        let applies =
            |flag: &&Flag| flag.group != Group::Backup || flag.name == "backup-url" || has_backup;
        all().filter(applies).filter_map(setting).collect()
    }

    /// Sets one flag, named without dashes. The whole is not checked again.
    pub fn set(&mut self, flag: &str, value: impl ToString) -> Result<(), String> {
        find(flag).ok_or_else(|| format!("unknown flag --{flag}"))?.set(self, &value.to_string())
    }
}

impl Flag {
    /// Whether the flag may stand alone, meaning `true`.
    pub(crate) fn is_bool(&self) -> bool {
        match self.kind {
            Kind::Bool(_) | Kind::Ignored | Kind::OlderGate(_) => true,
            Kind::OlderName(name) => modern(name).is_bool(),
            _ => false,
        }
    }

    /// The names of the flags that this one gives a value to: its own, and the modern one.
    pub(crate) fn names_set(&self) -> Vec<&'static str> {
        match self.kind {
            Kind::OlderName(modern) => vec![self.name, modern],
            _ => vec![self.name],
        }
    }

    /// Gives the flag a value. The error is the one that Go's flag type has for it.
    pub(crate) fn set(&self, config: &mut Config, text: &str) -> Result<(), String> {
        match self.kind {
            Kind::OlderName(name) => modern(name).set(config, text),
            Kind::OlderGate(gate) => {
                let on = truth(text).ok_or("parse error")?;
                config.feature_gates.set(&format!("{gate}={on}"))
            }
            kind => kind.set(config, text),
        }
    }

    /// Gives the flag a value as people write it. Returns the form in which it was taken if that is
    /// another one ([`crate::meant`]).
    pub(crate) fn take(&self, config: &mut Config, text: &str) -> Result<Option<String>, String> {
        match self.kind {
            Kind::OlderName(name) => modern(name).take(config, text),
            Kind::OlderGate(_) | Kind::Ignored => {
                let meant = meant::boolean(meant::bare(text)).map(|on| on.to_string());
                let meant = meant.filter(|_| truth(text).is_none());
                self.set(config, meant.as_deref().unwrap_or(text)).map(|()| meant)
            }
            kind => meant::set(self.name, kind, config, text),
        }
    }

    /// The value as Go's flag type shows it.
    pub(crate) fn shown(&self, config: &mut Config) -> String {
        match self.kind {
            Kind::Bool(field) => field(config).to_string(),
            Kind::Int(field, _) => field(config).to_string(),
            Kind::Uint(field, _) => field(config).to_string(),
            Kind::Uint32(field) => field(config).to_string(),
            Kind::Text(field) | Kind::Choice(field, _) => field(config).clone(),
            Kind::Duration(field) => field(config).to_string(),
            Kind::Urls(field, _) => field(config).joined(),
            Kind::Words(field) | Kind::UniqueWords(field) | Kind::Choices(field, _) => {
                field(config).join(",")
            }
            Kind::Gates(field) => field(config).joined(),
            Kind::Ignored | Kind::OlderGate(_) => String::new(),
            Kind::OlderName(name) => modern(name).shown(config),
        }
    }
}

fn modern(name: &str) -> &'static Flag {
    find(name).expect("an older name points at a flag of the table")
}

#[cfg(test)]
mod tests;
