//! The global flags, their environment variables, and the client settings that they produce.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use client::{
    config::{Config, Credentials, DEFAULT_MAX_RECV_BYTES, DEFAULT_MAX_REQUEST_BYTES, connector},
    discovery,
    endpoint::Endpoint,
};
use go_flags::{
    exit::{Code, Failure},
    flag::{Flag, Flags, Kind},
    prompt,
};
use logging::{Notice, Severity};

use crate::{hint, source};

/// The prefix of the flags' environment variables.
const PREFIX: &str = "ETCDCTL_";

/// Set to 1 where the variables are defaults that the user did not choose, as in the chart's pods.
const FLAGS_OVERRIDE: &str = "OXETCD_FLAGS_OVERRIDE_ENV";
/// Variables that `watch` reads itself.
const WATCH_VARIABLES: [&str; 2] = ["ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"];

/// The global flags. `others` are their names in `ETCDCTL_API=2` and in the etcd server.
pub(crate) const FLAGS: &[Flag] = &[
    Flag::new("endpoints", Kind::List, "comma-separated gRPC endpoints of the cluster")
        .default("127.0.0.1:2379")
        .others(&["endpoint", "peers", "C"]),
    Flag::new("debug", Kind::Bool, "enable debug logging in the client"),
    Flag::new("write-out", Kind::Text, "output format (fields, json, protobuf, simple, table)")
        .short('w')
        .others(&["output", "o"])
        .default("simple")
        .hints(&["fields", "json", "protobuf", "simple", "table"]),
    Flag::new("hex", Kind::Bool, "print keys, values and IDs in hexadecimal"),
    Flag::new(
        "dial-timeout",
        Kind::Duration,
        "timeout for connecting and obtaining an authentication token",
    )
    .default("2s"),
    Flag::new("command-timeout", Kind::Duration, "timeout for short-running commands")
        .default("5s"),
    Flag::new(
        "keepalive-time",
        Kind::Duration,
        "idle time after which the client sends a keepalive ping",
    )
    .default("2s"),
    Flag::new(
        "keepalive-timeout",
        Kind::Duration,
        "time to wait for the response to a keepalive ping before closing the connection",
    )
    .default("6s"),
    Flag::new("max-request-bytes", Kind::Int, "maximum size of a request in bytes (0 means 2 MiB)"),
    Flag::new("max-recv-bytes", Kind::Int, "maximum size of a response in bytes (0 means 2 GiB)"),
    Flag::new("insecure-transport", Kind::Bool, "allow connections without TLS").default("true"),
    Flag::new(
        "insecure-discovery",
        Kind::Bool,
        "accept SRV records that point to endpoints without TLS",
    )
    .default("true"),
    Flag::new(
        "insecure-skip-tls-verify",
        Kind::Bool,
        "skip verification of server certificates (insecure; for testing only)",
    ),
    Flag::new("cert", Kind::Text, "TLS client certificate file").others(&["cert-file"]),
    Flag::new("key", Kind::Text, "private key file of the TLS client certificate")
        .others(&["key-file"]),
    Flag::new("cacert", Kind::Text, "CA bundle used to verify server certificates").others(&[
        "ca-file",
        "trusted-ca-file",
        "ca-cert",
    ]),
    Flag::new("auth-jwt-token", Kind::Text, "JWT to authenticate with, instead of --user"),
    Flag::new(
        "user",
        Kind::Text,
        "username[:password] to authenticate with (prompts if the password is omitted)",
    )
    .others(&["username", "u"]),
    Flag::new(
        "password",
        Kind::Text,
        "password to authenticate with; --user must then be only the username",
    ),
    Flag::new(
        "discovery-srv",
        Kind::Text,
        "domain to query for SRV records that list the cluster's endpoints",
    )
    .short('d'),
    Flag::new(
        "discovery-srv-name",
        Kind::Text,
        "suffix of the SRV service name to query during DNS discovery",
    ),
];

/// The connection settings from the flags.
#[derive(Clone)]
pub(crate) struct Spec {
    pub(crate) endpoints: Vec<String>,
    pub(crate) dial_timeout: Duration,
    pub(crate) keepalive_time: Duration,
    pub(crate) keepalive_timeout: Duration,
    /// 0 selects the default.
    pub(crate) max_request_bytes: i64,
    /// 0 selects the default.
    pub(crate) max_recv_bytes: i64,
    pub(crate) secure: Secure,
    pub(crate) credentials: Option<Credentials>,
}

