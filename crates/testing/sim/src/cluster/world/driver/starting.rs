//! The actions of a member that has not started Raft. A volume is replaced in one step, and nothing
//! is restored.

use ::repair::{
    life::{Files, Marker, Notes, Replacement, Standing, Starting, Verified},
    readers::{log::Log, summary::Summary},
    reports::{Activity, MemberReport, Stage},
    rules::{advice::Advice, fence::Fence, outdated, plan::Order},
};
use api::{
    ids::{ClusterId, MemberId, RaftIndex},
    raftpb::Entry,
};
use membership::{Member, Membership};
use raft_node::Input;

use super::{Change, Driver, Site};
use crate::{
    cluster::{
        disk::Disk,
        member::{Identity, Live, wal_dir},
        world::{
            recovery::{failed, read_report, refound_copy},
            server::{Server, Volume},
        },
    },
    verdict::Failure,
};

fn brief_report(server: &Server) -> MemberReport {
    let Some(volume) = &server.volume else { return MemberReport::default() };
    MemberReport {
        cluster: ClusterId(volume.cluster),
        member: MemberId(volume.member),
        members: volume.roster.clone(),
        fault: volume.notes.outdated.as_ref().map(|_| outdated::fault()),
        stage: volume.notes.standing.stage,
        ..MemberReport::default()
    }
}

/// Reads the disk only if a note keeps the member from opening it, which saves time.
fn verify(server: &Server) -> Result<Verified, Failure> {
    let volume = server.volume.as_ref().expect("a note or a WAL is on a volume");
    let mark = volume.fence.clone();
    let is_held = mark.is_some() || volume.notes.standing.hold.is_some();
    let Some(disk) = volume.disk.as_ref().filter(|_| is_held) else {
        let own = MemberReport { fault: volume.fault.clone(), ..brief_report(server) };
        return Ok(Verified { own, mark, log: None });
    };
    let log = mark.as_ref().map(|_| Summary::read(&disk.fs, &wal_dir()));
    let log = log.transpose().map_err(failed)?;
    Ok(Verified { own: server.with_origin(read_report(disk)?), mark, log })
}

fn empty_volume(cluster: u64, member: u64, stage: Stage) -> Volume {
    let notes = Notes { standing: Standing::at(stage), ..Notes::default() };
    Volume { cluster, member, notes, disk: Some(Disk::in_memory()), ..Volume::default() }
}

fn put_in_place(site: &mut dyn Site, at: usize, volume: Volume) {
    let server = site.server_mut(at);
    server.volume = Some(volume);
    server.refusal = None;
}

