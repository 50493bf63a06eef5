//! The configuration of a transport, and the limits and timeouts of the peer protocol.

use std::{sync::Arc, time::Duration};

use api::ids::{ClusterId, MemberId};

use crate::{dial::Dial, version::Versions};

/// The capacity of the queue of one stream.
pub const STREAM_MESSAGES_MAX: usize = 4096;
/// The default of [`Config::stream_bytes_max`].
pub const STREAM_BYTES_MAX: usize = 128 * 1024 * 1024;
/// The sender writes a batch with at most this many bytes of entries itself. Larger ones are
/// encoded and encrypted by the tasks of their connections, in parallel.
pub const DIRECT_BYTES_MAX: usize = 64 * 1024;
/// The capacity of the queue of one peer's pipeline.
pub const PIPELINE_MESSAGES_MAX: usize = 64;
/// The number of connections of one peer's pipeline.
pub const PIPELINE_CONNECTIONS: usize = 4;
/// The maximum number of remotes: members that are known only from their requests. Any client of
/// the peer port can add one.
pub const REMOTES_MAX: usize = 64;
/// The maximum number of concurrent snapshots from senders that are not known members. Each known
/// member may send one in addition.
pub const UNKNOWN_SENDER_SNAPSHOTS_MAX: usize = 2;
/// The minimum rate of an incoming snapshot, in bytes per second.
pub const SNAPSHOT_RATE_MIN: u64 = 16 * 1024;

#[derive(Clone)]
pub struct Config {
    pub member: MemberId,
    /// Requests from other clusters are rejected.
    pub cluster: ClusterId,
    /// The versions that this member advertises.
    pub versions: Versions,
    /// The peer URLs of this member, sent with each request (`X-PeerURLs`).
    pub peer_urls: Vec<String>,
    pub dial: Arc<dyn Dial>,
    /// The runtime for connections and timers.
    pub runtime: tokio::runtime::Handle,
    /// The bytes of entries that may wait for one stream to one peer. etcd only counts messages, so
    /// a stalled peer can keep gigabytes in memory there.
    pub stream_bytes_max: usize,
    pub timing: Timing,
}

/// Timeouts and intervals. The defaults are etcd's. Connection timeouts are up to the [`Dial`].
#[derive(Clone, Debug)]
pub struct Timing {
    /// The minimum time between attempts to open a stream.
    pub redial: Duration,
    /// The interval at which a pending connection attempt is raced with a new one.
    pub fresh_dial: Duration,
    /// The timeout for a read or write that makes no progress.
    pub stalled: Duration,
    /// The interval between link heartbeats on an idle stream.
    pub link_heartbeat: Duration,
    /// The timeout for posting one message and reading the response.
    pub post: Duration,
    /// The timeout for a snapshot write that makes no progress. The peer may be waiting for its
    /// disk.
    pub snapshot_stalled: Duration,
    /// The timeout for the response after a snapshot has been sent. The peer syncs the file first.
    pub snapshot_response: Duration,
    /// The interval between probes.
    pub probe: Duration,
    /// The time between reports while probes fail, and before the first report.
    pub probe_report_unhealthy: Duration,
    /// The time between reports while probes succeed.
    pub probe_report_healthy: Duration,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing {
            redial: Duration::from_millis(100),
            fresh_dial: Duration::from_secs(1),
            stalled: Duration::from_secs(5),
            link_heartbeat: Duration::from_secs(5) / 3,
            post: Duration::from_secs(30),
            snapshot_stalled: Duration::from_secs(60),
            snapshot_response: Duration::from_secs(600),
            probe: Duration::from_secs(4),
            probe_report_unhealthy: Duration::from_secs(5),
            probe_report_healthy: Duration::from_secs(30),
        }
    }
}
