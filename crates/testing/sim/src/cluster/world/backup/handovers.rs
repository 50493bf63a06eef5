//! A member that has joined by snapshot leads before the backup has reached that snapshot.
//!
//! It cannot compare the end of the timeline. It must continue the backup if the sender had done
//! so, or once a late upload lets it compare. It must never supersede the timeline of another
//! history or of a copy's original, and must not call an unknown timeline another cluster's.

use ::backup::{
    catalog::Catalog,
    names::Timeline,
    shipper::{Aspect, Event},
    succession::Installation,
};
use rand::RngExt;

use super::{
    Backup,
    synthetic::{Faults, Trial, Volume},
};
use crate::{
    allowance::Allowance,
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

/// Enough ticks for several listings.
const TICKS: usize = 30;

/// The sender of the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sender {
    /// It writes the timeline.
    Writer,
    /// It has compared the timeline as a follower, and has not reached the storage since.
    Follower,
    /// The same, but it is a copy at another address.
    Copy,
    /// Its volume was rolled back, and it has not reached the storage since.
    RolledBack,
    /// It writes the timeline, but the receiver has another history and ignores the snapshot.
    Stranger,
    /// It writes the timeline, but names none, like etcd.
    Silent,
    /// The same, but it uploads its last entries after the receiver has begun a timeline.
    Late,
}

impl Sender {
    const ALL: [Sender; 7] = {
        use Sender::*;
        [Writer, Follower, Copy, RolledBack, Stranger, Silent, Late]
    };
}

impl Trial<'_> {
    fn start_at(&mut self, hosts: &[&str]) {
        self.start(Faults::default());
        self.send(Event::Addresses(Installation::at(hosts).into()));
    }

    fn run_ticks(&mut self) {
        (0..TICKS).for_each(|_| self.tick());
    }

    /// Runs the sender until it has entries that the backup lacks, and returns the timeline.
    fn run_sender(&mut self, sender: Sender) -> Result<Timeline, RunError> {
        self.start_at(&["first"]);
        self.write(10);
        self.settle()?;
        let copy = self.volume.clone();
        self.write(10);
        self.settle()?;
        let end = self.volume.last();

        match sender {
            Sender::Follower | Sender::Copy => {
                self.start_at(&[if sender == Sender::Copy { "copy" } else { "first" }]);
                self.run_ticks();
            }
            Sender::RolledBack => {
                self.volume = copy;
                self.start_at(&["first"]);
            }
            Sender::Writer | Sender::Stranger | Sender::Silent | Sender::Late => {}
        }
        while self.volume.last() <= end {
            self.write(10);
        }
        Ok(self.volume.timeline.expect("it has been backed up"))
    }

    /// Pauses the sender, and lets a member lead that has received a snapshot from it.
    fn run_receiver(&mut self, sender: Sender) -> Result<(), RunError> {
        let index = self.volume.last();
        let is_silent = matches!(sender, Sender::Silent | Sender::Late);
        let timeline = self.process.shipper.status().vouched.filter(|_| !is_silent);
        self.write(3);
        let mut volume = self.volume.clone();
        volume.timeline = None;

        self.switch();
        self.volume = if sender == Sender::Stranger { Volume::default() } else { volume };
        // The membership of a copy still has the address of its original.
        let hosts = ["first", "second"];
        self.start_at(&hosts);
        while self.volume.last() <= index {
            self.write(10);
        }
        self.process.is_ready = false;
        self.volume.snapshot = index;

        self.send(Event::SnapshotReceived { index, timeline });
        if sender != Sender::Stranger {
            self.send(Event::SnapshotInstalled(index));
        }
        self.tick();
        if self.rng.random_bool(0.5) {
            self.start_at(&hosts);
        }
        self.write(3);
        self.settle()
    }

    fn run_handover(&mut self, sender: Sender) -> Result<(), RunError> {
        let old = self.run_sender(sender)?;
        self.run_receiver(sender)?;
        if sender == Sender::Late {
            self.run_ticks();
            self.switch();
            self.process.is_ready = false;
            self.run_ticks();
            self.switch();
        }
        self.run_ticks();

        let (check, is_continued) = match sender {
            Sender::Writer | Sender::Follower | Sender::Late => (Check::BackupLiveness, true),
            Sender::Silent => (Check::BackupLiveness, false),
            Sender::Copy | Sender::RolledBack | Sender::Stranger => (Check::LastCopy, false),
        };
        let heads = Catalog::read(self.bucket.all()).heads();
        let problems = self.process.shipper.status().problems;
        let is_right = match &problems[..] {
            [] => is_continued && !heads.contains(&old),
            [it] if it.aspect == Aspect::Conflict => {
                !is_continued && heads.contains(&old) && it.message.contains("cannot tell")
            }
            _ => false,
        };

        ran(check);
        if !is_right {
            return fail(check, format!("after {old}, the heads are {heads:?}, with {problems:?}"));
        }
        if sender == Sender::Silent {
            excuse(Allowance::UnprovableTimeline);
        }
        Ok(())
    }
}

impl Backup {
    pub(in crate::cluster) fn check_handovers(&self) -> Result<(), RunError> {
        let mut rng = self.trial_rng();
        for sender in Sender::ALL {
            let result = Trial::of_two(&mut rng).run_handover(sender);
            result.map_err(|failure| failure.at(format!("a snapshot from a sender {sender:?}")))?;
        }
        Ok(())
    }
}
