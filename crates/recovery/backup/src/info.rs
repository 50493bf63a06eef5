//! What is known of a base: `info.json` beside its image. It is written last, and the base counts only with
//! it.

use serde::{Deserialize, Serialize};

use crate::replay::Rules;

/// The version of the format.
pub const VERSION: u32 = 1;

/// What is known of a base. Ids are lower-case hex, as etcd shows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Info {
    /// Of the format: [`VERSION`].
    pub version: u32,
    /// The cluster.
    pub cluster_id: String,
    /// The member that made the image.
    pub member_id: String,
    /// The last entry that is in it.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The revision of the store.
    pub revision: i64,
    /// Its compact revision; -1 when never compacted.
    pub compact_revision: i64,
    /// `HashKV` of it.
    pub hash_kv: u32,
    /// When it was made, in unix milliseconds.
    pub time_ms: u64,
    /// Bytes of the image as it is stored: compressed, and encrypted if a key was given.
    pub bytes: u64,
    /// SHA-256 of these bytes, in hex.
    pub sha256: String,
    /// The release that made it.
    pub release: String,
    /// `--max-learners` of the member: it decides about entries.
    #[serde(default = "one")]
    pub max_learners: usize,
    /// Whether checkpoints of leases are stored whatever the version of the cluster is; so does this.
    #[serde(default)]
    pub store_checkpoints: bool,
    /// The members then.
    #[serde(default)]
    pub members: Vec<Member>,
    /// The age public keys that the timeline is encrypted for; empty if it is not encrypted, or if an
    /// earlier release wrote it.
    #[serde(default)]
    pub recipients: Vec<String>,
}

/// A member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its id.
    pub id: String,
    /// Its name; empty before it has started.
    #[serde(default)]
    pub name: String,
    /// Where other members reach it.
    #[serde(default)]
    pub peer_urls: Vec<String>,
    /// Where clients reach it.
    #[serde(default)]
    pub client_urls: Vec<String>,
    /// Whether it has no vote.
    #[serde(default)]
    pub is_learner: bool,
}

/// Why an `info.json` is of no use.
#[derive(Debug, thiserror::Error)]
pub enum InfoError {
    /// It is not what a member writes.
    #[error("cannot parse info.json of a full backup: {0}")]
    Json(#[from] serde_json::Error),
    /// A later release wrote it.
    #[error("info.json has format version {0}, but this release supports version {VERSION}")]
    Version(u32),
}

fn one() -> usize {
    1
}

impl Info {
    /// Reads the object. Fields that are not known are passed over.
    pub fn read(json: &[u8]) -> Result<Info, InfoError> {
        let info: Info = serde_json::from_slice(json)?;
        if info.version != VERSION {
            return Err(InfoError::Version(info.version));
        }
        Ok(info)
    }

    /// The content of the object.
    pub fn write(&self) -> Vec<u8> {
        let mut json = serde_json::to_vec_pretty(self).expect("texts and numbers can be written");
        json.push(b'\n');
        json
    }

    /// What decides about the entries after the base.
    pub fn rules(&self) -> Rules {
        let (max_learners, store_checkpoints) = (self.max_learners, self.store_checkpoints);
        Rules { max_learners, store_checkpoints }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_written_is_read() {
        let member = Member { id: "1".to_owned(), name: "m1".to_owned(), ..Member::default() };
        let info = Info {
            version: VERSION,
            cluster_id: "cdf8".to_owned(),
            revision: 9,
            max_learners: 3,
            members: vec![member],
            ..Info::default()
        };
        assert_eq!(Info::read(&info.write()).unwrap(), info);
        assert_eq!(info.rules(), Rules { max_learners: 3, store_checkpoints: false });
    }

    #[test]
    fn what_is_wrong_is_said() {
        let text = |json: &str| Info::read(json.as_bytes()).unwrap_err().to_string();
        assert!(text("").contains("cannot parse info.json of a full backup: EOF"));
        assert!(text("{}").contains("missing field `version`"));
        let later = Info { version: 2, ..Info::default() };
        let later = String::from_utf8(later.write()).unwrap();
        assert_eq!(
            text(&later),
            "info.json has format version 2, but this release supports version 1"
        );
    }
}
