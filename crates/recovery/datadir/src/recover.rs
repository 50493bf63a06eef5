//! Makes the folders of a survivor's new cluster, and those of a damaged member's heir.

use std::{fs, sync::Arc};

use anyhow::{Result, bail, ensure};
use api::walpb::Metadata;
use backend::engine::{DATA_NAME, LmdbBackend, LmdbOptions, STORE_NAME};
use repair::{
    plan::Order,
    refound::{NewLog, refound},
    standing::{Log, Standing},
};
use vfs::os::OsFs;
use wal::Wal;

use crate::{
    examine::examine,
    place::{At, Held, sync},
};

/// One short segment is written: nothing is won by filling it ahead.
fn log_options() -> wal::Options {
    wal::Options { zero_fill: false, ..wal::Options::default() }
}

fn sound(standing: Standing) -> Result<Standing> {
    match &standing.fault {
        Some(fault) => bail!("cannot recover from the surviving member: {fault}"),
        None => Ok(standing),
    }
}

impl Held {
    /// Carries out an order on a copy of the store, which is read in full before and after. Returns the
    /// standing of the new member, and where the old data is.
    pub fn recover(&self, order: &Order) -> Result<(Standing, String)> {
        let _stopped = self.lock_store()?;
        let staged = self.stage()?;
        let (snap, wal) = (staged.snap(), staged.wal());
        let store = snap.join(STORE_NAME);
        fs::create_dir(&store).at("mkdir", &store)?;
        let copy = store.join(DATA_NAME);
        fs::copy(self.dir.store().join(DATA_NAME), &copy).at("copy the backend to", &copy)?;
        sync(&copy)?;
        let old = sound(examine(&self.dir.wal, &snap)?)?;
        let is_meant = (old.cluster, old.member) == (order.cluster, order.survivor.id);
        ensure!(is_meant, "the recovery plan is for another member; run `etcdutl recover` again");

        let log = Log::read(&OsFs, &self.dir.wal)?;
        let backend = Arc::new(LmdbBackend::open(&store, LmdbOptions::default())?);
        let new =
            NewLog { fs: Arc::new(OsFs), wal_dir: &wal, snap_dir: &snap, options: log_options() };
        refound(order, &log, backend, new)?;
        let standing = sound(examine(&wal, &snap)?)?;
        Ok((standing, staged.swap("before-recovery")?))
    }

    /// Sets everything aside for the empty log of a new member. Returns where the old data is.
    pub fn begin_anew(&self, owner: &Metadata) -> Result<String> {
        let _stopped = self.lock_store()?;
        let staged = self.stage()?;
        Wal::create(Arc::new(OsFs), &staged.wal(), owner, log_options())?.close()?;
        staged.swap("damaged")
    }
}
