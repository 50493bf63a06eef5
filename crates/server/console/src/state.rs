//! The state that all console listeners share.

use std::sync::Arc;

use client_api::http::grpc::Grpc;
use config::Config;
use member_runtime::handle::Handle;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{
    attempts::Attempts,
    cluster::{Cluster, Peers},
    guard::Hosts,
    report::Reporter,
    series::Series,
    sessions::Sessions,
};

/// The number of values that are decoded or compared at a time.
const DECODERS: usize = 2;

pub(crate) struct State {
    /// The value of `--name`.
    pub(crate) name: String,
    pub(crate) allows_edits: bool,
    /// Whether a connection without TLS may see only the state of the members.
    pub(crate) keys_need_tls: bool,
    pub(crate) hosts: Hosts,
    pub(crate) handle: Handle,
    pub(crate) grpc: Arc<Grpc>,
    pub(crate) peers: Arc<Peers>,
    /// The members' reports for ordinary users.
    pub(crate) cluster: Arc<Cluster>,
    /// Their reports for administrators. The two never mix, so nothing has to be redacted.
    pub(crate) detailed_cluster: Arc<Cluster>,
    pub(crate) sessions: Sessions,
    pub(crate) attempts: Mutex<Attempts>,
    pub(crate) series: Mutex<Series>,
    pub(crate) decoders: Arc<Semaphore>,
}

impl State {
    pub(crate) fn new(handle: &Handle, config: &Config, reporter: Reporter) -> State {
        let requires_certificates = reporter.requires_certificates;
        let peers = Arc::new(Peers::new(handle, reporter));
        let urls = config.listen_console_urls().iter().chain(config.advertise_client_urls().iter());
        State {
            name: config.name().clone(),
            allows_edits: config.console_allow_edits(),
            keys_need_tls: requires_certificates && !config.console_allow_keys_without_tls(),
            hosts: Hosts::new(urls.map(|url| url.hostname()), config.console_allowed_hosts()),
            handle: handle.clone(),
            grpc: Arc::new(Grpc::new(handle)),
            cluster: Arc::new(Cluster::new(peers.clone(), false)),
            detailed_cluster: Arc::new(Cluster::new(peers.clone(), true)),
            peers,
            sessions: Sessions::new(),
            attempts: Mutex::default(),
            series: Mutex::default(),
            decoders: Arc::new(Semaphore::new(DECODERS)),
        }
    }
}
