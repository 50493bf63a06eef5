//! Forwards packets between the TUN devices of a wired network, and drops or delays those on
//! impaired links.

use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    fs::File,
    io::{Read, Write},
    os::fd::OwnedFd,
    sync::{
        Arc, Condvar, Mutex, PoisonError, RwLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use anyhow::Result;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::{CLIENT, SLOTS};
use crate::injection::{Injection, Injections};

/// What a fault does to the packets on its links.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Rule {
    /// Drops all of them.
    Cut,
    /// Drops each with this probability.
    Loss(f64),
    Delay(Duration),
    /// Delays each by a random time between this and twice as much, which reorders them.
    Jitter(Duration),
}

/// The direction from one slot to another.
type Link = (usize, usize);

/// Returns both directions between all pairs of these slots.
pub fn links_among(slots: impl IntoIterator<Item = usize>) -> impl Iterator<Item = Link> {
    let slots = Vec::from_iter(slots);
    let pairs = slots.iter().flat_map(|&from| slots.iter().map(move |&to| (from, to)));
    Vec::from_iter(pairs.filter(|(from, to)| from != to)).into_iter()
}

struct Impairment {
    links: Vec<Link>,
    rule: Rule,
    injection: Injection,
}

#[derive(Default)]
struct Rules {
    faults: Vec<Impairment>,
    /// The delay between all members, which outlasts the healing of faults.
    distance: Option<Impairment>,
}

impl Rules {
    /// Applies all rules of a link to a packet. Returns its delay, or `None` if it is dropped.
    fn apply(&self, link: Link, rng: &mut SmallRng) -> Option<Duration> {
        let mut delay = Duration::ZERO;
        let mut is_dropped = false;
        let all = self.faults.iter().chain(&self.distance);
        for impairment in all.filter(|it| it.links.contains(&link)) {
            match impairment.rule {
                Rule::Loss(probability) if !rng.random_bool(probability) => continue,
                Rule::Delay(Duration::ZERO) | Rule::Jitter(Duration::ZERO) => continue,
                Rule::Cut | Rule::Loss(_) => is_dropped = true,
                Rule::Delay(fixed) => delay += fixed,
                Rule::Jitter(least) => delay += least + least.mul_f64(rng.random()),
            }
            impairment.injection.strike();
        }
        (!is_dropped).then_some(delay)
    }
}

/// Forwards packets until it is dropped.
pub struct Wire {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
    pub(crate) injections: Injections,
}

struct Shared {
    rules: RwLock<Rules>,
    /// The TUN device of each slot.
    devices: Vec<Option<File>>,
    late: Mutex<BinaryHeap<Reverse<Late>>>,
    late_arrived: Condvar,
    stop: AtomicBool,
    carried: AtomicU64,
    dropped: AtomicU64,
}

/// A delayed packet. These are ordered by their delivery time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Late {
    due: Instant,
    sequence: u64,
    to: usize,
    packet: Vec<u8>,
}

/// How long a thread blocks before it checks whether it should stop.
const POLL: Duration = Duration::from_millis(100);
/// The maximum number of delayed packets. Further ones are dropped, as in a router with a full
/// queue.
const LATE_LIMIT: usize = 50_000;

impl Wire {
    /// Starts forwarding between these slots and their devices.
    pub(super) fn start(ends: Vec<(usize, OwnedFd)>, seed: u64) -> Result<Wire> {
        let mut devices: Vec<Option<File>> = (0..=SLOTS).map(|_| None).collect();
        let places: Vec<usize> = ends.iter().map(|(place, _)| *place).collect();
        for (place, device) in ends {
            devices[place] = Some(device.into());
        }
        let shared = Arc::new(Shared {
            rules: RwLock::new(Rules::default()),
            devices,
            late: Mutex::default(),
            late_arrived: Condvar::new(),
            stop: AtomicBool::new(false),
            carried: AtomicU64::new(0),
            dropped: AtomicU64::new(0),
        });
        let mut threads = Vec::new();
        for place in places {
            let shared = shared.clone();
            let rng = SmallRng::seed_from_u64(seed ^ place as u64);
            let thread = std::thread::Builder::new().name(format!("wire-{place}"));
            threads.push(thread.spawn(move || shared.carry_from(place, rng))?);
        }
        let timer = shared.clone();
        let thread = std::thread::Builder::new().name("wire-late".into());
        threads.push(thread.spawn(move || timer.deliver_late())?);
        Ok(Wire { shared, threads, injections: Injections::default() })
    }