/// The TLS flags. An empty string means that a flag is not set.
#[derive(Clone, Default)]
pub(crate) struct Secure {
    pub(crate) cert: String,
    pub(crate) key: String,
    pub(crate) cacert: String,
    /// The name to verify in the server's certificate, if it is not the endpoint's host.
    pub(crate) server_name: String,
    /// Whether connections without TLS are allowed.
    pub(crate) insecure_transport: bool,
    pub(crate) skip_verify: bool,
    /// The connector that all clients share, because a file may be a pipe that can be read once.
    pub(crate) loaded: Arc<OnceLock<Option<tls::Connector>>>,
}

impl Spec {
    /// Reads the flags, and prompts for a missing password.
    pub(crate) fn from_flags(flags: &Flags) -> Result<Spec, Failure> {
        let endpoints = endpoints(flags)?;
        let secure = Secure::from_flags(flags)?;
        Ok(Spec {
            endpoints,
            dial_timeout: flags.duration("dial-timeout"),
            keepalive_time: flags.duration("keepalive-time"),
            keepalive_timeout: flags.duration("keepalive-timeout"),
            max_request_bytes: flags.int("max-request-bytes"),
            max_recv_bytes: flags.int("max-recv-bytes"),
            secure,
            credentials: credentials(flags)?,
        })
    }

    /// Returns the same settings for a single endpoint.
    pub(crate) fn at(&self, endpoint: &str) -> Spec {
        Spec { endpoints: vec![endpoint.to_owned()], ..self.clone() }
    }

    pub(crate) fn config(&self) -> Result<Config, Failure> {
        let size = |value: i64, default: usize| match usize::try_from(value) {
            Ok(value) if value > 0 => value,
            _ => default,
        };
        if self.max_recv_bytes > 0 && self.max_request_bytes > self.max_recv_bytes {
            let text = format!(
                "gRPC message recv limit ({} bytes) must be greater than send limit ({} bytes)",
                self.max_recv_bytes, self.max_request_bytes
            );
            return Err(Failure::new(Code::BadConnection, text));
        }
        let endpoints = self.endpoints.iter().map(|text| Endpoint::parse(text)).collect();
        let mut config = Config::new(endpoints);
        config.dial_timeout = Some(self.dial_timeout);
        config.keepalive_time = Some(self.keepalive_time).filter(|time| !time.is_zero());
        config.keepalive_timeout = self.keepalive_timeout;
        config.max_request_bytes = size(self.max_request_bytes, DEFAULT_MAX_REQUEST_BYTES);
        config.max_recv_bytes = size(self.max_recv_bytes, DEFAULT_MAX_RECV_BYTES);
        config.credentials = self.credentials.clone();
        config.tls = self.secure.connector()?;
        Ok(config)
    }
}

/// Converts an error in loading the TLS files.
fn of_files(error: &tls::Error) -> Failure {
    let failure = Failure::bad_args(error);
    match error {
        tls::Error::KeyMismatch => failure.with_hint(inspect::hints::KEY_MISMATCH),
        _ => failure,
    }
}

impl Secure {
    fn from_flags(flags: &Flags) -> Result<Secure, Failure> {
        let file = |name: &str| match flags.text(name) {
            "" if flags.changed(name) => {
                Err(Failure::bad_args(format!("empty string is passed to --{name} option")))
            }
            path => Ok(path.to_owned()),
        };
        // The discovery domain is also the name to verify, unless discovery is insecure.
        let server_name = match flags.bool("insecure-discovery") {
            true => String::new(),
            false => flags.text("discovery-srv").to_owned(),
        };
        Ok(Secure {
            cert: file("cert")?,
            key: file("key")?,
            cacert: file("cacert")?,
            server_name,
            insecure_transport: flags.bool("insecure-transport"),
            skip_verify: flags.bool("insecure-skip-tls-verify"),
            loaded: Arc::default(),
        })
    }

