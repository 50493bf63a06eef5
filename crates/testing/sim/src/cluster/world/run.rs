//! The phases of a run: requests under faults, recovery, and the final checks.

use std::collections::{BTreeMap, BTreeSet};

use api::ids::{MemberId, RaftIndex};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{Event, Operator, Report, Slot, World, backup::Backup, founders, reads::Readers};
use crate::{
    cluster::{
        CLUSTER,
        client::{Client, LOCK_LEASES},
        disk::Disk,
        history::History,
        member::Identity,
        older,
        swarm::Swarm,
        tuning::Steps,
    },
    tally::ran,
    verdict::{Check, RunError, fail},
};

/// The cluster must recover within this time after the faults stop.
const RECOVERY_US: u64 = 60_000_000;
/// The time for requests in flight to finish after the clients stop.
const QUIET_US: u64 = 10_000_000;
/// The time for watchers to receive all remaining events.
const DELIVERY_US: u64 = 3_000_000;
/// The most flushes that a backend may need to commit everything and finish its compactions.
const FLUSHES_MAX: usize = 10_000;
/// The number of clients that act when a member changes its view of the cluster.
const PROBES: usize = 3;

/// Runs one seed. The same seed always has the same result.
pub fn run(seed: u64) -> Result<Report, RunError> {
    let mut rng = StdRng::seed_from_u64(seed);
    let swarm = Swarm::draw(&mut rng);
    let mut world = World::new(rng, swarm.clone());
    world.is_mixed = seed % 5 == 2;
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
    world.draw_ailments(seed);

    world.run_with_faults()?;
    world.try_recoveries(seed)?;
    let mut report = world.finish()?;

    if seed.is_multiple_of(2) {
        super::single_fault::run(seed)?;
        report.faults.insert("single faults that no client may notice", 1);
    } else {
        super::minority::run(seed)?;
        report.faults.insert("leaders that are cut off with one other member", 1);
    }
    Ok(report)
}

impl World {
    /// Ends the faults, and checks that the cluster recovers and that its history is valid.
    pub(super) fn finish(mut self) -> Result<Report, RunError> {
        if let Err(failure) = self.recover() {
            if matches!(failure.check, Check::Liveness | Check::EventualExpiry) {
                // A safety failure is more serious, and may be the cause.
                self.history.check()?;
            }
            return Err(failure);
        }

        self.check_backup_health()?;
        self.catch_up()?;
        let (model, positions) = self.history.check()?;
        self.check_backup(&model, &positions)?;
        let events = self.check_watchers(&model.keys)?;
        // A refusal comes after these, because it is usually the symptom of another failure.
        if let Some(refusal) = &self.refusal {
            return fail(Check::Messages, refusal);
        }
        self.check_structures()?;
        Ok(self.into_report(events))
    }

    pub(super) fn into_report(self, events: u64) -> Report {
        let (operations, completed) = self.history.counts();
        let kinds = self.history.kinds();
        let entries = self.history.committed();
        let simulated_us = self.now_us;
        Report { simulated_us, operations, completed, events, entries, kinds, ..self.report }
    }

