//! Detects a member that is cut off from its leader, and a leader that is slow.
//!
//! A follower's tick is *late* if heartbeats or entries are overdue (`arrivals.rs`). A late
//! follower reports that to the others (`wire.rs`), so a healthy cluster sends nothing extra.
//!
//! - A member is **cut off** if nothing that was due has arrived for an election timeout, during
//!   which the voters that reported no lateness were a quorum. An isolated member hears no reports,
//!   and neither does the last survivor of a cluster. The verdict ends with the next arrival.
//! - It is **leaderless** once it has been cut off, or has known no leader, for three election
//!   timeouts. Streams that require a leader then end. The time for which it is busy does not
//!   count. Nor does a minute of waiting for a snapshot, each part of which starts the count again.
//! - A follower *accuses* its leader if 30% of its recent ticks were late. The leader is **slow**
//!   if a quorum accuses it, and `--replace-slow-leader` then replaces it (`replacement.rs`).
//!
//! For example, A leads the voters B and C. By default, a tick is 100 ms, an election timeout is 10
//! ticks, and the last 50 ticks are remembered.
//!
//! - B loses its network. Its ticks are late from the third after the last heartbeat. It hears no
//!   report from A and C, which are a quorum, so it is cut off at the twelfth.
//! - A freezes instead. B and C are both late, and report that at their fourth tick. Only A has not
//!   reported, and is no quorum, so neither is cut off. An ordinary election follows.
//! - A's link stalls now and then, until 15 of the remembered ticks are late at both B and C. Each
//!   accuses A, and has a quorum with the other's report. Both call A slow, as long as they follow
//!   it and have had a heartbeat within the election timeout.
//!
//! Time is counted in ticks, because those of a paused member are not repeated. To Raft, all that
//! follows from a verdict looks like lost messages and an early timeout, so safety cannot suffer.

mod arrivals;
mod replacement;
pub mod wire;

use std::collections::{BTreeMap, VecDeque};

use api::{
    ids::{MemberId, Term},
    raftpb::{ConfState, Message},
};
use mutants::{Mutant, is_on};
use raft_node::{Role, Status};

use self::{
    arrivals::{Arrivals, Tick},
    replacement::Replacement,
    wire::{Heartbeat, Report, Sent},
};

/// Shorter Raft ticks are combined into one, because a busy machine delays messages by that much.
const TICK_MS_MIN: u64 = 100;
/// The number of election timeouts for which late ticks are remembered.
const WINDOW_TIMEOUTS: u64 = 5;
/// Shorter election timeouts count as this many ticks.
const TIMEOUT_TICKS_MIN: u64 = 10;
const ACCUSING_PERCENT: u64 = 30;
/// The ticks between two reports. A single late tick is therefore not reported.
const REPORT_TICKS: u64 = 2;
/// The election timeouts until a member is leaderless. Reopening a stream costs a client much more
/// than repeating a request, so streams get more time.
const LEADERLESS_TIMEOUTS: u64 = 3;
/// How long nothing of an announced snapshot may arrive before the time counts towards being
/// leaderless. The leader scans its backend before the first part, and the recipient syncs the file
/// after the last. A snapshot that takes even longer is probably lost in an MTU hole.
const SNAPSHOT_PATIENCE_MS: u64 = 60_000;

/// What a member concludes from its own lateness and that of the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The late ticks among the recent `ticks`.
    pub late_ticks: u32,
    pub ticks: u32,
    /// Whether this member can serve no request that needs the leader, although others may.
    pub is_cut_off: bool,
    /// Whether it has been cut off or without a leader for so long that it ends the streams that
    /// require one, and accepts no new ones.
    pub is_leaderless: bool,
    /// Whether the leader has been silent for so long that a voter would have forgotten it. Raft
    /// lets a learner keep its last leader for ever.
    pub is_leader_silent: bool,
    pub slow_leader: Option<MemberId>,
    /// The attempts to replace a slow leader in which this member has taken part.
    pub replacements: u64,
}

