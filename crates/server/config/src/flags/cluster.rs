//! Flags for bootstrapping a cluster and managing its membership.

use super::kind::Kind;
use super::row::{
    AS_IN_ETCD,
    Agreement::{Same, SameBy},
    Flag, Group, Status, rows,
};
use super::shared;

pub(super) const CLUSTERING: &[Flag] = rows! { Group::Clustering;
    "initial-advertise-peer-urls", Kind::Urls(|c| &mut c.initial_advertise_peer_urls, ""),
    AS_IN_ETCD,
    "Comma-separated URLs at which other members reach this member. They must match its entry in \
     --initial-cluster. To change them later, use etcdctl member update.";
    "initial-cluster", Kind::Text(|c| &mut c.initial_cluster), AS_IN_ETCD,
    "Comma-separated name=peer-URL pairs of all members, used to bootstrap this member. Ignored \
     once the member has data.";
    "initial-cluster-state", Kind::Choice(|c| &mut c.initial_cluster_state, &["new", "existing"]),
    AS_IN_ETCD,
    "Whether this member bootstraps a new cluster (new) or joins a running one after etcdctl \
     member add (existing). Ignored once the member has data.";
    "initial-cluster-token", Kind::Text(|c| &mut c.initial_cluster_token), AS_IN_ETCD,
    "String from which the cluster ID and member IDs are derived at bootstrap, together with the \
     peer URLs. Use a different token for each cluster. It is not a credential.";
    "advertise-client-urls", Kind::Urls(|c| &mut c.advertise_client_urls, ""), AS_IN_ETCD,
    "Comma-separated URLs at which clients reach this member, as published in the member list. \
     Required if --listen-client-urls is set.";
    "enable-v2", Kind::Bool(|c| &mut c.enable_v2),
    Status::Built("etcd removed the v2 API in 3.6, and etcd 3.7 rejects this flag."),
    "Serve the v2 API under /v2/ on the client URLs.";
    "strict-reconfig-check", Kind::Bool(|c| &mut c.strict_reconfig_check), AS_IN_ETCD,
    "Reject membership changes that would cause a loss of quorum.";
    "pre-vote", Kind::Bool(|c| &mut c.pre_vote), AS_IN_ETCD,
    "Use Raft's pre-vote phase, in which a member checks that it could win an election before \
     starting one. This keeps a rejoining member from disrupting the leader.";
    "auto-compaction-retention", Kind::Text(|c| &mut c.auto_compaction_retention), AS_IN_ETCD,
    "Amount of key history that automatic compaction retains: a duration such as 30m or a number \
     of hours in periodic mode, or a number of revisions in revision mode. 0 disables automatic \
     compaction.",
    SameBy(shared::retention);
    "auto-compaction-mode", Kind::Text(|c| &mut c.auto_compaction_mode), AS_IN_ETCD,
    "How --auto-compaction-retention is interpreted: periodic (as a time) or revision (as a \
     number of revisions).";
    "max-learners", Kind::Int("int", |c| &mut c.max_learners), AS_IN_ETCD,
    "Maximum number of learners (non-voting members) in the cluster.",
    Same;
    "reversible-to", Kind::Text(|c| &mut c.reversible_to), Status::Extension,
    "Release of etcd (3.5, 3.6 or 3.7) that must be able to start on the data directory of a new \
     or restored member, until etcdctl finalize-migration. A member that takes over from etcd \
     does this by default. It has no effect after the first start.";
    "leader-priority", Kind::Int("int", |c| &mut c.leader_priority), Status::Extension,
    "Preference for this member as the leader, from -1000 to 1000. A leader transfers leadership \
     to a healthy, caught-up voting member that has a higher priority. Elections are not \
     affected. Members that run etcd have priority 0.";
    "autopilot", Kind::Bool(|c| &mut c.autopilot), Status::Extension,
    "While this member is the leader, automatically promote learners that have caught up, \
     replace dead voting members with them, and remove members that never started. Set it on \
     every member. Settings made with etcdctl autopilot take precedence.",
    Same;
    "autopilot-dead-after", Kind::Duration(|c| &mut c.autopilot_dead_after), Status::Extension,
    "Time without a response after which the autopilot removes a voting member, provided that a \
     learner is ready to replace it. At least 5s.",
    Same;
    "autopilot-start-within", Kind::Duration(|c| &mut c.autopilot_start_within), Status::Extension,
    "Time after which the autopilot removes a member that was added but never started. At least \
     5s.",
    Same;
    "autopilot-permanent-learners", Kind::Words(|c| &mut c.autopilot_permanent_learners),
    Status::Extension,
    "Comma-separated names of learners that the autopilot never promotes.",
    Same;
    "v2-deprecation",
    Kind::Choices(
        |c| &mut c.v2_deprecation,
        &["write-only", "write-only-skip-check", "write-only-drop-data", "gone"],
    ),
    Status::Harmless("etcd 3.7 ignores it too, and both log a warning."),
    "Stage of the v2 store's deprecation.";
};

