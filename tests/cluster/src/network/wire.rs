//! Forwards packets between the TUN devices of a wired network, with a fault rule for each pair of
//! slots and direction.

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
use rand::{Rng, SeedableRng, rngs::SmallRng};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::{CLIENT, SLOTS};

/// The faults on the link from one slot to another.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rule {
    /// Drops all packets.
    pub cut: bool,
    /// The probability that a packet is dropped.
    pub loss: f64,
    /// The minimum delay of each packet.
    pub delay: Duration,
    /// The maximum of an additional random delay, which reorders packets.
    pub jitter: Duration,
}

type Rules = [[Rule; SLOTS + 1]; SLOTS + 1];

/// Forwards packets until it is dropped.
pub struct Wire {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    rules: RwLock<Rules>,
    /// The delay of every packet between two members, in milliseconds. It is no fault.
    distance_ms: AtomicU64,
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
            distance_ms: AtomicU64::new(0),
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
        Ok(Wire { shared, threads })
    }

    /// Puts the members this far from each other, in each direction. Clients stay next to them all.
    pub fn set_distance_ms(&self, distance_ms: u64) {
        self.shared.distance_ms.store(distance_ms, Ordering::Relaxed);
    }

    /// Sets the rule for packets from one slot to another.
    pub fn set(&self, from: usize, to: usize, rule: Rule) {
        self.change(|rules| rules[from][to] = rule);
    }

    /// Sets the same rule for both directions between two slots.
    pub fn set_both(&self, a: usize, b: usize, rule: Rule) {
        self.change(|rules| {
            rules[a][b] = rule;
            rules[b][a] = rule;
        });
    }

    /// Cuts the members in `side` off from the others. Clients still reach all members.
    pub fn partition(&self, side: &[usize]) {
        self.change(|rules| {
            for (a, from) in rules.iter_mut().enumerate().take(SLOTS) {
                for (b, rule) in from.iter_mut().enumerate().take(SLOTS) {
                    rule.cut |= side.contains(&a) != side.contains(&b);
                }
            }
        });
    }

    /// Removes all faults.
    pub fn heal(&self) {
        self.change(|rules| *rules = Rules::default());
    }

    /// Cuts a slot off from everything, including the clients.
    pub fn unplug(&self, place: usize) {
        self.change(|rules| {
            for other in (0..=CLIENT).filter(|&other| other != place) {
                rules[place][other].cut = true;
                rules[other][place].cut = true;
            }
        });
    }

    /// Returns the numbers of delivered and dropped packets so far.
    pub fn counts(&self) -> (u64, u64) {
        let Shared { carried, dropped, .. } = &*self.shared;
        (carried.load(Ordering::Relaxed), dropped.load(Ordering::Relaxed))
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
            let mut rule = rules[from][to];
            drop(rules);
            if from != CLIENT && to != CLIENT {
                rule.delay += Duration::from_millis(self.distance_ms.load(Ordering::Relaxed));
            }
            if rule.cut || (rule.loss > 0.0 && rng.random_bool(rule.loss.min(1.0))) {
                self.dropped.fetch_add(1, Ordering::Relaxed);
                continue;
            }
            if rule.delay.is_zero() && rule.jitter.is_zero() {
                self.deliver(to, packet);
                continue;
            }
            let due = Instant::now() + rule.delay + rule.jitter.mul_f64(rng.random());
            sequence += 1;
            self.keep(Late { due, sequence, to, packet: packet.to_vec() });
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
