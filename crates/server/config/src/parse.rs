//! Builds a [`Config`] from the command line, the environment and the configuration file, or
//! decides that the program must exit.
//!
//! [`parse`] writes nothing, and returns its log lines as notices. [`start`] wraps it for a real
//! process.

use std::{collections::BTreeSet, ffi::OsString, time::Instant};

use go_text::{duration::GoDuration, error, quote::quote};
use logging::{Concern, Logger, Notice, PATIENCE, Severity};

use crate::{
    argv::{self, Argv, ArgvError},
    env::{self, Env},
    file,
    flags::{self, Flag, Group, Kind, Status},
    help, meant,
    settings::{Config, LogConfig},
    validate::{self, ADVERTISE_MISSING},
};

mod secrets;

/// A configuration that passed every check.
#[derive(Clone, Debug, PartialEq)]
pub struct Parsed {
    pub config: Config,
    pub notices: Vec<Notice>,
}

/// The program must exit, after printing help or because of an error.
#[derive(Clone, Debug, PartialEq)]
pub struct Exit {
    pub code: i32,
    pub stdout: String,
    /// Written after the notices.
    pub stderr: String,
    pub notices: Vec<Notice>,
    /// The logger for notices that are not early, or `None` if its settings were not validated.
    pub log: Option<Box<LogConfig>>,
}

impl Exit {
    fn bare(code: i32, stdout: String, stderr: String) -> Exit {
        Exit { code, stdout, stderr, notices: Vec::new(), log: None }
    }

    /// Writes the notices and the output, and returns the exit status.
    pub fn report(self) -> i32 {
        use std::io::Write as _;
        let early = Logger::stderr();
        let late = self.log.as_ref().and_then(|log| Logger::open(log).ok());
        let late = late.unwrap_or_else(|| early.clone());
        for notice in &self.notices {
            if notice.early { &early } else { &late }.write(notice);
        }
        late.wait_written(Instant::now() + PATIENCE);
        logging::last_words(&self.stderr);
        // The process is about to exit, so a failure cannot be reported.
        let _lost = std::io::stdout().write_all(self.stdout.as_bytes());
        self.code
    }
}

/// A failure after the command line has been parsed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum FlagError {
    /// An error that is logged as "failed to verify flags".
    Invalid(String),
    /// No client URL is advertised, which etcd logs twice.
    AdvertiseMissing,
    /// An exit status, with an optional message for stderr.
    Exit(i32, String),
}

/// Parses `args` (starting with the program's name), `env` and the file that they name.
/// `default_host` detects this machine's address, and is called only if the configuration is valid.
pub fn parse(
    args: impl IntoIterator<Item = OsString>,
    env: impl IntoIterator<Item = (OsString, OsString)>,
    default_host: impl FnOnce() -> Result<String, String>,
) -> Result<Parsed, Exit> {
    let args = utf8(args)?;
    let lossy = |text: OsString| text.to_string_lossy().into_owned();
    let env = Env(env.into_iter().map(|(key, value)| (lossy(key), lossy(value))).collect());
    secrets::check_arguments(&args)
        .and_then(|()| secrets::check_environment(&env))
        .map_err(|why| Exit::bare(2, String::new(), why + "\n"))?;

    let mut config = Config::default();
    let argv =
        argv::parse(args.get(1..).unwrap_or_default(), &mut config).map_err(
            |error| match error {
                ArgvError::Help => {
                    Exit::bare(0, help::flags_help() + "\n", help::USAGE.to_string())
                }
                ArgvError::Invalid(text) => {
                    Exit::bare(2, String::new(), format!("{text}\n{}", help::USAGE))
                }
            },
        )?;
    if argv.words.is_empty() && config.print_version {
        return Err(Exit::bare(0, help::version(), String::new()));
    }

    let notices = argv.notices.clone();
    let mut run = Run { config, notices, ..Run::default() };
    let result = run.fill(&argv, &env);
    run.announce(&args);
    match result {
        Ok(()) => {
            run.apply_defaults(default_host());
            Ok(Parsed { config: run.config, notices: run.notices })
        }
        Err(failure) => Err(run.exit(failure)),
    }
}

