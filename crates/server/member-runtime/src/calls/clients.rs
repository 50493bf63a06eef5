//! Identifies who sends a call: a client, and one of its connections.
//!
//! A client is a user, or otherwise the name in a certificate, or otherwise an address. The registry is
//! locked only when a connection opens or changes its user, and never for an ordinary call.

use std::{
    collections::HashMap,
    fmt,
    net::SocketAddr,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;

use super::Consumer;

/// The name of a client that has no address, because it uses a unix socket.
const LOCAL: &str = "local";

/// The addresses of a connection, which are unknown for unix sockets.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ends {
    /// The client.
    pub remote: Option<SocketAddr>,
    /// This member.
    pub local: Option<SocketAddr>,
}

/// One identity, with all of its connections.
#[derive(Debug)]
pub struct Client {
    id: u64,
    name: Arc<str>,
}

impl Client {
    /// Returns a number that no other client or connection of this member has. A client gets a new one
    /// after all of its connections have closed.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns `user:NAME`, `cert:NAME`, `addr:IP` or `addr:local`.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }
}

/// One connection of a client.
pub struct Connection {
    id: u64,
    ends: Ends,
    clients: Arc<Clients>,
    /// The client of calls that name no user.
    anonymous: Arc<Client>,
    /// The user that was identified last.
    user: Mutex<Option<Arc<Client>>>,
}

impl Connection {
    /// Returns a number that no other client or connection of this member has.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the addresses.
    pub fn ends(&self) -> Ends {
        self.ends
    }

    /// Returns the client of calls that name no user: the certificate, or otherwise the address.
    pub fn anonymous(&self) -> &Arc<Client> {
        &self.anonymous
    }

    /// Returns the client of a call that `user` makes on this connection. An empty name means no user.
    pub fn client_of(&self, user: &str) -> Arc<Client> {
        if user.is_empty() {
            return self.anonymous.clone();
        }
        let mut last = self.user.lock();
        match &*last {
            Some(client) if client.name.strip_prefix("user:") == Some(user) => client.clone(),
            _ => last.insert(self.clients.named(format!("user:{user}"))).clone(),
        }
    }

    /// Returns the user that was identified last on this connection.
    pub(super) fn last_user(&self) -> Option<Arc<Client>> {
        self.user.lock().clone()
    }

    pub(super) fn consumer(&self) -> Option<&dyn Consumer> {
        self.clients.consumer.get().map(|consumer| &**consumer)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "connection {} of {}", self.id, self.anonymous.name)
    }
}

/// The clients that are connected to a member.
#[derive(Default)]
pub struct Clients {
    next_id: AtomicU64,
    by_name: Mutex<HashMap<Arc<str>, Weak<Client>>>,
    consumer: OnceLock<Arc<dyn Consumer>>,
}

impl Clients {
    /// Registers a connection. `certificate` is the common name of its verified certificate.
    pub fn connect(self: &Arc<Self>, ends: Ends, certificate: Option<&str>) -> Arc<Connection> {
        let name = match (certificate.filter(|name| !name.is_empty()), ends.remote) {
            (Some(name), _) => format!("cert:{name}"),
            (None, Some(remote)) => format!("addr:{}", remote.ip().to_canonical()),
            (None, None) => format!("addr:{LOCAL}"),
        };
        Arc::new(Connection {
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
            ends,
            clients: self.clone(),
            anonymous: self.named(name),
            user: Mutex::default(),
        })
    }

    /// Sets the receiver of all records. It must not hold a [`Connection`] or the member's handle,
    /// because the member would then never be freed.
    ///
    /// # Panics
    /// If one is already set.
    pub fn set_consumer(&self, consumer: Arc<dyn Consumer>) {
        assert!(self.consumer.set(consumer).is_ok(), "a member has one consumer of records");
    }

    fn named(&self, name: String) -> Arc<Client> {
        let mut by_name = self.by_name.lock();
        if let Some(client) = by_name.get(name.as_str()).and_then(Weak::upgrade) {
            return client;
        }
        // Clients that have left are removed before the map would grow.
        if by_name.len() == by_name.capacity() {
            by_name.retain(|_, client| client.strong_count() > 0);
        }
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let client = Arc::new(Client { id, name: name.into() });
        by_name.insert(client.name.clone(), Arc::downgrade(&client));
        client
    }
}
