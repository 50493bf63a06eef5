//! The state that the hosts, their sockets and the scenario share.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use turmoil::net::TcpStream;

use super::ledger::Ledger;

/// The IDs of the members. Each has a host of its own.
pub(crate) const MEMBERS: [u64; 3] = [1, 2, 3];

/// A sender and a recipient.
pub(crate) type Link = (u64, u64);

/// Every link, in both directions.
pub(crate) fn links() -> impl Iterator<Item = Link> {
    let pairs = MEMBERS.into_iter().flat_map(|from| MEMBERS.map(|to| (from, to)));
    pairs.filter(|(from, to)| from != to)
}

/// The lock must not be held during a call of a transport, which may call its sink.
pub(crate) type Shared = Arc<Mutex<World>>;

/// One line of the trace.
#[derive(Debug, PartialEq)]
pub(crate) struct Event {
    at: Duration,
    pub(crate) kind: &'static str,
    details: String,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:8.2} {}: {}", self.at.as_secs_f64(), self.kind, self.details)
    }
}

/// The parameters of a run, which are drawn once for each seed.
pub(crate) struct Profile {
    /// The time from which there are no faults.
    pub(crate) faults_end: Duration,
    /// The probability of a fault of a link, a host or a peer list in each tick.
    pub(crate) fault_rate: f64,
    /// The probability that a socket is cut or stalls at some byte.
    pub(crate) socket_fault_rate: f64,
    /// The probability that some member sends messages in each tick.
    pub(crate) send_rate: f64,
    /// The most that one write to a socket accepts.
    pub(crate) segment_bytes: usize,
    /// Whether sockets offer vectored writes. hyper buffers differently if they do.
    pub(crate) vectored: bool,
}

pub(crate) struct World {
    pub(crate) rng: SmallRng,
    pub(crate) profile: Profile,
    /// The simulated time at the start of the current tick.
    pub(crate) now: Duration,
    pub(crate) ledger: Ledger,
    pub(crate) trace: Vec<Event>,
    /// The first check that failed.
    pub(crate) violation: Option<String>,
    /// The members that have crashed and not yet restarted.
    pub(crate) down: BTreeSet<u64>,
    /// The time until which nothing can be read from each link.
    pub(crate) stalls: BTreeMap<Link, Duration>,
    /// The sockets of a host that is crashing, by number. tokio drops tasks in an order that
    /// differs between runs, so their sockets are collected here and closed in order.
    pub(crate) orphans: BTreeMap<u64, TcpStream>,
    pub(crate) sockets_opened: u64,
    pub(crate) sockets_closed: u64,
    pub(crate) open_files: u64,
    pub(crate) streams_requested: u64,
    /// How often each sender was told that a recipient is unreachable.
    pub(crate) unreachable: BTreeMap<Link, usize>,
}

impl World {
    pub(crate) fn new(seed: u64) -> World {
        let mut rng = SmallRng::seed_from_u64(seed);
        let profile = Profile {
            faults_end: Duration::from_secs(rng.random_range(5..45)),
            fault_rate: pick(&mut rng, &[0.002, 0.01, 0.03]),
            socket_fault_rate: pick(&mut rng, &[0.0, 0.1, 0.4, 0.9]),
            send_rate: pick(&mut rng, &[0.03, 0.1, 0.3]),
            segment_bytes: pick(&mut rng, &[4 << 10, 16 << 10, 64 << 10]),
            vectored: rng.random(),
        };
        World {
            rng,
            profile,
            now: Duration::ZERO,
            ledger: Ledger::default(),
            trace: Vec::new(),
            violation: None,
            down: BTreeSet::new(),
            stalls: BTreeMap::new(),
            orphans: BTreeMap::new(),
            sockets_opened: 0,
            sockets_closed: 0,
            open_files: 0,
            streams_requested: 0,
            unreachable: BTreeMap::new(),
        }
    }

    pub(crate) fn note(&mut self, kind: &'static str, details: impl fmt::Debug) {
        self.trace.push(Event { at: self.now, kind, details: format!("{details:?}") });
    }

    /// Records the result of a check. The scenario stops after the tick in which one fails.
    pub(crate) fn check(&mut self, result: Result<(), String>) {
        self.violation = self.violation.take().or(result.err());
    }

    pub(crate) fn has_faults(&self) -> bool {
        self.now < self.profile.faults_end
    }

    /// Returns true with the given probability while there are faults, and never afterwards.
    pub(crate) fn fault(&mut self, probability: f64) -> bool {
        self.has_faults() && self.rng.random_bool(probability)
    }

    /// Draws the time at which a fault that begins now is over.
    pub(crate) fn fault_end(&mut self) -> Duration {
        let millis = pick(&mut self.rng, &[300, 3_000, 8_000, 40_000]);
        let length = Duration::from_millis(self.rng.random_range(20..millis));
        self.profile.faults_end.min(self.now + length)
    }

    pub(crate) fn any_link(&mut self) -> Link {
        pick(&mut self.rng, &links().collect::<Vec<_>>())
    }
}

pub(crate) fn pick<T: Copy>(rng: &mut SmallRng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())]
}

/// Draws a number below `2^bits`, such that every order of magnitude is about equally likely.
pub(crate) fn any_magnitude(rng: &mut SmallRng, bits: u32) -> usize {
    let bits = rng.random_range(1..=bits);
    rng.random_range(0..1 << bits)
}
