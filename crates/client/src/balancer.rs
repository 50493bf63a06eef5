//! Keeps a connection to every endpoint, and distributes calls over the connected ones in
//! round-robin order. A call waits while none is connected. A member that is not ready gets calls
//! only if no other endpoint can take them, because it responds to few of them.
//!
//! Each endpoint has a task that connects, drives the connection, and reconnects with exponential
//! backoff. The tasks stop when the balancer is dropped.
//!
//! On request, the balancer adds a connection when all others have as many calls as the server
//! allows. It keeps that for as long as the endpoint.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::Notify, task::AbortHandle, time::Instant};

use crate::{
    connect::{Connected, Connection, Connector, cause},
    endpoint::Endpoint,
    http2::Reservation,
    retry::jitter,
};

/// The pause after a first failure to connect; it doubles up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// The longest pause between attempts to connect to one endpoint.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// A connection that closes sooner than this counts as a failed attempt.
const SHORT_LIFE: Duration = Duration::from_secs(1);

/// How long a call waits for the endpoints that are connecting, before it goes to a member that is
/// not ready.
const PATIENCE: Duration = Duration::from_secs(1);
/// How often a call looks for a free stream, in case no further connection can be opened.
const FULL_RECHECK: Duration = Duration::from_millis(100);

/// Picks connections for calls.
pub(crate) struct Balancer {
    shared: Arc<Shared>,
    connector: Connector,
}

struct Shared {
    state: Mutex<State>,
    /// Notified whenever the endpoints or their connections change.
    changed: Notify,
}

struct State {
    members: Vec<Member>,
    /// The index at which the next call starts looking for a connection.
    next: usize,
    /// IDs are never reused, so the task of a removed endpoint cannot change a newer entry.
    next_id: u64,
    /// Whether a call gets another connection instead of waiting for a stream.
    grows: bool,
}

struct Member {
    id: u64,
    endpoint: Endpoint,
    /// Whether this connection was added because the others to its endpoint were full.
    is_extra: bool,
    link: Link,
    task: Option<AbortHandle>,
}

enum Link {
    Connecting,
    /// The member is not ready yet.
    Starting(Connection),
    Ready(Connection),
    Failed(String),
}

