//! The actions of a member that has not started Raft. Nothing is restored.

use ::repair::{
    life::{Declined, Files, Marker, Notes, Replacement, Standing, Starting, Verified},
    readers::{log::Log, summary::Summary},
    reports::{Activity, MemberReport, Stage},
    rules::{advice::Advice, fence::Fence, outdated, plan::Order},
};
use api::ids::{ClusterId, MemberId};
use membership::Member;

use super::{
    Change, Driver, Site,
    errors::{ActionError, errors},
};
use crate::{
    cluster::{
        disk::Disk,
        member::wal_dir,
        world::{
            recovery::{failed, read_report, refound_copy},
            server::{Server, Volume},
        },
    },
    verdict::RunError,
};

fn brief_report(server: &Server) -> MemberReport {
    let Some(volume) = &server.volume else { return MemberReport::default() };
    // The IDs are read from the WAL.
    let has_wal = !server.process.lacks_files();
    MemberReport {
        cluster: ClusterId(if has_wal { volume.cluster } else { 0 }),
        member: MemberId(if has_wal { volume.member } else { 0 }),
        members: volume.roster.clone(),
        fault: volume.notes.outdated.as_ref().map(|_| outdated::fault()),
        stage: volume.notes.standing.stage,
        ..MemberReport::default()
    }
}

/// Reads the disk only if a note or a fault keeps the member from opening it, which saves time.
fn verify(server: &Server) -> Result<Verified, RunError> {
    let volume = server.volume.as_ref().expect("a note or a WAL is on a volume");
    let mark = volume.fence.clone();
    let is_held = mark.is_some() || volume.notes.standing.hold.is_some() || volume.fault.is_some();
    let Some(disk) = volume.disk.as_ref().filter(|_| is_held) else {
        let own = MemberReport { fault: volume.fault.clone(), ..brief_report(server) };
        return Ok(Verified { own, mark, log: None });
    };
    let log = mark.as_ref().map(|_| Summary::read(&disk.fs, &wal_dir()));
    let log = log.transpose().map_err(failed)?;
    let own = server.with_origin(read_report(disk)?);
    let fault = volume.fault.clone().or(own.fault);
    Ok(Verified { own: MemberReport { fault, ..own }, mark, log })
}

fn empty_volume(cluster: u64, member: u64, stage: Stage) -> Volume {
    let notes = Notes { standing: Standing::at(stage), ..Notes::default() };
    Volume { cluster, member, notes, disk: Some(Disk::in_memory()), ..Volume::default() }
}

/// Swaps the directories. A swap that fails halfway is completed by the next lock.
fn put_in_place(site: &mut dyn Site, at: usize, volume: Volume) -> Result<(), ActionError> {
    let is_swapping = site.injects("failed actions: a swap, halfway");
    let server = site.server_mut(at);
    server.volume = Some(Volume { is_swapping, ..volume });
    server.refusal = None;
    server.process.files = None;
    if is_swapping { Err(ActionError::Injected) } else { Ok(()) }
}

/// Returns the recovered volume, unless the old one no longer is as the order expects.
fn recover(site: &dyn Site, at: usize, order: &Order) -> Result<Option<Volume>, RunError> {
    let old = site.server(at).volume.as_ref().expect("the order was on a volume");
    let disk = old.disk.as_ref().expect("Raft does not run");
    let has_moved = Log::read(&disk.fs, &wal_dir()).map_err(failed)?.last != order.last;
    if has_moved || old.fence.is_some() && order.overrule.is_none() {
        return Ok(None);
    }
    let disk = Some(refound_copy(order, disk, &site.identity(at).tuning)?.1);
    let cluster = order.new_cluster;
    let member = order.new_member;
    Ok(Some(Volume { cluster: cluster.0, member: member.0, disk, ..Volume::default() }))
}

/// Decides which files a process finds. A volume may not be mounted, or may be unreadable.
fn files(site: &mut dyn Site, at: usize) -> Files {
    if site.server(at).volume.is_none() {
        return Files::None;
    }
    if let Some(files) = site.server(at).process.files {
        return files;
    }

    let unusual = [
        (Files::ForeignWal, "starts with a separate WAL of unknown origin"),
        (Files::Other, "starts with an unreadable data dir"),
        (Files::BackendOnly, "starts without the WAL's volume"),
    ];
    let drawn = unusual.into_iter().find(|(_, event)| site.injects(event));
    *site.server_mut(at).process.files.insert(drawn.map_or(Files::Wal, |(files, _)| files))
}

impl Starting for Driver {
    type Staged = ();
    type Lock = ();
    type Recovered = (Order, Volume);

    async fn random_id(&self) -> MemberId {
        MemberId(self.once(false, |site, _| Ok(site.id())).await)
    }

    async fn show(&self, own: &MemberReport, activity: Activity) {
        let own = MemberReport { activity, ..own.clone() };
        self.once(false, |site, at| {
            if own.empty.is_some() {
                site.observe(at, Change::Confirms)?;
            }
            let process = &mut site.server_mut(at).process;
            process.standby = own;
            process.is_opening = false;
            process.advice = None;
            Ok(())
        })
        .await;
    }