    /// Puts the members this far from each other, in each direction. Clients stay next to them all.
    pub fn set_distance_ms(&self, distance_ms: u64) -> Option<Injection> {
        let rule = Rule::Delay(Duration::from_millis(distance_ms));
        let distance = (distance_ms > 0).then(|| self.begin(links_among(0..SLOTS).collect(), rule));
        let injection = distance.as_ref().map(|it| it.injection.clone());
        self.change(|rules| rules.distance = distance);
        injection
    }

    /// Adds a fault, which strikes when it drops or delays a packet on any of its links.
    pub fn impair(&self, links: impl IntoIterator<Item = Link>, rule: Rule) -> Injection {
        let fault = self.begin(Vec::from_iter(links), rule);
        let injection = fault.injection.clone();
        self.change(|rules| rules.faults.push(fault));
        injection
    }

    /// Cuts the members in `side` off from the others. Clients still reach all members.
    pub fn partition(&self, side: &[usize]) -> Injection {
        let crosses = |(from, to): &Link| side.contains(from) != side.contains(to);
        self.impair(links_among(0..SLOTS).filter(crosses), Rule::Cut)
    }

    /// Cuts a slot off from everything, including the clients.
    pub fn unplug(&self, place: usize) -> Injection {
        let touches = |&(from, to): &Link| from == place || to == place;
        self.impair(links_among(0..=CLIENT).filter(touches), Rule::Cut)
    }

    /// Removes all faults.
    pub fn heal(&self) {
        self.change(|rules| rules.faults.clear());
    }

    /// Returns the numbers of delivered and dropped packets so far.
    pub fn counts(&self) -> (u64, u64) {
        let Shared { carried, dropped, .. } = &*self.shared;
        (carried.load(Ordering::Relaxed), dropped.load(Ordering::Relaxed))
    }

    fn begin(&self, links: Vec<Link>, rule: Rule) -> Impairment {
        let injection = self.injections.begin(format!("{rule:?} on the links {links:?}"));
        Impairment { links, rule, injection }
    }

    fn change(&self, change: impl FnOnce(&mut Rules)) {
        change(&mut self.shared.rules.write().unwrap_or_else(PoisonError::into_inner));
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        self.shared.late_arrived.notify_all();
        for thread in self.threads.drain(..) {
            // A thread that panicked has printed why.
            let _ = thread.join();
        }
    }
}

impl Shared {
    /// Reads the packets that one slot sends, and forwards them according to the rules.
    fn carry_from(&self, from: usize, mut rng: SmallRng) {
        let Some(device) = &self.devices[from] else { return };
        let mut packet = vec![0; 65_536];
        let mut sequence = 0;
        while !self.stop.load(Ordering::Relaxed) {
            let mut device: &File = device;
            let Ok(length) = device.read(&mut packet) else {
                wait_readable(device);
                continue;
            };
            let packet = &packet[..length];
            let Some(to) = destination(packet) else { continue };
            let rules = self.rules.read().unwrap_or_else(PoisonError::into_inner);
            let delay = rules.apply((from, to), &mut rng);
            drop(rules);

            match delay {
                None => {
                    self.dropped.fetch_add(1, Ordering::Relaxed);
                }
                Some(Duration::ZERO) => self.deliver(to, packet),
                Some(delay) => {
                    let due = Instant::now() + delay;
                    sequence += 1;
                    self.keep(Late { due, sequence, to, packet: packet.to_vec() });
                }
            }
        }
    }

