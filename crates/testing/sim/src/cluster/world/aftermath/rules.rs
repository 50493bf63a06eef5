//! The actions of operators and hosts. This is the simulator's counterpart of `etcdutl recover` and
//! of the server's self-healing.

use ::repair::{
    admission::{self, Route},
    fence::{self, Claim, Fence},
    healing::{self, Decision, Request, Step},
    leader::Health,
    log::Log,
    loss::{self, Summary},
    member_report::{Activity, MemberReport},
    plan::{self, Order, PlanOptions},
    rejoin::{self, EmptyStart},
};
use api::{
    etcdserverpb::InternalRaftRequest,
    ids::MemberId,
    membershippb::{Attributes, ClusterMemberAttrSetRequest},
};
use bytes::Bytes;
use prost::Message;
use raft_node::Input;
use rand::Rng;

use super::{Aftermath, FAULTY_ROUNDS, MONITOR_ROUNDS, host::Process};
use crate::{
    cluster::{
        CLUSTER,
        disk::Disk,
        member::{Live, wal_dir},
        world::recovery::{entries_of, failed, read_report, refound_copy},
    },
    verdict::{Check, Failure, fail},
};

impl Aftermath {
    /// Returns the other hosts that a host reaches, with their reports.
    fn ask(&self, from: usize, is_asked: impl Fn(&[String]) -> bool) -> Vec<(usize, MemberReport)> {
        let others = (0..self.hosts.len()).filter(|to| *to != from && self.reaches(from, *to));
        let asked = others.filter(|to| is_asked(&self.hosts[*to].urls));
        asked.map(|to| (to, self.hosts[to].report())).collect()
    }

    fn reports(&self, from: usize) -> Vec<MemberReport> {
        self.ask(from, |_| true).into_iter().map(|(_, report)| report).collect()
    }

    /// An operator runs `etcdutl recover` on a host. Some insist on that host, and their clocks differ.
    pub(super) fn run_recover(&mut self, host: usize) -> Result<(), Failure> {
        if self.hosts[host].live().is_none() {
            return Ok(());
        }
        let (own, mut found) = (self.hosts[host].report(), self.reports(host));
        // Two commands that run at once may each miss the other's member while it restarts.
        found.retain(|other| other.cluster == own.cluster && self.rng.random_bool(0.7));
        found.push(own.clone());
        let from = self.rng.random_bool(0.3).then_some(own.member);
        let now_ms = self.round * 100 + self.rng.random_range(0..2_000);
        let wishes = PlanOptions { from, now_ms, ..PlanOptions::default() };
        if let Ok(plan) = plan::plan(&found, wishes, self.rng.random())
            && plan.order.survivor.id == own.member
        {
            let disk = self.stop(host, Activity::Claiming)?;
            self.hosts[host].process = Process::Ordered(disk, plan.order);
        }
        Ok(())
    }

    /// Restarts a running member in place, and returns its disk.
    fn stop(&mut self, host: usize, activity: Activity) -> Result<Disk, Failure> {
        let host = &mut self.hosts[host];
        let Process::Running(live) = host.take() else {
            unreachable!("only a running member stops")
        };
        let disk = live.crash(None);
        host.standby = MemberReport { activity, ..host.add_origin(read_report(&disk)?) };
        Ok(disk)
    }

    /// Lets a host take its next step, if one is due.
    pub(super) fn act(&mut self, host: usize) -> Result<(), Failure> {
        if self.hosts[host].live().is_some() {
            return self.serve(host);
        }
        if self.rng.random_bool(0.5) {
            return Ok(());
        }
        match self.hosts[host].take() {
            Process::Starting(disk) => {
                let live = Live::start(self.hosts[host].identity.clone(), disk, self.rng.random())?;
                self.hosts[host].process = Process::Running(Box::new(live));
                self.drain(host)?;
                self.monitor(host)
            }
            Process::Ordered(disk, order) => self.obey(host, disk, order),
            Process::Fenced(disk, mark) => self.rejoin_fenced(host, disk, mark),
            Process::Empty { has_waited } => self.rejoin_empty(host, has_waited),
            Process::Running(_) => unreachable!("a running member was handled above"),
        }
    }

