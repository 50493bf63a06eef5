//! The encoding of keys and values, with one module per bucket.
//!
//! Writers take values and return [`Op`]s, and readers take a [`ReadTx`]. The formats are etcd's
//! (`server/storage/schema`), except for [`revision`].

pub mod auth;
pub mod cluster;
pub mod key;
pub mod meta;
pub mod revision;
#[cfg(test)]
mod tests;

use std::ops::ControlFlow;

use api::{
    authpb::{Role, User},
    etcdserverpb::AlarmMember,
    ids::{LeaseId, MemberId},
    leasepb::Lease,
};
use bytes::Bytes;
use prost::Message;

use crate::{Bucket, Error, Op, ReadTx};

pub use meta::read_consistent;

/// Bucket `alarm`: the encoded `AlarmMember` is the key, and the value is empty.
pub mod alarm {
    use super::*;

    pub fn put(alarm: &AlarmMember) -> Op {
        super::put(Bucket::Alarm, alarm.encode_to_vec(), Bytes::new())
    }

    pub fn delete(alarm: &AlarmMember) -> Op {
        super::delete(Bucket::Alarm, alarm.encode_to_vec())
    }

    pub fn all(tx: &dyn ReadTx) -> Result<Vec<AlarmMember>, Error> {
        super::all(tx, Bucket::Alarm, |key, _| AlarmMember::decode(key).ok())
    }
}

/// Bucket `authRoles`: role name to `authpb.Role`.
pub mod auth_roles {
    use super::*;

    pub fn put(role: &Role) -> Op {
        super::put(Bucket::AuthRoles, role.name.clone(), role.encode_to_vec())
    }

    pub fn delete(name: Bytes) -> Op {
        super::delete(Bucket::AuthRoles, name)
    }

    pub fn all(tx: &dyn ReadTx) -> Result<Vec<Role>, Error> {
        all_messages(tx, Bucket::AuthRoles)
    }
}

/// Bucket `authUsers`: user name to `authpb.User`.
pub mod auth_users {
    use super::*;

    pub fn put(user: &User) -> Op {
        super::put(Bucket::AuthUsers, user.name.clone(), user.encode_to_vec())
    }

    pub fn delete(name: Bytes) -> Op {
        super::delete(Bucket::AuthUsers, name)
    }

    pub fn all(tx: &dyn ReadTx) -> Result<Vec<User>, Error> {
        all_messages(tx, Bucket::AuthUsers)
    }
}

/// Bucket `lease`: lease ID (int64, big-endian) to `leasepb.Lease`. IDs sort as unsigned numbers.
pub mod lease {
    use super::*;

    fn key(id: LeaseId) -> Bytes {
        Bytes::copy_from_slice(&id.0.to_be_bytes())
    }

    pub fn put(lease: &Lease) -> Op {
        super::put(Bucket::Lease, key(LeaseId(lease.id)), lease.encode_to_vec())
    }

    pub fn delete(id: LeaseId) -> Op {
        super::delete(Bucket::Lease, key(id))
    }

    pub fn all(tx: &dyn ReadTx) -> Result<Vec<Lease>, Error> {
        all_messages(tx, Bucket::Lease)
    }
}

/// Bucket `members`: member ID in unpadded hex to the member as JSON. IDs sort as text.
pub mod members {
    use super::*;

    pub fn put(id: MemberId, json: Bytes) -> Op {
        super::put(Bucket::Members, id.to_string(), json)
    }

    pub fn delete(id: MemberId) -> Op {
        super::delete(Bucket::Members, id.to_string())
    }

    pub fn all(tx: &dyn ReadTx) -> Result<Vec<(MemberId, Bytes)>, Error> {
        super::all(tx, Bucket::Members, |key, value| {
            Some((decode_id(key)?, Bytes::copy_from_slice(value)))
        })
    }
}

/// Bucket `members_removed`: member ID in unpadded hex to `removed`. These IDs are never reused.
pub mod members_removed {
    use super::*;

    pub fn put(id: MemberId) -> Op {
        super::put(Bucket::MembersRemoved, id.to_string(), "removed")
    }

    pub fn all(tx: &dyn ReadTx) -> Result<Vec<MemberId>, Error> {
        super::all(tx, Bucket::MembersRemoved, |key, _| decode_id(key))
    }
}

pub(crate) fn put(bucket: Bucket, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Op {
    Op::Put { bucket, key: key.into(), value: value.into() }
}

fn delete(bucket: Bucket, key: impl Into<Bytes>) -> Op {
    Op::Delete { bucket, key: key.into() }
}

/// Decodes every row of a bucket with `entry`, and fails at the first for which it returns `None`.
fn all<T>(
    tx: &dyn ReadTx,
    bucket: Bucket,
    mut entry: impl FnMut(&[u8], &[u8]) -> Option<T>,
) -> Result<Vec<T>, Error> {
    let mut found = Vec::new();
    let mut intact = true;
    tx.scan(bucket, b"", &mut |key, value| match entry(key, value) {
        Some(item) => {
            found.push(item);
            ControlFlow::Continue(())
        }
        None => {
            intact = false;
            ControlFlow::Break(())
        }
    })?;
    if intact { Ok(found) } else { Err(corrupt(bucket, "entry cannot be decoded")) }
}

fn all_messages<M: Message + Default>(tx: &dyn ReadTx, bucket: Bucket) -> Result<Vec<M>, Error> {
    all(tx, bucket, |_, value| M::decode(value).ok())
}

fn decode_u64(bucket: Bucket, value: &[u8]) -> Result<u64, Error> {
    let bytes = value.try_into().map_err(|_| corrupt(bucket, "expected an 8-byte integer"))?;
    Ok(u64::from_be_bytes(bytes))
}

fn decode_id(key: &[u8]) -> Option<MemberId> {
    u64::from_str_radix(std::str::from_utf8(key).ok()?, 16).ok().map(MemberId)
}

fn corrupt(bucket: Bucket, what: &'static str) -> Error {
    Error::Corrupt { bucket: bucket.name(), what }
}
