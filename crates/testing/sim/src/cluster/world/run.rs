//! The course of one run: work under faults, recovery, and the checks at its end.

use std::collections::{BTreeMap, BTreeSet};

use api::ids::{MemberId, RaftIndex};
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::{Event, Operator, Report, Slot, World, backup::Backup, founders};
use crate::cluster::{
    CLUSTER,
    client::{Client, LOCK_LEASES},
    disk::Disk,
    history::History,
    member::Identity,
    older,
    readers::Readers,
    swarm::Swarm,
    tuning::Steps,
};
use crate::verdict::Failure;

/// After the last fault the cluster may take so long to be well again.
const RECOVERY_US: u64 = 60_000_000;
/// What is under way when clients stop has ended after this long.
const QUIET_US: u64 = 10_000_000;
/// Watchers have taken all there is after this long.
const TOLD_US: u64 = 3_000_000;
/// Everything that waits is in the store after so many flushes.
const FLUSHES_MAX: usize = 10_000;
/// The number of clients that act when a member changes its view of the cluster.
const PROBES: usize = 3;

/// Runs one seed. The same seed always has the same result.
pub fn run(seed: u64) -> Result<Report, Failure> {
    let mut rng = StdRng::seed_from_u64(seed);
    let swarm = Swarm::draw(&mut rng);
    let mut world = World::new(rng, swarm.clone());
    world.backup = Backup::draw(seed);
    if swarm.tuning.lmdb {
        world.count(if swarm.tuning.is_shipped {
            "seeds on LMDB with the shipped constants"
        } else {
            "seeds on LMDB with drawn constants"
        });
    }
    world.plan_incidents();
    world.draw_autopilot(seed);
    world.draw_priorities(seed);
    world.work()?;
    world.try_recoveries(seed)?;
    world.finish()
}

impl World {
    /// Ends the faults, and checks that the cluster recovers and that its history is valid.
    pub(super) fn finish(mut self) -> Result<Report, Failure> {
        if let Err(failure) = self.recover() {
            if matches!(failure, Failure::Liveness(_)) {
                // A safety failure is more serious, and may be the cause.
                self.history.check()?;
            }
            return Err(failure);
        }
        self.check_backup_health()?;
        self.catch_up()?;
        let (model, positions) = self.history.check()?;
        self.check_backup(&model, &positions)?;
        let events = self.check_watchers(model.keys())?;
        Ok(self.into_report(events))
    }

    fn into_report(self, events: u64) -> Report {
        let (operations, answered) = self.history.counts();
        let (kinds, entries) = (self.history.kinds(), self.history.committed());
        let simulated_us = self.now_us;
        Report { simulated_us, operations, answered, events, entries, kinds, ..self.report }
    }

    pub(super) fn new(rng: StdRng, swarm: Swarm) -> World {
        let mut world = World {
            rng,
            now_us: 0,
            sequence: 0,
            events: BTreeMap::new(),
            slots: BTreeMap::new(),
            cut: BTreeSet::new(),
            clients: Vec::new(),
            watchers: Vec::new(),
            history: History::new(&swarm),
            next_id: if swarm.older { older::NEXT_ID } else { 1 },
            next_lease: LOCK_LEASES,
            last_expired: 0,
            compactions: BTreeSet::new(),
            members_changed_us: 0,
            hashes: BTreeMap::new(),
            next_member: swarm.members + 1,
            faulty: true,
            pilots: None,
            priorities: None,
            quiet: false,
            backup: None,
            operator: Operator::default(),
            report: Report::default(),
            swarm,
        };
        for id in 1..=world.swarm.members {
            world.add_slot(id, founders(world.swarm.members));
        }
        for client in 0..world.swarm.clients {
            world.clients.push(Client::default());
            world.after(10_000, Event::Client(client));
        }
        for client in world.swarm.clients..world.swarm.clients + world.swarm.lockers {
            world.clients.push(Client::locker());
            world.after(10_000, Event::Client(client));
        }
        world.clients.extend((0..PROBES).map(|_| Client { is_probe: true, ..Client::default() }));
        world.after(0, Event::Operator);
        world.add_watchers();
        world.plan_faults();
        world
    }

    pub(super) fn add_slot(&mut self, id: u64, founders: Vec<(MemberId, bytes::Bytes)>) {
        let identity = Identity {
            member: MemberId(id),
            cluster: CLUSTER,
            founders,
            tuning: self.swarm.tuning.clone(),
            quota_bytes: self.swarm.quota_bytes,
        };
        let disk = Disk::new(&self.swarm.tuning);
        if self.swarm.older && id <= self.swarm.members {
            older::write_log(id, &disk).expect("memory can be written");
        }
        let drift = if self.swarm.drift { self.rng.random_range(950..1050) } else { 1000 };
        let slot = Slot {
            identity,
            disk: Some(disk),
            live: None,
            life: 0,
            paused_until_us: 0,
            stalled_until_us: 0,
            writing: false,
            applying: false,
            clock_ahead_ms: self.rng.random_range(0..100_000),
            tick_pace: 1000,
            clock_pace: drift,
            readers: Readers::default(),
            kept: RaftIndex(0),
            damaged: false,
            gone: false,
        };
        self.slots.insert(id, slot);
        self.after(1, Event::Start { member: id });
    }

