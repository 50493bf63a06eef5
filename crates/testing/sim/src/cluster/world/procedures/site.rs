//! What surrounds the member on a host, including the leader that decides its requests.

use ::repair::rules::{
    admission::{self, Route},
    healing::{Decision, Request, Step},
    leader::{Health, View},
    survey::Caller,
};
use api::{
    ids::{ClusterId, MemberId},
    raftpb::ConfChange,
};
use raft_node::Input;
use rand::RngExt;

use super::{Fleet, HOSTS, History, Mode, ROUND_MS};
use crate::{
    cluster::{
        member::Identity,
        world::{
            driver::{Change, Site},
            leader_view::leader_view,
            server::Server,
        },
    },
    verdict::RunError,
};

/// The rounds for which a member remembers a caller.
const MEMORY_ROUNDS: u64 = 50;
/// The rounds after which a supervisor starts a process that has refused to run.
const RESTART_ROUNDS: u64 = 10;

impl Fleet {
    /// Returns whether a host leads a quorum and has applied its whole log, so that its membership
    /// is current.
    pub(super) fn can_decide(&self, at: usize) -> bool {
        let Some(live) = self.server(at).live() else { return false };
        self.leads_quorum(at) && live.applied() == live.consensus.node().positions().last
    }

    pub(super) fn propose(&mut self, leader: usize, change: ConfChange) -> Result<(), RunError> {
        let change = ConfChange { id: self.id(), ..change };
        let status = self.server(leader).live().expect("it leads").consensus.node().status();
        let input =
            Input::ChangeAsLeader { change, term: status.term, members_at: status.members_at };
        self.feed(leader, input)
    }

    fn view_of(&self, leader: usize, applicant: usize) -> View {
        let live = self.server(leader).live().expect("it leads");
        let members = live.shared().membership().clone();
        let health = |id: MemberId| {
            let is_own = id.0 == self.server(leader).ids().1;
            let at = if is_own { leader } else { self.stream(leader, id.0)? };
            Health::of(id, &self.report(at))
        };
        View {
            auto: self.mode == Mode::Automatic,
            recoveries: self.report(leader).recoveries,
            applicant: Some(self.report(applicant)),
            ..leader_view(live.consensus.node(), &members, health)
        }
    }
}

impl Site for Fleet {
    fn now_ms(&self) -> u64 {
        self.round * ROUND_MS
    }

    fn id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn server(&self, at: usize) -> &Server {
        &self.hosts[at].server
    }

    fn server_mut(&mut self, at: usize) -> &mut Server {
        &mut self.hosts[at].server
    }

    fn identity(&self, _: usize) -> Identity {
        Identity {
            member: MemberId(0),
            cluster: ClusterId(0),
            founders: Vec::new(),
            tuning: self.tuning.clone(),
            quota_bytes: None,
        }
    }

    fn send(
        &mut self,
        at: usize,
        urls: &[String],
        route: Route,
        request: Request,
    ) -> Result<Option<u64>, RunError> {
        let mut asked = urls.chunks(1).filter_map(|url| self.host_at(at, url));
        let leader = asked.find(|to| {
            let server = self.server(*to);
            server.ids().0 == request.cluster.0 && !server.runs_etcd && self.can_decide(*to)
        });
        let Some(leader) = leader else { return Ok(None) };

        let decision = match admission::decide(&self.view_of(leader, at), route, &request) {
            Step::Respond(decision) => decision,
            Step::Propose(_) if request.dry_run => Decision::Proceed,
            Step::Propose(change) => self.propose(leader, change).map(|()| Decision::Proceed)?,
        };

        let call = self.id();
        self.hosts[at].applied_to = self.hosts[leader].history;
        self.hosts[at].server.respond(call, Some(decision), (self.round + 1) * ROUND_MS);
        Ok(Some(call))
    }

    fn feed(&mut self, at: usize, input: Input) -> Result<(), RunError> {
        self.drive(at, |live, now_ms| live.handle(input, now_ms))
    }

    fn observe(&mut self, at: usize, change: Change) -> Result<(), RunError> {
        let host = &mut self.hosts[at];
        match change {
            Change::Joins(_) => {
                host.history = host.applied_to;
                host.cause = None;
                self.note("hosts join by themselves", at);
            }
            Change::Recovers(_) => host.history = History::Second,
            Change::StartsRaft => host.callers.clear(),
            Change::Stops(stop) => {
                host.callers.clear();
                self.note("hosts stop", (at, stop));
                self.check_stop(at, Some(stop))?;
            }
            Change::Exits(refusal) => {
                host.starts = Some(self.round + RESTART_ROUNDS);
                self.note("hosts exit", (at, refusal));
                self.check_stop(at, None)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn count(&mut self, event: &'static str) {
        self.note(event, ());
    }

    fn draw_failure(&mut self) -> bool {
        self.rng.random_bool(self.failure_chance)
    }

    fn has_certificates(&self) -> bool {
        self.has_certificates
    }

    fn due_ms(&mut self, _: usize, is_remote: bool) -> u64 {
        let is_late = self.rng.random_bool(if is_remote { 0.2 } else { 0.02 });
        self.now_ms() + u64::from(is_late)
    }

    fn reachable(&self, from: usize) -> Vec<usize> {
        (0..HOSTS).filter(|to| self.reaches(from, *to)).collect()
    }

    fn is_connected(&self, at: usize, member: u64) -> bool {
        self.stream(at, member).is_some()
    }

    fn has_quorum(&self, at: usize) -> bool {
        let own = self.server(at).ids().1;
        let mut leaders = (0..HOSTS).filter(|it| self.leads_quorum(*it));
        leaders.any(|leader| leader == at || self.stream(leader, own) == Some(at))
    }

    fn callers(&self, at: usize) -> Vec<Caller> {
        let calls = self.hosts[at].callers.iter();
        calls
            .filter(|(_, round)| **round + MEMORY_ROUNDS > self.round)
            .map(|(from, _)| &self.hosts[*from])
            .map(|from| Caller {
                cluster: ClusterId(from.server.ids().0),
                urls: from.peer.urls.clone(),
            })
            .collect()
    }
}