    /// Returns the TLS connector for gRPC, or `None` if no flag asks for TLS.
    fn connector(&self) -> Result<Option<tls::Connector>, Failure> {
        if let Some(loaded) = self.loaded.get() {
            return Ok(loaded.clone());
        }

        let options = self.client_options().map_err(Failure::bad_args)?;
        let has_settings =
            [&self.cert, &self.cacert, &self.server_name].iter().any(|it| !it.is_empty());
        let wants_tls = has_settings || !self.insecure_transport || self.skip_verify;
        let loaded = wants_tls.then(|| connector(options)).transpose();
        let loaded = loaded.map_err(|error| self.unusable(&error))?;
        Ok(self.loaded.get_or_init(|| loaded).clone())
    }

    /// Converts an error in loading the files, and names the flag of one that cannot be opened.
    fn unusable(&self, error: &tls::Error) -> Failure {
        for (flag, path) in [("cacert", &self.cacert), ("cert", &self.cert), ("key", &self.key)] {
            if matches!(error, tls::Error::Open { path: file, .. } if file.as_os_str() == &**path) {
                hint::print(format_args!(
                    "the file in --{flag} cannot be opened; correct its path, or run the command \
                     as a user who may read it"
                ));
            }
        }
        of_files(error)
    }

    /// Returns the TLS connector for HTTP/1.
    pub(crate) fn http_connector(&self) -> Result<tls::Connector, Failure> {
        let options = self.client_options().map_err(Failure::bad_args)?;
        tls::Connector::new(options).map_err(|error| of_files(&error))
    }

    pub(crate) fn client_options(&self) -> Result<tls::ClientOptions, String> {
        let Secure { cert, key, .. } = self;
        if cert.is_empty() != key.is_empty() {
            return Err(format!(
                "KeyFile and CertFile must both be present[key: {key}, cert: {cert}]"
            ));
        }
        let file = |path: &str| (!path.is_empty()).then(|| path.into());
        Ok(tls::ClientOptions {
            trusted_ca_file: file(&self.cacert),
            key_pair: file(cert).zip(file(key)),
            server_name: Some(self.server_name.clone()).filter(|name| !name.is_empty()),
            insecure_skip_verify: self.skip_verify,
            ..tls::ClientOptions::default()
        })
    }
}