/// What the rest of the member knows at a tick.
pub(crate) struct View<'a> {
    pub(crate) status: &'a Status,
    pub(crate) members: &'a ConfState,
    /// Whether entries may be missing because this member waits for its own disk.
    pub(crate) is_busy: bool,
    /// Whether the leader renews leases only with a quorum, so that it may be replaced at once.
    pub(crate) is_leader_fenced: bool,
}

#[derive(Debug)]
pub(crate) struct Lateness {
    tick_ms: u64,
    /// The number of Raft ticks in one tick, and the number of Raft ticks so far.
    stride: u64,
    raft_ticks: u64,
    ticked_ms: u64,
    timeout_ticks: u64,
    election_ms: u64,
    /// The last known leader, which may be this member, and its term. Both outlast a campaign.
    leader: MemberId,
    term: Term,
    arrivals: Arrivals,
    /// Whether each recent tick was late, oldest first.
    window: VecDeque<bool>,
    /// The consecutive ticks at which this member had something to report.
    troubled_ticks: u64,
    /// The consecutive ticks without arrivals at which the others may have had a quorum.
    alone_ticks: u64,
    /// The time that counts towards being leaderless.
    leaderless_ms: u64,
    /// The time for which it has waited for the next part of a snapshot.
    snapshot_wait_ms: u64,
    /// The coming ticks that do not count, because this member has dropped messages.
    excused_ticks: u64,
    /// The last report of each late member, and the ticks for which it remains valid.
    reports: BTreeMap<u64, (Report, u64)>,
    pub(crate) replacement: Replacement,
    pub(crate) verdict: Verdict,
}

impl Lateness {
    pub(crate) fn new(raft_tick_ms: u64, election_ms: u64) -> Lateness {
        let raft_tick_ms = raft_tick_ms.max(1);
        let stride = TICK_MS_MIN.div_ceil(raft_tick_ms);
        let tick_ms = stride * raft_tick_ms;
        let timeout_ticks = election_ms.div_ceil(tick_ms).max(TIMEOUT_TICKS_MIN);
        Lateness {
            tick_ms,
            stride,
            raft_ticks: 0,
            ticked_ms: 0,
            timeout_ticks,
            election_ms: election_ms.max(TIMEOUT_TICKS_MIN * TICK_MS_MIN),
            leader: MemberId(0),
            term: Term(0),
            arrivals: Arrivals::default(),
            window: VecDeque::new(),
            troubled_ticks: 0,
            alone_ticks: 0,
            leaderless_ms: 0,
            snapshot_wait_ms: 0,
            excused_ticks: 0,
            reports: BTreeMap::new(),
            replacement: Replacement::new(timeout_ticks),
            verdict: Verdict::default(),
        }
    }

    /// Notes that this member has dropped messages, which the leader needs time to send again.
    pub(crate) fn excuse(&mut self) {
        if !is_on(Mutant::BackpressureCounts) {
            self.excused_ticks = self.timeout_ticks;
        }
    }

    /// Notes that the leader gets through to this member, although it may still be cut off.
    pub(crate) fn reached(&mut self) {
        self.leaderless_ms = 0;
        self.snapshot_wait_ms = 0;
        self.verdict.is_leaderless = false;
    }

    /// Notes a peer's message, and returns whether Raft may get it.
    pub(crate) fn receive(&mut self, message: &Message) -> bool {
        if let Some(report) = wire::report_in(message) {
            self.reports.insert(message.from, (report, self.timeout_ticks));
            if report.deposes && report.term == self.term {
                self.depose();
            }
            return false;
        }
        // A late message of the election that this leader has won says nothing about that leader.
        if wire::shows_lost_leader(message) && Term(message.term) > self.term {
            // etcd sends no reports, and campaigns at least once in this time.
            let valid_ticks = 2 * self.timeout_ticks;
            let known = self.reports.get(&message.from);
            if !known.is_some_and(|(report, _)| report.accuses) {
                self.reports.insert(message.from, (Report::default(), valid_ticks));
            }
        }
        !self.replacement.ignores(MemberId(message.from), Term(message.term))
    }