pub(super) const DISCOVERY: &[Flag] = rows! { Group::Clustering;
    "discovery-token", Kind::Text(|c| &mut c.discovery.token), AS_IN_ETCD,
    "Token that identifies the new cluster at the discovery service, which is another etcd \
     cluster. Requires --discovery-endpoints.";
    "discovery-endpoints", Kind::UniqueWords(|c| &mut c.discovery.endpoints), AS_IN_ETCD,
    "Comma-separated gRPC endpoints of the discovery service, used instead of --initial-cluster. \
     Requires --discovery-token.";
    "discovery-dial-timeout", Kind::Duration(|c| &mut c.discovery.dial_timeout), AS_IN_ETCD,
    "Timeout for connecting to the discovery service.";
    "discovery-request-timeout", Kind::Duration(|c| &mut c.discovery.request_timeout), AS_IN_ETCD,
    "Timeout for a request to the discovery service.";
    "discovery-keepalive-time", Kind::Duration(|c| &mut c.discovery.keepalive_time), AS_IN_ETCD,
    "Idle time after which the member pings the discovery service.";
    "discovery-keepalive-timeout", Kind::Duration(|c| &mut c.discovery.keepalive_timeout),
    AS_IN_ETCD,
    "Time to wait for the discovery service to respond to a ping.";
    "discovery-insecure-transport", Kind::Bool(|c| &mut c.discovery.insecure_transport), AS_IN_ETCD,
    "Allow connections to the discovery service without TLS.";
    "discovery-insecure-skip-tls-verify", Kind::Bool(|c| &mut c.discovery.insecure_skip_tls_verify),
    AS_IN_ETCD,
    "Do not verify the certificate of the discovery service. This is insecure; use it only for \
     testing.";
    "discovery-cert", Kind::Text(|c| &mut c.discovery.cert), AS_IN_ETCD,
    "Path of the client certificate to present to the discovery service.";
    "discovery-key", Kind::Text(|c| &mut c.discovery.key), AS_IN_ETCD,
    "Path of the private key for --discovery-cert.";
    "discovery-cacert", Kind::Text(|c| &mut c.discovery.cacert), AS_IN_ETCD,
    "Path of the CA bundle used to verify the certificate of the discovery service.";
    "discovery-user", Kind::Text(|c| &mut c.discovery.user), AS_IN_ETCD,
    "User name for authenticating to the discovery service. It is used only together with \
     --discovery-password.";
    "discovery-password", Kind::Text(|c| &mut c.discovery.password), AS_IN_ETCD,
    "Password for --discovery-user.";
    "discovery-fallback", Kind::Choice(|c| &mut c.discovery_fallback, &["exit", "proxy"]),
    AS_IN_ETCD,
    "Action when discovery fails. Only exit is supported; proxy is rejected, as in etcd.";
    "discovery-srv", Kind::Text(|c| &mut c.discovery.srv), AS_IN_ETCD,
    "DNS domain whose SRV records list the initial members, used instead of --initial-cluster.";
    "discovery-srv-name", Kind::Text(|c| &mut c.discovery.srv_name), AS_IN_ETCD,
    "Suffix of the SRV service name, which distinguishes several clusters in one domain.";
};
