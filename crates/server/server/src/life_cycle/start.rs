//! The repairs that precede a start: an interrupted swap, a requested recovery, healing and rejoining.

mod automatic;
mod doubt;
mod empty;
mod recover;

use anyhow::{Context, Result, bail, ensure};
use datadir::{DataDir, Superseded};
use member_runtime::{peers::client::PeerClient, running::Parts};
use membership::Member;
use repair::{
    admission::JOIN_PATH,
    fence,
    founding::{Hold, Stage},
    healing::Request,
    loss::{self, Summary},
    member_report::{Activity, Fault, MemberReport},
};
use tls::Acceptor;
use tokio::time::sleep;
use wal::Wal;

use super::{
    fenced, has_restarted,
    listed::Standing,
    local::Local,
    outdated::{Doubted, Outdated},
    peers::{self, HEAL_PATH, NO_LEADER, REJOIN_PATH},
    replace::{Applicant, Aside, Outcome, PAUSE, Version},
    standby::Standby,
};
use crate::{
    listen::{Bound, Listener},
    settings::Settings,
};

/// What follows a step of the preparation.
enum Next {
    /// The member opens its data. `is_corrupt` says whether that is known to have corrupt rows.
    Start { is_corrupt: bool },
    /// The data dir has changed, and must be examined again.
    Examine,
}

const START: Next = Next::Start { is_corrupt: false };

struct Starter<'a> {
    settings: &'a Settings,
    client: &'a PeerClient,
    local: Local,
    standby: Standby,
}

/// Performs any repair that must precede opening the data directory, and responds on the peer
/// `listeners` meanwhile, and with `--auto-membership` to probes on the metrics listeners among
/// `clients`. Returns whether the member starts with corrupt rows, because it cannot heal yet.
pub(crate) async fn prepare(
    settings: &Settings,
    client: &PeerClient,
    listeners: &[(Listener, Acceptor)],
    clients: &[Bound],
) -> Result<bool> {
    let local = Local::new(settings);
    if !local.auto && local.dir.path_of::<Standing>().exists() {
        // The member is about to serve whatever the note says, so its data must never be abandoned.
        local.dir.remove::<Standing>()?;
    }
    let clients = if local.auto { clients } else { &[] };
    if local.is_forced && !has_restarted() && local.dir.path_of::<Outdated>().exists() {
        local.dir.remove::<Outdated>()?;
    }
    let is_marked = local.dir.path_of::<Superseded>().exists()
        || local.dir.path_of::<Outdated>().exists()
        || local.dir.path_of::<Doubted>().exists();
    if !(local.heals || local.dir.is_in_repair() || is_marked) {
        return Ok(false);
    }
    let standby = Standby::new(
        MemberReport { self_heal: local.heals, ..outline(settings, &local.dir) },
        local.trust.clone(),
        local.callers.clone(),
    );
    let starter = Starter { settings, client, local, standby };
    let steps = async {
        loop {
            if let Next::Start { is_corrupt } = starter.step().await? {
                return Ok(is_corrupt);
            }
            if starter.local.auto {
                // This withdraws the confirmation that the member is empty.
                starter.standby.report(&outline(settings, &starter.local.dir), Activity::None);
            }
        }
    };
    tokio::select! {
        prepared = steps => prepared,
        never = starter.standby.serve(listeners, clients) => match never {},
    }
}

/// Returns what is known about a member without reading its backend.
fn outline(settings: &Settings, dir: &DataDir) -> MemberReport {
    let ids = Wal::owner(&*settings.fs, dir.wal()).unwrap_or_default();
    MemberReport {
        cluster: ids.cluster_id,
        member: ids.node_id,
        members: dir.roster(),
        fault: dir.path_of::<Outdated>().exists().then(repair::outdated::fault),
        stage: dir.read::<Standing>().ok().flatten().unwrap_or_default().stage,
        ..MemberReport::default()
    }
}