    pub(super) fn new(rng: StdRng, swarm: Swarm) -> World {
        let mut world = World {
            rng,
            now_us: 0,
            sequence: 0,
            events: BTreeMap::new(),
            slots: BTreeMap::new(),
            corrupt: BTreeMap::new(),
            cut: BTreeSet::new(),
            clients: Vec::new(),
            watchers: Vec::new(),
            history: History::default(),
            next_id: if swarm.older { older::NEXT_ID } else { 1 },
            next_lease: LOCK_LEASES,
            last_expired: 0,
            compactions: BTreeSet::new(),
            members_changed_us: 0,
            hashes: BTreeMap::new(),
            refusal: None,
            next_member: swarm.members + 1,
            faulty: true,
            single_fault: None,
            is_mixed: false,
            arrivals_us: BTreeMap::new(),
            structures: Default::default(),
            pilots: None,
            priorities: None,
            ailments: Default::default(),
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
        self.history.clocks.paces.insert(id, drift);

        let slot = Slot {
            identity,
            disk: Some(disk),
            live: None,
            life: 0,
            paused_until_us: 0,
            stalled_until_us: 0,
            timer_us: 0,
            writing: false,
            applying: false,
            is_chore_planned: false,
            clock_ahead_ms: self.rng.random_range(0..100_000),
            tick_pace: 1000,
            clock_pace: drift,
            readers: Readers::default(),
            kept: RaftIndex(0),
            granted: (0, 0),
            is_corrupt: false,
            damage: None,
            gone: false,
        };
        self.slots.insert(id, slot);
        self.after(1, Event::Start { member: id });
    }

    /// Runs the phase with faults.
    fn run_with_faults(&mut self) -> Result<(), RunError> {
        let end = self.swarm.duration_ms * 1000;
        while self.now_us < end {
            self.step()?;
            self.sample_structures();
        }
        Ok(())
    }

    /// Stops the faults, and checks that the cluster makes progress again.
    fn recover(&mut self) -> Result<(), RunError> {
        self.faulty = false;
        self.cut.clear();
        let ids: Vec<u64> = self.slots.keys().copied().collect();
        for id in ids {
            let slot = self.slot(id);
            slot.paused_until_us = 0;
            let runs = slot.live.is_some();
            let gone = slot.gone;
            let is_corrupt = slot.is_corrupt;
            if !runs && !gone && slot.disk.is_some() {
                self.after(1, Event::Start { member: id });
            }
            if is_corrupt && runs {
                self.scrub(id);
            }
        }

        ran(Check::Liveness);
        let deadline = self.now_us + RECOVERY_US;
        let settled = self.now_us + RECOVERY_US / 4;
        let (writes, reads) = self.history.served;
        while self.now_us < deadline {
            self.step()?;
            // Refusals and serializable reads need no quorum, so they do not count.
            let served = self.history.served;
            let worked = served.0 > writes + 20 && served.1 > reads + 5;
            if self.now_us > settled && worked {
                return self.drain();
            }
        }
        fail(Check::Liveness, format!("the cluster does not recover: {}", self.describe()))
    }

    /// Stops the clients, and waits until all leases have expired and the members have converged.
    fn drain(&mut self) -> Result<(), RunError> {
        self.quiet = true;
        ran(Check::Liveness);
        (0..self.leases()).for_each(|_| ran(Check::EventualExpiry));

        let deadline = self.now_us + RECOVERY_US;
        let mut settled = self.now_us + QUIET_US;
        let mut all_ended = false;
        while self.now_us < deadline {
            self.step()?;
            if self.now_us < settled {
                continue;
            }
            let ended = self.leases() == 0;
            if self.has_converged() && ended && all_ended {
                return self.check_hashes();
            }
            // Another round lets the watchers receive the deletions of the last lease.
            all_ended = ended;
            settled = self.now_us + DELIVERY_US;
        }

        let (check, what) = match self.has_converged() {
            true => (Check::EventualExpiry, format!("{} leases are forgotten", self.leases())),
            false => (Check::Liveness, "the members do not become even".to_owned()),
        };
        fail(check, format!("{what}: {}", self.describe()))
    }

    /// Returns the number of remaining leases. All have short TTLs, and no client renews them any
    /// more.
    fn leases(&self) -> usize {
        let members = self.members();
        let live = members.iter().filter_map(|id| self.live(*id));
        live.map(|live| live.shared().lessor.lock().count()).max().unwrap_or(0)
    }

    /// Returns whether all members are running and have applied the whole committed log.
    fn has_converged(&self) -> bool {
        let committed = self.history.committed();
        let members = self.members();
        !members.is_empty()
            && self.autopilot_is_done()
            && self.has_preferred_leader()
            && members
                .iter()
                .all(|id| self.live(*id).is_some_and(|live| live.applied().0 == committed))
    }

    fn check_hashes(&mut self) -> Result<(), RunError> {
        let mut hashes = BTreeMap::new();
        for id in self.members() {
            let now_ms = self.clock(id);
            if let Some(live) = &mut self.slot(id).live {
                // Members finish a compaction at different times.
                let mut flushes = 0;
                while !live.is_settled() {
                    flushes += 1;
                    live.workers.env.watching.pin(&live.workers.env.shared.store, true);
                    if flushes > FLUSHES_MAX {
                        return fail(
                            Check::Hashes,
                            format!("the store of member {id} is never even with its log"),
                        );
                    }
                    live.flush(Steps::LARGE, now_ms)
                        .map_err(|failure| failure.at(format!("member {id}")))?;
                }

                if let Some(awaited) = live.workers.env.waiters.oldest() {
                    return fail(
                        Check::CompactionWaiters,
                        format!("a request still waits for compaction {awaited} at the end"),
                    );
                }
                crate::cluster::sizes::finish(live.workers.env.parts())?;
                hashes.insert(id, live.hash());
            }
        }

        if hashes.len() > 1 {
            ran(Check::Hashes);
        }
        let distinct: BTreeSet<u32> = hashes.values().copied().collect();
        if distinct.len() == 1 {
            return Ok(());
        }
        fail(Check::Hashes, format!("members differ at the same entry: {hashes:?}"))
    }

    pub(super) fn describe(&self) -> String {
        let (asked, completed) = self.history.counts();
        let mut text = format!(
            "committed {}, asked {asked}, answered {completed}, members {:?}",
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
