//! Replaces `--initial-cluster` by the members that discovery finds.

use anyhow::{Context, Result};
use vfs::os::OsFs;
use wal::Wal;

use crate::settings::Settings;

/// Runs discovery if the flags ask for it. A member that has a WAL already knows its cluster.
pub(crate) async fn discover(settings: &mut Settings) -> Result<()> {
    if Wal::exists(&OsFs, &settings.wal_dir).context("failed to look for the WAL")? {
        return Ok(());
    }
    let found = crate::discovery::discover(&settings.config, &settings.peer_urls).await?;
    let Some(found) = found else { return Ok(()) };
    settings.config.set("initial-cluster", &found.cluster).map_err(anyhow::Error::msg)?;
    if let Some(token) = found.token {
        settings.config.set("initial-cluster-token", &token).map_err(anyhow::Error::msg)?;
    }
    settings.peer_server_name = found.server_name.or(settings.peer_server_name.take());
    Ok(())
}
