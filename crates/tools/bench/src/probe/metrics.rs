//! Reads the few metrics that a report needs from a server's `/metrics`.

use anyhow::{Context as _, Result, ensure};
use std::time::Duration;
use tokio::{net::TcpStream, time::timeout};

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_MAX_BYTES: usize = 16 * 1024 * 1024;

/// Counters of the server's disk activity.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct DiskMetrics {
    pub(crate) wal_syncs: f64,
    pub(crate) wal_sync_seconds: f64,
    pub(crate) backend_commits: f64,
    /// Completed compactions, if the server reports them.
    pub(crate) compactions: Option<f64>,
    /// Raft snapshots that were saved to disk, if the server reports them.
    pub(crate) raft_snapshots: Option<f64>,
}

impl DiskMetrics {
    /// Returns the increase since an earlier reading.
    pub(crate) fn since(self, earlier: Self) -> Self {
        let increase = |now: Option<f64>, then: Option<f64>| Some(now? - then?);
        Self {
            wal_syncs: self.wal_syncs - earlier.wal_syncs,
            wal_sync_seconds: self.wal_sync_seconds - earlier.wal_sync_seconds,
            backend_commits: self.backend_commits - earlier.backend_commits,
            compactions: increase(self.compactions, earlier.compactions),
            raft_snapshots: increase(self.raft_snapshots, earlier.raft_snapshots),
        }
    }
}

/// Reads the metrics of the server at `authority`.
pub(crate) async fn scrape(authority: &str) -> Result<DiskMetrics> {
    let response = timeout(SCRAPE_TIMEOUT, get(authority, "/metrics"))
        .await
        .context("the request for /metrics timed out")??;
    disk_metrics(&response).context("failed to read the WAL metrics")
}

/// Returns the body of the response, or an error if its status is not 200.
async fn get(authority: &str, path: &str) -> Result<String> {
    let stream = TcpStream::connect(authority).await.context("failed to connect for /metrics")?;
    let mut connection = http_stack::base::Connection::over(Box::new(stream)).await?;
    let request = http::Request::get(path).header(http::header::HOST, authority);
    let response = connection.send(request.body(http_stack::base::empty())?).await?;
    ensure!(response.status() == 200, "HTTP status {}", response.status());
    let body = connection.collect(response.into_body(), RESPONSE_MAX_BYTES).await?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

fn disk_metrics(text: &str) -> Option<DiskMetrics> {
    Some(DiskMetrics {
        wal_syncs: sample(text, "etcd_disk_wal_fsync_duration_seconds_count")?,
        wal_sync_seconds: sample(text, "etcd_disk_wal_fsync_duration_seconds_sum")?,
        backend_commits: sample(text, "etcd_disk_backend_commit_duration_seconds_count")?,
        compactions: sample(
            text,
            "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count",
        ),
        raft_snapshots: sample(text, "etcd_snap_fsync_duration_seconds_count"),
    })
}

/// Returns the value of the series `name` that has no labels.
fn sample(text: &str, name: &str) -> Option<f64> {
    text.lines().find_map(|line| {
        let value = line.strip_prefix(name)?.strip_prefix(' ')?;
        value.split_ascii_whitespace().next()?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
# TYPE etcd_disk_wal_fsync_duration_seconds histogram
etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.001\"} 3
etcd_disk_wal_fsync_duration_seconds_sum 0.0125
etcd_disk_wal_fsync_duration_seconds_count 12
etcd_disk_wal_fsync_duration_seconds_count_other 9
etcd_disk_backend_commit_duration_seconds_count 1.2e+06
etcd_snap_fsync_duration_seconds_count 3
";

    #[test]
    fn reads_samples() {
        let wanted = DiskMetrics {
            wal_syncs: 12.0,
            wal_sync_seconds: 0.0125,
            backend_commits: 1.2e6,
            compactions: None,
            raft_snapshots: Some(3.0),
        };
        assert_eq!(disk_metrics(TEXT), Some(wanted));
        assert_eq!(disk_metrics(""), None);
        let earlier = DiskMetrics {
            wal_syncs: 2.0,
            wal_sync_seconds: 0.0025,
            raft_snapshots: Some(1.0),
            ..wanted
        };
        assert_eq!(wanted.since(earlier).raft_snapshots, Some(2.0));
        assert_eq!(wanted.since(earlier).wal_syncs, 10.0);
    }
}
