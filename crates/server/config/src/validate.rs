//! Validates a whole configuration, in etcd's order and with etcd's error texts.

use std::{net::IpAddr, time::Duration};

use api::release::Capability;
use go_text::{
    duration::GoDuration,
    quote::{quote, quote_list},
};
use logging::{Concern, JOURNAL, Notice, Severity};

use crate::{
    Url,
    parse::FlagError,
    settings::{Config, DEFAULT_NAME, LogConfig},
};

pub(crate) const ADVERTISE_MISSING: &str =
    "--advertise-client-urls is required when --listen-client-urls is set explicitly";

const ELECTION_MS_MAX: u64 = 50_000;
const SAMPLING_PER: i64 = 1_000_000;
/// The autopilot waits at least this long for a member: an election and a restart take seconds.
const AUTOPILOT_TIME_MIN: Duration = Duration::from_secs(5);

/// Checks everything except the log settings, which [`check_log`] checks first.
pub(crate) fn check(config: &Config, notices: &mut Vec<Notice>) -> Result<(), FlagError> {
    check_member(config, notices).map_err(FlagError::Invalid)?;
    if config.advertise_client_urls.is_empty() {
        return Err(FlagError::AdvertiseMissing);
    }
    check_features(config, notices).map_err(FlagError::Invalid)
}

/// Checks the flags that place a member in its cluster.
fn check_member(config: &Config, notices: &mut Vec<Notice>) -> Result<(), String> {
    check_urls(config, notices)?;
    check_cluster(config)?;
    check_times(config)?;
    crate::lists::check(config, notices)?;
    check_autopilot_time("--autopilot-dead-after", config.autopilot_dead_after.to_std())?;
    check_autopilot_time("--autopilot-start-within", config.autopilot_start_within.to_std())?;
    check_reversible_to(&config.reversible_to)?;
    if !(-1000..=1000).contains(&config.leader_priority) {
        let priority = config.leader_priority;
        return Err(format!("--leader-priority must be between -1000 and 1000, but is {priority}"));
    }
    Ok(())
}

fn check_features(config: &Config, notices: &mut Vec<Notice>) -> Result<(), String> {
    match config.auto_compaction_mode.as_str() {
        "revision" | "periodic" => {}
        "" => return Err("undefined auto-compaction-mode".to_string()),
        mode => return Err(format!("unknown auto-compaction-mode {}", quote(mode))),
    }
    check_retention(config, notices);
    check_tracing(config)?;
    check_gates(config, notices)?;

    if config.compact_hash_check_time.nanos() <= 0 {
        let time = config.compact_hash_check_time;
        return Err(format!("--compact-hash-check-time must be >0 (set to {time})"));
    }
    if config.auto_defrag_percent >= 100 {
        let percent = config.auto_defrag_percent;
        return Err(format!("--auto-defrag-percent must be below 100 (set to {percent})"));
    }
    for (name, time) in [
        ("auto-defrag-delay", config.auto_defrag_delay),
        ("disk-stall-timeout", config.disk_stall_timeout),
        ("backup-keep", config.backup_keep),
        ("backup-verify-interval", config.backup_verify_interval),
    ] {
        if time.nanos() < 0 {
            return Err(format!("--{name} must not be negative (set to {time})"));
        }
    }

    crate::isolation::check(config)?;
    check_backup(config, notices)?;
    if config.name == DEFAULT_NAME {
        let text = "it isn't recommended to use default name, please set a value for --name. \
                    Note that etcd might run into issue when multiple members have the same \
                    default name";
        notices.push(Notice::warning(Concern::Advice, text).text("name", DEFAULT_NAME));
    }
    check_tls_versions(config)
}

fn check_backup(config: &Config, notices: &mut Vec<Notice>) -> Result<(), String> {
    let interval = config.backup_upload_interval;
    if !(Duration::from_millis(100)..=Duration::from_secs(600)).contains(&interval.to_std()) {
        return Err(format!(
            "--backup-upload-interval must be between 100ms and 10m (set to {interval})"
        ));
    }
    let is_used = !config.backup_url.is_empty() || !config.restore_from.is_empty();
    if !is_used && !config.backup_encryption_key.is_empty() {
        let text = "--backup-encryption-key is set without --backup-url, so no backup is made";
        notices.push(Notice::warning(Concern::Mistake, text));
    }
    Ok(())
}

/// Rejects an autopilot timeout that is too short to be safe.
pub fn check_autopilot_time(name: &str, time: Duration) -> Result<(), String> {
    if time < AUTOPILOT_TIME_MIN {
        let least = GoDuration::from(AUTOPILOT_TIME_MIN);
        let time = GoDuration::from(time);
        return Err(format!("{name} must be at least {least} (set to {time})"));
    }
    Ok(())
}