impl Starter<'_> {
    async fn step(&self) -> Result<Next> {
        let Local { dir, heals, auto, .. } = &self.local;
        if dir.is_in_repair() && self.run_requested_recovery().await? {
            return Ok(START);
        }
        if let Some(note) = dir.read::<Doubted>()? {
            dir.remove::<Doubted>()?;
            if has_restarted() {
                self.await_witness(&note).await;
            }
            return Ok(Next::Examine);
        }
        let version = Version::of(dir);
        if let Some(note) = dir.read::<Outdated>()? {
            let advice = note.advice(&self.local);
            ensure!(*auto, advice);
            return self.await_operator(&advice, version, || false).await;
        }
        let is_fenced = dir.path_of::<Superseded>().exists();
        if !is_fenced && !heals {
            return Ok(START);
        }
        // An operator may restore into the data dir of a member that waits.
        if *auto && let Err(error) = dir.check_restore_finished() {
            self.standby.wait_for(&error.to_string());
            sleep(5 * PAUSE).await;
            return Ok(Next::Examine);
        }
        let note = if *auto { dir.read::<Standing>()? } else { None }.unwrap_or_default();
        if note.hold == Some(Hold::Abandoned) {
            return self.enter(None, version).await;
        }
        // The regular start reports an unreadable data directory with etcd's error.
        match Wal::exists(&*self.settings.fs, dir.wal()) {
            Ok(false) if !is_fenced && empty::is_empty(dir) => {
                return match auto {
                    true => self.enter(None, version).await,
                    false => self.start_empty().await,
                };
            }
            Ok(false) if *auto && !is_fenced && !dir.has_database() => {
                return self.await_wal(version).await;
            }
            Ok(false) | Err(_) if !is_fenced => return Ok(START),
            // Healing would discard an intact WAL. The start checks whether it matches the backend.
            Ok(true) if !is_fenced && note.hold.is_none() && dir.may_have_foreign_wal() => {
                return Ok(START);
            }
            _ => {}
        }
        let (local, fs) = (self.local.clone(), self.settings.fs.clone());
        let examine = move || {
            let held = local.dir.hold()?;
            let own = held.examine()?.context("another process has locked the backend")?;
            let mark = local.dir.read::<Superseded>()?;
            let log = mark.as_ref().and_then(|_| Summary::read(&*fs, local.dir.wal()).ok());
            anyhow::Ok((own, mark, log, Version::of(&local.dir)))
        };
        match executor::blocking(examine).await? {
            Ok((mut own, mark, log, version)) => {
                self.local.add_origin(&mut own);
                own.stage = note.stage;
                if let Some(owner) = self.other_owner(&own) {
                    self.refuse_copy(&own, &owner, version).await;
                    return Ok(Next::Examine);
                }
                match (&note.hold, mark) {
                    (Some(Hold::Removed), _) => self.enter(Some((&own, &note)), version).await,
                    (Some(Hold::Rival(name)), _) => self.outwait(&own, name, version).await,
                    (_, Some(mark)) => self.rejoin(&own, log, mark, version).await,
                    (_, None) => self.heal(&own, version).await,
                }
            }
            Err(error) if is_fenced => Err(error.context(
                "this member's cluster was recovered without it, and its data dir cannot be examined",
            )),
            Err(error) if note.hold.is_some() => Err(error.context("failed to examine the data dir")),
            Err(error) => {
                tracing::warn!(error = %format!("{error:#}"), "failed to examine the data dir");
                Ok(START)
            }
        }
    }

    /// Asks the leader to replace a corrupt member. If that is not possible now, a member that can
    /// still serve starts anyway.
    async fn heal(&self, own: &MemberReport, version: Version) -> Result<Next> {
        let Some(fault @ (Fault::Rows(_) | Fault::Files(_))) = &own.fault else { return Ok(START) };
        tracing::warn!(damage = %fault, "the member's data is corrupt; asking the leader to replace the member");
        self.standby.report(own, Activity::Healing);
        let can_serve = matches!(fault, Fault::Rows(_));
        let applicant = self.applicant(
            own,
            HEAL_PATH,
            &Superseded {
                by: own.cluster,
                recoveries: own.recoveries.clone(),
                ..Superseded::default()
            },
            version,
        );
        loop {
            match applicant.attempt().await? {
                Outcome::Replaced => return Ok(START),
                Outcome::Gone if self.local.auto => return self.mark_removed(),
                Outcome::Gone => bail!("the member has been permanently removed from the cluster"),
                // The running member logs the reason, and keeps trying.
                Outcome::Wait(_) | Outcome::Unable(_) if can_serve => {
                    return Ok(Next::Start { is_corrupt: true });
                }
                Outcome::Unable(error) => {
                    return Err(error.context(format!(
                        "the member cannot start because {fault}, and cannot heal"
                    )));
                }
                Outcome::Wait(_) if applicant.others.is_empty() => {
                    let refusal = format!(
                        "the member cannot start, and has no peer that could replace it: {fault}"
                    );
                    ensure!(own.last.is_some(), self.local.dir.without_wal(refusal));
                    bail!(self.local.dir.without_backend(refusal, None))
                }
                Outcome::Wait(why) => self.standby.wait_for(&why),
                Outcome::Interrupted => self.standby.wait_for(NO_LEADER),
            }
            sleep(PAUSE).await;
            let replies = peers::ask(self.client, &applicant.others, None).await;
            if let Some(mark) = fenced::find(self.client, own, &applicant.others, &replies).await {
                self.local.dir.write(&mark)?;
            }
            if Version::of(&self.local.dir) != version {
                return Ok(Next::Examine);
            }
        }
    }

    /// Rejoins a fenced member to the recovered cluster, or fails with the reason why it cannot
    /// start.
    async fn rejoin(
        &self,
        own: &MemberReport,
        log: Option<Summary>,
        mut mark: Superseded,
        version: Version,
    ) -> Result<Next> {
        let dir = &self.local.dir;
        self.standby.report(own, Activity::Fenced);
        let (mut is_logged, new_id) = (false, automatic::random_id());
        loop {
            let (_, others) = self.local.addresses(own, &mark.peer_urls);
            mark = fence::refreshed(own, mark, &peers::reports(self.client, &others, None).await);
            let mut applicant = self.applicant(own, REJOIN_PATH, &mark, version);
            if self.local.auto {
                // Rejoining would wait for former members that may no longer be listed.
                (applicant.path, applicant.request.member) = (JOIN_PATH, new_id);
            }
            let loss = loss::assess(own, log.as_ref(), &mark.recoveries);
            let refusal = fenced::refusal(dir, own, &mark, loss);
            if self.local.auto && !loss.is_none() {
                // The commands that resolve this must be able to run in the member's container.
                self.standby.wait_for(&refusal);
                sleep(5 * PAUSE).await;
                if Version::of(dir) != version {
                    return Ok(Next::Examine);
                }
                continue;
            }
            ensure!(self.local.heals && loss.is_none(), refusal);
            if !std::mem::replace(&mut is_logged, true) {
                tracing::warn!(
                    "{}; this member {loss}, so it rejoins automatically",
                    fenced::cause(own, &mark)
                );
            }
            match applicant.attempt().await? {
                Outcome::Replaced => return Ok(START),
                Outcome::Gone if self.local.auto => return Ok(Next::Examine),
                Outcome::Gone => {
                    bail!("the recovered cluster does not expect this member: {refusal}")
                }
                Outcome::Unable(error) => {
                    return Err(error.context("the member cannot rejoin the recovered cluster"));
                }
                Outcome::Wait(why) => self.standby.wait_for(&why),
                Outcome::Interrupted => {}
            }
            sleep(PAUSE).await;
            if Version::of(dir) != version {
                return Ok(Next::Examine);
            }
        }
    }

    /// Prepares the requests to the cluster that `target` describes.
    fn applicant(
        &self,
        own: &MemberReport,
        path: &'static str,
        target: &Superseded,
        version: Version,
    ) -> Applicant<'_> {
        let (urls, others) = self.local.addresses(own, &target.peer_urls);
        Applicant {
            client: self.client,
            dir: &self.local.dir,
            version,
            path,
            request: Request { cluster: target.by, member: own.member, urls, dry_run: true },
            others,
            origin: target.recoveries.clone(),
            aside: Aside::All(if path == HEAL_PATH { "damaged" } else { "before-recovery" }),
            stage: self.local.auto.then_some(own.stage.max(Stage::Sealed)),
        }
    }
}

/// Gives a new member the addresses of the others, which it needs until it has applied its own addition.
pub(crate) fn introduce(settings: &Settings, parts: &mut Parts) {
    let is_known = parts.machine.shared().membership().member(parts.member).is_some();
    if settings.config.heals() && parts.had_data && !is_known {
        parts.remotes = Local::new(settings).dir.roster().iter().map(Member::from).collect();
        parts.members = parts.members.max(parts.remotes.len());
    }
}
