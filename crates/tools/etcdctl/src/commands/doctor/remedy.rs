//! Builds the commands in remedies, so that they work exactly as printed. They repeat the connection
//! flags that the doctor was given, but never a password or a token.

use client::config::Credentials;
use go_flags::flag::Flags;

use crate::{global, session::Session};

/// The flags that etcdctl needs to connect, apart from the endpoints and credentials.
const CONNECTION_FLAGS: [&str; 6] =
    ["cacert", "cert", "key", "insecure-skip-tls-verify", "insecure-transport", "dial-timeout"];
/// Those of them that `etcdutl rebuild` has too.
const REBUILD_FLAGS: [&str; 3] = ["cacert", "cert", "key"];
/// The timeout for commands whose duration depends on the size of the backend.
pub(super) const LONG_TIMEOUT: (&str, &str) = ("command-timeout", "10m");

/// How the doctor was told to reach the cluster.
#[derive(Debug, Default)]
pub(super) struct Commands {
    /// The endpoints, from the flag, the environment, SRV records or the default.
    pub(super) endpoints: Vec<String>,
    /// Whether etcdctl uses `endpoints` without a flag.
    has_implicit_endpoints: bool,
    /// The flags that are set, with values as the shell needs them.
    flags: Vec<(&'static str, String)>,
    /// The flags that come from environment variables. etcdctl rejects a flag whose variable is set.
    from_environment: Vec<&'static str>,
}

impl Commands {
    /// `given` are the flags on the command line, without those from the environment.
    pub(super) fn new(given: &Flags, session: &Session) -> Commands {
        let (all, spec) = (session.flags(), session.spec());
        let set = CONNECTION_FLAGS.into_iter().filter(|name| all.changed(name));
        let mut flags: Vec<_> = set.map(|name| (name, shell_word(&all.shown(name)))).collect();
        match &spec.credentials {
            // The command prompts for the password.
            Some(Credentials::Password { name, .. }) => flags.push(("user", shell_word(name))),
            Some(Credentials::Token(_)) => flags.push(("auth-jwt-token", "\"$TOKEN\"".to_owned())),
            None => {}
        }
        let names = global::FLAGS.iter().map(|flag| flag.name());
        Commands {
            endpoints: spec.endpoints.clone(),
            has_implicit_endpoints: !given.changed("endpoints") && !given.changed("discovery-srv"),
            flags,
            from_environment: names.filter(|it| all.changed(it) && !given.changed(it)).collect(),
        }
    }

    /// Returns an etcdctl command for these endpoints, in backticks. `extra` are further global flags.
    pub(super) fn etcdctl(
        &self,
        arguments: &str,
        endpoints: &[String],
        extra: &[(&str, &str)],
    ) -> String {
        let joined = endpoints.join(",");
        let is_implicit = self.has_implicit_endpoints && endpoints == self.endpoints;
        let endpoints = (!is_implicit).then_some(("endpoints", joined.as_str()));
        let (mut variables, mut flags) = (String::new(), String::new());
        for &(name, value) in extra.iter().chain(&endpoints) {
            let value = shell_word(value);
            match self.from_environment.contains(&name) {
                true => variables += &format!("{}={value} ", global::variable(name)),
                false => flags += &format!(" --{name}={value}"),
            }
        }
        for (name, value) in &self.flags {
            if !self.from_environment.contains(name) && extra.iter().all(|it| it.0 != *name) {
                flags += &format!(" --{name}={value}");
            }
        }
        format!("`{variables}etcdctl {arguments}{flags}`")
    }

    /// Returns the flags with which `etcdutl rebuild` fetches a snapshot from these endpoints.
    pub(super) fn rebuild_flags(&self, endpoints: &[String]) -> String {
        let wanted = |name: &str| name == "user" || REBUILD_FLAGS.contains(&name);
        let flags = self.flags.iter().filter(|(name, _)| wanted(name));
        let flags: String = flags.map(|(name, value)| format!(" --{name}={value}")).collect();
        format!(" --endpoints={}{flags}", shell_word(&endpoints.join(",")))
    }
}

/// Quotes a word for a POSIX shell, unless it needs no quotes. Members supply some of these words.
pub(super) fn shell_word(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:,=@%+".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}
