//! Reads the storage version from the backend.

use api::release::Capability;
use backend::schema::meta;
use membership::Version;

use super::store_handle::StoreHandle;
use crate::common::RpcError;

/// The version of a backend that has none recorded.
const UNRECORDED: Version = Capability::ImpliedStorageVersion.oldest();

/// Returns the storage version, or `None` while the backend is empty. Fails if its row is corrupt.
pub fn version(handle: &StoreHandle) -> Result<Option<Version>, RpcError> {
    let view = handle.backend.read()?;
    if let Some(recorded) = meta::read_storage_version(&*view)? {
        return Ok(Version::parse(&recorded));
    }
    let consistent = meta::read_consistent(&*view)?;
    Ok(consistent.filter(|(_, term)| term.0 != 0).map(|_| UNRECORDED))
}
