//! Loads the membership from the backend.

use api::ids::ClusterId;
use backend::{ReadTx, schema};

use crate::{Membership, Version, json};

#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The backend failed, or a key is not a valid member ID.
    #[error("failed to read the membership: {0}")]
    Storage(#[from] backend::Error),
    #[error("{record} is corrupt: {reason}")]
    Corrupt { record: String, reason: String },
}

impl Membership {
    /// Loads the membership. An empty backend yields a cluster without members.
    pub fn load(
        tx: &dyn ReadTx,
        cluster_id: ClusterId,
        max_learners: usize,
    ) -> Result<Membership, LoadError> {
        let mut loaded = Membership::new(cluster_id, max_learners);
        for (id, json) in schema::members::all(tx)? {
            let member = json::member_from_json(&json);
            let mut member = member.map_err(|error| corrupt(format!("member {id}"), &error))?;
            member.id = id;
            loaded.members.insert(id, member);
        }
        loaded.removed.extend(schema::members_removed::all(tx)?);

        if let Some(text) = schema::cluster::read_version(tx)? {
            let text = String::from_utf8_lossy(&text);
            let version = Version::parse(&text).ok_or_else(|| corrupt("cluster version", &text))?;
            loaded.version = Some(version);
        }
        if let Some(json) = schema::cluster::read_downgrade(tx)? {
            let downgrade = json::downgrade_from_json(&json);
            loaded.downgrade = downgrade.map_err(|error| corrupt("downgrade record", &error))?;
        }

        if let Some(encoded) = schema::cluster::read_autopilot(tx)? {
            let settings = prost::Message::decode(encoded);
            loaded.autopilot = settings.map_err(|error| corrupt("autopilot record", &error))?;
        }
        if let Some(encoded) = schema::cluster::read_quotas(tx)? {
            let settings: Result<api::oxetcdpb::QuotaSettings, _> = prost::Message::decode(encoded);
            loaded.quotas =
                settings.map_err(|error| corrupt("quota record", &error))?.quotas.into();
        }

        Ok(loaded)
    }
}

fn corrupt(record: impl Into<String>, reason: &dyn std::fmt::Display) -> LoadError {
    LoadError::Corrupt { record: record.into(), reason: reason.to_string() }
}
