//! The metadata of a full backup, which is stored as `info.json` alongside its snapshot. It is
//! written last, and a full backup is complete only with it.

use serde::{Deserialize, Serialize};

use crate::replay::Rules;

pub const VERSION: u32 = 1;

/// The contents of `info.json`. IDs are lowercase hexadecimal, as etcd prints them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Info {
    pub version: u32,
    pub cluster_id: String,
    pub member_id: String,
    /// The last entry in the snapshot.
    pub index: u64,
    pub term: u64,
    pub revision: i64,
    /// -1 if the key space was never compacted.
    pub compact_revision: i64,
    pub hash_kv: u32,
    /// When the snapshot was taken, in Unix milliseconds.
    pub time_ms: u64,
    /// The stored size of the snapshot, after compression and encryption.
    pub bytes: u64,
    /// The SHA-256 of the stored bytes, in hexadecimal.
    pub sha256: String,
    pub release: String,
    /// The member's `--max-learners`, which affects how entries are applied.
    #[serde(default = "one")]
    pub max_learners: usize,
    /// Whether lease checkpoints are stored regardless of the cluster version, which also affects
    /// how entries are applied.
    #[serde(default)]
    pub store_checkpoints: bool,
    #[serde(default)]
    pub members: Vec<Member>,
    /// The age public keys that the timeline is encrypted for; empty if it is not encrypted, or if
    /// the stored file lacks this field.
    #[serde(default)]
    pub recipients: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: String,
    /// Empty if the member has not started.
    #[serde(default)]
    pub name: String,
    #[serde(default)]
    pub peer_urls: Vec<String>,
    #[serde(default)]
    pub client_urls: Vec<String>,
    #[serde(default)]
    pub is_learner: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum InfoError {
    #[error("cannot parse info.json of a full backup: {0}")]
    Json(#[from] serde_json::Error),
    #[error("info.json has format version {0}, but this release supports version {VERSION}")]
    Version(u32),
}

fn one() -> usize {
    1
}

impl Info {
    /// Parses `info.json`. Unknown fields are ignored.
    pub fn read(json: &[u8]) -> Result<Info, InfoError> {
        let info: Info = serde_json::from_slice(json)?;
        if info.version != VERSION {
            return Err(InfoError::Version(info.version));
        }
        Ok(info)
    }

    pub fn write(&self) -> Vec<u8> {
        let mut json = serde_json::to_vec_pretty(self).expect("texts and numbers can be written");
        json.push(b'\n');
        json
    }

    /// Returns the settings with which the later entries must be applied.
    pub fn rules(&self) -> Rules {
        let max_learners = self.max_learners;
        let store_checkpoints = self.store_checkpoints;
        Rules { max_learners, store_checkpoints }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_survives_a_round_trip() {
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
    fn invalid_metadata_is_rejected_with_the_reason() {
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
