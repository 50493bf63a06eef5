//! The procedures in which a stopped member is recovered, and later starts beside a quorum that has
//! the ID of its old cluster.

use ::repair::{
    reports::{Activity, Fault, MemberReport},
    rules::{
        advice::Remedy,
        healing,
        plan::{self, PlanOptions},
    },
};
use api::ids::{ClusterId, MemberId};
use rand::RngExt;

use super::{Fleet, History, Mode, checks::Cause};
use crate::{
    cluster::world::{
        driver::Site,
        recovery::{failed, read_report, refound_copy},
        server::Volume,
    },
    tally,
    verdict::{Check, RunError, fail},
};

const SURVIVOR: usize = 0;
const OTHERS: [usize; 2] = [1, 2];
const ALL: [usize; 3] = [0, 1, 2];
/// The rounds for which the operator watches a survivor. Any other evidence expires sooner.
const WATCH_ROUNDS: u64 = 80;

impl Fleet {
    /// Starts the survivor of an abandoned recovery while the others serve, and follows its advice.
    pub(super) fn abandon_recovery(&mut self) -> Result<(), RunError> {
        self.hosts[2].server.runs_etcd = self.mode != Mode::Automatic && self.rng.random_bool(0.3);
        self.found(&ALL)?;
        let (cluster, member) = self.server(SURVIVOR).ids();
        self.recover_stopped(Vec::new(), PlanOptions::default())?;
        if self.rng.random() {
            self.elect_survivor()?;
        }
        self.await_writes(Check::ProcedureEnds, &OTHERS)?;

        // A corrupt survivor shows its whole report while it asks to be healed.
        let is_corrupt = self.mode != Mode::Default && self.rng.random_bool(0.3);
        let fault = is_corrupt.then(|| Fault::Files("it is corrupt".to_owned()));
        self.hosts[SURVIVOR].server.volume().fault = fault;
        self.hosts[SURVIVOR].cause = Some(Cause::Abandoned);
        self.note("survivors of an abandoned recovery start", is_corrupt);
        let listed = if self.rng.random() { &ALL[..] } else { &[SURVIVOR] };
        self.start(SURVIVOR, listed);
        self.wait_until(Check::SurvivorWaits, "the survivor waits", |fleet| {
            let server = fleet.server(SURVIVOR);
            // An intact survivor also waits after a failed action, before it has asked anybody.
            let has_asked =
                |it: &Remedy| *it != Remedy::FindWal && (is_corrupt || *it != Remedy::None);
            server.live().is_some() || server.remedy().is_some_and(has_asked)
        })?;

        self.hide_quorum()?;
        if self.mode == Mode::Automatic || is_corrupt || self.rng.random() {
            self.drop_recovery(MemberId(member))
        } else {
            self.insist(ClusterId(cluster), MemberId(member))
        }
    }

    /// Lets the survivor serve out of reach of the others and of all clients, and stops it.
    fn elect_survivor(&mut self) -> Result<(), RunError> {
        self.hosts[SURVIVOR].is_cut_off = true;
        self.hosts[SURVIVOR].is_idle = true;
        self.start(SURVIVOR, &ALL);
        self.wait_until(Check::ProcedureEnds, "the survivor serves", |fleet| {
            fleet.hosts[SURVIVOR].serves()
        })?;

        self.stop(SURVIVOR);
        self.hosts[SURVIVOR].is_cut_off = false;
        self.hosts[SURVIVOR].is_idle = false;
        Ok(())
    }

    /// Cuts the survivor off, or restarts the others. It must keep waiting, and they must serve.
    fn hide_quorum(&mut self) -> Result<(), RunError> {
        self.hosts[SURVIVOR].is_cut_off = self.rng.random();
        if !self.hosts[SURVIVOR].is_cut_off {
            OTHERS.into_iter().for_each(|at| self.restart(at));
        }

        tally::ran(Check::SurvivorWaits);
        for _ in 0..WATCH_ROUNDS {
            if self.server(SURVIVOR).live().is_some() {
                return fail(Check::SurvivorWaits, "the survivor of an abandoned recovery starts");
            }
            self.step()?;
        }
        self.hosts[SURVIVOR].is_cut_off = false;
        self.await_writes(Check::SurvivorWaits, &OTHERS)
    }

