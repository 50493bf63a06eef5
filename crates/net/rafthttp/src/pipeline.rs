//! Posts messages one by one. This is used while no stream is up, and always for a remote.
//!
//! **Invariant:** a message that may have reached the peer is never posted again. Raft tolerates
//! the loss of any message, but it would append a duplicated proposal twice.

use std::sync::{Arc, atomic::AtomicUsize};

use api::{
    ids::MemberId,
    raftpb::{Message, MessageType},
};
use bytes::Bytes;
use http::Response;
use http_stack::base::Connection;
use hyper::body::Incoming;
use prost::Message as _;
use tokio::{
    sync::{Mutex, mpsc},
    task::JoinSet,
    time::Instant,
};

use crate::{
    config::{Config, PIPELINE_CONNECTIONS, PIPELINE_MESSAGES_MAX},
    exchange::{RequestError, check_response, connect, post_request, read_body, within},
    log_limiter::LogLimiter,
    sink::Sink,
    stats::PeerStats,
    status::Status,
    url::{PeerUrl, Picker},
};

const PATH: &str = "/raft";

/// The state that all connections to one peer share.
#[derive(Clone)]
pub(crate) struct Pipe {
    pub(crate) peer: MemberId,
    pub(crate) config: Arc<Config>,
    pub(crate) stream_bytes_max: Arc<AtomicUsize>,
    pub(crate) picker: Arc<Picker>,
    pub(crate) status: Arc<Status>,
    pub(crate) stats: Arc<PeerStats>,
    pub(crate) sink: Arc<dyn Sink>,
    pub(crate) log_limiter: Arc<LogLimiter>,
}

/// The queue of messages to post to one peer. Dropping it closes its connections.
pub(crate) struct Pipeline {
    queue: mpsc::Sender<Message>,
    _workers: JoinSet<()>,
}

impl Pipeline {
    pub(crate) fn start(pipe: &Pipe) -> Pipeline {
        let (queue, messages) = mpsc::channel(PIPELINE_MESSAGES_MAX);
        let messages = Arc::new(Mutex::new(messages));
        let mut workers = JoinSet::new();
        for _ in 0..PIPELINE_CONNECTIONS {
            let worker = Worker { pipe: pipe.clone(), kept: None };
            workers.spawn_on(worker.run(messages.clone()), &pipe.config.runtime);
        }
        Pipeline { queue, _workers: workers }
    }

    /// Queues a message. Returns `false` if the queue is full.
    pub(crate) fn push(&self, message: Message) -> bool {
        self.queue.try_send(message).is_ok()
    }
}

/// One connection of a pipeline.
struct Worker {
    pipe: Pipe,
    /// The connection of the last post, with its URL and the time of its last use.
    kept: Option<(Connection, Arc<PeerUrl>, Instant)>,
}

impl Worker {
    async fn run(mut self, messages: Arc<Mutex<mpsc::Receiver<Message>>>) {
        loop {
            let next = messages.lock().await.recv().await;
            let Some(message) = next else { return };
            let is_snapshot = message.r#type == MessageType::MsgSnap as i32;
            let bytes = Bytes::from(message.encode_to_vec());
            let size = bytes.len() as u64;
            let posted = self.post(bytes).await;
            let Pipe { peer, status, stats, sink, .. } = &self.pipe;
            if let Err(error) = &posted {
                status.deactivate("write", "pipeline", error);
                if matches!(error, RequestError::Removed) {
                    sink.removed(*peer);
                }
                sink.unreachable(*peer);
                stats.sent_failures.add(1);
            } else {
                status.posted();
                stats.sent_bytes.add(size);
            }
            if is_snapshot {
                sink.snapshot_status(*peer, posted.is_ok());
            }
        }
    }

    /// Posts to the current URL, and switches to the next URL for later posts if that fails.
    async fn post(&mut self, message: Bytes) -> Result<(), RequestError> {
        let url = self.pipe.picker.pick();
        let posted = self.post_to(&url, message).await;
        if posted.is_err() {
            self.pipe.picker.unreachable(&url);
        }
        posted
    }

    /// Posts on the kept connection. Opens a new one if there is none, or if it was closed before
    /// any of the request was written.
    async fn post_to(&mut self, url: &Arc<PeerUrl>, message: Bytes) -> Result<(), RequestError> {
        let config = self.pipe.config.clone();
        let limit = config.timing.post;
        let request = || {
            let body = http_stack::base::full(message.clone());
            post_request(&config, url, PATH, "application/protobuf", body)
        };
        if let Some(mut connection) = self.take_kept(url)
            && let Some(response) = within(limit, connection.try_send(request()?)).await?
        {
            return self.finish(connection, url, response).await;
        }
        let mut connection = connect(&config, url, config.timing.stalled).await?;
        let response = within(limit, connection.send(request()?)).await?;
        self.finish(connection, url, response).await
    }

    /// Returns the kept connection, unless it is for another URL, closed, or has been idle for too
    /// long.
    fn take_kept(&mut self, url: &PeerUrl) -> Option<Connection> {
        let (connection, kept_url, used) = self.kept.take()?;
        let fresh = used.elapsed() < self.pipe.config.timing.probe;
        (fresh && *kept_url == *url && connection.is_reusable()).then_some(connection)
    }

    /// Reads and checks the response, and keeps the connection for the next post.
    async fn finish(
        &mut self,
        mut connection: Connection,
        url: &Arc<PeerUrl>,
        response: Response<Incoming>,
    ) -> Result<(), RequestError> {
        let (head, body) = response.into_parts();
        let body = read_body(&mut connection, body, self.pipe.config.timing.post).await?;
        let checked = check_response(&self.pipe, (url, PATH), &head, &body);
        if connection.is_reusable() {
            self.kept = Some((connection, url.clone(), Instant::now()));
        }
        checked
    }
}
