//! The hash of the whole backend (`Maintenance.Hash`), which equals etcd's.
//!
//! It is the CRC-32C of each bucket's name, keys and values, in the order of bucket names. It omits
//! the rows that differ between members (`term`, `consistent_index` and `storageVersion`) and the
//! buckets that etcd does not have.

use std::ops::ControlFlow;

use crate::{Bucket, Error, ReadTx, crc, schema::meta};

/// Hashes every bucket that etcd has.
pub fn hash_all(tx: &dyn ReadTx) -> Result<u32, Error> {
    let mut buckets = Bucket::ALL;
    buckets.sort_by_key(|bucket| bucket.name());
    let mut crc = 0;
    for bucket in buckets {
        if !bucket.is_of_etcd() {
            continue;
        }
        crc = crc::append(crc, bucket.name().as_bytes());
        tx.scan(bucket, b"", &mut |key, value| {
            if !(bucket == Bucket::Meta && meta::differs_between_members(key)) {
                crc = crc::append_row(crc, key, value);
            }
            ControlFlow::Continue(())
        })?;
    }
    Ok(crc)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Backend, mem::MemBackend, schema::put};

    #[test]
    fn member_specific_rows_and_non_etcd_buckets_are_not_hashed() {
        let backend = MemBackend::new();
        let empty = hash_all(&*backend.read().unwrap()).unwrap();
        let names = "alarmauthauthRolesauthUsersclusterkeyleasemembersmembers_removedmeta";
        assert_eq!(empty, crc32c::crc32c(names.as_bytes()));

        let skipped = [
            put(Bucket::Revision, "r", "1"),
            put(Bucket::V2, "s", "1"),
            put(Bucket::Meta, "term", "1"),
            put(Bucket::Meta, "consistent_index", "1"),
            put(Bucket::Meta, "storageVersion", "1"),
        ];
        backend.commit(&skipped).unwrap();
        assert_eq!(hash_all(&*backend.read().unwrap()).unwrap(), empty);

        backend.commit(&[put(Bucket::Cluster, "term", "x")]).unwrap();
        let names = "alarmauthauthRolesauthUsersclustertermxkeyleasemembersmembers_removedmeta";
        let hash = hash_all(&*backend.read().unwrap()).unwrap();
        assert_eq!(hash, crc32c::crc32c(names.as_bytes()));
    }
}