    /// Lets the survivor's host join the old cluster in the place of its former `member`.
    fn drop_recovery(&mut self, member: MemberId) -> Result<(), RunError> {
        self.note("recoveries are dropped", ());
        self.install(SURVIVOR, None, History::Original);
        if self.mode == Mode::Automatic {
            self.start(SURVIVOR, &ALL);
        } else {
            self.change(&OTHERS, |it| it.member(member).map(|_| healing::removal(member)))?;
            self.add(&[1, 2, SURVIVOR])?;
        }
        self.await_writes(Check::ProcedureEnds, &ALL)
    }

    /// Overrules the old cluster, which may have removed the survivor's former `member`.
    fn insist(&mut self, cluster: ClusterId, member: MemberId) -> Result<(), RunError> {
        let is_removed = self.rng.random();
        self.note("operators insist on a recovery", is_removed);
        if is_removed {
            self.change(&OTHERS, |it| it.member(member).map(|_| healing::removal(member)))?;
        }

        let options =
            PlanOptions { force: true, overrule: Some(cluster), ..PlanOptions::default() };
        self.recover_stopped(Vec::new(), options)?;
        self.replace_others()
    }

    /// Forces a recovery against members that were started empty, and serve under the old ID.
    pub(super) fn recover_beside_empty_members(&mut self) -> Result<(), RunError> {
        self.found(&ALL)?;
        self.stop(SURVIVOR);
        for at in OTHERS {
            self.install(at, Some(self.first_volume(at, &ALL, "")), History::Original);
            self.start(at, &ALL);
        }
        // Only the survivor still has the first history.
        self.logs.clear();
        self.await_writes(Check::ProcedureEnds, &OTHERS)?;

        self.note("recoveries are forced against empty members", ());
        let found =
            OTHERS.map(|at| MemberReport { activity: Activity::InQuorum, ..self.report(at) });
        self.recover_stopped(found.into(), PlanOptions { force: true, ..PlanOptions::default() })?;
        self.replace_others()
    }

    /// Stops the survivor, and runs `etcdutl recover` on it, which has also `found` these members.
    fn recover_stopped(
        &mut self,
        mut found: Vec<MemberReport>,
        options: PlanOptions,
    ) -> Result<(), RunError> {
        self.stop(SURVIVOR);
        let old = self.hosts[SURVIVOR].server.volume().disk.take().expect("it is down");
        found.push(read_report(&old)?);
        let options = PlanOptions { now_ms: self.now_ms(), ..options };
        let order = plan::plan(&found, options, self.rng.random()).map_err(failed)?.order;

        let volume = Volume {
            cluster: order.new_cluster.0,
            member: order.new_member.0,
            disk: Some(refound_copy(&order, &old, &self.tuning)?.1),
            ..Volume::default()
        };
        self.install(SURVIVOR, Some(volume), History::Second);
        Ok(())
    }

    /// Starts the survivor, which must serve and fence the others, unless they run etcd.
    fn replace_others(&mut self) -> Result<(), RunError> {
        OTHERS.into_iter().for_each(|at| self.hosts[at].cause = Some(Cause::Recovered));
        self.start(SURVIVOR, &ALL);
        self.await_writes(Check::ProcedureEnds, &[SURVIVOR])?;
        self.wait_until(Check::ProcedureEnds, "the old members are fenced", |fleet| {
            OTHERS.iter().map(|at| &fleet.hosts[*at]).all(|host| {
                let is_fenced = host.server.volume.iter().any(|it| it.fence.is_some());
                is_fenced || host.history == History::Second || host.server.runs_etcd
            })
        })
    }
}
