//! The statistics of `/v2/stats/self` and `/v2/stats/leader`. They are collected only with
//! `--enable-v2`.

use std::{
    collections::{BTreeMap, VecDeque},
    time::{Duration, Instant},
};

use api::{
    ids::MemberId,
    raftpb::{Message, MessageType},
};
use config::GoDuration;
use membership::Membership;
use parking_lot::Mutex;
use v2store::text;

use crate::common::clock;

/// The number of recent messages from which a rate is computed.
const SAMPLES_MAX: usize = 200;
/// No rate is reported if the last message is older than this.
const QUIET: Duration = Duration::from_secs(1);

pub struct V2Stats {
    name: String,
    pub enabled: bool,
    started_ns: i64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    leader: Option<(MemberId, i64)>,
    received: Traffic,
    sent: Traffic,
    followers: BTreeMap<MemberId, Follower>,
}

/// The append messages in one direction.
#[derive(Default)]
struct Traffic {
    count: u64,
    recent: VecDeque<(Instant, usize)>,
}

impl Traffic {
    fn add(&mut self, now: Instant, bytes: usize) {
        self.count += 1;
        if self.recent.len() == SAMPLES_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((now, bytes));
    }

    /// Returns the messages per second and the bytes per second.
    fn rates(&self, now: Instant) -> Option<(f64, f64)> {
        let first = self.recent.front()?.0;
        let last = self.recent.back()?.0;
        let seconds = (last - first).as_secs_f64();
        if now - last > QUIET || seconds == 0.0 {
            return None;
        }
        let bytes: usize = self.recent.iter().map(|(_, bytes)| bytes).sum();
        Some((self.recent.len() as f64 / seconds, bytes as f64 / seconds))
    }

    fn push(&self, out: &mut String, name: &str, now: Instant) {
        out.push_str(&format!(",\"{name}AppendRequestCnt\":{}", self.count));
        if let Some((messages, bytes)) = self.rates(now) {
            out.push_str(&format!(",\"{name}PkgRate\":{messages},\"{name}BandwidthRate\":{bytes}"));
        }
    }
}

/// The response times of a follower, in milliseconds.
#[derive(Default)]
struct Follower {
    sent_at: Option<Instant>,
    fail: u64,
    success: u64,
    current: f64,
    sum: f64,
    sum_of_squares: f64,
    range: Option<(f64, f64)>,
}

impl Follower {
    fn responded(&mut self, now: Instant) {
        let Some(sent_at) = self.sent_at.take() else { return };
        let took = (now - sent_at).as_secs_f64() * 1000.0;
        self.current = took;
        self.success += 1;
        self.sum += took;
        self.sum_of_squares += took * took;
        let (least, most) = self.range.unwrap_or((took, took));
        self.range = Some((least.min(took), most.max(took)));
    }

    fn to_json(&self) -> String {
        let count = (self.success as f64).max(1.0);
        let average = self.sum / count;
        let deviation = (self.sum_of_squares / count - average * average).max(0.0).sqrt();
        // Until the first response, the minimum has etcd's initial value.
        let (least, most) = self.range.unwrap_or(((1_u64 << 63) as f64, 0.0));
        format!(
            "{{\"latency\":{{\"current\":{},\"average\":{average},\"standardDeviation\":{deviation},\
             \"minimum\":{least},\"maximum\":{most}}},\"counts\":{{\"fail\":{},\"success\":{}}}}}",
            self.current, self.fail, self.success
        )
    }
}

impl V2Stats {
    pub fn new(name: &str, enabled: bool) -> V2Stats {
        let name = name.to_owned();
        let state = Mutex::default();
        V2Stats { name, enabled, started_ns: clock::unix_ns(), state }
    }

    pub(crate) fn saw_leader(&self, leader: MemberId) {
        let mut state = self.state.lock();
        if leader != MemberId(0) && state.leader.is_none_or(|(known, _)| known != leader) {
            state.leader = Some((leader, clock::unix_ns()));
        }
    }

    pub(crate) fn forget_removed(&self, membership: &Membership) {
        self.state.lock().followers.retain(|id, _| !membership.is_removed(*id));
    }

