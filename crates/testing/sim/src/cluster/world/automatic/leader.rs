//! Requests to a leader. They may arrive after their sender has died, and the leader decides each
//! one after a quorum has confirmed a read.

use ::repair::rules::{
    admission,
    healing::{Decision, Request, Step},
    leader::{Health, View},
    resize,
};
use api::{
    ids::{ClusterId, MemberId},
    raftpb::ConfChange,
};
use raft_node::Input;

use super::{Installation, PODS, ROUND_MS};
use crate::{cluster::world::leader_view::leader_view, verdict::RunError};

/// The rounds for which either side waits for a request to finish.
pub(super) const CALL_ROUNDS: u64 = 30;
/// The rounds for which a leader waits for its membership change.
const CHANGE_ROUNDS: u64 = 70;

#[derive(Clone, Copy)]
pub(super) enum Route {
    Admit(admission::Route),
    Resize { size: usize, dry_run: bool },
}

pub(super) struct Call {
    id: u64,
    from: usize,
    to: usize,
    pub(super) route: Route,
    request: Request,
    arrives: u64,
    is_reading: bool,
    is_confirmed: bool,
}

impl Installation {
    /// Sends a request about `member`, and returns its ID if a leader is within reach.
    pub(super) fn call(
        &mut self,
        from: usize,
        route: Route,
        cluster: u64,
        member: u64,
    ) -> Option<u64> {
        let to = (0..PODS).find(|to| self.leads(*to, cluster) && self.reaches(from, *to))?;
        let request = Request {
            cluster: ClusterId(cluster),
            member: MemberId(member),
            urls: self.peer(from).urls,
            dry_run: false,
        };
        let id = self.id();
        let arrives = self.soon();
        let is_reading = false;
        let is_confirmed = false;
        self.calls.push(Call { id, from, to, route, request, arrives, is_reading, is_confirmed });
        Some(id)
    }

    /// A fork takes no requests, because the checks cannot follow a second history that grows.
    pub(super) fn leads(&self, pod: usize, cluster: u64) -> bool {
        let pod = &self.pods[pod];
        pod.leads() && pod.ids().0 == cluster && !pod.is_fork()
    }

    pub(super) fn confirm_call(&mut self, id: u64) {
        self.calls.iter_mut().for_each(|call| call.is_confirmed |= call.id == id);
    }

    pub(super) fn handle_calls(&mut self) -> Result<(), RunError> {
        for _ in 0..self.calls.len() {
            let call = self.calls.remove(0);
            let Call { id, to, arrives, .. } = call;
            if !self.leads(to, call.request.cluster.0) || arrives + CALL_ROUNDS < self.round {
                self.respond(&call, None);
            } else if call.is_confirmed && self.pods[to].process.locked_until <= self.round {
                let response = self.lead(&call)?;
                self.respond(&call, response);
            } else if !call.is_reading && arrives <= self.round {
                self.calls.push(Call { is_reading: true, ..call });
                self.feed(to, Input::ReadIndex { id })?;
            } else {
                self.calls.push(call);
            }
        }
        Ok(())
    }

    fn respond(&mut self, to: &Call, decision: Option<Decision>) {
        let due = self.soon();
        let arrives = self.reaches(to.to, to.from);
        if arrives {
            self.pods[to.from].server.respond(to.id, decision, due * ROUND_MS);
        }
    }

    fn lead(&mut self, call: &Call) -> Result<Option<Decision>, RunError> {
        let pod = call.to;
        let request = &call.request;
        let process = &self.pods[pod].process;
        let live = self.pods[pod].live().expect("it leads");
        let mut view = leader_view(live.consensus.node(), &live.shared().membership(), |id| {
            let to = self.connected(pod, (request.cluster.0, id.0)).filter(|to| *to < PODS)?;
            Health::of(id, &self.pods[to].report())
        });
        for contact in &mut view.contacts {
            let heard = process.heard.get(&contact.id.0).copied().unwrap_or_default();
            contact.silent_ms = (self.round - heard) * ROUND_MS;
        }
        let view = View {
            auto: true,
            wanted: process.wanted.map(|list| list.parsed()),
            applicant: self.ask_at(pod, &request.urls),
            ..view
        };
        let route = match call.route {
            Route::Admit(route) => route,
            Route::Resize { size, dry_run } => {
                let step = resize::next_step(&view, &self.list(size).parsed());
                if !dry_run {
                    self.pods[pod].process.wanted = Some(self.list(size));
                }
                return self.take_resize_step(pod, step).map(|()| None);
            }
        };
        match admission::decide(&view, route, request) {
            Step::Respond(decision) => Ok(Some(decision)),
            Step::Propose(change) => self.change(pod, change).map(|()| Some(Decision::Proceed)),
        }
    }

    pub(super) fn change(&mut self, pod: usize, change: ConfChange) -> Result<(), RunError> {
        let detail = format!("{pod}, {:?} {:x}", change.r#type(), change.node_id);
        self.note("pods change the membership", detail);
        self.check_change(pod, &change)?;
        let change = ConfChange { id: self.id(), ..change };
        let status = self.pods[pod].live().expect("it leads").consensus.node().status();
        let process = &mut self.pods[pod].process;
        process.heard.entry(change.node_id).or_insert(self.round);
        process.locked_until = self.round + CHANGE_ROUNDS;
        process.change = change.id;
        let term = status.term;
        let members_at = status.members_at;
        self.feed(pod, Input::ChangeAsLeader { change, term, members_at })
    }
}
