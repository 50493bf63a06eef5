//! A scripted run for a sequence of crashes that random runs almost never produce.
//!
//! A follower is killed between writing an entry and syncing it. After its restart it finds the
//! entry in the page cache and acknowledges it without another write. Its machine then loses power
//! before any later sync.

use api::{
    etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader},
    ids::{MemberId, RaftIndex},
};
use prost::Message;
use raft_node::Input;

use super::{
    CLUSTER,
    disk::Disk,
    member::{Identity, Live, Output},
    tuning::Tuning,
    world::founders,
};
use crate::{
    tally::ran,
    verdict::{Check, RunError, fail},
};

/// The most ticks that an election or a commit may take.
const TICKS_MAX: usize = 200;
/// The number of different outcomes of the power loss that are checked.
const POWER_LOSSES: u64 = 16;

/// Fails if the power loss can destroy an entry that the follower has acknowledged.
pub fn kill_then_lose_power() -> Result<(), RunError> {
    let mut both = [start(1, Disk::in_memory())?, start(2, Disk::in_memory())?];
    run_until(&mut both, |both| {
        both.iter().any(Live::leads) && both.iter().all(|it| it.applied() == last(it))
    })?;
    both.sort_by_key(|member| !member.leads());
    let [mut leader, mut follower] = both;

    let put = PutRequest { key: "key".into(), value: vec![1; 4096].into(), ..Default::default() };
    let header = RequestHeader { id: 1, ..Default::default() };
    let request =
        InternalRaftRequest { header: Some(header), put: Some(put), ..Default::default() };
    leader.handle(Input::Propose { ticket: 1, data: request.encode_to_vec().into() }, 0)?;
    deliver(&mut leader, &mut follower)?;
    follower.tear(None, 0);
    let id = follower.workers.env.identity.member.0;
    let index = last(&leader);
    let follower = start(id, follower.crash(None))?;
    assert!(last(&follower) == index && leader.applied() < index, "the entry is only written");

    let mut both = [leader, follower];
    run_until(&mut both, |[leader, _]| leader.applied() >= index)?;
    for seed in 0..POWER_LOSSES {
        ran(Check::DurableEntries);
        if last(&start(id, both[1].workers.env.disk.fork(seed))?) < index {
            return fail(
                Check::DurableEntries,
                format!("an acknowledged change is lost: entry {index} of {id}"),
            );
        }
    }
    Ok(())
}

fn start(id: u64, disk: Disk) -> Result<Live, RunError> {
    let identity = Identity {
        member: MemberId(id),
        cluster: CLUSTER,
        founders: founders(2),
        tuning: Tuning::shipped(),
        quota_bytes: None,
    };
    Live::start(identity, disk, id)
}

fn last(member: &Live) -> RaftIndex {
    member.consensus.node().status().positions.last
}

/// Lets one member finish its work, and passes its messages to the other. Returns whether there
/// were any.
fn deliver(from: &mut Live, to: &mut Live) -> Result<bool, RunError> {
    while from.must_write() || from.must_apply() {
        from.write(0)?;
        from.apply(0)?;
    }
    let mut has_sent = false;
    for output in std::mem::take(&mut from.workers.env.outputs) {
        if let Output::Send(packets) = output {
            has_sent = true;
            packets.into_iter().try_for_each(|packet| to.receive(packet, 0))?;
        }
    }
    Ok(has_sent)
}

/// Runs both members without faults until a condition holds after a tick.
fn run_until(both: &mut [Live; 2], is_done: impl Fn(&[Live; 2]) -> bool) -> Result<(), RunError> {
    for _ in 0..TICKS_MAX {
        let [one, other] = &mut *both;
        one.handle(Input::Tick, 0)?;
        other.handle(Input::Tick, 0)?;
        while deliver(one, other)? | deliver(other, one)? {}
        if is_done(both) {
            return Ok(());
        }
    }
    fail(Check::Liveness, "the scripted cluster does not recover")
}
