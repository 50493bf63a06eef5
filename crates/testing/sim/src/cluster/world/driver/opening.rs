//! Opens a server's data and starts Raft, as the server does between the parts of the machine.

use std::sync::Arc;

use ::repair::{
    life::{ExitReason, Founder},
    readers::log::Log,
    reports::{Fault, MemberReport},
    rules::{force, outdated},
};
use api::{
    ids::{ClusterId, MemberId},
    raftpb::Entry,
};
use membership::Membership;
use raft_node::Input;
use wal::{Keep, Wal};

use super::{Change, Driver, Site, errors::ActionError};
use crate::{
    cluster::{
        Checked,
        disk::Disk,
        member::{Identity, Live, wal_dir},
        world::recovery::failed,
    },
    verdict::{Check, RunError, fail},
};

/// A member's report, the membership at the end of its Raft log, whether it is a survivor without
/// writes and whether it is an empty founder, or how its process exits.
type Opened =
    Result<(MemberReport, Membership, bool, Option<Founder>), Option<ExitReason<ActionError>>>;

fn open(site: &mut dyn Site, at: usize, is_forced: bool) -> Result<Opened, RunError> {
    let settings = site.identity(at);
    let seed = site.id();
    let server = site.server_mut(at);
    if server.process.lacks_files() || matches!(server.fault(), Some(Fault::Files(_))) {
        return Ok(Err(Some(ActionError::Injected.into())));
    }
    // The flags alone would create a member of a cluster that has run, which is refused.
    let Some(volume) = &mut server.volume else { return Ok(Err(None)) };
    if volume.is_swapping || volume.fence.is_some() || volume.notes.standing.hold.is_some() {
        return fail(Check::Assertion, format!("server {at} opens data that it must not use"));
    }

    let identity = Identity {
        member: MemberId(volume.member),
        cluster: ClusterId(volume.cluster),
        founders: volume.founders.clone(),
        ..settings
    };
    let disk = volume.disk.take().expect("Raft does not run");
    let mut live = Live::start(identity.clone(), disk, seed)?;
    if is_forced {
        let disk = make_alone(live, &identity).map_err(|it| RunError::new(Check::Restart, it))?;
        live = Live::start(identity, disk, seed)?;
    }

    let applied = live.applied();
    let log = Log::read(&live.workers.env.disk.fs, &wal_dir()).map_err(failed)?;
    let entries: Vec<Entry> = log.entries(applied).collect::<Result<_, _>>().map_err(failed)?;
    let members = outdated::at_end_of_log(&live.shared().membership(), applied, &entries);
    let own = live.report();
    let is_unwritten = outdated::is_unwritten(&own, &entries);
    let founder = Founder::of(own.member, &live.shared(), log.first, own.commit);
    server.process.opened = Some(Box::new(live));
    server.process.is_opening = true;
    Ok(Ok((own, members, is_unwritten, founder)))
}

/// Applies `--force-new-cluster` to the disk of a member that has just been opened.
fn make_alone(live: Live, identity: &Identity) -> Checked<Disk> {
    let members = live.shared().membership().clone();
    let applied = live.applied();
    let committed = live.consensus.node().positions().committed;
    let disk = live.crash(None);

    let fs = Arc::new(disk.fs.clone());
    let snapshot = Wal::newest_snapshots(&*fs, &wal_dir())?.pop().ok_or("no snapshot record")?;
    let keep = Keep::for_restart(applied, identity.tuning.raft.max_log_bytes);
    let (mut wal, mut log) =
        Wal::open_keeping(fs, &wal_dir(), &snapshot, identity.tuning.wal.clone(), keep)?;
    log.hard_state.commit = committed.0;

    let forced = force::plan(identity.member, &members, applied, log.hard_state, &log.entries)?;
    wal.save(Some(&forced.hard_state), &forced.added)?;
    wal.sync()?;
    Ok(disk)
}

impl Driver {
    pub(super) async fn open(&self) -> Opened {
        let is_forced = self.flags.is_forced && !self.flags.has_restarted;
        self.once(false, move |site, at| open(site, at, is_forced)).await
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
            server.process.is_opening = false;
            server.process.live = server.process.opened.take();
            site.feed(at, Input::Tick)
        })
        .await;
    }
}
