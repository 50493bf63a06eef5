//! Starts a member with `--auto-membership` that is empty, was removed, has met an unrelated
//! cluster, or has data that it cannot start on. The rules are in `repair::founding`.

use std::time::Duration;

use anyhow::Result;
use api::{ids::MemberId, walpb::Metadata};
use datadir::{Repair, Roster, Staged, Superseded};
use membership::Member;
use repair::{
    admission::{JOIN_PATH, RETURN_PATH},
    founding::{self, Caller, Confirmation, Hold, Seen, Service, Stage, Start},
    member_report::{Activity, MemberReport},
    rivals,
};
use tokio::time::sleep;
use wal::Wal;

use super::{Next, START, Starter, outline};
use crate::life_cycle::{
    has_restarted,
    listed::{Standing, survey},
    replace::{Aside, Outcome, PAUSE, Version, stage},
};

/// The pause between two attempts grows to this, because a member may wait for days.
const PAUSE_MAX: Duration = Duration::from_secs(1);
const ABANDONED: &str = "abandoned";
const REMOVED: &str = "removed";
const NOT_RESTORED: &str = "nothing was restored, because a cluster is running without this value \
                            of --restore-from: to join it, unset --restore-from; to replace it, \
                            stop all members and delete their data";

impl Starter<'_> {
    /// Founds or joins a cluster, and waits for as long as neither is safe. `removed` is the report
    /// and the note of a member that has data.
    pub(super) async fn enter(
        &self,
        removed: Option<(&MemberReport, &Standing)>,
        version: Version,
    ) -> Result<Next> {
        let local = &self.local;
        let empty =
            Confirmation { nonce: random_id(), name: local.name.clone(), list: local.list.clone() };
        let blank = MemberReport { empty: Some(empty.clone()), ..MemberReport::default() };
        let (own, path, label) = match removed {
            Some((own, note)) if note.had_served && has_restarted() => (own, RETURN_PATH, REMOVED),
            Some((own, _)) => (own, JOIN_PATH, REMOVED),
            None => (&blank, JOIN_PATH, ABANDONED),
        };
        self.standby.report(own, Activity::Waiting);
        let mut pause = PAUSE;
        while Version::of(&local.dir) == version {
            let (others, errors) = self.survey().await;
            let start = match removed {
                Some(_) => founding::start_removed(own, &local.urls, &others),
                None => founding::start_empty(&empty, &local.urls, &others, &[]),
            };
            let restored_from = match &start {
                Start::Join(other, _) => other.restored_from.clone(),
                _ => local.restore_from.clone(),
            };
            let outcome = match start {
                Start::Wait(why) if errors.is_empty() => {
                    Outcome::Wait(why + &self.way_out(removed.is_some(), &others))
                }
                Start::Wait(why) => Outcome::Wait(format!("{why} ({})", errors.join("; "))),
                Start::Found | Start::Confirm(_) => self.found(&empty, version).await?,
                Start::Join(other, _)
                    if !["", other.restored_from.as_str()]
                        .contains(&local.restore_from.as_str()) =>
                {
                    Outcome::Wait(NOT_RESTORED.to_owned())
                }
                Start::Join(other, stage) => {
                    let mut applicant = self.applicant(own, path, &Superseded::of(other), version);
                    applicant.request.member = empty.nonce;
                    applicant.request.urls.clone_from(&local.urls);
                    applicant.aside = Aside::Latest(label);
                    applicant.stage = Some(stage);
                    match applicant.attempt().await? {
                        Outcome::Wait(why) => Outcome::Wait(with_advice(why, other)),
                        outcome => outcome,
                    }
                }
            };
            match &outcome {
                Outcome::Replaced => {
                    crate::life_cycle::seed::record(&local.dir, &restored_from)?;
                    return Ok(START);
                }
                Outcome::Wait(why) => self.standby.wait_for(why),
                Outcome::Unable(error) => self.standby.wait_for(&format!("{error:#}")),
                Outcome::Gone | Outcome::Interrupted => {}
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause + PAUSE / 10);
            // The ID is used up, and the next step draws another.
            if matches!(outcome, Outcome::Gone) {
                break;
            }
        }
        Ok(Next::Examine)
    }

    /// Returns the advice for the case that all listed members wait, and some of them have data.
    fn way_out(&self, is_removed: bool, others: &[Seen]) -> String {
        let reports = || others.iter().filter_map(|seen| seen.report.as_ref());
        let has_data = is_removed || reports().any(|it| it.cluster != 0);
        if !has_data || reports().any(|it| it.activity != Activity::Waiting) {
            return String::new();
        }
        let keep = match is_removed.then(|| self.local.dir.restore_advice()).flatten() {
            Some(restore) => format!(
                "to continue from this member's data, which lacks all writes since its removal, \
                 run {restore}; the others join once their data dirs are empty"
            ),
            None => "to continue from another member's data, see its log".to_owned(),
        };
        format!(
            "; if the cluster's last members have lost their data for good, start all members on \
             empty data dirs, with --restore-from if there is a backup or a snapshot; or, {keep}"
        )
    }

    /// Returns the name of the other listed member that this data belongs to, if there is one.
    pub(super) fn other_owner(&self, own: &MemberReport) -> Option<String> {
        let owner = own.own().filter(|it| self.local.auto && !it.is_at(&self.local.urls))?;
        let mut others = self.local.other_listed().into_iter();
        others.find(|it| it.name == owner.name && it.is_at(&owner.urls)).map(|it| it.name)
    }

    /// Waits until the data of `owner` is gone, because two processes must not vote under one ID.
    pub(super) async fn refuse_copy(&self, own: &MemberReport, owner: &str, version: Version) {
        self.standby.report(own, Activity::Waiting);
        self.standby.wait_for(&format!(
            "{} has the data of {owner}: if it is a copy, empty it, and this member joins by \
             itself; otherwise give it back to {owner}",
            self.local.dir.root().display()
        ));
        while Version::of(&self.local.dir) == version {
            sleep(PAUSE_MAX).await;
        }
    }

    /// Waits until `rival` no longer belongs to an unrelated cluster.
    pub(super) async fn outwait(
        &self,
        own: &MemberReport,
        rival: &str,
        version: Version,
    ) -> Result<Next> {
        self.standby.report(own, Activity::Waiting);
        let own = &MemberReport { list: self.local.list.clone(), ..own.clone() };
        let mut peers = self.local.other_listed();
        peers.extend(Caller::named(rival).filter(|_| has_restarted()));
        while Version::of(&self.local.dir) == version {
            let (others, _) = survey(self.client, peers.clone()).await;
            let Some(why) = rivals::held_by(own, rival, &others) else {
                self.local.dir.write(&Standing::at(own.stage))?;
                break;
            };
            self.standby.wait_for(&why);
            sleep(PAUSE_MAX).await;
        }
        Ok(Next::Examine)
    }

    /// Waits until a backend without a WAL has got it back, or is gone too.
    pub(super) async fn await_wal(&self, version: Version) -> Result<Next> {
        let dir = &self.local.dir;
        let advice = dir.without_wal(
            "the backend has data, but the WAL is missing: check --wal-dir and its volume; if the \
             WAL is lost and the cluster runs, empty the data dir, and this member joins by itself",
        );
        let is_back = || Wal::exists(&*self.settings.fs, dir.wal()).unwrap_or(true);
        self.await_operator(&advice, version, is_back).await
    }

    /// Reports `advice` until the data dir changes, or `is_resolved`.
    pub(super) async fn await_operator(
        &self,
        advice: &str,
        version: Version,
        is_resolved: impl Fn() -> bool,
    ) -> Result<Next> {
        self.standby.report(&outline(self.settings, &self.local.dir), Activity::Waiting);
        self.standby.wait_for(advice);
        while Version::of(&self.local.dir) == version && !is_resolved() {
            sleep(PAUSE_MAX).await;
        }
        Ok(Next::Examine)
    }

    /// Makes a member that has no place in its cluster apply as a new one.
    pub(super) fn mark_removed(&self) -> Result<Next> {
        self.local.dir.write(&Standing { hold: Some(Hold::Removed), ..Standing::default() })?;
        Ok(Next::Examine)
    }

    async fn survey(&self) -> (Vec<Seen>, Vec<String>) {
        survey(self.client, self.local.other_listed()).await
    }

    /// Stages a cluster of one, which takes long if it is restored, and then puts it in place if
    /// the others confirm twice that they are still empty.
    async fn found(&self, own: &Confirmation, version: Version) -> Result<Outcome> {
        self.local.callers.listen().await;
        if let Some(why) = founding::called_by(own, &self.local.callers.recent()) {
            return Ok(Outcome::Wait(why));
        }
        let prepared = match stage(&self.local.dir, version, Repair::Recover).await? {
            Ok(prepared) => prepared,
            Err(outcome) => return Ok(outcome),
        };
        let waiting = |why: &str| self.standby.wait_for(why);
        let is_restored =
            match crate::life_cycle::seed::seed(self.settings, &prepared.0, waiting).await {
                Ok(is_restored) => is_restored,
                Err(error) => return Ok(Outcome::Unable(error)),
            };
        let mut confirmed = Vec::new();
        loop {
            let (others, _) = self.survey().await;
            match founding::start_empty(own, &self.local.urls, &others, &confirmed) {
                Start::Found => break,
                Start::Confirm(nonces) => confirmed = nonces,
                Start::Join(..) | Start::Wait(_) => return Ok(Outcome::Interrupted),
            }
        }
        let (name, peer_urls) = (own.name.clone(), self.local.urls.clone());
        let founder = Member { id: MemberId(random_id()), name, peer_urls, ..Member::default() };
        let commit = move || {
            let (staged, _held) = prepared;
            if !is_restored {
                write_first_entry(&staged, &founder)?;
            }
            staged.write(&Roster::default())?;
            staged.write(&Standing::at(Stage::Forming))?;
            staged.delete_aside(ABANDONED)?;
            staged.swap(ABANDONED)
        };
        executor::blocking(commit).await??;
        tracing::info!(restored = is_restored, "every listed member is empty; founded a cluster");
        Ok(Outcome::Replaced)
    }
}

fn write_first_entry(staged: &Staged, founder: &Member) -> Result<()> {
    let context = membership::member_to_json(founder).into();
    let (state, entries) = raft_node::bootstrap_entries(&[(founder.id, context)]);
    let mut wal =
        staged.create_wal(&Metadata { node_id: founder.id.0, cluster_id: random_id() })?;
    wal.save(Some(&state), &entries)?;
    wal.sync()?;
    Ok(wal.close()?)
}

/// Adds the way out to the reason why the cluster of `other` admits nobody.
fn with_advice(why: String, other: &MemberReport) -> String {
    if other.stage == Stage::Forming || other.service != Service::None {
        return why;
    }
    format!(
        "{why}; if the cluster has lost its quorum for good, run `etcdutl recover` on a member \
         that has data"
    )
}

pub(super) fn random_id() -> u64 {
    let mut bytes = [0; 8];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system provides random bytes");
    u64::from_le_bytes(bytes).max(1)
}