    pub fn sent(&self, messages: &[Message], size: impl Fn(&Message) -> usize) {
        if !self.enabled {
            return;
        }
        let now = Instant::now();
        let mut state = self.state.lock();
        for message in messages.iter().filter(|m| m.r#type == MessageType::MsgApp as i32) {
            state.sent.add(now, size(message));
            let follower = state.followers.entry(MemberId(message.to)).or_default();
            follower.sent_at.get_or_insert(now);
        }
    }

    pub fn received(&self, messages: &[Message], size: impl Fn(&Message) -> usize) {
        if !self.enabled {
            return;
        }
        let now = Instant::now();
        let mut state = self.state.lock();
        for message in messages {
            if message.r#type == MessageType::MsgApp as i32 {
                state.received.add(now, size(message));
            } else if message.r#type == MessageType::MsgAppResp as i32
                && let Some(follower) = state.followers.get_mut(&MemberId(message.from))
            {
                follower.responded(now);
            }
        }
    }

    /// Counts a message that could not be delivered.
    pub fn failed(&self, to: MemberId) {
        if self.enabled
            && let Some(follower) = self.state.lock().followers.get_mut(&to)
        {
            follower.fail += 1;
            follower.sent_at = None;
        }
    }

    /// Returns the JSON of `/v2/stats/self`.
    pub fn own(&self, member: MemberId, leader: MemberId) -> String {
        self.saw_leader(leader);
        let leads = leader == member;
        let state = self.state.lock();
        let (leader, since) = state.leader.unwrap_or((MemberId(0), self.started_ns));
        let mut out = String::from("{\"name\":");
        text::push_string(&mut out, &self.name);
        let leader_id = if leader == MemberId(0) { String::new() } else { leader.to_string() };
        let uptime = GoDuration::from_nanos(clock::unix_ns().saturating_sub(since));
        out.push_str(&format!(
            ",\"id\":\"{}\",\"state\":\"State{}\",\"startTime\":\"{}\",\
             \"leaderInfo\":{{\"leader\":\"{leader_id}\",\"uptime\":\"{uptime}\",\
             \"startTime\":\"{}\"}}",
            member,
            if leads { "Leader" } else { "Follower" },
            text::time(self.started_ns),
            text::time(since),
        ));
        let now = Instant::now();
        state.received.push(&mut out, "recv", now);
        state.sent.push(&mut out, "send", now);
        out.push('}');
        out
    }

    /// Returns the JSON of `/v2/stats/leader`.
    pub fn followers(&self, own: MemberId, membership: &Membership) -> String {
        let state = self.state.lock();
        let others = membership.members().filter(|member| member.id != own);
        let followers: Vec<String> = others
            .map(|member| {
                let unknown = Follower::default();
                let follower = state.followers.get(&member.id).unwrap_or(&unknown);
                format!("\"{}\":{}", member.id, follower.to_json())
            })
            .collect();
        format!("{{\"leader\":\"{}\",\"followers\":{{{}}}}}", own, followers.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_are_summed_up() {
        let start = Instant::now();
        let mut follower = Follower::default();
        for millis in [10, 30] {
            follower.sent_at = Some(start);
            follower.responded(start + Duration::from_millis(millis));
        }
        follower.responded(start);
        assert_eq!(
            follower.to_json(),
            r#"{"latency":{"current":30,"average":20,"standardDeviation":10,"minimum":10,"maximum":30},"counts":{"fail":0,"success":2}}"#
        );
        assert!(Follower::default().to_json().contains("\"minimum\":9223372036854776000"));
    }

    #[test]
    fn rates_cover_only_recent_messages() {
        let start = Instant::now();
        let mut traffic = Traffic::default();
        assert_eq!(traffic.rates(start), None);
        for n in 0..300_u64 {
            traffic.add(start + Duration::from_millis(10 * n), 100);
        }
        let last = start + Duration::from_millis(2990);
        let (messages, bytes) = traffic.rates(last).unwrap();
        assert!((messages - 200.0 / 1.99).abs() < 1e-6 && (bytes - messages * 100.0).abs() < 1e-6);
        assert_eq!(traffic.rates(last + 2 * QUIET), None);
        assert_eq!(traffic.count, 300);
    }
}