/// Parses `args` (starting with the program's name) and the process's environment, and installs the
/// logger. On `Err`, the problem has been reported and the process should exit with that status.
pub fn start(args: Vec<OsString>) -> Result<(Parsed, Logger), i32> {
    let parsed = parse(args.clone(), std::env::vars_os(), crate::host::default_host)
        .map_err(Exit::report)?;
    let config = parsed.config;
    let mut notices = parsed.notices;
    let logger = match Logger::open(&config.log) {
        Ok(logger) => logger,
        Err(error) => return Err(log_open_failure(&args, error).report()),
    };
    let early = Logger::stderr();
    notices.extend(logging::unknown_zone());
    for notice in &notices {
        if notice.early { &early } else { &logger }.write(notice);
    }
    logger.install();
    Ok((Parsed { config, notices }, logger))
}

/// Returns the exit that etcd makes if a log output cannot be opened.
fn log_open_failure(args: &[OsString], error: String) -> Exit {
    let args: Vec<String> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let mut run = Run::default();
    run.announce(&args);
    run.exit(FlagError::Invalid(error))
}

fn utf8(args: impl IntoIterator<Item = OsString>) -> Result<Vec<String>, Exit> {
    let args = args.into_iter().map(|arg| {
        arg.into_string().map_err(|arg| {
            let shown = argv::redacted(&[arg.to_string_lossy().into_owned()]).concat();
            let text = format!("argument is not valid UTF-8: {}\n{}", quote(&shown), help::USAGE);
            Exit::bare(2, String::new(), text)
        })
    });
    args.collect()
}

/// The state while the configuration is being built.
#[derive(Default)]
struct Run {
    config: Config,
    notices: Vec<Notice>,
    /// The log settings, once they have been validated.
    log: Option<LogConfig>,
    /// Whether etcd would be using those settings at this point.
    log_ready: bool,
}

impl Run {
    fn fill(&mut self, argv: &Argv, env: &Env) -> Result<(), FlagError> {
        if let Some(word) = argv.words.first() {
            return Err(FlagError::Invalid(argv::not_a_flag(word)));
        }
        let path = match self.config.config_file.as_str() {
            "" => self.file_of_env(env),
            path => path.to_string(),
        };
        if path.is_empty() {
            return self.fill_from_flags(argv, env);
        }
        let of_flags = std::mem::take(&mut self.config);
        self.fill_from_file(path)?;
        self.warn_of_replaced(of_flags, argv, env);
        Ok(())
    }

    /// Warns about the flags and variables that the configuration file replaced with other values.
    fn warn_of_replaced(&mut self, mut of_flags: Config, argv: &Argv, env: &Env) {
        let mut variables = Vec::new();
        let is_setting = |flag: &&Flag| !matches!(flag.group, Group::Invocation | Group::Older);
        for flag in flags::all().filter(is_setting) {
            let in_effect = flag.shown(&mut self.config);
            let given = flag.shown(&mut of_flags);
            if argv.given.contains(flag.name) && given != in_effect {
                let is_missed = flag.is_missed(&self.config, &given);
                let concern = if is_missed { Concern::Mistake } else { Concern::Ignored };
                let text = "ignoring a flag because a configuration file is used";
                self.notices.push(Notice::warning(concern, text).text("flag", flag.name));
            }

            let variable = env::variable(flag.name);
            let value = env.get(&variable);
            if !meant::path(value).is_empty()
                && flag.take(&mut of_flags, value).is_ok()
                && flag.shown(&mut of_flags) != in_effect
            {
                variables.push(variable);
            }
        }

        // Images and systemd units set variables whether or not there is a file.
        if !variables.is_empty() {
            let text = "ignoring environment variables because a configuration file is used";
            let notice = Notice::warning(Concern::Ignored, text);
            self.notices.push(notice.texts("environment-variables", variables));
        }
    }

    /// Returns the normalized value of `ETCD_CONFIG_FILE`.
    fn file_of_env(&mut self, env: &Env) -> String {
        let variable = env::variable("config-file");
        let written = env.get(&variable);
        let flag = flags::find("config-file").expect("a flag of the table");
        if let Ok(Some(meant)) = flag.take(&mut self.config, written) {
            let notice = meant::notice("variable-name", &variable, written, &meant);
            self.notices.push(notice.early());
        }
        std::mem::take(&mut self.config.config_file)
    }