impl Balancer {
    /// Starts connecting to every endpoint.
    pub(crate) fn new(endpoints: Vec<Endpoint>, connector: Connector) -> Balancer {
        let state = State { members: Vec::new(), next: 0, next_id: 0, grows: false };
        let shared = Arc::new(Shared { state: Mutex::new(state), changed: Notify::new() });
        let balancer = Balancer { shared, connector };
        balancer.set_endpoints(endpoints);
        balancer
    }

    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        let state = self.shared.state.lock();
        state.members.iter().filter(|it| !it.is_extra).map(|it| it.endpoint.clone()).collect()
    }

    pub(crate) fn allow_growth(&self) {
        self.shared.state.lock().grows = true;
    }

    /// Replaces the endpoints. Connections to those that remain are kept.
    pub(crate) fn set_endpoints(&self, endpoints: Vec<Endpoint>) {
        let mut state = self.shared.state.lock();
        let mut old = std::mem::take(&mut state.members);
        state
            .members
            .extend(old.extract_if(.., |it| it.is_extra && endpoints.contains(&it.endpoint)));
        for endpoint in endpoints {
            match old.iter().position(|member| member.endpoint == endpoint) {
                Some(at) => state.members.push(old.swap_remove(at)),
                None => self.add(&mut state, endpoint, false),
            }
        }
        drop(state);
        self.shared.changed.notify_waiters();
    }

    /// Replaces all connections, so that a load balancer chooses again.
    pub(crate) fn reconnect(&self) {
        let mut state = self.shared.state.lock();
        for old in std::mem::take(&mut state.members) {
            self.add(&mut state, old.endpoint.clone(), old.is_extra);
        }
    }

    fn add(&self, state: &mut State, endpoint: Endpoint, is_extra: bool) {
        let id = state.next_id;
        state.next_id += 1;
        let shared = Arc::downgrade(&self.shared);
        let task = tokio::spawn(maintain(shared, id, endpoint.clone(), self.connector.clone()));
        let task = Some(task.abort_handle());
        state.members.push(Member { id, endpoint, is_extra, link: Link::Connecting, task });
    }

    /// Adds a connection to each endpoint that has only full ones.
    fn grow(&self, state: &mut State) {
        for at in 0..state.members.len() {
            let Member { endpoint, is_extra: false, .. } = &state.members[at] else { continue };
            let endpoint = endpoint.clone();
            if state.members.iter().all(|it| it.endpoint != endpoint || state.is_full(it)) {
                self.add(state, endpoint, true);
            }
        }
    }

    /// Returns the connection for the next call, waiting until there is one.
    pub(crate) async fn pick(&self) -> (Connection, Reservation) {
        let patient_until = Instant::now() + PATIENCE;
        loop {
            let is_patient = Instant::now() < patient_until;
            let changed = self.shared.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();

            let is_full = {
                let mut state = self.shared.state.lock();
                // This comes first, because a stream can end at any moment.
                let is_full = state.members.iter().any(|member| state.is_full(member));
                if let Some(connection) = state.pick(is_patient) {
                    let reservation = connection.streams.reserve();
                    return (connection, reservation);
                }
                self.grow(&mut state);
                is_full
            };

            tokio::select! {
                () = changed => {}
                () = tokio::time::sleep(FULL_RECHECK), if is_full => {}
                () = tokio::time::sleep_until(patient_until), if is_patient => {}
            }
        }
    }

    /// Returns the connection error of an endpoint, unless any endpoint is connected.
    pub(crate) fn failure(&self) -> Option<String> {
        let state = self.shared.state.lock();
        let mut failure = None;
        for member in &state.members {
            match &member.link {
                Link::Starting(_) | Link::Ready(_) => return None,
                Link::Failed(why) => failure = Some(why.clone()),
                Link::Connecting => {}
            }
        }
        failure
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl State {
    /// Whether a connection is passed over because it has no free stream.
    fn is_full(&self, member: &Member) -> bool {
        let (Link::Starting(connection) | Link::Ready(connection)) = &member.link else {
            return false;
        };
        self.grows && connection.streams.are_exhausted()
    }

    fn pick(&mut self, is_patient: bool) -> Option<Connection> {
        let count = self.members.len();
        let mut has_ready = false;
        for step in 0..count {
            let at = (self.next + step) % count;
            if let Link::Ready(connection) = &self.members[at].link
                && !connection.sender.is_closed()
            {
                has_ready = true;
                if self.is_full(&self.members[at]) {
                    continue;
                }
                self.next = (at + 1) % count;
                return Some(connection.clone());
            }
        }

        let is_connecting = self.members.iter().any(|it| matches!(it.link, Link::Connecting));
        if has_ready || is_patient && is_connecting {
            return None;
        }
        self.members.iter().find_map(|member| match &member.link {
            Link::Starting(connection)
                if !connection.sender.is_closed() && !self.is_full(member) =>
            {
                Some(connection.clone())
            }
            _ => None,
        })
    }
}

impl Shared {
    /// Records the state of an endpoint's connection, unless the endpoint has been removed.
    fn set(&self, id: u64, link: Link) {
        let mut state = self.state.lock();
        if let Some(member) = state.members.iter_mut().find(|member| member.id == id) {
            member.link = link;
        }
        drop(state);
        self.changed.notify_waiters();
    }
}

/// Keeps one endpoint connected for as long as the balancer lives.
async fn maintain(shared: Weak<Shared>, id: u64, endpoint: Endpoint, connector: Connector) {
    let set = |link: Link| shared.upgrade().map(|shared| shared.set(id, link));
    let mut pause = FIRST_PAUSE;
    loop {
        let failure = match connector.connect(&endpoint).await {
            Ok(Connected { connection, driver, serves }) => {
                let since = Instant::now();
                let announce = async {
                    if serves.is_empty() {
                        set(Link::Starting(connection.clone()));
                    }
                    if serves.await.is_ok() {
                        set(Link::Ready(connection));
                    }
                    std::future::pending().await
                };
                let end = tokio::select! {
                    end = driver => end,
                    never = announce => never,
                };
                if since.elapsed() >= SHORT_LIFE {
                    pause = FIRST_PAUSE;
                    set(Link::Connecting);
                    continue;
                }
                match end {
                    Ok(()) => "error reading from server: EOF".to_owned(),
                    Err(error) => format!("error reading from server: {}", cause(&error)),
                }
            }
            Err(failure) => failure.to_string(),
        };
        tracing::debug!(endpoint = endpoint.as_str(), error = failure, "cannot connect");
        if set(Link::Failed(failure)).is_none() {
            return;
        }
        tokio::time::sleep(jitter(pause)).await;
        pause = (pause * 2).min(MAX_PAUSE);
    }
}