    fn deliver(&self, to: usize, packet: &[u8]) {
        let Some(mut device) = self.devices[to].as_ref() else { return };
        // A packet that the device does not accept counts as dropped.
        match device.write_all(packet) {
            Ok(()) => self.carried.fetch_add(1, Ordering::Relaxed),
            Err(_) => self.dropped.fetch_add(1, Ordering::Relaxed),
        };
    }

    fn keep(&self, late: Late) {
        let mut queue = self.late.lock().unwrap_or_else(PoisonError::into_inner);
        if queue.len() >= LATE_LIMIT {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        queue.push(Reverse(late));
        self.late_arrived.notify_one();
    }

    fn deliver_late(&self) {
        let mut queue = self.late.lock().unwrap_or_else(PoisonError::into_inner);
        while !self.stop.load(Ordering::Relaxed) {
            let now = Instant::now();
            let due = queue.peek().map(|Reverse(late)| late.due);
            match due {
                Some(due) if due <= now => {
                    let Reverse(late) = queue.pop().expect("peeked");
                    drop(queue);
                    self.deliver(late.to, &late.packet);
                    queue = self.late.lock().unwrap_or_else(PoisonError::into_inner);
                }
                due => {
                    let nap = due.map_or(POLL, |due| (due - now).min(POLL));
                    let waited = self.late_arrived.wait_timeout(queue, nap);
                    queue = waited.unwrap_or_else(PoisonError::into_inner).0;
                }
            }
        }
    }
}

/// Waits until the device has a packet, for at most [`POLL`].
fn wait_readable(device: &File) {
    let timeout = Timespec::try_from(POLL).expect("the pause is short");
    // The caller reads again after an error or a timeout.
    let _ = poll(&mut [PollFd::new(device, PollFlags::IN)], Some(&timeout));
}

/// Returns the slot that an IPv4 packet is addressed to.
fn destination(packet: &[u8]) -> Option<usize> {
    let [10, 0, 0, last] = packet.get(16..20)? else { return None };
    if packet[0] >> 4 != 4 {
        return None;
    }
    match usize::from(*last) {
        100 => Some(CLIENT),
        last @ 1..=SLOTS => Some(last - 1),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_strikes_only_by_dropping_or_delaying_a_packet_on_its_links() {
        let outcome = |rule, link| {
            let injection = Injection::new("a rule");
            let fault = Impairment { links: vec![(0, 1)], rule, injection: injection.clone() };
            let rules = Rules { faults: vec![fault], distance: None };
            let delay = rules.apply(link, &mut SmallRng::seed_from_u64(1));
            (delay, injection.has_struck())
        };
        let untouched = (Some(Duration::ZERO), false);

        assert_eq!(outcome(Rule::Cut, (0, 1)), (None, true));
        assert_eq!(outcome(Rule::Cut, (1, 0)), untouched);
        assert_eq!(outcome(Rule::Loss(1.0), (0, 1)), (None, true));
        assert_eq!(outcome(Rule::Loss(0.0), (0, 1)), untouched);
        assert_eq!(outcome(Rule::Delay(POLL), (0, 1)), (Some(POLL), true));
        assert_eq!(outcome(Rule::Delay(Duration::ZERO), (0, 1)), untouched);
    }

    #[test]
    fn packets_are_routed_by_destination_address() {
        let mut packet = [0; 20];
        packet[0] = 0x45;
        packet[16..20].copy_from_slice(&[10, 0, 0, 3]);
        assert_eq!(destination(&packet), Some(2));
        packet[19] = 100;
        assert_eq!(destination(&packet), Some(CLIENT));
        packet[19] = 200;
        assert_eq!(destination(&packet), None);
        packet[0] = 0x60;
        assert_eq!(destination(&packet), None);
        assert_eq!(destination(&packet[..12]), None);
    }
}
