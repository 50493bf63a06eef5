//! The network of a test cluster: loopback ports, or a simulated network that can fail.
//!
//! With [`Network::wired`], each member has its own network namespace with the address `10.0.0.N`
//! and etcd's default ports. The test's threads run in another namespace, at `10.0.0.100`. A
//! [`Wire`] forwards packets between their TUN devices, and can drop, delay and reorder them. This
//! does not need `netem`, which many kernels lack. The namespaces are anonymous, so the kernel
//! removes them when the process exits for any reason.

mod namespace;
mod wire;

use std::{
    net::TcpListener,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};

pub(crate) use self::namespace::Namespace;
pub use self::wire::{Rule, Wire, links_among};

/// The maximum number of members in a wired network.
pub const SLOTS: usize = 9;

/// The slot of the test's own threads in a wired network.
pub const CLIENT: usize = SLOTS;

/// How long to wait for fixed addresses that another process is using.
const IN_USE_LIMIT: Duration = Duration::from_secs(120);

/// A network with a slot for each member.
pub struct Network {
    kind: Kind,
}

enum Kind {
    /// The client address and the peer address of each slot.
    Loopback(Vec<(String, String)>),
    Wired {
        /// One namespace per slot, followed by the test's own.
        namespaces: Vec<Arc<Namespace>>,
        wire: Wire,
    },
}

impl Network {
    /// Reserves ports on 127.0.0.1 for `slots` members.
    pub fn loopback(slots: usize) -> Result<Network> {
        let free = || anyhow::Ok(test_ports::reserve().context("reserve a port")?.to_string());
        let ports = (0..slots).map(|_| Ok((free()?, free()?))).collect::<Result<_>>()?;
        Ok(Network { kind: Kind::Loopback(ports) })
    }

    /// Like [`Network::loopback`], but with the fixed peer addresses that old data directories
    /// contain. Waits while they are in use, for example by the same test in another checkout.
    pub fn loopback_at(peers: &[String]) -> Result<Network> {
        let deadline = Instant::now() + IN_USE_LIMIT;
        while let Err(error) = peers.iter().map(TcpListener::bind).collect::<Result<Vec<_>, _>>() {
            if Instant::now() > deadline {
                return Err(error).with_context(|| format!("listen at {peers:?}"));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        let mut network = Network::loopback(peers.len())?;
        if let Kind::Loopback(slots) = &mut network.kind {
            slots.iter_mut().zip(peers).for_each(|((_, own), peer)| own.clone_from(peer));
        }
        Ok(network)
    }

    /// Creates namespaces for `slots` members and for the test, and connects them. `seed`
    /// determines which packets a lossy link drops.
    pub fn wired(slots: usize, seed: u64) -> Result<Network> {
        if slots > SLOTS {
            bail!("a network has room for {SLOTS} members, not {slots}");
        }
        let places: Vec<usize> = (0..slots).chain([CLIENT]).collect();
        let made: Vec<(Namespace, std::os::fd::OwnedFd)> =
            places.iter().map(|&place| Namespace::create(address(place))).collect::<Result<_>>()?;
        let (namespaces, devices): (Vec<_>, Vec<_>) = made.into_iter().unzip();
        let ends = places.into_iter().zip(devices).collect();
        Ok(Network {
            kind: Kind::Wired {
                namespaces: namespaces.into_iter().map(Arc::new).collect(),
                wire: Wire::start(ends, seed)?,
            },
        })
    }

    /// Returns the reason why this machine cannot create a wired network, or `None` if it can.
    pub fn wired_is_impossible() -> Option<String> {
        Namespace::create([10, 0, 0, 1]).err().map(|error| format!("{error:#}"))
    }

    /// Returns the wire, and fails on loopback.
    pub fn wire(&self) -> Result<&Wire> {
        match &self.kind {
            Kind::Loopback(_) => bail!("a loopback network has no wire"),
            Kind::Wired { wire, .. } => Ok(wire),
        }
    }

    pub fn address(&self, slot: usize) -> String {
        match &self.kind {
            Kind::Loopback(_) => "127.0.0.1".to_owned(),
            Kind::Wired { .. } => address(slot).map(|byte| byte.to_string()).join("."),
        }
    }

    pub fn client_endpoint(&self, slot: usize) -> String {
        match &self.kind {
            Kind::Loopback(ports) => ports[slot].0.clone(),
            Kind::Wired { .. } => format!("{}:2379", self.address(slot)),
        }
    }

    pub fn peer_endpoint(&self, slot: usize) -> String {
        match &self.kind {
            Kind::Loopback(ports) => ports[slot].1.clone(),
            Kind::Wired { .. } => format!("{}:2380", self.address(slot)),
        }
    }

    /// Returns the namespace in which the processes of a slot must run.
    pub(crate) fn namespace(&self, slot: usize) -> Option<Arc<Namespace>> {
        match &self.kind {
            Kind::Loopback(_) => None,
            Kind::Wired { namespaces, .. } if slot == CLIENT => namespaces.last().cloned(),
            Kind::Wired { namespaces, .. } => Some(namespaces[slot].clone()),
        }
    }

    /// Runs the future that `make` returns on a new runtime inside the test's namespace, from which
    /// the members are reachable.
    pub fn run<T, F>(&self, make: impl FnOnce() -> F + Send) -> T
    where
        T: Send,
        F: Future<Output = T>,
    {
        let namespace = self.namespace(CLIENT);
        std::thread::scope(|scope| {
            let inside = scope.spawn(move || {
                if let Some(namespace) = namespace {
                    namespace.enter().expect("a thread may enter a namespace it made");
                }
                // New threads inherit the namespace of this one.
                let runtime = tokio::runtime::Builder::new_multi_thread()
                    .worker_threads(2)
                    .enable_all()
                    .build()
                    .expect("a runtime can be built");
                runtime.block_on(make())
            });
            inside.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}

fn address(place: usize) -> [u8; 4] {
    let last = if place == CLIENT { 100 } else { place as u8 + 1 };
    [10, 0, 0, last]
}
