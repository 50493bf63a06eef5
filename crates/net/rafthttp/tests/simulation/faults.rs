//! Draws the faults of links, hosts, peer lists and queues, and repairs them later.
//! `socket.rs` has the faults of single connections, and `host.rs` those of disks.

use std::time::Duration;

use api::ids::MemberId;
use rafthttp::config::{PIPELINE_MESSAGES_MAX, STREAM_BYTES_MAX, STREAM_MESSAGES_MAX};
use rand::RngExt;

use super::{
    cluster::{Cluster, LATENCY},
    host::{PORT, address, url},
    traffic::{self, Traffic, payload},
    world::{Link, MEMBERS, pick},
};

/// A port on which no simulated host listens.
const CLOSED_PORT: u16 = PORT + 1;

enum Repair {
    Link(Link),
    Latency(Link),
    Restart(u64),
    Peer(Link),
}

#[derive(Default)]
pub(crate) struct Faults {
    repairs: Vec<(Duration, Repair)>,
}

impl Faults {
    /// Injects one fault.
    pub(crate) fn inject(&mut self, cluster: &mut Cluster, traffic: &mut Traffic) {
        let mut world = cluster.world.lock();
        let link = world.any_link();
        let end = world.fault_end();
        let choice = world.rng.random_range(0..32);
        let variant = world.rng.random::<bool>();
        drop(world);
        let (from, to) = link;
        let kind = match choice {
            0..6 => {
                self.partition(cluster, link, end);
                if variant {
                    self.partition(cluster, (to, from), end);
                }
                "partition"
            }
            6..11 => {
                cluster.world.lock().stalls.insert(link, end);
                "link stalled"
            }
            11..14 => {
                let latency = Duration::from_millis(if variant { 500 } else { 3000 });
                cluster.sim.set_link_max_message_latency(address(from), address(to), latency);
                self.repairs.push((end, Repair::Latency(link)));
                "link slowed"
            }
            14..18 => {
                cluster.crash(from, variant);
                self.repairs.push((end, Repair::Restart(from)));
                "crash"
            }
            18..23 => {
                let Some(transport) = cluster.transport(from) else { return };
                transport.remove_peer(MemberId(to));
                self.repairs.push((end, Repair::Peer(link)));
                "peer removed"
            }
            23..27 => {
                let Some(transport) = cluster.transport(from) else { return };
                // Of these URLs, one is closed and one leads to the wrong member.
                let other = MEMBERS.into_iter().find(|id| *id != from && *id != to).unwrap();
                let urls = [url(to, PORT), url(to, CLOSED_PORT), url(other, PORT)];
                let range = pick(&mut cluster.world.lock().rng, &[(0, 2), (0, 3), (1, 2), (2, 3)]);
                transport.update_peer(MemberId(to), &urls[range.0..range.1]).unwrap();
                self.repairs.push((end, Repair::Peer(link)));
                "peer updated"
            }
            27..31 => {
                traffic.send_any(cluster, link, 2 * PIPELINE_MESSAGES_MAX);
                "burst"
            }
            _ => return self.overflow(cluster, traffic, link, end, variant),
        };
        cluster.world.lock().note(kind, (link, variant, end));
    }

    fn partition(&mut self, cluster: &Cluster, link: Link, end: Duration) {
        cluster.sim.partition_oneway(address(link.0), address(link.1));
        self.repairs.push((end, Repair::Link(link)));
    }

    /// Sends more than a stream's queue holds, and checks that the excess is reported.
    fn overflow(
        &mut self,
        cluster: &Cluster,
        traffic: &mut Traffic,
        link: Link,
        end: Duration,
        by_bytes: bool,
    ) {
        const EXCESS: usize = 10;
        let transport = cluster.transport(link.0);
        if !transport.is_some_and(|transport| transport.has_streams(MemberId(link.1))) {
            return;
        }
        let (kind, size, capacity) = if by_bytes {
            // Delivering this much would take most of the test's time.
            self.partition(cluster, link, end);
            ("queue full by bytes", 1 << 20, STREAM_BYTES_MAX >> 20)
        } else {
            ("queue full by count", 1, STREAM_MESSAGES_MAX)
        };
        let mut world = cluster.world.lock();
        world.note(kind, link);
        let before = *world.unreachable.entry(link).or_default();
        let data = payload(&mut world.rng, size);
        let append = |_| traffic.append(&mut world.rng, link, vec![data.clone()]);
        let messages = (0..capacity + EXCESS).map(append).collect();
        drop(world);
        traffic::send(cluster, link, messages);
        let mut world = cluster.world.lock();
        if world.unreachable[&link] < before + EXCESS {
            world.check(Err(format!(
                "{link:?} did not report the messages beyond its queue's limit"
            )));
        }
    }

    /// Repairs the faults whose time is over.
    pub(crate) fn repair(&mut self, cluster: &mut Cluster) {
        let now = cluster.now();
        for (_, repair) in self.repairs.extract_if(.., |(end, _)| *end <= now) {
            let (kind, link) = match repair {
                Repair::Link((from, to)) => {
                    cluster.sim.repair_oneway(address(from), address(to));
                    ("link repaired", (from, to))
                }
                Repair::Latency((from, to)) => {
                    cluster.sim.set_link_max_message_latency(address(from), address(to), LATENCY);
                    ("latency restored", (from, to))
                }
                Repair::Restart(member) => {
                    cluster.restart(member);
                    cluster.world.lock().note("restart", member);
                    continue;
                }
                Repair::Peer((from, to)) => {
                    let Some(transport) = cluster.transport(from) else { continue };
                    transport.update_peer(MemberId(to), &[url(to, PORT)]).unwrap();
                    ("peer restored", (from, to))
                }
            };
            cluster.world.lock().note(kind, link);
        }
    }
}