    async fn wait_for(&self, advice: &Advice) {
        let advice = advice.clone();
        self.once(false, |site, at| {
            if site.server(at).remedy() != Some(&advice.remedy) {
                site.observe(at, Change::Waits(&advice.remedy))?;
            }
            site.server_mut(at).process.advice = Some(advice);
            Ok(())
        })
        .await;
    }

    async fn is_marked(&self) -> bool {
        let is_marked =
            |it: &Volume| it.notes.outdated.is_some() || it.is_in_repair() || it.fence.is_some();
        self.local(move |server| server.volume.iter().any(is_marked)).await
    }

    async fn is_in_repair(&self) -> bool {
        self.local(|server| server.volume.iter().any(Volume::is_in_repair)).await
    }

    async fn watch_dir(&self) {
        self.local(|server| server.process.has_changed = false).await;
    }

    async fn has_changed(&self) -> bool {
        self.local(|server| server.process.has_changed).await
    }

    async fn notes(&self) -> Result<Notes, ActionError> {
        let read = |it: &Volume| Notes { is_fenced: it.fence.is_some(), ..it.notes.clone() };
        let notes = self.try_local(errors!("notes"), move |it| it.volume.as_ref().map(read));
        Ok(notes.await?.unwrap_or_default())
    }

    async fn erase(&self, marker: Marker) -> Result<(), ActionError> {
        self.try_local(errors!("erase", or_after), move |server| {
            let Some(volume) = &mut server.volume else { return };
            match marker {
                Marker::Standing => volume.notes.standing = Standing::default(),
                Marker::Outdated => volume.notes.outdated = None,
                Marker::Order => volume.order = None,
            }
        })
        .await
    }

    async fn mark_fenced(&self, mark: &Fence) -> Result<(), ActionError> {
        let mark = mark.clone();
        self.try_local(errors!("mark_fenced", or_after), |server| {
            server.volume().fence = Some(mark);
            server.process.has_changed = true;
        })
        .await
    }

    async fn brief_report(&self) -> MemberReport {
        self.local(|server| brief_report(server)).await
    }

    async fn check_restore(&self) -> Result<(), ActionError> {
        self.try_local(errors!("check_restore"), |_| ()).await
    }

    async fn files(&self) -> Files {
        self.once(false, |site, at| Ok(files(site, at))).await
    }

    async fn verify(&self) -> Result<Verified, ActionError> {
        if self.local(|server| server.process.lacks_files()).await {
            return Err(ActionError::Injected);
        }
        self.try_once(errors!("verify"), false, |site, at| verify(site.server(at))).await
    }

    async fn stage(&self, _: bool) -> Result<Option<()>, ActionError> {
        self.try_local(errors!("stage"), |server| (!server.process.has_changed).then_some(())).await
    }

    async fn replace(&self, (): (), new: Replacement) -> Result<(), ActionError> {
        let empty = empty_volume(new.cluster.0, new.member.0, new.stage.unwrap_or_default());
        let volume = Volume { roster: new.roster, origin: new.origin, ..empty };
        self.try_once(errors!("replace", or_after), true, |site, at| {
            site.observe(at, Change::Joins(&volume))?;
            Ok(put_in_place(site, at, volume))
        })
        .await?
    }

    async fn seed(&self, (): &()) -> Result<bool, ActionError> {
        self.try_local(errors!("seed"), |_| false).await
    }

    async fn found(&self, (): (), _: bool) -> Result<(), ActionError> {
        let name = self.flags.name.clone();
        let peer_urls = self.flags.urls.clone();
        self.try_once(errors!("found", or_after), true, |site, at| {
            let founder = Member { id: MemberId(site.id()), name, peer_urls, ..Member::default() };
            let founders = vec![(founder.id, membership::member_to_json(&founder).into())];
            let volume =
                Volume { founders, ..empty_volume(site.id(), founder.id.0, Stage::Forming) };
            site.observe(at, Change::Founds(&volume))?;
            Ok(put_in_place(site, at, volume))
        })
        .await?
    }

    async fn record_source(&self, _: &str) -> Result<(), ActionError> {
        self.try_local(errors!("record_source"), |_| ()).await
    }

    async fn lock(&self) -> Result<(), ActionError> {
        self.try_local(errors!("lock", or_after), |it| it.volume().is_swapping = false).await
    }

    async fn order(&self) -> Option<Result<Order, ActionError>> {
        let order = self.local(|server| server.volume().order.clone()).await?;
        Some(self.try_local(errors!("order"), |_| order).await)
    }

    async fn recover(&self, (): &(), order: &Order) -> Result<(Order, Volume), ActionError> {
        let planned = order.clone();
        let volume = self
            .try_once(errors!("recover"), true, move |site, at| recover(site, at, &planned))
            .await?;
        Ok((order.clone(), volume.ok_or(ActionError::VolumeChanged)?))
    }

    async fn commit(&self, (order, volume): (Order, Volume)) -> Result<(), ActionError> {
        let commit = self.try_once(errors!("commit", or_after), true, move |site, at| {
            site.observe(at, Change::Recovers(&order))?;
            Ok(put_in_place(site, at, volume))
        });
        commit.await?
    }

    async fn decline(&self, _: Declined<ActionError>) {
        self.once(false, |site, at| site.observe(at, Change::Declines)).await;
    }
}
