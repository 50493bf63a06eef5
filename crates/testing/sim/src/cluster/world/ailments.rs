//! Members with a bad network, `--replace-slow-leader`, and clients that a cut-off member sends
//! elsewhere. One seed in three adds these to its other faults, and `degraded.rs` has each alone.

use std::collections::BTreeMap;

use api::raftpb::{Message, MessageType};
use member_core::{
    lateness::Verdict,
    redirect::{Attempt, Returns},
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::{Event, World, retries::PAUSE_US};

/// Among other faults, an ailment comes and goes at this interval.
const SPELL_US: u64 = 7_000_000;
/// How long a member lets a request wait, with the default flags.
const REQUEST_TIMEOUT_MS: u64 = 7000;
/// The deadline that calls announce, which is after the end of any run. A member uses it only to
/// tell how long a client has paused.
const DEADLINE_US: u64 = 1 << 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ailment {
    /// This percentage of the member's messages is lost.
    Loss(u32),
    /// The member's entries wait for this long, while its small messages pass.
    Backlog(u64),
    /// The member can neither send nor receive entries or snapshots.
    MtuHole,
    /// The member drops the entries that it receives, and knows that.
    Backpressure,
    /// Snapshots for the member take this long.
    SlowSnapshot(u64),
    /// All its messages take this much longer.
    Distance(u64),
}

#[derive(Default)]
pub(super) struct Ailments {
    /// The ailment and its member, or `None` if all have it.
    pub(super) current: Option<(Ailment, Option<u64>)>,
    /// Whether it lasts only for spells, and ends with the other faults.
    is_intermittent: bool,
    pub(super) replaces_leader: bool,
    pub(super) redirects: bool,
    /// What each member remembers of its refusals.
    returns: BTreeMap<u64, Returns>,
    /// The members that have refused each operation, in order.
    pub(super) refusers: BTreeMap<usize, Vec<u64>>,
    /// The only member that the clients know, if they do not know all.
    pub(super) sole_endpoint: Option<u64>,
    /// Whether no leader offers fenced proposals, as if it ran etcd.
    pub(super) hides_fences: bool,
    /// When each member first counted as cut off.
    pub(super) cut_off_us: BTreeMap<u64, u64>,
    /// When each member helped to replace a leader, in its current life.
    pub(super) replaced_us: BTreeMap<u64, Vec<u64>>,
}

impl World {
    pub(super) fn draw_ailments(&mut self, seed: u64) {
        if seed % 3 != 1 {
            return;
        }
        let mut rng = StdRng::seed_from_u64(seed.rotate_left(32));
        let loss = Ailment::Loss(rng.random_range(10..80));
        let backlog = Ailment::Backlog(rng.random_range(200_000..1_500_000));
        let ailments = [loss, backlog, backlog, Ailment::MtuHole, Ailment::Backpressure];
        let ailment = *ailments.choose(&mut rng).expect("there are ailments");
        let member = rng.random_range(1..=self.swarm.members);

        self.count("seeds with a degraded network");
        self.ailments = Ailments {
            current: Some((ailment, rng.random_bool(0.7).then_some(member))),
            is_intermittent: true,
            // A replaced leader regains its place later than a run ends.
            replaces_leader: rng.random_bool(0.7) && self.priorities.is_none(),
            redirects: rng.random_bool(0.7),
            ..Ailments::default()
        };
    }

    /// Returns how much longer a message takes, or `None` if it is lost.
    pub(super) fn ailing_delay_us(&mut self, from: u64, message: &Message) -> Option<u64> {
        let is_spell = self.faulty && self.now_us / SPELL_US % 2 == 1;
        let current = self.ailments.current.filter(|_| is_spell || !self.ailments.is_intermittent);
        let Some((ailment, member)) = current else { return Some(0) };
        let sends = member.is_none_or(|id| id == from);
        let receives = member.is_none_or(|id| id == message.to);
        let is_append = message.r#type() == MessageType::MsgApp;
        let is_snapshot = message.r#type() == MessageType::MsgSnap;
        let has_entries = is_append && !message.entries.is_empty();

        match ailment {
            _ if !sends && !receives => Some(0),
            Ailment::Loss(percent) if self.rng.random_ratio(percent, 100) => None,
            Ailment::Backlog(us) if sends && is_append => Some(us),
            Ailment::MtuHole if has_entries || is_snapshot => None,
            Ailment::Backpressure if receives && has_entries => {
                self.slots.get_mut(&message.to)?.live.as_mut()?.consensus.messages_dropped();
                None
            }
            Ailment::SlowSnapshot(us) if receives && is_snapshot => Some(us),
            Ailment::Distance(us) => Some(us),
            _ => Some(0),
        }
    }

    pub(super) fn lateness(&self, member: u64) -> Verdict {
        self.live(member).map(|live| live.consensus.lateness()).unwrap_or_default()
    }

    /// Records a member's verdict after a tick.
    pub(super) fn note_lateness(&mut self, member: u64) {
        let replaces = self.ailments.replaces_leader;
        let Some(live) = &mut self.slot(member).live else { return };
        live.consensus.set_replace_slow_leader(replaces);

        let verdict = self.lateness(member);
        if verdict.is_cut_off {
            self.ailments.cut_off_us.entry(member).or_insert(self.now_us);
        }
        let times = self.ailments.replaced_us.entry(member).or_default();
        let is_new = verdict.replacements as usize > times.len();
        times.resize(verdict.replacements as usize, self.now_us);
        if is_new {
            self.count("followers leave a slow leader");
        }
    }

    /// Returns whether a member refuses an operation, which its client then repeats.
    pub(super) fn redirects(&mut self, member: u64, client: usize, operation: usize) -> bool {
        if !self.ailments.redirects || !self.lateness(member).is_cut_off {
            return false;
        }

        // A member takes a round timeout for that of a proxy.
        let timeout_us = has_deadline(operation).then(|| (DEADLINE_US - self.now_us) | 1);
        let call = Attempt { connection: client as u64, fingerprint: operation as u64, timeout_us };
        let returns = self.ailments.returns.entry(member).or_default();
        let refuses = returns.refuses_call(self.now_us / 1000, call, REQUEST_TIMEOUT_MS);
        if refuses {
            self.count("calls that a cut-off member refuses");
            // The library pauses after each round over a quorum of its endpoints.
            let round = self.reachable().len() / 2 + 1;
            let refusers = self.ailments.refusers.entry(operation).or_default();
            refusers.push(member);
            let pause_us = if refusers.len().is_multiple_of(round) { PAUSE_US } else { 0 };
            self.after(pause_us, Event::Retry { client, operation });
        }
        refuses
    }
}

/// Returns whether a client tells the member when it will give up an operation.
pub(super) fn has_deadline(operation: usize) -> bool {
    operation.is_multiple_of(2)
}
