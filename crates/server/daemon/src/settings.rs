//! Turns the configuration into the server's settings.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use config::Config;
use datadir::DataDir;
use http_stack::Versions;
use member_runtime::{backup::Keep, limits::Limits};

use crate::{root_password::RootPassword, tls_setup::Security};

pub(crate) struct Settings {
    pub(crate) data_dir: PathBuf,
    /// `--wal-dir`, or `member/wal` in the data dir.
    pub(crate) wal_dir: PathBuf,
    /// `--initial-advertise-peer-urls`.
    pub(crate) peer_urls: Vec<String>,
    /// The name that peer certificates must have, if `--discovery-srv` found the peers and no
    /// trusted CA is configured.
    pub(crate) peer_server_name: Option<String>,
    /// `--advertise-client-urls`.
    pub(crate) client_urls: Vec<String>,
    pub(crate) learners_max: usize,
    /// The interval at which the cluster version and the storage version are checked.
    pub(crate) version_check: Duration,
    /// `--auto-compaction-retention` and `--auto-compaction-mode`.
    pub(crate) retention: config::Retention,
    /// HTTP/2 settings of client connections.
    pub(crate) http: http_stack::Settings,
    pub(crate) limits: Limits,
    /// How long a stream between members may stall (`--raft-read-timeout` and
    /// `--raft-write-timeout`, whichever is longer).
    pub(crate) peer_stalled: Duration,
    pub(crate) security: Security,
    pub(crate) root_password: Option<RootPassword>,
    pub(crate) backup: Option<member_runtime::backup::Options>,
    /// The file system of the WAL. Tests and embedding programs can replace it.
    pub(crate) fs: Arc<dyn vfs::Fs>,
    pub(crate) config: Config,
}

impl Settings {
    /// Derives the settings from a validated configuration.
    pub(crate) fn new(config: &Config) -> anyhow::Result<Settings> {
        let data_dir = PathBuf::from(config.data_dir());
        let wal_dir = match config.wal_dir().as_str() {
            "" => data_dir.join("member/wal"),
            dir => PathBuf::from(dir),
        };
        let backup = backup(config, &wal_dir);

        Ok(Settings {
            data_dir,
            wal_dir,
            peer_urls: config.initial_advertise_peer_urls().texts(),
            peer_server_name: None,
            client_urls: config.advertise_client_urls().texts(),
            learners_max: usize::try_from(config.max_learners()).unwrap_or(0),
            backup,
            version_check: Duration::from_secs(4),
            retention: config.auto_compaction_retention().map_err(anyhow::Error::msg)?,
            http: http_settings(config),
            limits: Limits::new(config),
            peer_stalled: config.raft_read_timeout().max(config.raft_write_timeout()).to_std(),
            security: Security::open(config)?,
            root_password: RootPassword::read(config)?,
            fs: Arc::new(vfs::os::OsFs),
            config: config.clone(),
        })
    }

    pub(crate) fn dir(&self) -> DataDir {
        DataDir::new(&self.data_dir, Some(&self.wal_dir))
    }
}

fn backup(config: &Config, wal_dir: &Path) -> Option<member_runtime::backup::Options> {
    let key_file = config.backup_encryption_key();
    (!config.backup_url().is_empty()).then(|| member_runtime::backup::Options {
        url: config.backup_url().clone(),
        key_file: (!key_file.is_empty()).then(|| key_file.into()),
        upload_every: config.backup_upload_interval().to_std(),
        log_bytes_max: config.backup_log_limit(),
        verify_every: config.backup_verify_interval().to_std(),
        keep: Keep {
            moments_ms: config.backup_keep().to_std().as_millis() as u64,
            days: config.backup_keep_daily(),
        },
        wal_dir: wal_dir.to_owned(),
        peer_urls: config.given_peer_urls().unwrap_or_default(),
        max_learners: usize::try_from(config.max_learners()).unwrap_or(0),
        store_checkpoints: config.feature_gates().enabled("LeaseCheckpointPersist"),
    })
}

fn http_settings(config: &Config) -> http_stack::Settings {
    let interval = config.grpc_keepalive_interval();
    let timeout = config.grpc_keepalive_timeout();
    let on = !interval.is_zero() && !timeout.is_zero();
    let ping_min = match config.grpc_keepalive_min_time().to_std() {
        // Zero means unset, which selects gRPC's default.
        Duration::ZERO => Duration::from_secs(5 * 60),
        time => time,
    };
    http_stack::Settings {
        versions: Versions::All,
        concurrent_streams_max: config.max_concurrent_streams(),
        ping_interval: on.then(|| interval.to_std()),
        ping_timeout: timeout.to_std(),
        ping_min: Some(ping_min),
    }
}