/// Checks the log settings without opening the outputs.
pub(crate) fn check_log(log: &LogConfig) -> Result<(), FlagError> {
    let invalid = |text: String| Err(FlagError::Invalid(text));
    match log.logger.as_str() {
        "zap" => {}
        "capnslog" => return invalid("--logger=capnslog is removed in v3.5".to_string()),
        other => return invalid(format!("unknown logger option {}", quote(other))),
    }

    let several = log.outputs.len() > 1;
    if several && log.outputs.iter().any(|output| output == "default") {
        return invalid("multi logoutput for \"default\" is not supported yet".to_string());
    }
    if log.rotation {
        let streams = ["default", "stderr", "stdout"];
        let files = log.outputs.iter().filter(|o| !streams.contains(&o.as_str())).count();
        if files > 1 || (files == 0 && !several) {
            let text = "--log-outputs requires a single file path when --log-rotate-config-json is \
                        defined";
            return invalid(text.to_string());
        }
        logging::check_rotation(&log.rotation_json).map_err(FlagError::Invalid)?;
    }
    if several && log.outputs.iter().any(|output| output == JOURNAL) {
        let outputs = quote_list(&log.outputs);
        return invalid(format!(
            "running with systemd/journal but other '--log-outputs' values ({outputs}) are \
             configured with 'default'; override 'default' value with something else"
        ));
    }

    if Severity::parse(&log.level).is_none() {
        // etcd panics on an invalid level.
        let text = format!("panic: unrecognized level: {}\n", quote(&log.level));
        return Err(FlagError::Exit(2, text));
    }
    if !["", "json", "console"].contains(&log.format.as_str()) {
        let format = &log.format;
        return invalid(format!("unknown log format: {format}, supported values json, console"));
    }
    Ok(())
}

fn check_reversible_to(release: &str) -> Result<(), String> {
    if release.is_empty() || Capability::Rollback.versions().any(|it| it.short() == release) {
        return Ok(());
    }
    let supported = Capability::Rollback.list("or");
    Err(format!("--reversible-to must be {supported}, but is {}", quote(release)))
}

fn check_urls(config: &Config, notices: &mut Vec<Notice>) -> Result<(), String> {
    check_bind(&config.listen_peer_urls)?;
    check_bind(&config.listen_client_urls)?;
    check_bind(&config.listen_client_http_urls)?;
    if config.listen_client_http_urls.is_empty() {
        let text = "Running http and grpc server on single port. This is not recommended for \
                    production.";
        notices.push(Notice::warning(Concern::Advice, text));
    }
    check_bind(&config.listen_metrics_urls)?;
    check_console(config)?;
    check_hosts(&config.initial_advertise_peer_urls).map_err(|error| {
        let urls = config.initial_advertise_peer_urls.texts().join(",");
        let urls = quote(&urls);
        format!("--initial-advertise-peer-urls {urls} must be \"host:port\" ({error})")
    })?;
    check_hosts(&config.advertise_client_urls).map_err(|error| {
        let urls = config.advertise_client_urls.texts().join(",");
        let urls = quote(&urls);
        format!(
            "--advertise-client-urls {urls} must be in the format \"host:port\", \
             \"unix:/path/to/socket\" or \"unixs:/path/to/socket\" ({error})"
        )
    })
}

/// A listener needs an IP address or `localhost`.
fn check_bind(urls: &[Url]) -> Result<(), String> {
    for url in urls.iter().filter(|url| !url.is_unix()) {
        let host = url.hostname();
        if host != "localhost" && host.parse::<IpAddr>().is_err() {
            return Err(format!("expected IP in URL for binding ({url})"));
        }
    }
    Ok(())
}

fn check_console(config: &Config) -> Result<(), String> {
    check_bind(&config.listen_console_urls)?;
    for url in config.listen_console_urls.iter() {
        let host = url.hostname();
        let is_loopback =
            host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        if url.is_unix() || !url.is_tls() && !is_loopback {
            return Err(format!(
                "invalid --listen-console-urls {url}: expected an https URL, or an http URL with \
                 a loopback address such as http://127.0.0.1:2382"
            ));
        }
    }
    let is_name =
        |host: &str| host.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._".contains(&it));
    let is_valid = |host: &str| host.parse::<IpAddr>().is_ok() || !host.is_empty() && is_name(host);
    match config.console_allowed_hosts.iter().find(|host| !is_valid(host)) {
        Some(host) => Err(format!(
            "invalid --console-allowed-hosts {}: expected a host name or IP address, without \
             scheme, port or wildcard",
            quote(host)
        )),
        None => Ok(()),
    }
}

fn check_hosts(urls: &[Url]) -> Result<(), String> {
    match urls.iter().find(|url| !url.is_unix() && url.hostname().is_empty()) {
        Some(url) => Err(format!("unexpected empty host ({url})")),
        None => Ok(()),
    }
}

