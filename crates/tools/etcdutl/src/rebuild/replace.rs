//! A member whose log is damaged comes back as a new member with its addresses and a peer's store. So does
//! one that was removed, or whose cluster was recovered without it.
//!
//! It has lost what it promised: entries it acknowledged, votes it gave. So its id must never vote again.
//! The peers remove it and add a member with the same addresses in its place, which has promised nothing;
//! the image they give knows it. Of that a data dir is made, with a log that begins at the image, and
//! changes places with the damaged one when it is complete. Flags need not change: a data dir that is
//! there decides who a member is.
//!
//! Interrupted, the command goes on where it was: the addresses are in the data dir's roster before the
//! member is removed, and a member that has them and has never started is the one that was added.

use std::sync::Arc;

use api::{
    ids::{ClusterId, MemberId},
    raftpb::HardState,
    walpb,
};
use datadir::{DataDir, Staged, Superseded};
use go_flags::exit::Failure;
use vfs::os::OsFs;
use wal::Wal;

use super::{
    Image, Rebuild,
    fetch::{self, Leaving},
};
use crate::exit::chain;

/// Replaces; returns what to say.
pub fn replace(config: &Rebuild) -> Result<String, Failure> {
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    let held = dir.hold().map_err(chain)?;
    // Held to the end: a server that runs has it.
    let _lock = held.lock_store().map_err(Failure::error)?;
    let owner = Wal::owner(&OsFs, dir.wal()).map_err(|error| {
        let advice = "if the member uses a separate WAL directory, specify --wal-dir; otherwise remove \
             the member (etcdctl member remove) and add it again with an empty data directory";
        Failure::error(format!("cannot read the member ID from any WAL segment: {error}; {advice}"))
    })?;
    let recovered = dir.read::<Superseded>().map_err(chain)?.map(|mark| mark.by);
    let (cluster, member) =
        (ClusterId(recovered.unwrap_or(owner.cluster_id)), MemberId(owner.node_id));
    // A second voter would stop a recovered cluster until it runs.
    let leaving =
        Leaving { dir: &dir, member, urls: &config.peer_urls, as_learner: recovered.is_some() };

    let staged = held.prepare(datadir::Repair::Replace { snapshot_bytes: 0 }).map_err(chain)?;
    let (id, image) = make(config, cluster, &leaving, &staged)?;
    let (label, next) = match recovered {
        Some(_) => (
            "before-recovery",
            format!(", then promote it to a voter: etcdctl member promote {id}"),
        ),
        None => ("damaged", ".".to_owned()),
    };
    let aside = staged.swap(label).map_err(chain)?;
    Ok(format!(
        "Member {member} was replaced by member {id}, built from a peer's snapshot at index \
         {}. Start it{next}\nIts old data is in {aside}. Delete it after you have verified \
         that no data is missing.\n",
        image.index
    ))
}

/// Fills the folders of a new member; returns its id.
fn make(
    config: &Rebuild,
    cluster: ClusterId,
    leaving: &Leaving,
    new: &Staged,
) -> Result<(MemberId, Image), Failure> {
    let snap_dir = new.snap();
    let temporary = snap_dir.join("tmp-rebuild");
    let id = fetch::exchange(&config.peers, cluster, leaving, &temporary)?;
    let image = Image::check(&temporary, (cluster, id))?;
    image.place(&snap_dir)?;
    let metadata = walpb::Metadata { node_id: id.0, cluster_id: cluster.0 };
    let options = wal::Options { zero_fill: false, ..wal::Options::default() };
    let mut log =
        Wal::create(Arc::new(OsFs), &new.wal(), &metadata, options).map_err(Failure::error)?;
    let state = HardState { term: image.term, vote: 0, commit: image.index };
    image.record(&mut log, &snap_dir, &state)?;
    log.close().map_err(Failure::error)?;
    Ok((id, image))
}
