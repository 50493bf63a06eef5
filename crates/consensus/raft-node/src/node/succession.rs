//! Replaces a lost leader without a random wait and, as a rule, without a split vote.
//!
//! A *contest* begins when the leader's process is gone, when it is removed, or when it has been
//! silent for the election timeout. The voters then ask for pre-votes one after another, in the
//! order of their IDs. If two of them do so at once, the one with the shorter log or the higher ID
//! withdraws.
//!
//! This only chooses when a pre-vote is requested or ignored, so it cannot affect Raft's safety. A
//! member that still hears the leader ignores the requests, so only a quorum can depose it. A
//! contest is short, and Raft's random timeouts keep running in case it fails.

use std::cmp::Reverse;

use mutants::{Mutant, is_on};

use super::Node;
use crate::convert::{self, Message, MessageType, StateRole};

/// The length of a contest. A voter campaigns once per tick.
const CONTEST_TICKS: u64 = 3;

#[derive(Debug, Default)]
pub(super) struct Succession {
    /// The sender, term and time of the last message from a leader, and the ticks since then.
    leader: u64,
    term: u64,
    heard_ms: u64,
    silent_ticks: usize,
    contest: Option<Contest>,
    /// The last request for a pre-vote since then that arrived before this member noticed the loss.
    early_request: Option<Message>,
}

#[derive(Clone, Copy, Debug)]
struct Contest {
    term: u64,
    /// When this member campaigns next.
    turn_ms: u64,
    end_ms: u64,
}

impl Node {
    /// Forgets the leader and begins a contest, if `member` is the leader that this one follows.
    pub(super) fn member_gone(&mut self, member: u64) {
        let follows = member != 0 && member == self.raw.raft.leader_id && !self.leads();
        // A leader that only seems gone keeps renewing leases. etcd does that without a quorum
        // until its election timeout, which is longer than a prompt successor would extend them.
        if !follows || !self.leader_accepts_fenced() || is_on(Mutant::DeadLeaderAwaited) {
            return;
        }
        self.raw.raft.leader_id = 0;
        self.begin_contest(self.now_ms);
    }

    /// Treats a removed leader as gone, because the transport rejects its messages from now on,
    /// even a transfer of leadership. This is repeated after those that had passed the transport
    /// before.
    pub(super) fn leave_removed_leader(&mut self) {
        self.member_gone(self.last_removed);
    }

    /// Counts a tick. The clock alone does not show that the leader is silent, because this member
    /// may have been paused.
    pub(super) fn count_silence(&mut self) {
        self.succession.silent_ticks += 1;
        let Succession { leader, term, heard_ms, silent_ticks, .. } = self.succession;
        if silent_ticks == self.config.election_tick
            && leader != 0
            && term == self.raw.raft.term
            && !is_on(Mutant::RandomSuccession)
        {
            self.begin_contest(self.now_ms.max(heard_ms + self.config.election_ms()));
        }
    }

    fn begin_contest(&mut self, at_ms: u64) {
        self.succession.contest = Some(Contest {
            term: self.raw.raft.term,
            turn_ms: at_ms + self.turn_delay_ms(),
            end_ms: at_ms + CONTEST_TICKS * self.config.tick_ms,
        });
    }

    /// The turns are a fifth of a tick apart. Even the first waits briefly, for the others to
    /// notice the loss.
    fn turn_delay_ms(&self) -> u64 {
        let raft = &self.raw.raft;
        let is_earlier = |id: &u64| *id < raft.id && *id != self.succession.leader;
        let earlier = raft.prs().conf().voters().ids().iter().filter(is_earlier).count() as u64;
        (1 + 4 * earlier) * self.config.tick_ms / 20
    }

    fn contest(&self) -> Option<Contest> {
        let is_open = |it: &Contest| it.term == self.raw.raft.term && self.now_ms < it.end_ms;
        self.succession.contest.filter(|contest| is_open(contest) && !self.leads())
    }

    fn move_turn(&mut self, turn_ms: u64) {
        self.succession.contest = self.contest().map(|contest| Contest { turn_ms, ..contest });
    }

    /// Returns in how many milliseconds it is this member's turn.
    pub(super) fn turn_in_ms(&self) -> Option<u64> {
        self.contest().map(|contest| contest.turn_ms.saturating_sub(self.now_ms))
    }

    /// Responds to an early request, or campaigns if it is this member's turn. Returns whether it
    /// did either.
    pub(super) fn take_turn(&mut self) -> bool {
        if self.contest().is_some()
            && let Some(request) = self.succession.early_request.take()
            && self.follow_contest(&request)
        {
            return self.raw.step(request).is_ok();
        }
        if self.turn_in_ms() != Some(0) {
            return false;
        }
        self.move_turn(self.now_ms + self.config.tick_ms);
        if !self.raw.raft.promotable() || self.must_not_campaign() {
            return false;
        }
        // Without a pre-vote, the new term would depose a leader that only this member has lost.
        self.raw.raft.pre_vote = !is_on(Mutant::OneLinkDeposes);
        self.raw.campaign().expect("a campaign of its own is never an error");
        self.raw.raft.pre_vote = self.config.pre_vote;
        true
    }

    /// Notes what a message means for the contest, and returns whether Raft may get it.
    pub(super) fn follow_contest(&mut self, message: &Message) -> bool {
        let term = self.raw.raft.term;
        let state = self.raw.raft.state;

        match message.msg_type {
            // A leader ends any contest.
            _ if convert::is_from_leader(message) && message.term >= term => {
                let leader = message.from;
                let term = message.term;
                let heard_ms = self.now_ms;
                self.succession = Succession { leader, term, heard_ms, ..Succession::default() };
            }

            // A rival may notice the loss first. Its request is then kept for the contest.
            MessageType::MsgRequestPreVote if message.term - 1 == term => {
                if self.contest().is_some() {
                    return self.meet_rival(message);
                }
                if self.raw.raft.leader_id != 0 {
                    self.succession.early_request = Some(message.clone());
                }
            }

            // The vote may be split after all. It is repeated once, unless a leader appears first.
            MessageType::MsgRequestVote
                if state == StateRole::Candidate
                    && message.term == term
                    && self.succession.term == term - 1 =>
            {
                self.begin_contest(self.now_ms + self.config.tick_ms);
            }
            _ => {}
        }
        true
    }

    fn meet_rival(&mut self, request: &Message) -> bool {
        let raft = &mut self.raw.raft;
        let own_log = (raft.raft_log.last_term(), raft.raft_log.last_index());
        let rival_log = (request.log_term, request.index);
        if raft.state == StateRole::PreCandidate {
            if (own_log, Reverse(raft.id)) > (rival_log, Reverse(request.from)) {
                // A rival that runs etcd forgets a request that arrives before its own timeout.
                self.move_turn(self.now_ms);
                return false;
            }
            let elapsed = raft.election_elapsed;
            raft.become_follower(raft.term, 0);
            raft.election_elapsed = elapsed;
        }
        if rival_log >= own_log {
            self.move_turn(self.now_ms + self.config.tick_ms + self.turn_delay_ms());
        }
        true
    }
}