fn check_cluster(config: &Config) -> Result<(), String> {
    let state = config.initial_cluster_state.as_str();
    if state != "new" && state != "existing" {
        return Err(format!("unexpected clusterState {}", quote(state)));
    }

    let discovery = &config.discovery;
    let endpoints = !discovery.endpoints.is_empty();
    let sources = [!config.initial_cluster.is_empty(), !discovery.srv.is_empty(), endpoints];
    if sources.into_iter().filter(|given| *given).count() > 1 {
        return Err("multiple discovery or bootstrap flags are set. Choose one of \
                    \"initial-cluster\", \"discovery-endpoints\" or \"discovery-srv\""
            .to_string());
    }
    if discovery.token.is_empty() == endpoints {
        return Err("both --discovery-token and --discovery-endpoints must be set".to_string());
    }
    if discovery.endpoints.iter().any(|endpoint| endpoint.trim().is_empty()) {
        return Err("--discovery-endpoints must not contain empty endpoints".to_string());
    }

    if config.auto_membership {
        let members = config.verify_join().map_err(|error| {
            format!("--auto-membership needs every member in --initial-cluster: {error}")
        })?;
        let mut advertised = config.initial_advertise_peer_urls.texts();
        advertised.sort();
        if members.urls_of(&config.name) != Some(&advertised) {
            return Err("--auto-membership needs --initial-cluster to list this member with \
                        exactly its --initial-advertise-peer-urls"
                .to_string());
        }
    }
    Ok(())
}

fn check_times(config: &Config) -> Result<(), String> {
    let tick = config.heartbeat_interval_ms;
    let election = config.election_timeout_ms;
    if tick == 0 {
        return Err(format!("--heartbeat-interval must be >0 (set to {tick}ms)"));
    }
    if election == 0 {
        return Err(format!("--election-timeout must be >0 (set to {election}ms)"));
    }
    if tick.saturating_mul(5) > election {
        return Err(format!(
            "--election-timeout[{election}ms] should be at least as 5 times as \
             --heartbeat-interval[{tick}ms]"
        ));
    }
    if election > ELECTION_MS_MAX {
        return Err(format!(
            "--election-timeout[{election}ms] is too long, and should be set less than \
             {ELECTION_MS_MAX}ms"
        ));
    }
    Ok(())
}

/// Warns about a duration in revision mode. etcd uses its nanoseconds as the number of revisions,
/// so nothing is ever compacted. It is not an error, because existing members may run this way.
fn check_retention(config: &Config, notices: &mut Vec<Notice>) {
    let text = config.auto_compaction_retention_text.as_str();
    let is_time =
        text.parse::<i64>().is_err() && GoDuration::parse(text).is_ok_and(|time| !time.is_zero());
    if config.auto_compaction_mode == "revision" && is_time {
        let message = "--auto-compaction-retention is a duration, but revision mode expects a number \
                       of revisions, so nothing will be compacted; set a number such as 1000, or use \
                       --auto-compaction-mode=periodic";
        notices.push(
            Notice::warning(Concern::Mistake, message).text("auto-compaction-retention", text),
        );
    }

    // Such a number was probably meant as hours.
    let is_few = text.parse::<i64>().is_ok_and(|revisions| (1..=24).contains(&revisions));
    if config.auto_compaction_mode == "revision" && is_few {
        let message = "in revision mode, --auto-compaction-retention counts revisions and not hours, \
                       so watchers that fall behind by a few writes are canceled";
        notices.push(
            Notice::warning(Concern::Ignored, message).text("auto-compaction-retention", text),
        );
    }
}

fn check_tracing(config: &Config) -> Result<(), String> {
    let rate = config.tracing.sampling_rate;
    let why = match rate {
        _ if !config.tracing.enabled => return Ok(()),
        rate if rate < 0 => "tracing sampling rate must be positive".to_string(),
        rate if rate > SAMPLING_PER => {
            format!("tracing sampling rate must be less than {SAMPLING_PER}")
        }
        _ => return Ok(()),
    };
    // The misspelling is etcd's.
    Err(format!("distributed tracing configurition is not valid: ({why})"))
}

fn check_gates(config: &Config, notices: &mut Vec<Notice>) -> Result<(), String> {
    let checkpoint = config.feature_gates.enabled("LeaseCheckpoint");
    let persist = config.feature_gates.enabled("LeaseCheckpointPersist");
    if checkpoint && !persist {
        let text = "Detected that checkpointing is enabled without persistence. Consider enabling \
                    feature gate LeaseCheckpointPersist";
        notices.push(Notice::warning(Concern::Advice, text));
    }
    if persist && !checkpoint {
        return Err("enabling feature gate LeaseCheckpointPersist requires enabling feature gate \
                    LeaseCheckpoint"
            .to_string());
    }
    Ok(())
}

fn check_tls_versions(config: &Config) -> Result<(), String> {
    let number = |version: &str| match version {
        "" => Ok(0),
        "TLS1.2" => Ok(12),
        "TLS1.3" => Ok(13),
        other => {
            let other = quote(other);
            Err(format!("unexpected TLS version {other} (must be one of: TLS1.2, TLS1.3)"))
        }
    };
    let low = &config.tls_min_version;
    let high = &config.tls_max_version;
    let min = number(low)?;
    let max = number(high)?;
    if max != 0 && min > max {
        return Err(format!("min version ({low}) is greater than max version ({high})"));
    }
    if min == 13 && !config.cipher_suites.is_empty() {
        return Err("cipher suites cannot be configured when only TLS1.3 is enabled".to_string());
    }
    Ok(())
}
