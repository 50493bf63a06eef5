//! Flags for the member, its listeners and its backend.

use super::kind::Kind;
use super::row::{
    AS_IN_ETCD,
    Agreement::{Same, SameBy},
    Flag, Group, Status, rows,
};
use super::shared;

pub(super) const MEMBER: &[Flag] = rows! { Group::Member;
    "name", Kind::Text(|c| &mut c.name), AS_IN_ETCD,
    "Name of this member. It must be unique in the cluster and match the member's entry in \
     --initial-cluster.";
    "data-dir", Kind::Text(|c| &mut c.data_dir), AS_IN_ETCD,
    "Path of the data directory, which holds the backend, the snapshot files and, unless \
     --wal-dir is set, the write-ahead log (WAL).";
    "wal-dir", Kind::Text(|c| &mut c.wal_dir), AS_IN_ETCD,
    "Path of a separate directory for the WAL, for example on a dedicated disk. If empty, the \
     WAL is in member/wal in the data directory.";
    "snapshot-count", Kind::Uint("uint64", |c| &mut c.snapshot_count), AS_IN_ETCD,
    "Number of applied Raft entries after which the member takes a Raft snapshot, so that older \
     entries can be discarded.";
    "heartbeat-interval", Kind::Uint("uint", |c| &mut c.heartbeat_interval_ms), AS_IN_ETCD,
    "Time in milliseconds between the leader's heartbeats. Use the same value on all members.",
    Same;
    "election-timeout", Kind::Uint("uint", |c| &mut c.election_timeout_ms), AS_IN_ETCD,
    "Time in milliseconds that a follower waits without hearing from the leader before it starts \
     an election. It must be at least 5 times --heartbeat-interval and at most 50000.",
    Same;
    "initial-election-tick-advance", Kind::Bool(|c| &mut c.initial_election_tick_advance),
    AS_IN_ETCD,
    "Shorten the first election timeout after startup, so that a cluster without a leader elects \
     one sooner.";
    "listen-peer-urls", Kind::Urls(|c| &mut c.listen_peer_urls, ""), AS_IN_ETCD,
    "Comma-separated URLs to listen on for traffic from other members. The host must be an IP \
     address or localhost.";
    "listen-client-urls", Kind::Urls(|c| &mut c.listen_client_urls, ""), AS_IN_ETCD,
    "Comma-separated URLs to listen on for client traffic. They serve gRPC, and also HTTP unless \
     --listen-client-http-urls is set. The host must be an IP address or localhost.";
    "listen-client-http-urls", Kind::Urls(|c| &mut c.listen_client_http_urls, ""), AS_IN_ETCD,
    "Comma-separated URLs to listen on for HTTP clients. If set, --listen-client-urls serves \
     only gRPC.";
    "max-snapshots", Kind::Uint("uint", |c| &mut c.max_snapshots), AS_IN_ETCD,
    "Maximum number of Raft snapshot files to retain; 0 retains all of them. Deprecated since \
     etcd 3.6.";
    "max-wals", Kind::Uint("uint", |c| &mut c.max_wals), AS_IN_ETCD,
    "Maximum number of WAL files to retain; 0 retains all of them. Files that are still needed \
     are never purged.";
    "memory-mlock", Kind::Bool(|c| &mut c.memory_mlock), AS_IN_ETCD,
    "Lock the backend file in RAM, so that its pages are not evicted. The member does not start \
     if the limit on locked memory is too low.";
    "quota-backend-bytes", Kind::Int("int64", |c| &mut c.quota_backend_bytes), AS_IN_ETCD,
    "Backend size in bytes above which the member raises the NOSPACE alarm and the cluster \
     rejects writes that add data. 0 means 2 GiB; a negative value disables the quota.",
    SameBy(shared::quota);
    "quota-prefixes", Kind::Words(|c| &mut c.quota_prefixes), Status::Extension,
    "Comma-separated size limits for key prefixes, including history, such as \
     /registry/events/=512MiB. A path segment that is an asterisk gives each matching prefix its \
     own limit. Puts under a full prefix are rejected, and no alarm is raised. Set it on every \
     member. Quotas set with etcdctl quota take precedence.",
    Same;
    "backend-bbolt-freelist-type", Kind::Text(|c| &mut c.backend_freelist_type),
    Status::Harmless("The backend is not bbolt."),
    "Type of bbolt's freelist: array or map.";
    "backend-batch-interval", Kind::Duration(|c| &mut c.backend_batch_interval), AS_IN_ETCD,
    "Maximum time before applied changes are committed to the backend; 0 means 100ms, or 1s \
     while little has changed. Until then, the WAL keeps them durable.";
    "backend-batch-limit", Kind::Int("int", |c| &mut c.backend_batch_limit), AS_IN_ETCD,
    "Number of pending operations that triggers a backend commit; 0 means 2500, or 10000 with --backend-batch-interval.";
    "max-txn-ops", Kind::Uint("uint", |c| &mut c.max_txn_ops), AS_IN_ETCD,
    "Maximum number of operations in each of the compare, success and failure lists of a \
     transaction.",
    Same;
    "max-request-bytes", Kind::Uint("uint", |c| &mut c.max_request_bytes), AS_IN_ETCD,
    "Maximum size in bytes of a client request.",
    Same;
    "fair-queuing", Kind::Bool(|c| &mut c.fair_queuing), Status::Extension,
    "Under load, serve writes and long reads in turn by cost: between clients, and then between \
     the connections of each client. If false, requests are served in arrival order.";
    "client-weights", Kind::Words(|c| &mut c.client_weights), Status::Extension,
    "Comma-separated shares of clients under --fair-queuing, as user:NAME=WEIGHT, \
     cert:NAME=WEIGHT or addr:IP=WEIGHT. Weights range from 1, the default, to 1000.";
    "client-memory-bytes", Kind::Uint("uint64", |c| &mut c.client_memory_bytes), Status::Extension,
    "Memory in bytes that the requests, responses and watch backlogs of all clients may use \
     together; 0 means a quarter of the memory that is available to the process.";
    "max-cpus", Kind::Uint("uint", |c| &mut c.max_cpus), Status::Extension,
    "Number of CPUs by which the member's thread pools are sized. 0 means the CPUs that the \
     process's affinity and cgroup quota allow, or GOMAXPROCS if that is lower.";
    "max-concurrent-streams", Kind::Uint32(|c| &mut c.max_concurrent_streams), AS_IN_ETCD,
    "Maximum number of concurrent HTTP/2 streams on one client connection.";
    "grpc-keepalive-min-time", Kind::Duration(|c| &mut c.grpc_keepalive_min_time), AS_IN_ETCD,
    "Minimum time that a client must wait between keepalive pings. A client that keeps pinging \
     more often is disconnected.";
    "grpc-keepalive-interval", Kind::Duration(|c| &mut c.grpc_keepalive_interval), AS_IN_ETCD,
    "Idle time after which the server pings a client to check the connection; 0 disables these \
     pings.";
    "grpc-keepalive-timeout", Kind::Duration(|c| &mut c.grpc_keepalive_timeout), AS_IN_ETCD,
    "Time to wait for the response to a keepalive ping before closing the connection; 0 disables \
     the server's pings.";
    "socket-reuse-port", Kind::Bool(|c| &mut c.socket_reuse_port), AS_IN_ETCD,
    "Set SO_REUSEPORT on listeners, which lets several processes bind the same port.";
    "socket-reuse-address", Kind::Bool(|c| &mut c.socket_reuse_address),
    Status::Harmless("Listeners always have SO_REUSEADDR."),
    "Set SO_REUSEADDR on listeners, which allows binding an address in the TIME_WAIT state.";
    "enable-grpc-gateway", Kind::Bool(|c| &mut c.enable_grpc_gateway), AS_IN_ETCD,
    "Serve the v3 API as JSON over HTTP under /v3/.";
    "raft-read-timeout", Kind::Duration(|c| &mut c.raft_read_timeout), AS_IN_ETCD,
    "Read timeout on connections between members. Values below 5s are raised to 5s.";
    "raft-write-timeout", Kind::Duration(|c| &mut c.raft_write_timeout), AS_IN_ETCD,
    "Write timeout on connections between members. Values below 5s are raised to 5s.";
    "feature-gates", Kind::Gates(|c| &mut c.feature_gates), AS_IN_ETCD,
    "Comma-separated Name=true or Name=false pairs that enable or disable optional features.";
};