    fn serve(&mut self, host: usize) -> Result<(), Failure> {
        let is_leader = self.hosts[host].live().is_some_and(Live::leads);
        if is_leader && self.rng.random_bool(if self.round < FAULTY_ROUNDS { 0.03 } else { 0.3 }) {
            self.write(host)?;
        }
        let (cluster, member) = self.hosts[host].ids();
        let shared = self.hosts[host].live().expect("it runs").shared();
        let members = shared.membership().clone();
        if self.round.is_multiple_of(2) {
            if members.member(MemberId(member)).is_some_and(|own| !own.is_started()) {
                let attributes = Attributes {
                    name: format!("m{member}"),
                    client_urls: self.hosts[host].urls.clone(),
                };
                let set = ClusterMemberAttrSetRequest {
                    member_id: member,
                    member_attributes: Some(attributes),
                };
                self.propose(
                    host,
                    InternalRaftRequest {
                        cluster_member_attr_set: Some(set),
                        ..Default::default()
                    },
                )?;
            } else if let Some(old) = healing::awaited_vote(&members, MemberId(member)) {
                self.request(host, cluster, Some(old))?;
            }
        }
        match (self.round + host as u64).is_multiple_of(MONITOR_ROUNDS) {
            true => self.monitor(host),
            false => Ok(()),
        }
    }

    /// Asks the absent members which cluster they belong to, and stops this member or them.
    fn monitor(&mut self, host: usize) -> Result<(), Failure> {
        let own = self.hosts[host].report();
        let is_connected = |id| {
            let is_there = |other: usize| {
                self.hosts[other].live().is_some() && self.hosts[other].ids() == (own.cluster, id)
            };
            (0..self.hosts.len()).any(|other| is_there(other) && self.reaches(host, other))
        };
        let urls = fence::absent(&own, &self.hosts[host].standby.members, is_connected);
        for (other, report) in self.ask(host, |at| at.iter().any(|url| urls.contains(url))) {
            if fence::are_twins(&own, &report) {
                self.counts.push("twins meet");
            }
            if fence::yields_to(&own, &report) {
                return self.fence(host, &report);
            }
            // Simulated members trust each other, like members with peer certificates.
            if self.hosts[other].live().is_some() && fence::yields_to(&report, &own) {
                self.fence(other, &own)?;
            }
        }
        Ok(())
    }

    fn fence(&mut self, host: usize, winner: &MemberReport) -> Result<(), Failure> {
        let disk = self.stop(host, Activity::Fenced)?;
        self.hosts[host].process = Process::Fenced(disk, Fence::of(winner));
        Ok(())
    }

    fn obey(&mut self, host: usize, disk: Disk, order: Order) -> Result<(), Failure> {
        if self.hosts[host].standby.activity == Activity::Claiming {
            let claim = fence::claim(&order, &self.reports(host));
            let own = &mut self.hosts[host];
            own.process = Process::Ordered(disk, order);
            match claim {
                Claim::Granted => own.standby.activity = Activity::Recovering,
                Claim::Undecided => {}
                Claim::LostTo(_) => {
                    own.lose_power(self.rng.random());
                    self.counts.push("concurrent recoveries withdrawn");
                }
            }
            return Ok(());
        }
        if plan::recheck(&order, &self.reports(host)).is_err() {
            self.hosts[host].process = Process::Ordered(disk, order);
            self.hosts[host].lose_power(self.rng.random());
            self.counts.push("outdated recoveries withdrawn");
            return Ok(());
        }
        let (log, new) = refound_copy(&order, &disk, &self.hosts[host].identity.tuning)?;
        let before = self.logs[&order.cluster].iter().take(log.first as usize).cloned();
        let kept = before.chain(entries_of(&log)?.into_iter().map(|entry| entry.data));
        self.logs.insert(order.new_cluster, kept.chain([Bytes::new()]).collect());
        self.had_data.insert((order.new_cluster, order.new_member));
        let report = read_report(&new)?;
        self.hosts[host].become_member(order.new_cluster, order.new_member, new);
        self.hosts[host].standby = report;
        Ok(())
    }