/// Returns the endpoints from SRV records if `--discovery-srv` yields any, and otherwise
/// `--endpoints`.
fn endpoints(flags: &Flags) -> Result<Vec<String>, Failure> {
    let domain = flags.text("discovery-srv");
    if !domain.is_empty() {
        let name = flags.text("discovery-srv-name");
        let insecure = flags.bool("insecure-discovery");
        let found = discovery::endpoints_for_tools(domain, name, insecure);
        let found = found.map_err(Failure::error)?;
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Ok(given_endpoints(flags))
}

/// Returns `--endpoints`. Spaces and a trailing comma are ignored, because scripts that join a list
/// leave them.
fn given_endpoints(flags: &Flags) -> Vec<String> {
    let items = flags.list("endpoints").iter().map(|item| item.trim().to_owned());
    items.filter(|item| !item.is_empty()).collect()
}

fn credentials(flags: &Flags) -> Result<Option<Credentials>, Failure> {
    let token = flags.text("auth-jwt-token");
    if !token.is_empty() {
        return Ok(Some(Credentials::Token(token.to_owned())));
    }
    password(flags.text("user"), flags.text("password"), "Password: ")
}

/// Builds credentials from a user flag and a password flag, and prompts if neither has the
/// password.
pub(crate) fn password(
    user: &str,
    password: &str,
    question: &str,
) -> Result<Option<Credentials>, Failure> {
    if user.is_empty() {
        return Ok(None);
    }
    let (name, password) = match password {
        "" => prompt::name_and_password(question, user).map_err(Failure::error)?,
        password => (user.to_owned(), password.to_owned()),
    };
    Ok(Some(Credentials::Password { name, password }))
}

/// Sets flags from the environment. It is an error to set both a flag and its variable, except
/// with [`FLAGS_OVERRIDE`]. An unknown variable only logs a warning, as does an invalid value on a
/// terminal.
pub(crate) fn apply_environment(flags: &mut Flags, watch: bool) -> Result<(), Failure> {
    let mut used = Vec::new();
    let mut shadowed = Vec::new();
    for (flag, set) in flags.inherited() {
        let variable = variable(flag.name);
        let value = std::env::var_os(&variable).unwrap_or_default();
        if set && flags_override() {
            used.push(variable);
        } else if set {
            shadowed.push(variable);
        } else if !value.is_empty() {
            let value = value.to_string_lossy();
            go_flags::secret::check(&variable, &value).map_err(Failure::bad_args)?;
            // Environment files often leave quotes or a carriage return around a value.
            let value = cleaned(flag.name, &value);
            let taken = flags.set(flag, value).or_else(|why| match config::meant::bare(value) {
                bare if bare == value => Err(why),
                bare => flags.set(flag, bare),
            });
            if let Err(why) = taken
                && hint::is_on_terminal()
            {
                Notice::new(Severity::Warn, "ignoring environment variable with an invalid value")
                    .text("environment-variable", &variable)
                    .text("error", why)
                    .print_json();
            }
            used.push(variable);
        }
    }
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy();
        let watched = watch && WATCH_VARIABLES.contains(&name.as_ref()) && !value.is_empty();
        let is_own = [source::URL_VARIABLE, source::KEY_VARIABLE].contains(&name.as_ref());
        if watched || is_own || used.iter().any(|used| *used == name) {
            continue;
        }
        if shadowed.iter().any(|shadowed| *shadowed == name) {
            hint::print(format_args!("{name} is set, and {}", inspect::hints::SHADOWED));
            let text = "conflicting environment variable is shadowed by corresponding \
                        command-line flag (either unset environment variable or disable flag))";
            Notice::new(Severity::Fatal, text).text("environment-variable", name).print_json();
            return Err(Failure::silent(1));
        }
        // Runbooks often set `ETCDCTL_API=3`. With the value 2 this code does not run.
        let value = value.to_string_lossy();
        let names_this_api = name == "ETCDCTL_API" && config::meant::bare(&value) == "3";
        if name.starts_with(PREFIX) && !names_this_api {
            let meant = meant(&name[PREFIX.len()..]).map(variable);
            // The value is omitted because it may be a password.
            let mut notice = Notice::new(Severity::Warn, "unrecognized environment variable")
                .text("environment-variable", name);
            if let Some(meant) = meant {
                notice = notice.text("did-you-mean", meant);
            }
            notice.print_json();
        }
    }
    Ok(())
}

fn flags_override() -> bool {
    std::env::var_os(FLAGS_OVERRIDE).is_some_and(|value| value == "1")
}

/// Returns whether a global flag of this name would be refused because its variable is set.
pub(crate) fn is_bound_to_variable(name: &str) -> bool {
    let is_global = FLAGS.iter().any(|flag| flag.name == name);
    is_global && std::env::var_os(variable(name)).is_some() && !flags_override()
}

/// Strips spaces and quotes from the variable of a flag that accepts any text, but cannot work with
/// them. Credentials are left alone, because they may contain both.
fn cleaned<'a>(flag: &str, value: &'a str) -> &'a str {
    let cleaned = match flag {
        "cacert" | "cert" | "key" => config::meant::path(value),
        "endpoints" | "write-out" => config::meant::bare(value),
        _ => value,
    };
    if cleaned.is_empty() { value } else { cleaned }
}

/// Returns the flag that an unknown variable was probably meant for. Many shell profiles still set
/// those of `ETCDCTL_API=2`. Their values are not used, because they may refer to another cluster.
fn meant(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase().replace('_', "-");
    let other = FLAGS.iter().find(|flag| flag.others.contains(&name.as_str()));
    other.map(|flag| flag.name)
}

/// Returns the name of a flag's environment variable.
pub(crate) fn variable(flag: &str) -> String {
    format!("{PREFIX}{}", flag.to_uppercase().replace('-', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_of_the_older_api_lead_to_their_flags() {
        let cases = [
            ("ENDPOINT", Some("endpoints")),
            ("PEERS", Some("endpoints")),
            ("CA_FILE", Some("cacert")),
            ("CERT_FILE", Some("cert")),
            ("KEY_FILE", Some("key")),
            ("USERNAME", Some("user")),
            ("FOO", None),
        ];
        for (name, flag) in cases {
            assert_eq!(meant(name), flag, "{name}");
        }
    }
}
