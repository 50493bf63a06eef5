//! Bucket `auth`: whether authentication is enabled, and the revision of the auth store.

use bytes::Bytes;

use super::{corrupt, decode_u64, put};
use crate::{Bucket, Error, Op, ReadTx};

const ENABLED: &str = "authEnabled";
const REVISION: &str = "authRevision";

pub fn put_enabled(enabled: bool) -> Op {
    put(Bucket::Auth, ENABLED, Bytes::copy_from_slice(&[u8::from(enabled)]))
}

/// Returns false if authentication has never been enabled.
pub fn read_enabled(tx: &dyn ReadTx) -> Result<bool, Error> {
    match tx.get(Bucket::Auth, ENABLED.as_bytes())?.as_deref() {
        None | Some([0]) => Ok(false),
        Some([1]) => Ok(true),
        Some(_) => Err(corrupt(Bucket::Auth, "authEnabled is neither 0 nor 1")),
    }
}

pub fn put_revision(revision: u64) -> Op {
    put(Bucket::Auth, REVISION, Bytes::copy_from_slice(&revision.to_be_bytes()))
}

/// Returns 0 if no revision is stored.
pub fn read_revision(tx: &dyn ReadTx) -> Result<u64, Error> {
    match tx.get(Bucket::Auth, REVISION.as_bytes())? {
        None => Ok(0),
        Some(value) => decode_u64(Bucket::Auth, &value),
    }
}