    /// Notes a heartbeat that Raft has accepted.
    pub(crate) fn heartbeat(&mut self, heartbeat: Heartbeat, status: &Status) {
        self.observe(status);
        self.arrivals.expect_every(heartbeat.interval_ms, self.tick_ms);
        if self.arrivals.heartbeat(heartbeat.sent) {
            self.arrived();
        }
    }

    /// Notes a new leader and new entries.
    pub(crate) fn observe(&mut self, status: &Status) {
        if status.leader.0 != 0 && status.term != self.term {
            self.leader = status.leader;
            self.term = status.term;
            self.arrivals = Arrivals::new(status);
            self.clear_window();
            self.reports.clear();
            self.alone_ticks = 0;
            self.replacement.may_depose = false;
        }
        if self.arrivals.observe(status) || status.role == Role::Leader {
            self.arrived();
        }
        if status.leader.0 != 0 && !self.verdict.is_cut_off {
            self.reached();
        }
    }

    fn arrived(&mut self) {
        self.alone_ticks = 0;
        self.verdict.is_leader_silent = false;
        self.reached();
        if self.verdict.is_cut_off && !is_on(Mutant::CutOffStays) {
            self.verdict.is_cut_off = false;
            // Otherwise, outages of one follower after another would add up to a slow leader.
            self.clear_window();
        }
    }

    fn clear_window(&mut self) {
        self.window.clear();
        self.verdict = Verdict { late_ticks: 0, ticks: 0, slow_leader: None, ..self.verdict };
    }

    /// Must be called with each Raft tick. Returns the reports to send.
    pub(crate) fn tick(&mut self, view: &View, now_ms: u64) -> Vec<Message> {
        self.raft_ticks += 1;
        self.observe(view.status);
        if !self.raft_ticks.is_multiple_of(self.stride) || self.leader.0 == 0 {
            return Vec::new();
        }

        self.reports.retain(|_, (_, valid_ticks)| {
            *valid_ticks -= 1;
            *valid_ticks > 0
        });
        self.replacement.tick(self.leader, self.accuses());
        let passed_ms = now_ms.saturating_sub(std::mem::replace(&mut self.ticked_ms, now_ms));
        let is_excused = self.excused_ticks > 0;
        self.excused_ticks = self.excused_ticks.saturating_sub(1);
        if view.status.role == Role::Leader {
            return Vec::new();
        }

        if is_on(Mutant::OwnStallCounts) && !self.window.is_empty() {
            for _ in 1..passed_ms / self.tick_ms {
                let tick = self.arrivals.tick(false);
                self.count(tick, view);
            }
        }
        // After a stall of this member, what is due may be waiting in its sockets.
        if passed_ms <= 2 * self.tick_ms {
            let tick = self.arrivals.tick(view.is_busy);
            self.count(if is_excused { Tick::OnTime } else { tick }, view);
            self.count_leaderless(view, is_excused);
        }

        self.verdict.is_leader_silent = self.arrivals.is_silent_for_two(self.timeout_ticks);
        self.judge_leader(view);
        self.report(view)
    }

    /// Adds a tick to the window, and decides whether this member is cut off.
    fn count(&mut self, tick: Tick, view: &View) {
        let is_late = tick != Tick::OnTime;
        if self.window.len() as u64 == WINDOW_TIMEOUTS * self.timeout_ticks {
            self.verdict.late_ticks -= u32::from(self.window.pop_front() == Some(true));
        }
        self.window.push_back(is_late);
        self.verdict.late_ticks += u32::from(is_late);
        self.verdict.ticks = self.window.len() as u32;
        self.troubled_ticks = if is_late || self.accuses() { self.troubled_ticks + 1 } else { 0 };

        let is_punctual = |id| !self.reports.contains_key(&id) || is_on(Mutant::LateQuorumIgnored);
        let is_alone = is_quorum(view.members, |id| id != view.status.id.0 && is_punctual(id));
        self.alone_ticks = if tick == Tick::Starved && is_alone { self.alone_ticks + 1 } else { 0 };
        let needed = if is_on(Mutant::CutOffEarly) { 1 } else { self.timeout_ticks };
        self.verdict.is_cut_off |= self.alone_ticks >= needed;
    }

