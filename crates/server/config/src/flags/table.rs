//! Every flag of the server, in the order of `--help`. The macro `flags!` in `row.rs` explains the
//! format of a row, and generates [`Config`], its defaults and its accessors from this table.

use go_text::duration::GoDuration;

use super::kind::Kind;
use super::row::Agreement::{Own, Same, SameBy};
use super::row::Status::{self, Extension, Harmless, Supported};
use super::row::{Flag, Group, flags};
use super::shared;
use crate::gates::FeatureGates;
use crate::settings::{
    AuditConfig, DEFAULT_CLIENT_URL, DEFAULT_NAME, DEFAULT_PEER_URL, DiscoveryConfig, LogConfig,
    TlsConfig, TracingConfig,
};
use crate::{Url, UrlList};

const AS_IN_ETCD: Status = Supported("");
const SELF_SIGNED: Status = Supported(
    "Generated keys use P-256 instead of P-521. A key pair that etcd generated is used as it is.",
);

fn one_url(text: &str) -> UrlList {
    UrlList::of(vec![Url::parse(text).expect("a default URL is valid")])
}

flags! {
    sections {
        discovery: DiscoveryConfig,
        client_tls: TlsConfig,
        peer_tls: TlsConfig,
        log: LogConfig,
        audit: AuditConfig,
        tracing: TracingConfig,
        // The default of `--initial-advertise-peer-urls`, if it has this machine's address.
        detected_peer_urls: Option<UrlList>,
    }

    Member {
        "name" => name: String = DEFAULT_NAME.into(), Text, Own, AS_IN_ETCD,
        "Name of this member. It must be unique in the cluster and match the member's entry in \
         --initial-cluster.";
        // `parse` replaces an empty value with `${name}.etcd`.
        "data-dir" => data_dir: String = String::new(), Text, Own, AS_IN_ETCD,
        "Path of the data directory, which holds the backend, the snapshot files and, unless \
         --wal-dir is set, the write-ahead log (WAL).";
        "wal-dir" => wal_dir: String = String::new(), Text, Own, AS_IN_ETCD,
        "Path of a separate directory for the WAL, for example on a dedicated disk. If empty, the \
         WAL is in member/wal in the data directory.";
        "snapshot-count" => snapshot_count: u64 = thresholds::SNAPSHOT_COUNT as u64, Uint("uint64"),
        Own, AS_IN_ETCD,
        "Number of applied Raft entries after which the member takes a Raft snapshot, so that \
         older entries can be discarded.";
        "heartbeat-interval" => heartbeat_interval_ms: u64 = 100, Uint("uint"), Same, AS_IN_ETCD,
        "Time in milliseconds between the leader's heartbeats. Use the same value on all members.";
        "election-timeout" => election_timeout_ms: u64 = 1_000, Uint("uint"), Same, AS_IN_ETCD,
        "Time in milliseconds that a follower waits without hearing from the leader before it \
         starts an election. It must be at least 5 times --heartbeat-interval and at most 50000.";
        "initial-election-tick-advance" => initial_election_tick_advance: bool = true, Bool, Own,
        AS_IN_ETCD,
        "Shorten the first election timeout after startup, so that a cluster without a leader \
         elects one sooner.";
        "listen-peer-urls" => listen_peer_urls: UrlList = one_url(DEFAULT_PEER_URL), Urls(""), Own,
        AS_IN_ETCD,
        "Comma-separated URLs to listen on for traffic from other members. The host must be an IP \
         address or localhost.";
        "listen-client-urls" => listen_client_urls: UrlList = one_url(DEFAULT_CLIENT_URL), Urls(""),
        Own, AS_IN_ETCD,
        "Comma-separated URLs to listen on for client traffic. They serve gRPC, and also HTTP \
         unless --listen-client-http-urls is set. The host must be an IP address or localhost.";
        "listen-client-http-urls" => listen_client_http_urls: UrlList = UrlList::default(),
        Urls(""), Own, AS_IN_ETCD,
        "Comma-separated URLs to listen on for HTTP clients. If set, --listen-client-urls serves \
         only gRPC.";
        "max-snapshots" => max_snapshots: u64 = 5, Uint("uint"), Own, AS_IN_ETCD,
        "Maximum number of Raft snapshot files to retain; 0 retains all of them. Deprecated since \
         etcd 3.6.";
        "max-wals" => max_wals: u64 = 5, Uint("uint"), Own, AS_IN_ETCD,
        "Maximum number of WAL files to retain; 0 retains all of them. Files that are still needed \
         are never purged.";
        "memory-mlock" => memory_mlock: bool = false, Bool, Own, AS_IN_ETCD,
        "Lock the backend file in RAM, so that its pages are not evicted. The member does not \
         start if the limit on locked memory is too low.";
        "quota-backend-bytes" => quota_backend_bytes: i64 = 0, Int("int64"), SameBy(shared::quota),
        AS_IN_ETCD,
        "Backend size in bytes above which the member raises the NOSPACE alarm and the cluster \
         rejects writes that add data. 0 means 2 GiB; a negative value disables the quota.";
        "quota-prefixes" => quota_prefixes: Vec<String> = Vec::new(), Words, Same, Extension,
        "Comma-separated size limits for key prefixes, including history, such as \
         /registry/events/=512MiB. A path segment that is an asterisk gives each matching prefix \
         its own limit. Puts under a full prefix are rejected, and no alarm is raised. Set it on \
         every member. Quotas set with etcdctl quota take precedence.";
        "backend-bbolt-freelist-type" => backend_freelist_type: String = String::new(), Text, Own,
        Harmless("The backend is not bbolt."),
        "Type of bbolt's freelist: array or map.";
        "backend-batch-interval" => backend_batch_interval: GoDuration = GoDuration::ZERO, Duration,
        Own, AS_IN_ETCD,
        "Maximum time before applied changes are committed to the backend; 0 means 100ms, or 1s \
         to 4s while little has changed. Until then, the WAL keeps them durable.";
        "backend-batch-limit" => backend_batch_limit: i64 = 0, Int("int"), Own, AS_IN_ETCD,
        "Number of pending operations that triggers a backend commit; 0 means 2500, or 10000 with \
         --backend-batch-interval.";
        "max-txn-ops" => max_txn_ops: u64 = 128, Uint("uint"), Same, AS_IN_ETCD,
        "Maximum number of operations in each of the compare, success and failure lists of a \
         transaction.";
        "max-request-bytes" => max_request_bytes: u64 = 1_572_864, Uint("uint"), Same, AS_IN_ETCD,
        "Maximum size in bytes of a client request.";
        "fair-queuing" => fair_queuing: bool = true, Bool, Own, Extension,
        "Under load, serve writes and long reads in turn by cost: between clients, and then \
         between the connections of each client. If false, requests are served in arrival order.";
        "client-weights" => client_weight_pairs: Vec<String> = Vec::new(), Words, Own, Extension,
        "Comma-separated shares of clients under --fair-queuing, as user:NAME=WEIGHT, \
         cert:NAME=WEIGHT or addr:IP=WEIGHT. Weights range from 1, the default, to 1000.";
        "client-memory-bytes" => client_memory_bytes: u64 = 0, Uint("uint64"), Own, Extension,
        "Memory in bytes that the requests, responses and watch backlogs of all clients may use \
         together; 0 means whatever the member itself leaves of three quarters of its memory.";
        "strict-responses" => strict_responses: bool = true, Bool, Own, Extension,
        "Omit the response fields that etcd 3.8 adds, such as leader_id, for JSON clients that \
         reject unknown fields.";
        "max-cpus" => max_cpus: u64 = 0, Uint("uint"), Own, Extension,
        "Number of CPUs by which the member's thread pools are sized. 0 means the CPUs that the \
         process's affinity and cgroup quota allow, or GOMAXPROCS if that is lower.";
        "max-concurrent-streams" => max_concurrent_streams: u32 = u32::MAX, Uint32, Own, AS_IN_ETCD,
        "Maximum number of concurrent HTTP/2 streams on one client connection.";
        "grpc-keepalive-min-time" => grpc_keepalive_min_time: GoDuration = GoDuration::from_secs(5),
        Duration, Own, AS_IN_ETCD,
        "Minimum time that a client must wait between keepalive pings. A client that keeps pinging \
         more often is disconnected.";
        "grpc-keepalive-interval" =>
        grpc_keepalive_interval: GoDuration = GoDuration::from_secs(2 * 60 * 60), Duration, Own,
        AS_IN_ETCD,
        "Idle time after which the server pings a client to check the connection; 0 disables these \
         pings.";
        "grpc-keepalive-timeout" => grpc_keepalive_timeout: GoDuration = GoDuration::from_secs(20),
        Duration, Own, AS_IN_ETCD,
        "Time to wait for the response to a keepalive ping before closing the connection; 0 \
         disables the server's pings.";
        "socket-reuse-port" => socket_reuse_port: bool = false, Bool, Own, AS_IN_ETCD,
        "Set SO_REUSEPORT on listeners, which lets several processes bind the same port.";
        "socket-reuse-address" => socket_reuse_address: bool = false, Bool, Own,
        Harmless("Listeners always have SO_REUSEADDR."),
        "Set SO_REUSEADDR on listeners, which allows binding an address in the TIME_WAIT state.";
        "enable-grpc-gateway" => enable_grpc_gateway: bool = true, Bool, Same, AS_IN_ETCD,
        "Serve the v3 API as JSON over HTTP under /v3/.";
        "raft-read-timeout" => raft_read_timeout: GoDuration = GoDuration::from_secs(5), Duration,
        Own, AS_IN_ETCD,
        "Read timeout on connections between members. Values below 5s are raised to 5s.";
        "raft-write-timeout" => raft_write_timeout: GoDuration = GoDuration::from_secs(5), Duration,
        Own, AS_IN_ETCD,
        "Write timeout on connections between members. Values below 5s are raised to 5s.";
        "feature-gates" => feature_gates: FeatureGates = FeatureGates::default(), Gates,
        SameBy(shared::gates), AS_IN_ETCD,
        "Comma-separated Name=true or Name=false pairs that enable or disable optional features. \
         Members may differ in all but CompactHashCheck, LeaseCheckpoint and \
         LeaseCheckpointPersist.";
    }

    Clustering {
        "initial-advertise-peer-urls" =>
        initial_advertise_peer_urls: UrlList = one_url(DEFAULT_PEER_URL), Urls(""), Own, AS_IN_ETCD,
        "Comma-separated URLs at which other members reach this member. They must match its entry \
         in --initial-cluster. To change them later, use etcdctl member update.";
        "initial-cluster" => initial_cluster: String = format!("{DEFAULT_NAME}={DEFAULT_PEER_URL}"),
        Text, Own, AS_IN_ETCD,
        "Comma-separated name=peer-URL pairs of all members, used to bootstrap this member. \
         Ignored once the member has data.";
        "initial-cluster-state" => initial_cluster_state: String = "new".into(),
        Choice(&["new", "existing"]), Own, AS_IN_ETCD,
        "Whether this member bootstraps a new cluster (new) or joins a running one after etcdctl \
         member add (existing). Ignored once the member has data.";
        "initial-cluster-token" => initial_cluster_token: String = "etcd-cluster".into(), Text, Own,
        AS_IN_ETCD,
        "String from which the cluster ID and member IDs are derived at bootstrap, together with \
         the peer URLs. Use a different token for each cluster. It is not a credential.";
        "auto-membership" => auto_membership: bool = false, Bool, Same, Extension,
        "Let a member without data found a cluster if every member of --initial-cluster confirms \
         that it is empty too, join their cluster if one exists, and wait otherwise. Implies \
         --self-heal, and ignores --initial-cluster-state and --initial-cluster-token.";
        "restore-from" => restore_from: String = String::new(), Text, Own, Extension,
        "Data with which --auto-membership founds a cluster: latest, a time or revision:N of \
         the backup at --backup-url, the same followed by @URL to copy another backup, or the \
         absolute path or object URL of a snapshot.";
        "root-password-file" => root_password_file: String = String::new(), Text, Own, Extension,
        "File with a password for root. If authentication is disabled, the member sets it and \
         enables authentication before it serves clients. Ignored without --auto-membership.";
        "advertise-client-urls" => advertise_client_urls: UrlList = one_url(DEFAULT_CLIENT_URL),
        Urls(""), Own, AS_IN_ETCD,
        "Comma-separated URLs at which clients reach this member, as published in the member list. \
         Required if --listen-client-urls is set.";
        "enable-v2" => enable_v2: bool = false, Bool, Same,
        Supported("etcd removed the v2 API in 3.6, and etcd 3.7 rejects this flag."),
        "Serve the v2 API under /v2/ on the client URLs.";
        "strict-reconfig-check" => strict_reconfig_check: bool = true, Bool, Same, AS_IN_ETCD,
        "Reject membership changes that would cause a loss of quorum.";
        "pre-vote" => pre_vote: bool = true, Bool, Same, AS_IN_ETCD,
        "Use Raft's pre-vote phase, in which a member checks that it could win an election before \
         starting one. This keeps a rejoining member from disrupting the leader.";
        "auto-compaction-retention" => auto_compaction_retention_text: String = "0".into(), Text,
        SameBy(shared::retention), AS_IN_ETCD,
        "Amount of key history that automatic compaction retains: a duration such as 30m or a \
         number of hours in periodic mode, or a number of revisions in revision mode. 0 disables \
         automatic compaction.";
        // The members' modes are compared as a part of the retention.
        "auto-compaction-mode" => auto_compaction_mode: String = "periodic".into(), Text, Own,
        AS_IN_ETCD,
        "How --auto-compaction-retention is interpreted: periodic (as a time) or revision (as a \
         number of revisions).";
        "max-learners" => max_learners: i64 = 1, Int("int"), Same, AS_IN_ETCD,
        "Maximum number of learners (non-voting members) in the cluster.";
        "reversible-to" => reversible_to: String = String::new(), Text, Own, Extension,
        "Release of etcd (3.5, 3.6 or 3.7) that must be able to start on the data directory of a \
         new or restored member, until etcdctl finalize-migration. A member that takes over from \
         etcd does this by default. It has no effect after the first start.";
        "leader-priority" => leader_priority: i64 = 0, Int("int"), Own, Extension,
        "Preference for this member as the leader, from -1000 to 1000. A leader transfers \
         leadership to a healthy, caught-up voting member that has a higher priority. Elections \
         are not affected. Members that run etcd have priority 0.";
        "replace-slow-leader" => replace_slow_leader: bool = false, Bool, Same, Extension,
        "Elect another leader if a quorum of followers keeps receiving heartbeats or entries \
         late. An overloaded network can cause a needless election. Set it on every member.";
        "redirect-clients" => redirect_clients: bool = true, Bool, Own, Extension,
        "While this member is cut off from the leader, refuse the requests that it cannot serve, \
         so that Go clients and etcdctl repeat them on another endpoint.";
        "autopilot" => autopilot: bool = false, Bool, Same, Extension,
        "While this member is the leader, automatically promote learners that have caught up, \
         replace dead voting members with them, and remove members that never started. Set it on \
         every member. Settings made with etcdctl autopilot take precedence.";
        "autopilot-dead-after" => autopilot_dead_after: GoDuration = GoDuration::from_secs(5 * 60),
        Duration, Same, Extension,
        "Time without a response after which the autopilot removes a voting member, provided that \
         a learner is ready to replace it. At least 5s.";
        "autopilot-start-within" =>
        autopilot_start_within: GoDuration = GoDuration::from_secs(10 * 60), Duration, Same,
        Extension,
        "Time after which the autopilot removes a member that was added but never started. At \
         least 5s.";
        "autopilot-permanent-learners" => autopilot_permanent_learners: Vec<String> = Vec::new(),
        Words, Same, Extension,
        "Comma-separated names of learners that the autopilot never promotes.";
        "v2-deprecation" => v2_deprecation: Vec<String> = Vec::new(),
        Choices(&["write-only", "write-only-skip-check", "write-only-drop-data", "gone"]), Own,
        Harmless("etcd 3.7 ignores it too, and both log a warning."),
        "Stage of the v2 store's deprecation.";

        "discovery-token" => discovery.token, Text, Own, AS_IN_ETCD,
        "Token that identifies the new cluster at the discovery service, which is another etcd \
         cluster. Requires --discovery-endpoints.";
        "discovery-endpoints" => discovery.endpoints, UniqueWords, Own, AS_IN_ETCD,
        "Comma-separated gRPC endpoints of the discovery service, used instead of \
         --initial-cluster. Requires --discovery-token.";
        "discovery-dial-timeout" => discovery.dial_timeout, Duration, Own, AS_IN_ETCD,
        "Timeout for connecting to the discovery service.";
        "discovery-request-timeout" => discovery.request_timeout, Duration, Own, AS_IN_ETCD,
        "Timeout for a request to the discovery service.";
        "discovery-keepalive-time" => discovery.keepalive_time, Duration, Own, AS_IN_ETCD,
        "Idle time after which the member pings the discovery service.";
        "discovery-keepalive-timeout" => discovery.keepalive_timeout, Duration, Own, AS_IN_ETCD,
        "Time to wait for the discovery service to respond to a ping.";
        "discovery-insecure-transport" => discovery.insecure_transport, Bool, Own, AS_IN_ETCD,
        "Allow connections to the discovery service without TLS.";
        "discovery-insecure-skip-tls-verify" => discovery.insecure_skip_tls_verify, Bool, Own,
        AS_IN_ETCD,
        "Do not verify the certificate of the discovery service. This is insecure; use it only for \
         testing.";
        "discovery-cert" => discovery.cert, Text, Own, AS_IN_ETCD,
        "Path of the client certificate to present to the discovery service.";
        "discovery-key" => discovery.key, Text, Own, AS_IN_ETCD,
        "Path of the private key for --discovery-cert.";
        "discovery-cacert" => discovery.cacert, Text, Own, AS_IN_ETCD,
        "Path of the CA bundle used to verify the certificate of the discovery service.";
        "discovery-user" => discovery.user, Text, Own, AS_IN_ETCD,
        "User name for authenticating to the discovery service. It is used only together with \
         --discovery-password.";
        "discovery-password" => discovery.password, Text, Own, AS_IN_ETCD,
        "Password for --discovery-user.";
        "discovery-fallback" => discovery_fallback: String = "exit".into(),
        Choice(&["exit", "proxy"]), Own, AS_IN_ETCD,
        "Action when discovery fails. Only exit is supported; proxy is rejected, as in etcd.";
        "discovery-srv" => discovery.srv, Text, Own, AS_IN_ETCD,
        "DNS domain whose SRV records list the initial members, used instead of \
         --initial-cluster.";
        "discovery-srv-name" => discovery.srv_name, Text, Own, AS_IN_ETCD,
        "Suffix of the SRV service name, which distinguishes several clusters in one domain.";
    }

    Security {
        "cert-file" => client_tls.cert_file, Text, Own, AS_IN_ETCD,
        "Path of the TLS certificate that the member presents to clients on https URLs. The file \
         is reloaded when it changes.";
        "key-file" => client_tls.key_file, Text, Own, AS_IN_ETCD,
        "Path of the private key for --cert-file.";
        "client-cert-auth" => client_tls.client_cert_auth, Bool, Same, AS_IN_ETCD,
        "Require every client on a TLS listener to present a certificate signed by a CA in \
         --trusted-ca-file, and reject all others. Without that file, the system's CAs are \
         trusted. When authentication is enabled, the certificate's Common Name is used as the \
         user name. Listeners on http URLs are not protected.";
        "client-cert-file" => client_tls.client_cert_file, Text, Own, Supported(
            "The file is loaded at startup but not used, because oxetcd does not connect to itself."
        ),
        "Path of the certificate for connections to the member's own client listener.";
        "client-key-file" => client_tls.client_key_file, Text, Own,
        Supported("The file is loaded at startup but not used."),
        "Path of the private key for --client-cert-file.";
        "client-crl-file" => client_tls.crl_file, Text, Own,
        Supported("PEM is accepted as well as DER."),
        "Path of a certificate revocation list (CRL). Clients whose certificate is listed in it \
         are rejected. It has no effect unless client certificates are required.";
        "client-cert-allowed-hostname" => client_tls.allowed_hostname, Words, Own, AS_IN_ETCD,
        "Comma-separated host names. If set, a client certificate is accepted only if it is valid \
         for one of them. It has no effect unless client certificates are required.";
        "trusted-ca-file" => client_tls.trusted_ca_file, Text, Own, AS_IN_ETCD,
        "Path of the CA bundle used to verify client certificates. Setting it makes a valid client \
         certificate mandatory on TLS listeners, even without --client-cert-auth.";
        "auto-tls" => client_tls.auto_tls, Bool, Own, SELF_SIGNED,
        "Generate a self-signed certificate for client connections, unless --cert-file is set. \
         Traffic is encrypted, but client certificates are not verified.";

        "peer-cert-file" => peer_tls.cert_file, Text, Own, AS_IN_ETCD,
        "Path of the TLS certificate that the member presents to other members, both as a server \
         and, unless --peer-client-cert-file is set, as a client. The file is reloaded when it \
         changes.";
        "peer-key-file" => peer_tls.key_file, Text, Own, AS_IN_ETCD,
        "Path of the private key for --peer-cert-file.";
        "peer-client-cert-auth" => peer_tls.client_cert_auth, Bool, Own, AS_IN_ETCD,
        "Require every connection to a TLS peer listener to present a certificate signed by a CA \
         in --peer-trusted-ca-file, and reject all others. Without that file, the system's CAs are \
         trusted. Listeners on http URLs are not protected.";
        "peer-client-cert-file" => peer_tls.client_cert_file, Text, Own, AS_IN_ETCD,
        "Path of the certificate to present when connecting to other members. If empty, \
         --peer-cert-file is used.";
        "peer-client-key-file" => peer_tls.client_key_file, Text, Own, AS_IN_ETCD,
        "Path of the private key for --peer-client-cert-file.";
        "peer-trusted-ca-file" => peer_tls.trusted_ca_file, Text, Own, AS_IN_ETCD,
        "Path of the CA bundle used to verify the certificates of other members. Setting it makes \
         a valid certificate mandatory on TLS peer listeners, even without \
         --peer-client-cert-auth.";
        "peer-cert-allowed-cn" => peer_tls.allowed_cn, Words, Own, AS_IN_ETCD,
        "Comma-separated Common Names. If set, a peer certificate is accepted only if it has one \
         of them. Cannot be combined with --peer-cert-allowed-hostname. Incoming connections are \
         checked only if peer certificates are required.";
        "peer-cert-allowed-hostname" => peer_tls.allowed_hostname, Words, Own, AS_IN_ETCD,
        "Comma-separated host names. If set, a peer certificate is accepted only if it is valid \
         for one of them. Cannot be combined with --peer-cert-allowed-cn. Incoming connections are \
         checked only if peer certificates are required.";
        "peer-auto-tls" => peer_tls.auto_tls, Bool, Own, SELF_SIGNED,
        "Generate a self-signed certificate for peer connections, unless --peer-cert-file is set. \
         Traffic is encrypted, but members are not authenticated.";
        "peer-crl-file" => peer_tls.crl_file, Text, Own,
        Supported("PEM is accepted as well as DER."),
        "Path of a certificate revocation list (CRL). Incoming peer connections with a listed \
         certificate are rejected.";
        "peer-skip-client-san-verification" => peer_tls.skip_client_san_verification, Bool, Own,
        AS_IN_ETCD,
        "Do not check that a connecting peer's IP address matches the Subject Alternative Names of \
         its certificate. The certificate chain is still verified.";

        "self-signed-cert-validity" => self_signed_cert_validity: u64 = 1, Uint("uint"), Own,
        AS_IN_ETCD,
        "Validity in years of the certificates that --auto-tls and --peer-auto-tls generate.";
        "cipher-suites" => cipher_suites: Vec<String> = Vec::new(), Words, Own, Supported(
            "Only suites with ECDHE and either AES-GCM or ChaCha20 are supported; Go's other suites \
             are skipped with a warning."
        ),
        "Comma-separated TLS 1.2 cipher suites to allow for clients and peers, by their names in \
         Go. If empty, the default suites are used. Cannot be combined with \
         --tls-min-version=TLS1.3.";
        "cors" => cors: UrlList = UrlList::of_value("*"), Urls("*"), Own, AS_IN_ETCD,
        "Comma-separated origins that may send cross-origin (CORS) requests from a browser; * \
         allows any origin.";
        "host-whitelist" => host_whitelist: Vec<String> = vec!["*".into()], UniqueWords, Own,
        AS_IN_ETCD,
        "Comma-separated host names to accept in the Host header of HTTP requests without TLS, as \
         a defense against DNS rebinding; * accepts any host.";
        "tls-min-version" => tls_min_version: String = "TLS1.2".into(), Text, Own, AS_IN_ETCD,
        "Minimum TLS version: TLS1.2 or TLS1.3.";
        "tls-max-version" => tls_max_version: String = String::new(), Text, Own, AS_IN_ETCD,
        "Maximum TLS version: TLS1.2 or TLS1.3. If empty, the highest supported version is \
         allowed.";
    }

    Auth {
        "auth-token" => auth_token: String = "simple".into(), Text, SameBy(shared::token),
        Supported("RSA keys shorter than 2048 bits are rejected."),
        "Type of authentication token: simple for random, unsigned tokens, or jwt with options for \
         signed ones, as in jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=5m. A member \
         rejects the tokens of one with another type, method or key. Paths and ttl may differ.";
        "bcrypt-cost" => bcrypt_cost: u64 = 10, Uint("uint"), Own, AS_IN_ETCD,
        "Cost factor of bcrypt for hashing passwords, from 4 to 31. Each step doubles the CPU time \
         of a login.";
        "auth-token-ttl" => auth_token_ttl: u64 = 300, Uint("uint"), Same, AS_IN_ETCD,
        "Time in seconds after which an unused simple token expires.";
        "watch-requires-permission" => watch_requires_permission: bool = true, Bool, Own,
        Extension,
        "End a watch when its client loses access to the watched keys. With false, as in etcd, \
         permissions are checked only when a watch is created.";
    }

    Monitoring {
        "enable-pprof" => enable_pprof: bool = false, Bool, Own, Supported(
            "CPU profiles are by function, memory profiles are by component, and threads take the \
             place of goroutines. There is no execution trace."
        ),
        "Serve runtime profiles under /debug/pprof/ on the client URLs. --log-level=debug also \
         enables them.";
        "metrics" => metrics: String = "basic".into(), Text, Own, AS_IN_ETCD,
        "Level of detail of the metrics: basic, or extensive to add a latency histogram for each \
         gRPC method.";
        "listen-metrics-urls" => listen_metrics_urls: UrlList = UrlList::default(), Urls(""), Own,
        AS_IN_ETCD,
        "Comma-separated additional URLs that serve only metrics and health checks.";
    }

    Console {
        "listen-console-urls" => listen_console_urls: UrlList = UrlList::default(), Urls(""), Own,
        Extension,
        "Comma-separated URLs that serve the web console. An https URL uses the TLS settings for \
         clients. An http URL must have a loopback address.";
        "console-allow-edits" => console_allow_edits: bool = false, Bool, Own, Extension,
        "Let users of the web console create, change and delete the keys that their roles allow.";
        "console-allow-keys-without-tls" => console_allow_keys_without_tls: bool = false, Bool, Own,
        Extension,
        "Show keys and values on http URLs of the web console although clients need a certificate \
         because of --client-cert-auth or --trusted-ca-file. Those URLs cannot ask for one.";
        "console-allowed-hosts" => console_allowed_hosts: Vec<String> = Vec::new(), UniqueWords,
        Own, Extension,
        "Comma-separated additional host names under which the web console may be opened, such as \
         that of a reverse proxy. Loopback names, the listener's address and the hosts of \
         --advertise-client-urls are always allowed.";
    }

    Logging {
        "logger" => log.logger, Text, Own, AS_IN_ETCD,
        "Logger implementation. Only zap is accepted.";
        "log-outputs" => log.outputs, UniqueWords, Own, AS_IN_ETCD,
        "Comma-separated log destinations: default (standard error), stderr, stdout, \
         systemd/journal or file paths.";
        "log-level" => log.level, Text, Own, AS_IN_ETCD,
        "Minimum level of messages to log: debug, info, warn, error, panic or fatal.";
        "log-format" => log.format, Text, Own, AS_IN_ETCD,
        "Format of log lines: json or console.";
        "enable-log-rotation" => log.rotation, Bool, Own, AS_IN_ETCD,
        "Rotate the log file. --log-outputs must contain exactly one file path.";
        "log-rotation-config-json" => log.rotation_json, Text, Own, AS_IN_ETCD,
        "Log rotation settings as JSON: maxsize (megabytes per file), maxage (days to retain \
         rotated files), maxbackups (number of rotated files to retain), localtime (use local time \
         in file names) and compress (use gzip). A maxage or maxbackups of 0 means no limit.";
        "warning-unary-request-duration" =>
        warning_unary_request_duration: GoDuration = GoDuration::from_millis(300), Duration, Own,
        AS_IN_ETCD,
        "Log a warning when a unary (non-streaming) request takes longer than this.";
        "audit-log-path" => audit.path, Text, SameBy(shared::audit), Extension,
        "File to which a line of JSON is appended for each audited request, with the client, \
         method, keys, revision and outcome, but never values, passwords or tokens. Empty disables \
         the audit log. Members may differ in the path, but all or none should have one.";
        "audit-log-methods" => audit.methods, Words, Own, Extension,
        "Comma-separated requests to audit: writes (including logins and snapshots), reads, all, \
         or method names such as DeleteRange.";
        "audit-log-prefixes" => audit.prefixes, Words, Own, Extension,
        "Comma-separated key prefixes to audit. Empty means all keys. Requests without keys are \
         not affected.";
        "audit-log-exclude-prefixes" => audit.exclude_prefixes, Words, Own, Extension,
        "Comma-separated key prefixes not to audit.";
        "audit-log-clients" => audit.clients, Words, Own, Extension,
        "Comma-separated clients to audit, each as user:NAME, cert:NAME or addr:IP. Empty means \
         all.";
        "audit-log-exclude-clients" => audit.exclude_clients, Words, Own, Extension,
        "Comma-separated clients not to audit.";
        "audit-log-rotation-config-json" => audit.rotation_json, Text, Own, Extension,
        "Rotation settings of the audit log, in the format of --log-rotation-config-json.";
        "audit-log-on-failure" => audit.on_failure, Text, Own, Extension,
        "What happens while the audit log cannot be written: drop (serve requests, and drop \
         records beyond a queue of 16 MiB) or reject (reject calls of the audited methods).";
    }

    Tracing {
        "enable-distributed-tracing" => tracing.enabled, Bool, Own, AS_IN_ETCD,
        "Export traces to an OpenTelemetry collector over OTLP/gRPC, without TLS.";
        "distributed-tracing-address" => tracing.address, Text, Own, AS_IN_ETCD,
        "Address of the OpenTelemetry collector, as host:port.";
        "distributed-tracing-service-name" => tracing.service_name, Text, Own, AS_IN_ETCD,
        "Service name in traces. Use the same name on all members.";
        "distributed-tracing-instance-id" => tracing.instance_id, Text, Own, AS_IN_ETCD,
        "Service instance ID in traces. Use a different ID on each member.";
        "distributed-tracing-sampling-rate" => tracing.sampling_rate, Int("int"), Own, AS_IN_ETCD,
        "Number of requests per million to trace. With 0, a request is traced only if its caller \
         has sampled it.";
    }

    Backup {
        "backup-url" => backup_url: String = String::new(), Text, SameBy(shared::location),
        Extension,
        "Enable continuous backup to this location: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, \
         az://CONTAINER/PREFIX or file:///DIR. Use the same URL on all members; the leader \
         uploads.";
        "backup-encryption-key" => backup_encryption_key: String = String::new(), Text,
        SameBy(shared::encryption), Extension,
        "Path of an age key file, as created by age-keygen, with which to encrypt the backup. \
         Members need only the public key; a restore needs the secret key. The file is reloaded \
         when it changes.";
        "backup-upload-interval" =>
        backup_upload_interval: GoDuration = GoDuration::from_millis(500), Duration, Same,
        Extension,
        "Interval at which new writes are uploaded, from 100ms to 10m. A longer interval makes \
         fewer requests, but a disaster can lose the writes of one interval.";
        "backup-wal-limit" => backup_log_limit: u64 = 4 << 30, Uint("uint64"), Same, Extension,
        "Size, such as 4GiB, up to which the WAL is retained while the backup cannot be uploaded. \
         Above it, old WAL files are purged and the backup has a gap until the next full backup.";
        "backup-keep" => backup_keep: GoDuration = GoDuration::from_secs(7 * 24 * 3600), Duration,
        Same, Extension,
        "Retention period for point-in-time restore. Any moment within this period can be \
         restored.";
        "backup-keep-daily" => backup_keep_daily: u64 = 30, Uint("uint"), Same, Extension,
        "Number of days for which one restore point per day is retained.";
        "backup-verify-interval" =>
        backup_verify_interval: GoDuration = GoDuration::from_secs(24 * 3600), Duration, Same,
        Extension,
        "Interval at which the leader verifies the backup, by a test restore if possible and \
         otherwise by checksums; 0 disables verification.";
    }

    Features {
        "corrupt-check-time" => corrupt_check_time: GoDuration = GoDuration::ZERO, Duration, Same,
        AS_IN_ETCD,
        "Interval at which the leader compares the key-value hashes of all members and raises the \
         CORRUPT alarm on a mismatch; 0 disables the check.";
        "compact-hash-check-time" =>
        compact_hash_check_time: GoDuration = GoDuration::from_secs(60), Duration, Own, AS_IN_ETCD,
        "Interval at which the leader compares the hashes that members computed during compaction. \
         Used only with the CompactHashCheck feature gate.";
        "scrub-interval" => scrub_interval: GoDuration = GoDuration::from_secs(24 * 3600), Duration,
        Own, Extension,
        "Interval at which the member reads its whole backend and verifies every checksum; 0 \
         disables scrubbing.";
        "self-heal" => self_heal: bool = false, Bool, Same, Extension,
        "When this member's backend or WAL is corrupt, automatically replace the member with a \
         copy from healthy peers. After `etcdutl recover`, automatically rejoin the recovered \
         cluster. The member gets a new ID. Set it on every member.";
        "compaction-batch-limit" => compaction_batch_limit: i64 = 0, Int("int"), Own, AS_IN_ETCD,
        "Maximum number of revisions deleted in one compaction batch; 0 means up to 1000.";
        "compaction-sleep-interval" => compaction_sleep_interval: GoDuration = GoDuration::ZERO,
        Duration, Own, AS_IN_ETCD,
        "Pause between compaction batches. 0 means 10ms if --compaction-batch-limit is set, and \
         otherwise no pause.";
        "watch-progress-notify-interval" =>
        watch_progress_notify_interval: GoDuration = GoDuration::ZERO, Duration, Own, AS_IN_ETCD,
        "Interval between progress notifications to idle watchers that requested them; 0 means \
         10m. Values below 100ms are raised to 100ms.";
        "warning-apply-duration" =>
        warning_apply_duration: GoDuration = GoDuration::from_millis(100), Duration, Own,
        AS_IN_ETCD,
        "Log a warning when applying a request takes longer than this.";
        "bootstrap-defrag-threshold-megabytes" => bootstrap_defrag_threshold_megabytes: u64 = 0,
        Uint("uint"), Own,
        Supported("Defragmentation runs in the background and does not delay startup."),
        "Defragment the backend at startup if that would free at least this many megabytes; 0 \
         disables it.";
        "backend-compression" => store_compression: bool = true, Bool, Own, Extension,
        "Compress newly written values in the backend file when that saves space.";
        "auto-defrag-percent" => auto_defrag_percent: u64 = 50, Uint("uint"), Own, Extension,
        "Defragment the backend online when at least this percentage of its file, and at least 64 \
         MiB, has been free for --auto-defrag-delay; 0 disables automatic defragmentation, which \
         also adapts the page size to the backend's size.";
        "auto-defrag-delay" => auto_defrag_delay: GoDuration = GoDuration::from_secs(600), Duration,
        Own, Extension,
        "Time for which free space must stay above --auto-defrag-percent, or the page size must \
         stay unsuitable, before automatic \
         defragmentation starts.";
        "disk-stall-timeout" => disk_stall_timeout: GoDuration = GoDuration::ZERO, Duration, Own,
        Extension,
        "Exit with status 1 when a write to the WAL or the backend has stalled for this long; 0 \
         waits indefinitely.";
        "downgrade-check-time" => downgrade_check_time: GoDuration = GoDuration::from_secs(5),
        Duration, Own, AS_IN_ETCD,
        "Interval at which the leader checks whether a cluster downgrade has finished.";
        "snapshot-catchup-entries" =>
        snapshot_catchup_entries: u64 = thresholds::SNAPSHOT_CATCHUP_ENTRIES as u64, Uint("uint64"),
        Own, AS_IN_ETCD,
        "Number of Raft entries retained after a snapshot, so that a slow follower can catch up \
         without receiving a full snapshot.";
    }

    Unsafe {
        "force-new-cluster" => force_new_cluster: bool = false, Bool, Own, AS_IN_ETCD,
        "Remove all other members and start as a single-member cluster with the existing data, \
         which must include a WAL. All writes in that WAL are kept, and those that only other \
         members have are lost. Prefer etcdutl recover.";
        "unsafe-no-fsync" => unsafe_no_fsync: bool = false, Bool, Own, AS_IN_ETCD,
        "Do not sync writes to disk. A power failure or an operating system crash can lose \
         acknowledged writes and corrupt the data directory.";
    }

    Invocation {
        "config-file" => config_file: String = String::new(), Text, Own, AS_IN_ETCD,
        "Path of a YAML or JSON configuration file. If set, all other flags and their environment \
         variables are ignored.";
        "version" => print_version: bool = false, Bool, Own, AS_IN_ETCD,
        "Print the version and exit.";
    }
}