    fn rejoin_fenced(&mut self, host: usize, disk: Disk, mark: Fence) -> Result<(), Failure> {
        let own = self.hosts[host].standby.clone();
        let mark = fence::refreshed(&own, mark, &self.reports(host));
        let log = Log::read(&disk.fs, &wal_dir()).map_err(failed)?;
        let (first, entries) = (log.first, entries_of(&log)?);
        let summary = Summary::read(&disk.fs, &wal_dir()).map_err(failed)?;
        let is_lossless = loss::assess(&own, Some(&summary), &mark.recoveries).is_none();
        self.hosts[host].process = Process::Fenced(disk, mark.clone());
        if !is_lossless {
            if !std::mem::replace(&mut self.hosts[host].has_refused, true) {
                self.counts.push("fenced members keep their newer data");
            }
            return Ok(());
        }
        // Its entries up to the start of its WAL are committed, and those after it may be.
        let before = self.logs[&own.cluster].iter().take(first as usize);
        let mut held = before.chain(entries.iter().map(|entry| &entry.data));
        let is_put = |data: &Bytes| {
            InternalRaftRequest::decode(data.clone())
                .is_ok_and(|request| request.put.is_some() || request.txn.is_some())
        };
        let kept: std::collections::BTreeSet<&Bytes> = self.logs[&mark.by].iter().collect();
        if held.any(|data| !kept.contains(data) && self.acknowledged.contains(data) && is_put(data))
        {
            return fail(
                Check::RecoveryLoss,
                format!("{own:?} would discard an acknowledged write to join {mark:?}"),
            );
        }
        self.join(host, &mark)
    }

    fn rejoin_empty(&mut self, host: usize, has_waited: bool) -> Result<(), Failure> {
        let reports = self.reports(host);
        let decision =
            rejoin::empty_start(&self.hosts[host].urls, Some(CLUSTER.0), has_waited, &reports);
        let has_waited = matches!(decision, EmptyStart::Wait | EmptyStart::Rejoin(_));
        self.hosts[host].process = Process::Empty { has_waited };
        self.hosts[host].standby.activity =
            if has_waited { Activity::Empty } else { Activity::None };
        let EmptyStart::Rejoin(cluster) = decision else { return Ok(()) };
        let winner = reports
            .iter()
            .filter(|other| other.cluster == cluster)
            .max_by_key(|other| other.applied);
        self.join(host, &Fence::of(winner.expect("the decision is based on a report")))
    }

    fn join(&mut self, host: usize, target: &Fence) -> Result<(), Failure> {
        match self.request(host, target.by, None)? {
            Some(Decision::Join { new_id, members }) => {
                let own = &mut self.hosts[host];
                let was_empty = matches!(own.process, Process::Empty { .. });
                self.counts.push(if was_empty {
                    "empty members rejoin"
                } else {
                    "fenced members rejoin"
                });
                own.become_member(target.by, new_id, Disk::in_memory());
                (own.origin, own.standby.members) = (target.recoveries.clone(), members);
            }
            Some(response) => self.hosts[host].has_refused = response == Decision::Gone,
            None => {}
        }
        Ok(())
    }

    /// Asks the leader of `cluster` to add this host, or to promote it as the replacement of `replaces`.
    fn request(
        &mut self,
        host: usize,
        cluster: u64,
        replaces: Option<MemberId>,
    ) -> Result<Option<Decision>, Failure> {
        let is_leader = |to: &usize| {
            self.hosts[*to].ids().0 == cluster && self.hosts[*to].live().is_some_and(Live::leads)
        };
        let Some(leader) =
            (0..self.hosts.len()).filter(is_leader).find(|to| self.reaches(host, *to))
        else {
            return Ok(None);
        };
        let live = self.hosts[leader].live().expect("it leads");
        let (node, members) = (live.consensus.node(), live.shared().membership().clone());
        let (status, urls) = (node.status(), self.hosts[host].urls.clone());
        let mut view =
            super::super::leader_view::leader_view(node, &members, |_| Some(Health::default()));
        view.recoveries = self.hosts[leader].report().recoveries;
        let route = if replaces.is_some() { Route::Heal } else { Route::Rejoin };
        let member = replaces.unwrap_or_default().0;
        match admission::decide(&view, route, &Request { cluster, member, urls, dry_run: false }) {
            Step::Respond(response) => Ok(Some(response)),
            Step::Propose(mut change) => {
                self.requests += 1;
                change.id = self.requests;
                let input = Input::ChangeAsLeader {
                    change,
                    term: status.term,
                    members_at: status.members_at,
                };
                self.feed(leader, input).map(|()| None)
            }
        }
    }
}