    fn fill_from_flags(&mut self, argv: &Argv, env: &Env) -> Result<(), FlagError> {
        let from_env = env::apply(env, argv, &mut self.config, &mut self.notices)?;
        let given: BTreeSet<&str> = argv.given.union(&from_env).copied().collect();
        if let Some(flag) = argv.cut_tls_file.filter(|flag| self.etcd_opens(flag)) {
            return Err(FlagError::Invalid(go_flags::lost::cut_after(flag)));
        }

        self.raise_raft_timeouts();
        let config = &mut self.config;
        if given.contains("listen-client-urls") && !given.contains("advertise-client-urls") {
            config.advertise_client_urls.clear();
        }
        let discovery = &config.discovery;
        let discovered = !discovery.srv.is_empty()
            || !discovery.srv_name.is_empty()
            || !discovery.endpoints.is_empty();
        if discovered && !given.contains("initial-cluster") {
            config.initial_cluster.clear();
        }
        if config.discovery_fallback == "proxy" {
            let text = "v2 proxy is deprecated, and --discovery-fallback can't be configured as \
                        \"proxy\"";
            return Err(FlagError::Invalid(text.to_string()));
        }
        let checked = self.check();
        self.warn_of(&given);
        checked
    }

    /// Returns whether etcd opens the file of this TLS flag when it starts.
    fn etcd_opens(&self, flag: &str) -> bool {
        let [has_client_pair, has_peer_pair] = [&self.config.client_tls, &self.config.peer_tls]
            .map(|tls| !tls.cert_file.is_empty() || !tls.key_file.is_empty());
        match flag {
            "client-crl-file" | "peer-crl-file" => false,
            "peer-trusted-ca-file" => has_peer_pair || !self.config.peer_tls.auto_tls,
            _ if flag.starts_with("peer-") => has_peer_pair,
            _ => has_client_pair && self.serves_tls(),
        }
    }

    /// Returns whether a listener uses the certificate for clients.
    fn serves_tls(&self) -> bool {
        let Config { listen_client_urls, listen_client_http_urls, listen_metrics_urls, .. } =
            &self.config;
        let lists = [listen_client_urls, listen_client_http_urls, listen_metrics_urls];
        let is_secure = |urls: String| urls.contains("https://") || urls.contains("unixs:");
        lists.into_iter().any(|list| is_secure(list.joined()))
    }

    fn fill_from_file(&mut self, path: String) -> Result<(), FlagError> {
        let bytes = std::fs::read(&path).map_err(|error| {
            FlagError::Invalid(format!("open {path}: {}", error::system(&error)))
        })?;
        secrets::check_file(&bytes).map_err(FlagError::Invalid)?;
        let keys = file::read(&bytes, &mut self.config, &mut self.notices)?;
        let checked = self.check();
        if checked.is_err() {
            // After an error, etcd discards the file's settings, including its logger.
            self.log_ready = false;
            return checked;
        }
        let text = "loaded server configuration, other configuration command line flags and \
                    environment variables will be ignored if provided";
        self.notices.push(Notice::new(Severity::Info, text).text("path", path));
        self.warn_of(&keys.iter().map(String::as_str).collect());
        Ok(())
    }

    fn check(&mut self) -> Result<(), FlagError> {
        if self.config.log.outputs.is_empty() {
            self.config.log.outputs = LogConfig::default().outputs;
        }
        validate::check_log(&self.config.log)?;
        self.log = Some(self.config.log.clone());
        self.log_ready = true;
        validate::check(&self.config, &mut self.notices)?;
        if self.config.warning_unary_request_duration.is_zero() {
            self.config.warning_unary_request_duration = GoDuration::from_millis(300);
        }
        Ok(())
    }

    fn raise_raft_timeouts(&mut self) {
        let least = GoDuration::from_secs(5);
        let timeouts = [
            ("raft-read-timeout", &mut self.config.raft_read_timeout),
            ("raft-write-timeout", &mut self.config.raft_write_timeout),
        ];
        for (name, timeout) in timeouts.into_iter().filter(|(_, timeout)| **timeout < least) {
            *timeout = least;
            let text = format!("{name} increased to minimum value: {least}");
            self.notices.push(Notice::new(Severity::Info, text).early());
        }
    }