    /// The faulty part.
    fn work(&mut self) -> Result<(), String> {
        let end = self.swarm.duration_ms * 1000;
        while self.now_us < end {
            self.step()?;
        }
        Ok(())
    }

    /// Faults stop; all must be well soon.
    fn recover(&mut self) -> Result<(), Failure> {
        self.faulty = false;
        self.cut.clear();
        let ids: Vec<u64> = self.slots.keys().copied().collect();
        for id in ids {
            let slot = self.slot(id);
            slot.paused_until_us = 0;
            let (runs, gone, damaged) = (slot.live.is_some(), slot.gone, slot.damaged);
            if !runs && !gone && slot.disk.is_some() {
                self.after(1, Event::Start { member: id });
            }
            if damaged && runs {
                // Whoever looks through its store finds what nobody has read so far.
                self.found_damage(id, "found by a scrub")?;
            }
        }
        let deadline = self.now_us + RECOVERY_US;
        let settled = self.now_us + RECOVERY_US / 4;
        let answered = self.history.counts().1;
        while self.now_us < deadline {
            self.step()?;
            let worked = self.history.counts().1 > answered + 20;
            if self.now_us > settled && worked {
                return self.quieten();
            }
        }
        Err(Failure::Liveness(format!("the cluster does not recover: {}", self.describe())))
    }

    /// Nobody asks for anything more; everything that is under way ends.
    fn quieten(&mut self) -> Result<(), Failure> {
        self.quiet = true;
        let deadline = self.now_us + RECOVERY_US;
        let mut settled = self.now_us + QUIET_US;
        let mut all_ended = false;
        while self.now_us < deadline {
            self.step()?;
            if self.now_us < settled {
                continue;
            }
            let ended = self.leases() == 0;
            if self.is_even() && ended && all_ended {
                return Ok(self.check_hashes()?);
            }
            // Watchers are told of the last end of a lease, too.
            all_ended = ended;
            settled = self.now_us + TOLD_US;
        }
        let what = match self.is_even() {
            true => format!("{} leases are forgotten", self.leases()),
            false => "the members do not become even".to_owned(),
        };
        Err(Failure::Liveness(format!("{what}: {}", self.describe())))
    }

    /// The leases that are alive: all are short, and nobody renews them any more.
    fn leases(&self) -> usize {
        let members = self.members();
        let live = members.iter().filter_map(|id| self.live(*id));
        live.map(|live| live.shared().lessor().lock().count()).max().unwrap_or(0)
    }

    /// Whether all members run and have applied the same.
    fn is_even(&self) -> bool {
        let committed = self.history.committed();
        let members = self.members();
        !members.is_empty()
            && self.autopilot_is_done()
            && self.has_preferred_leader()
            && members
                .iter()
                .all(|id| self.live(*id).is_some_and(|live| live.applied().0 == committed))
    }

    fn check_hashes(&mut self) -> Result<(), String> {
        let mut hashes = BTreeMap::new();
        for id in self.members() {
            let now_ms = self.clock(id);
            if let Some(live) = &mut self.slot(id).live {
                // Removals of a compaction reach members at different times.
                let mut flushes = 0;
                while !live.is_settled() {
                    flushes += 1;
                    if flushes > FLUSHES_MAX {
                        return Err(format!("the store of member {id} is never even with its log"));
                    }
                    live.flush(Steps::LARGE, now_ms)
                        .map_err(|died| format!("member {id}: {}", died.0))?;
                }
                if let Some(awaited) = live.workers.env.waiters.oldest() {
                    return Err(format!(
                        "a request still waits for compaction {awaited} at the end"
                    ));
                }
                crate::cluster::sizes::finish(live.workers.env.parts());
                hashes.insert(id, live.hash());
            }
        }
        let distinct: BTreeSet<u32> = hashes.values().copied().collect();
        if distinct.len() == 1 {
            return Ok(());
        }
        Err(format!("members differ at the same entry: {hashes:?}"))
    }

    pub(super) fn describe(&self) -> String {
        let (asked, answered) = self.history.counts();
        let mut text = format!(
            "committed {}, asked {asked}, answered {answered}, members {:?}",
            self.history.committed(),
            self.members()
        );
        for (id, slot) in &self.slots {
            let state = match &slot.live {
                Some(live) => {
                    format!(
                        "{:?} {}",
                        live.consensus.node().status(),
                        live.describe_leases(self.clock(*id))
                    )
                }
                None => format!("not running, gone {}", slot.gone),
            };
            text.push_str(&format!("\n  member {id}: {state}"));
        }
        text
    }
}
