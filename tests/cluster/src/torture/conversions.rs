//! Converts the backends to the other page size, and interrupts the defragmentations that do it.

use std::{
    fs::{self, File},
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use api::etcdserverpb as pb;
use rand::RngExt;

use super::run::{PATIENCE, Run};
use crate::{binary::Kind, cluster::until, connection::Connection, ledger::Claim, measure::noise};

/// The ballast exceeds the logical size of 64 MiB from which a backend gets large pages.
const BALLAST_KEYS: usize = 140;
const BALLAST_VALUE_BYTES: usize = 500_000;
/// The part of a value that does not compress. It makes a copy take many steps.
const NOISE_BYTES: usize = 30_000;
/// Slow syncs leave time for a loss of power between a rename and the sync of its directory.
const SYNC_DELAY: Duration = Duration::from_millis(20);
const POLL: Duration = Duration::from_millis(2);

/// The moment at which a defragmentation is interrupted.
#[derive(Clone, Copy, Debug)]
enum Moment {
    /// This long after the copy has appeared, or at the rename if that comes first.
    Copy(Duration),
    /// As soon as the copy has replaced the file.
    Rename,
    /// Right after the response.
    Response,
}

impl Run<'_> {
    /// Gives all oxetcd members large pages, or small ones if they all have large pages.
    pub(super) async fn convert_pages(&mut self) -> Result<()> {
        if self.members_of(Kind::Oxetcd).is_empty() {
            self.take_over(0).await?;
        }
        let slots = self.members_of(Kind::Oxetcd);
        let mut large = false;
        for &slot in &slots {
            large |= !has_large_pages(&self.backend_file(slot))?;
        }

        let through = self.pick(&slots);
        self.set_ballast(through, large).await?;
        for slot in slots {
            self.convert(slot, large).await.context(Claim::Conversion)?;
        }
        Ok(())
    }

    /// Fills or empties the values of the ballast, as part of the history.
    async fn set_ballast(&mut self, slot: usize, is_full: bool) -> Result<()> {
        let mut value = String::new();
        if is_full {
            value = format!("{:x}", noise(NOISE_BYTES));
            value += &"v".repeat(BALLAST_VALUE_BYTES - value.len());
        }

        let connection = self.cluster.connection(slot);
        for number in 0..BALLAST_KEYS {
            let key = format!("ballast/{number:03}");
            let set = async || {
                let old = connection.get(&key, true).await?.unwrap_or_default();
                if (old.len() >= BALLAST_VALUE_BYTES) != is_full {
                    self.load().put(slot, &key, &value).await?;
                }
                Ok(())
            };
            until(set, PATIENCE).await?;
        }
        Ok(())
    }

    /// Defragments and crashes a member, later each time, until it has the wanted pages.
    async fn convert(&mut self, slot: usize, large: bool) -> Result<()> {
        let file = self.backend_file(slot);
        if has_large_pages(&file)? == large {
            return Ok(());
        }
        let size = if large { "large" } else { "small" };
        let delays = [100, 2000].map(|ms| self.nemesis.rng.random_range(0..ms));
        let in_copy = delays.map(|ms| Moment::Copy(Duration::from_millis(ms)));
        let mut moments = in_copy.into_iter().chain([Moment::Rename]);

        let deadline = Instant::now() + PATIENCE;
        let mut interruptions = 0;
        while has_large_pages(&file)? != large {
            ensure!(Instant::now() < deadline, "slot {slot} does not get {size} pages");
            if !large {
                self.load().compact(slot, true).await?;
            }
            let moment = moments.next().unwrap_or(Moment::Response);
            self.defragment_until(slot, moment).await?;
            let was_hit = self.interrupt(slot, large)?;
            interruptions += usize::from(was_hit);
            self.nemesis.log(&format!("crashed slot {slot} at {moment:?}, converting: {was_hit}"));
            self.settle().await?;
        }

        while let Some(obstacle) = self.use_every_endpoint().await? {
            ensure!(Instant::now() < deadline + PATIENCE, obstacle);
            self.settle().await?;
        }
        self.nemesis.log(&format!("slot {slot} has {size} pages"));
        self.tally.note(&format!("a backend was converted to {size} pages"));
        self.tally.held(Claim::Conversion);
        if self.scenario.config.volatile {
            (0..interruptions).for_each(|_| self.tally.held(Claim::ConversionPowerLoss));
        }
        Ok(())
    }

    /// Requests a defragmentation, and returns at that moment or with the response.
    async fn defragment_until(&mut self, slot: usize, moment: Moment) -> Result<()> {
        if self.scenario.config.volatile {
            // This only widens the moment. The files show whether the crash has hit it.
            self.cluster.member(slot).slow_disk(SYNC_DELAY)?.allow_miss();
        }
        let file = self.backend_file(slot);
        let inode = fs::metadata(&file)?.ino();
        let rename = async {
            while fs::metadata(&file).is_ok_and(|it| it.ino() == inode) {
                tokio::time::sleep(POLL).await;
            }
        };
        let reached = async {
            match moment {
                Moment::Copy(delay) => {
                    while copy_of(&file).is_none() {
                        tokio::time::sleep(POLL).await;
                    }
                    let _either_ends_the_wait = tokio::time::timeout(delay, rename).await;
                }
                Moment::Rename => rename.await,
                Moment::Response => std::future::pending().await,
            }
        };

        let mut maintenance = Connection::to(&self.cluster.server(slot), PATIENCE)?.maintenance;
        tokio::select! {
            () = reached => {}
            response = maintenance.defragment(pb::DefragmentRequest {}) => {
                response.with_context(|| format!("defragment slot {slot}"))?;
            }
        }
        self.ensure_no_crash()
    }

    /// Kills a member and sometimes all oxetcd members, with a loss of power if the disks support
    /// that. Returns whether the member's files show that its conversion was under way.
    fn interrupt(&mut self, slot: usize, large: bool) -> Result<bool> {
        let member = self.cluster.member(slot);
        if self.scenario.config.volatile {
            // A kill waits for the sync in progress, which must not make the rename durable.
            member.pause()?;
            member.break_disk(false)?.allow_miss();
        }
        member.kill();
        member.heal_disk();
        let victims = if self.chance(0.25) { self.members_of(Kind::Oxetcd) } else { vec![slot] };
        victims.iter().for_each(|&slot| self.cluster.member(slot).kill());

        let file = self.backend_file(slot);
        let is_converted = |file: &Path| has_large_pages(file).is_ok_and(|it| it == large);
        let was_renamed = is_converted(&file);
        let was_copying = !was_renamed && copy_of(&file).is_some_and(|copy| is_converted(&copy));
        if self.scenario.config.volatile {
            for slot in victims {
                self.cluster.member(slot).lose_power()?;
            }
        }

        let is_undone = was_renamed && !is_converted(&file);
        if is_undone {
            self.tally.note("a loss of power undid the rename of a converted backend");
        }
        Ok(was_copying || is_undone)
    }

    fn backend_file(&mut self, slot: usize) -> PathBuf {
        crate::corruption::backend_file(&self.cluster.member(slot).data_dir())
    }
}

/// Returns the copy that a defragmentation is making of a backend's file.
fn copy_of(file: &Path) -> Option<PathBuf> {
    let mut paths = fs::read_dir(file.parent()?).ok()?.flatten().map(|entry| entry.path());
    paths.find(|path| {
        let number = path.file_name().and_then(|it| it.to_str()?.strip_prefix("data.mdb.tmp"));
        number.is_some_and(|it| it.parse::<u64>().is_ok())
    })
}

/// Returns whether the header of an LMDB file has larger pages than the system.
fn has_large_pages(file: &Path) -> Result<bool> {
    let mut bytes = [0; 4];
    let read = File::open(file).and_then(|it| it.read_exact_at(&mut bytes, 40));
    read.with_context(|| format!("read the page size of {}", file.display()))?;
    let page_bytes = u32::from_le_bytes(bytes) as usize;
    ensure!(page_bytes.is_power_of_two(), "{} has pages of {page_bytes} bytes", file.display());
    Ok(page_bytes > rustix::param::page_size())
}
