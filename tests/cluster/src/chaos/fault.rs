//! The kinds of faults, and the lists from which they are drawn.

use std::fmt;

use rand::{rngs::SmallRng, seq::IndexedRandom};

/// A fault, or an action of an operator. Faults named `...Leader`, `...Majority` and `...All` apply
/// the preceding fault to the leader, to more than half of the members, and to all of them at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Fault {
    /// Kills one member, and restarts it later.
    Kill,
    KillLeader,
    KillMajority,
    KillAll,
    /// Stops one member with SIGTERM, and restarts it later.
    Terminate,
    /// Suspends one member with SIGSTOP.
    Pause,
    PauseLeader,
    PauseMajority,
    /// Stalls the disk of one member.
    Freeze,
    FreezeLeader,
    /// Kills one member and drops some or all of its unsynced data.
    PowerLoss,
    PowerLossLeader,
    PowerLossMajority,
    PowerLossAll,
    /// Fills the disk of one member.
    FullDisk,
    /// Delays the syncs of one member.
    SlowSync,
    SlowSyncLeader,
    /// Makes the syncs of one member fail.
    FailSync,
    /// Cuts one member off from its peers. Clients still reach it.
    Isolate,
    IsolateLeader,
    /// Partitions the members into two groups.
    Halves,
    /// Drops the packets that one member sends to its peers.
    Mute,
    /// Drops the packets that one member's peers send to it.
    Deaf,
    DeafLeader,
    /// Lets each member reach only some of its peers.
    Ring,
    /// Cuts one member off from both peers and clients.
    Unplug,
    /// Delays each packet by a random time.
    Slow,
    /// Drops packets at random.
    Lossy,
    /// Transfers the leadership.
    MoveLeader,
    /// Adds a learner, promotes it, and removes another member.
    Rotate,
    /// Removes a member, wipes it, and adds it again as a new one.
    Replace,
    /// Adds a learner to a single-member cluster.
    Grow,
    /// Promotes that learner.
    Promote,
    /// Removes and wipes one of two members.
    Shrink,
    /// Defragments one member's backend, concurrently with other faults.
    Defragment,
}

pub const PROCESS: &[Fault] = &[
    Fault::Kill,
    Fault::KillLeader,
    Fault::KillLeader,
    Fault::KillMajority,
    Fault::KillAll,
    Fault::Terminate,
    Fault::Pause,
    Fault::PauseLeader,
    Fault::PauseLeader,
    Fault::PauseMajority,
];

/// The faults that need a [`crate::disk::Disk`].
pub const DISK: &[Fault] = &[Fault::Freeze, Fault::FreezeLeader];

/// The faults that need a [`crate::volatile::Volatile`] disk.
pub const VOLATILE: &[Fault] = &[
    Fault::PowerLoss,
    Fault::PowerLoss,
    Fault::PowerLossLeader,
    Fault::PowerLossLeader,
    Fault::PowerLossMajority,
    Fault::PowerLossMajority,
    Fault::PowerLossAll,
    Fault::PowerLossAll,
    Fault::FullDisk,
    Fault::SlowSync,
    Fault::SlowSyncLeader,
    Fault::FailSync,
];

pub const NETWORK: &[Fault] = &[
    Fault::Isolate,
    Fault::IsolateLeader,
    Fault::IsolateLeader,
    Fault::Halves,
    Fault::Mute,
    Fault::Deaf,
    Fault::DeafLeader,
    Fault::Ring,
    Fault::Unplug,
    Fault::Slow,
    Fault::Lossy,
];

/// The actions of an operator.
pub const OPERATOR: &[Fault] =
    &[Fault::MoveLeader, Fault::MoveLeader, Fault::Rotate, Fault::Replace];

/// Draws one of `faults` that applies to a cluster of this size. With two or more members, this
/// consumes exactly one random choice.
pub fn draw(faults: &[Fault], members: usize, rng: &mut SmallRng) -> Fault {
    loop {
        let fault = *faults.choose(rng).expect("there are faults");
        if members > 1 || fault.applies_to_single_member() {
            return fault;
        }
    }
}

impl Fault {
    pub(super) fn aims_at_leader(self) -> bool {
        matches!(
            self,
            Fault::KillLeader
                | Fault::PauseLeader
                | Fault::FreezeLeader
                | Fault::PowerLossLeader
                | Fault::SlowSyncLeader
                | Fault::IsolateLeader
                | Fault::DeafLeader
        )
    }