    /// Warns about deprecated flags and older names.
    fn warn_of(&mut self, given: &BTreeSet<&str>) {
        let deprecated = [
            (
                "max-snapshots",
                Concern::Advice,
                "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
            ),
            (
                "v2-deprecation",
                Concern::Ignored,
                "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default \
                 value is enforced, ignoring user input.",
            ),
        ];
        for (_, concern, text) in deprecated.iter().filter(|(flag, ..)| given.contains(flag)) {
            self.notices.push(Notice::warning(*concern, *text));
        }

        for flag in flags::all().filter(|flag| given.contains(flag.name)) {
            let modern = match flag.kind {
                _ if flag.status == Status::Alias => continue,
                Kind::OlderName(name) => format!("--{name}"),
                Kind::OlderGate(gate) => format!("--feature-gates={gate}=true|false"),
                _ => continue,
            };
            let text = "flag is deprecated and etcd 3.7 rejects it; switch to its replacement";
            let notice = Notice::warning(Concern::Advice, text);
            self.notices.push(notice.text("flag", flag.name).text("use", modern));
        }
    }

    fn announce(&mut self, args: &[String]) {
        let mut notice =
            Notice::new(Severity::Info, "Running: ").texts("args", argv::redacted(args));
        notice.early = !self.log_ready;
        self.notices.push(notice);
    }

    /// Applies the defaults that etcd sets after validation: the advertised host, the data
    /// directory, and snapshot counts that are zero.
    fn apply_defaults(&mut self, host: Result<String, String>) {
        let used = self.config.adopt_default_host(host.as_deref().ok());
        match host {
            Ok(host) if used => {
                let notice = Notice::new(Severity::Info, "detected default host for advertise");
                self.notices.push(notice.text("host", host));
            }
            Ok(_) => {}
            Err(error) => {
                let notice = Notice::new(Severity::Info, "failed to detect default host");
                self.notices.push(notice.text("error", error));
            }
        }

        if self.config.data_dir.is_empty() {
            self.config.data_dir = format!("{}.etcd", self.config.name);
            let notice = Notice::warning(Concern::Advice, "'data-dir' was empty; using default");
            self.notices.push(notice.text("data-dir", self.config.data_dir.as_str()));
        }

        let defaults = Config::default();
        if self.config.snapshot_count == 0 {
            self.config.snapshot_count = defaults.snapshot_count;
            let notice = Notice::new(Severity::Info, "updating snapshot-count to default");
            self.notices.push(notice.plain("updated-snapshot-count", defaults.snapshot_count));
        }
        if self.config.snapshot_catchup_entries == 0 {
            let entries = defaults.snapshot_catchup_entries;
            self.config.snapshot_catchup_entries = entries;
            let text = "updating snapshot catch-up entries to default";
            let notice = Notice::new(Severity::Info, text);
            self.notices.push(notice.plain("updated-snapshot-catchup-entries", entries));
        }
    }

    fn exit(mut self, failure: FlagError) -> Exit {
        let (code, stderr) = match failure {
            FlagError::Exit(code, stderr) => {
                // In these cases, etcd exits before it logs "Running: ".
                self.notices.pop();
                (code, stderr)
            }
            FlagError::Invalid(error) => {
                self.fail("failed to verify flags", &error);
                (1, String::new())
            }
            FlagError::AdvertiseMissing => {
                self.fail("failed to verify flags", ADVERTISE_MISSING);
                self.fail("advertise client URLs are not set", ADVERTISE_MISSING);
                (1, String::new())
            }
        };
        Exit {
            code,
            stdout: String::new(),
            stderr,
            notices: self.notices,
            log: self.log.map(Box::new),
        }
    }

    fn fail(&mut self, text: &str, error: &str) {
        let mut notice = Notice::warning(Concern::Mistake, text).text("error", error);
        notice.early = !self.log_ready;
        self.notices.push(notice);
    }
}

#[cfg(test)]
mod concern_tests;
#[cfg(test)]
mod tests;