    /// Counts a tick towards being leaderless, unless the member has a reason to wait.
    fn count_leaderless(&mut self, view: &View, is_excused: bool) {
        let awaits_snapshot = self.arrivals.sent == Sent::Snapshot
            && self.arrivals.silent_ticks < self.timeout_ticks
            && self.snapshot_wait_ms < SNAPSHOT_PATIENCE_MS;
        if awaits_snapshot {
            self.snapshot_wait_ms += self.tick_ms;
        }

        let has_reason = view.is_busy || is_excused || awaits_snapshot;
        if (self.verdict.is_cut_off && !has_reason) || view.status.leader.0 == 0 {
            self.leaderless_ms += self.tick_ms;
            self.verdict.is_leaderless =
                self.leaderless_ms > LEADERLESS_TIMEOUTS * self.election_ms;
        }
    }

    fn accuses(&self) -> bool {
        let window_ticks = WINDOW_TIMEOUTS * self.timeout_ticks;
        100 * u64::from(self.verdict.late_ticks) >= ACCUSING_PERCENT * window_ticks
    }

    /// Decides whether the leader is slow, and whether to replace it. One that is silent or unknown
    /// is left to an ordinary election.
    fn judge_leader(&mut self, view: &View) {
        let own = view.status.id;
        let is_current = view.status.term == self.term && self.leader != own;
        self.replacement.may_depose =
            is_current && (view.is_leader_fenced || is_on(Mutant::EtcdLeaderDeposed));

        let follows =
            view.status.leader == self.leader && self.arrivals.silent_ticks < self.timeout_ticks;
        let quorum_reports = |has: fn(&Report) -> bool| {
            let agrees = |(report, _): &(Report, u64)| report.term == self.term && has(report);
            is_quorum(view.members, |id| id == own.0 || self.reports.get(&id).is_some_and(agrees))
                || is_on(Mutant::OneAccuserDeposes)
        };
        let is_slow = follows && self.accuses() && quorum_reports(|it| it.accuses);
        let deposes = is_slow && quorum_reports(|it| it.accuses && it.is_armed);

        self.verdict.slow_leader = is_slow.then_some(self.leader);
        if deposes {
            self.depose();
        }
    }

    fn depose(&mut self) {
        self.verdict.replacements += u64::from(self.replacement.begin(self.leader, self.term));
    }

    fn report(&self, view: &View) -> Vec<Message> {
        let deposes = self.replacement.ignores(self.leader, self.term);
        let is_due = self.troubled_ticks > 0 && self.troubled_ticks.is_multiple_of(REPORT_TICKS);
        let own = view.status.id.0;
        if !(is_due || deposes) || !view.members.voters.contains(&own) {
            return Vec::new();
        }

        let is_armed = self.replacement.is_armed();
        let report = Report { term: self.term, accuses: self.accuses(), is_armed, deposes };
        // A leader needs the reports once it has stepped down, but etcd would misread them.
        let may_get = |id: u64| id != self.leader.0 || self.arrivals.sent != Sent::Unknown;
        let members = view.members.voters.iter().chain(&view.members.learners).copied();
        members.filter(|id| *id != own && may_get(*id)).map(|to| report.message(own, to)).collect()
    }
}

fn is_quorum(members: &ConfState, counts: impl Fn(u64) -> bool) -> bool {
    members.voters.iter().filter(|id| counts(**id)).count() > members.voters.len() / 2
}

#[cfg(test)]
mod tests;