/// Returns the recovered volume, unless the old one no longer is as the order expects.
fn recover(site: &dyn Site, at: usize, order: &Order) -> Result<Option<Volume>, Failure> {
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

/// Opens a server's data. Returns its report, and the membership at the end of its Raft log.
fn open(site: &mut dyn Site, at: usize) -> Result<Option<(MemberReport, Membership)>, Failure> {
    let settings = site.identity(at);
    let seed = site.id();
    let server = site.server_mut(at);
    let Some(volume) = &mut server.volume else { return Ok(None) };
    let identity = Identity {
        member: MemberId(volume.member),
        cluster: ClusterId(volume.cluster),
        founders: volume.founders.clone(),
        ..settings
    };
    let live = Live::start(identity, volume.disk.take().expect("Raft does not run"), seed)?;
    let applied = live.applied().0;
    let log = Log::read(&live.workers.env.disk.fs, &wal_dir()).map_err(failed)?;
    let entries: Vec<Entry> =
        log.entries(RaftIndex(applied)).collect::<Result<_, _>>().map_err(failed)?;
    let members =
        outdated::at_end_of_log(&live.shared().membership(), RaftIndex(applied), &entries);
    let own = live.report();
    server.process.opened = Some(Box::new(live));
    Ok(Some((own, members)))
}

impl Driver {
    pub(super) async fn open(&self) -> Option<(MemberReport, Membership)> {
        self.once(false, open).await
    }

    pub(super) async fn start_raft(&self) {
        self.once(false, |site, at| {
            site.observe(at, Change::StartsRaft)?;
            let now_ms = site.now_ms();
            let server = site.server_mut(at);
            server.refusal = None;
            server.process.stage = server.volume().notes.standing.stage;
            server.process.began_ms = now_ms;
            server.process.advice = None;
            server.process.live = server.process.opened.take();
            site.feed(at, Input::Tick)
        })
        .await;
    }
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
            process.advice = None;
            Ok(())
        })
        .await;
    }

    async fn wait_for(&self, advice: &Advice) {
        let advice = advice.clone();
        self.local(|server| server.process.advice = Some(advice)).await;
    }

    async fn is_marked(&self) -> bool {
        let is_marked =
            |it: &Volume| it.notes.outdated.is_some() || it.order.is_some() || it.fence.is_some();
        self.local(move |server| server.volume.iter().any(is_marked)).await
    }

    async fn is_in_repair(&self) -> bool {
        self.local(|server| server.volume.iter().any(|it| it.order.is_some())).await
    }

    async fn watch_dir(&self) {
        self.local(|server| server.process.has_changed = false).await;
    }

    async fn has_changed(&self) -> bool {
        self.local(|server| server.process.has_changed).await
    }

    async fn notes(&self) -> Result<Notes, String> {
        let read = |it: &Volume| Notes { is_fenced: it.fence.is_some(), ..it.notes.clone() };
        Ok(self.local(move |server| server.volume.as_ref().map(read)).await.unwrap_or_default())
    }

    async fn erase(&self, marker: Marker) -> Result<(), String> {
        self.local(move |server| {
            let Some(volume) = &mut server.volume else { return };
            match marker {
                Marker::Standing => volume.notes.standing = Standing::default(),
                Marker::Outdated => volume.notes.outdated = None,
                Marker::Order => volume.order = None,
            }
        })
        .await;
        Ok(())
    }

    async fn mark_fenced(&self, mark: &Fence) -> Result<(), String> {
        let mark = mark.clone();
        self.local(|server| {
            server.volume().fence = Some(mark);
            server.process.has_changed = true;
        })
        .await;
        Ok(())
    }

    async fn brief_report(&self) -> MemberReport {
        self.local(|server| brief_report(server)).await
    }

    async fn check_restore(&self) -> Result<(), String> {
        Ok(())
    }

    async fn files(&self) -> Files {
        self.local(|server| if server.volume.is_some() { Files::Wal } else { Files::None }).await
    }

    async fn verify(&self) -> Result<Verified, String> {
        Ok(self.once(false, |site, at| verify(site.server(at))).await)
    }

    async fn stage(&self, _: bool) -> Result<Option<()>, String> {
        Ok((!self.has_changed().await).then_some(()))
    }

    async fn replace(&self, (): (), new: Replacement) -> Result<(), String> {
        let empty = empty_volume(new.cluster.0, new.member.0, new.stage.unwrap_or_default());
        let volume = Volume { roster: new.roster, origin: new.origin, ..empty };
        self.once(true, |site, at| {
            site.observe(at, Change::Joins(&volume))?;
            put_in_place(site, at, volume);
            Ok(())
        })
        .await;
        Ok(())
    }

    async fn seed(&self, (): &()) -> Result<bool, String> {
        Ok(false)
    }

    async fn found(&self, (): (), _: bool) -> Result<(), String> {
        let name = self.flags.name.clone();
        let peer_urls = self.flags.urls.clone();
        self.once(true, |site, at| {
            let founder = Member { id: MemberId(site.id()), name, peer_urls, ..Member::default() };
            let founders = vec![(founder.id, membership::member_to_json(&founder).into())];
            let volume =
                Volume { founders, ..empty_volume(site.id(), founder.id.0, Stage::Forming) };
            site.observe(at, Change::Founds(&volume))?;
            put_in_place(site, at, volume);
            Ok(())
        })
        .await;
        Ok(())
    }

    async fn record_source(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    async fn lock(&self) -> Result<(), String> {
        Ok(())
    }

    async fn order(&self) -> Option<Result<Order, String>> {
        self.local(|server| server.volume().order.clone().map(Ok)).await
    }

    async fn recover(&self, (): &(), order: &Order) -> Result<(Order, Volume), String> {
        let planned = order.clone();
        let volume = self.once(true, move |site, at| recover(site, at, &planned)).await;
        Ok((order.clone(), volume.ok_or("the volume has changed")?))
    }

    async fn commit(&self, (order, volume): (Order, Volume)) -> Result<MemberReport, String> {
        let commit = self.once(true, move |site, at| {
            let report = read_report(volume.disk.as_ref().expect("it was just written"))?;
            site.observe(at, Change::Recovers(&order))?;
            put_in_place(site, at, volume);
            Ok(report)
        });
        Ok(commit.await)
    }

    async fn decline(&self, _: String) {
        self.once(false, |site, at| site.observe(at, Change::Declines)).await;
    }
}
