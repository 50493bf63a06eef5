//! Reads stored keys, users and roles as their member would have served them.

mod files;

use std::{collections::BTreeMap, fs, sync::Arc};

use api::{
    authpb::Permission,
    etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader},
    range::KeyRange,
};
use auth::AuthStore;
use backend::Backend;
use mvcc::{RangeQuery, ReadError, Store};
use tempfile::TempDir;

use crate::Error;

/// The state in a snapshot, a data directory or a backup.
pub struct Keys {
    store: Arc<Store>,
    /// The revision that counts as the current one.
    pub revision: i64,
    /// The users and roles, which have no history.
    accounts: Accounts,
    /// The file that is read, with its metadata from before it was verified.
    file: Option<(fs::File, fs::Metadata)>,
    /// Is dropped after the store has closed its files.
    pub(crate) _directory: Option<Arc<TempDir>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Accounts {
    /// The roles of each user.
    pub users: BTreeMap<String, Vec<String>>,
    pub roles: BTreeMap<String, Vec<Permission>>,
}

impl Keys {
    /// Indexes the keys of `range`. No others can be read.
    pub(crate) fn of(backend: Arc<dyn Backend>, range: &KeyRange) -> Result<Keys, Error> {
        let auth = AuthStore::load(&*backend.read()?)?;
        Ok(Keys::new(Arc::new(Store::open_range(backend, range)?), &auth))
    }

    fn new(store: Arc<Store>, auth: &AuthStore) -> Keys {
        let user = |name: String| Some((name.clone(), auth.user_get(&name).ok()?));
        let role = |name: String| Some((name.clone(), auth.role_get(&name).ok()?));
        let accounts = Accounts {
            users: auth.user_list().into_iter().filter_map(user).collect(),
            roles: auth.role_list().into_iter().filter_map(role).collect(),
        };
        Keys { revision: store.revision(), store, accounts, file: None, _directory: None }
    }

    /// Hides the revisions after this one.
    pub fn rewind(&mut self, revision: i64) -> Result<(), Error> {
        let first = self.compact_revision().max(1);
        let last = self.revision;
        if !(first..=last).contains(&revision) {
            let why = format!("the source has the revisions {first} to {last}, but not {revision}");
            return Err(Error::other(why));
        }
        self.revision = revision;
        Ok(())
    }

    /// Returns the lowest revision that can be read, or -1 before the first compaction.
    pub fn compact_revision(&self) -> i64 {
        self.store.compact_revision()
    }

    /// The header of the response has only the revision.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Error> {
        if request.key.is_empty() {
            return Err(Error::Refused(api::error::Error::EmptyKey));
        }
        let revision = if request.revision > 0 { request.revision } else { self.revision };
        let result = match revision > self.revision {
            true => Err(ReadError::Future),
            false => self.store.range(&RangeQuery { revision, ..RangeQuery::from(request) }),
        };
        self.check_unchanged()?;

        let result = result.map_err(|error| match error {
            ReadError::Compacted => Error::Refused(api::error::Error::Compacted),
            ReadError::Future => Error::Refused(api::error::Error::FutureRev),
            ReadError::Storage(error) => error.into(),
        })?;
        let header = Some(ResponseHeader { revision: self.revision, ..ResponseHeader::default() });
        Ok(RangeResponse { header, kvs: result.kvs, more: result.more, count: result.count })
    }

    /// Returns the revisions up to `through` that changed a key, oldest first. The first may be the
    /// one that the last compaction kept.
    pub fn revisions_of(&self, key: &[u8], through: i64) -> Vec<i64> {
        self.store.revisions_of(key, through, usize::MAX).into_iter().rev().collect()
    }

    pub fn accounts(&self) -> Result<&Accounts, Error> {
        if self.revision != self.store.revision() {
            return Err(Error::other("a file has the users and roles only of its last revision"));
        }
        Ok(&self.accounts)
    }

    /// Fails if the file is no longer the one that was verified.
    fn check_unchanged(&self) -> Result<(), Error> {
        let Some((file, before)) = &self.file else { return Ok(()) };
        let stamp = |of: &fs::Metadata| (of.len(), of.modified().ok());
        match file.metadata() {
            Ok(now) if stamp(&now) == stamp(before) => Ok(()),
            _ => Err(Error::other("the source has changed since it was opened")),
        }
    }
}