    /// Returns whether the fault applies to a single member, and is not the same as another fault
    /// there.
    pub fn applies_to_single_member(self) -> bool {
        match self {
            Fault::Kill
            | Fault::Terminate
            | Fault::Pause
            | Fault::Freeze
            | Fault::PowerLoss
            | Fault::FullDisk
            | Fault::SlowSync
            | Fault::FailSync
            | Fault::Unplug
            | Fault::Slow
            | Fault::Lossy
            | Fault::Grow
            | Fault::Defragment => true,
            Fault::KillLeader
            | Fault::KillMajority
            | Fault::KillAll
            | Fault::PauseLeader
            | Fault::PauseMajority
            | Fault::FreezeLeader
            | Fault::PowerLossLeader
            | Fault::PowerLossMajority
            | Fault::PowerLossAll
            | Fault::SlowSyncLeader
            | Fault::Isolate
            | Fault::IsolateLeader
            | Fault::Halves
            | Fault::Mute
            | Fault::Deaf
            | Fault::DeafLeader
            | Fault::Ring
            | Fault::MoveLeader
            | Fault::Rotate
            | Fault::Replace
            | Fault::Promote
            | Fault::Shrink => false,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Fault::Kill => "kill",
            Fault::KillLeader => "kill the leader",
            Fault::KillMajority => "kill a majority",
            Fault::KillAll => "kill all",
            Fault::Terminate => "stop in order",
            Fault::Pause => "pause",
            Fault::PauseLeader => "pause the leader",
            Fault::PauseMajority => "pause a majority",
            Fault::Freeze => "disk hangs",
            Fault::FreezeLeader => "disk of the leader hangs",
            Fault::PowerLoss => "power loss",
            Fault::PowerLossLeader => "power loss of the leader",
            Fault::PowerLossMajority => "power loss of a majority",
            Fault::PowerLossAll => "power loss of all",
            Fault::FullDisk => "disk full",
            Fault::SlowSync => "slow syncs",
            Fault::SlowSyncLeader => "slow syncs of the leader",
            Fault::FailSync => "syncs fail",
            Fault::Isolate => "isolate",
            Fault::IsolateLeader => "isolate the leader",
            Fault::Halves => "split in two",
            Fault::Mute => "one way: mute",
            Fault::Deaf => "one way: deaf",
            Fault::DeafLeader => "one way: deaf leader",
            Fault::Ring => "ring",
            Fault::Unplug => "unplug",
            Fault::Slow => "slow network",
            Fault::Lossy => "lossy network",
            Fault::MoveLeader => "move the leadership",
            Fault::Rotate => "learner in, member out",
            Fault::Replace => "wipe and replace",
            Fault::Grow => "learner joins one member",
            Fault::Promote => "learner becomes a voter",
            Fault::Shrink => "one of two removed",
            Fault::Defragment => "defragment",
        };
        f.pad(text)
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    const LISTS: &[&[Fault]] = &[PROCESS, DISK, VOLATILE, NETWORK];

    #[test]
    fn the_faults_of_a_seed_are_stable_for_several_members() {
        for &faults in LISTS.iter().chain(&[OPERATOR]) {
            for members in [2, 3, 5] {
                let mut drawn = SmallRng::seed_from_u64(44);
                let mut chosen = SmallRng::seed_from_u64(44);
                for _ in 0..100 {
                    assert_eq!(
                        draw(faults, members, &mut drawn),
                        *faults.choose(&mut chosen).unwrap()
                    );
                }
            }
        }
    }

    #[test]
    fn a_single_member_gets_exactly_the_faults_that_need_no_peer() {
        let mut rng = SmallRng::seed_from_u64(1);
        let mut drawn = std::collections::BTreeSet::new();
        for &faults in LISTS {
            drawn.extend((0..500).map(|_| draw(faults, 1, &mut rng)));
        }
        let expected = [
            Fault::Kill,
            Fault::Terminate,
            Fault::Pause,
            Fault::Freeze,
            Fault::PowerLoss,
            Fault::FullDisk,
            Fault::SlowSync,
            Fault::FailSync,
            Fault::Unplug,
            Fault::Slow,
            Fault::Lossy,
        ];
        assert_eq!(drawn, expected.into());
    }
}
