//! Small JSON files that a member and the tools leave for each other. Those below `member` go aside with it.

use std::{fs, io::ErrorKind, path::PathBuf};

use anyhow::{Context, Result};
use repair::{plan::Order, standing::Peer};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::place::{At, DataDir, rename, sync, with_suffix};

/// A kind of note.
pub trait Note: Serialize + DeserializeOwned {
    /// Its file, below the data dir.
    const PATH: &str;
}

/// The members as they last were with this one among them: for times when the store is locked or damaged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster(pub Vec<Peer>);

impl Note for Roster {
    const PATH: &str = "member/oxetcd.members";
}

/// The marker of a member whose cluster was recovered without it. The member does not start on this data again.
pub use repair::fence::Fence as Superseded;

impl Note for Superseded {
    const PATH: &str = "member/oxetcd.superseded";
}

/// A running survivor takes its order from here: the right to recover is the right to write its data dir.
impl Note for Order {
    const PATH: &str = "member/oxetcd.recover";
}

/// The reason why a member has not carried out its order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failure(pub String);

impl Note for Failure {
    const PATH: &str = "member/oxetcd.recover-failed";
}

impl DataDir {
    /// Returns the file of a note.
    pub fn path_of<N: Note>(&self) -> PathBuf {
        self.root.join(N::PATH)
    }

    /// Reads a note, if it is there.
    pub fn read<N: Note>(&self) -> Result<Option<N>> {
        let path = self.path_of::<N>();
        match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            json => serde_json::from_slice(&json.at("read", &path)?)
                .with_context(|| format!("read {}", path.display())),
        }
    }

    /// Returns the roster; an empty one if it is missing or damaged, for it is only a hint.
    pub fn roster(&self) -> Vec<Peer> {
        self.read::<Roster>().ok().flatten().unwrap_or_default().0
    }

    /// Writes a note durably, as a whole or not at all.
    pub fn write<N: Note>(&self, note: &N) -> Result<()> {
        let path = self.path_of::<N>();
        let temporary = with_suffix(&path, "tmp");
        fs::write(&temporary, serde_json::to_vec(note)?).at("write", &temporary)?;
        self.give_to_owner(&temporary)?;
        sync(&temporary)?;
        rename(&temporary, &path)
    }

    /// Removes a note durably, if it is there.
    pub fn remove<N: Note>(&self) -> Result<()> {
        let path = self.path_of::<N>();
        match fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => {
                removed.at("remove", &path).and_then(|()| path.parent().map_or(Ok(()), sync))
            }
        }
    }
}
