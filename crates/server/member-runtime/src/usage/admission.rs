//! Checks a write against the prefix quotas, and reserves its bytes until it has been applied.

use std::collections::HashMap;

use api::{error::Error, etcdserverpb::PutRequest, range::KeyRange};
use apply::Shared;
use bytes::Bytes;
use mvcc::RangeQuery;
use parking_lot::Mutex;

use super::{
    quotas::{self, Charge},
    tally::Usage,
};
use crate::{failure::Failure, proposal::Proposal};

/// About how much a version takes in addition to its key and value.
const VERSION_BYTES: u64 = 48;

/// A pattern, and a prefix that it matches.
type Account = (Bytes, Bytes);

/// The bytes of the writes that have been admitted and not applied yet.
#[derive(Default)]
pub(super) struct InFlight(Mutex<HashMap<Account, u64>>);

/// One write's part of [`InFlight`].
pub(crate) struct Reserved<'a> {
    in_flight: &'a InFlight,
    accounts: Vec<(Account, u64)>,
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        let mut in_flight = self.in_flight.0.lock();
        for (account, bytes) in &self.accounts {
            let left = in_flight.get_mut(account).expect("a reservation is released once");
            *left -= bytes;
            if *left == 0 {
                in_flight.remove(account);
            }
        }
    }
}

/// Returns about how many bytes a put adds. One with `ignore_value` stores the current value again.
fn bytes_of(shared: &Shared, put: &PutRequest) -> u64 {
    let stored = || {
        let query = RangeQuery::new(KeyRange::Single(put.key.clone()));
        Some(shared.store().range(&query).ok()?.kvs.first()?.0.len())
    };
    let stored = if put.ignore_value { stored() } else { None };
    VERSION_BYTES + stored.unwrap_or(put.key.len() + put.value.len()) as u64
}

impl Usage {
    /// Rejects a proposal whose puts would exceed a quota. Of a transaction, the larger branch counts.
    /// `permit` checks whether the caller may write a key.
    pub(crate) fn admit(
        &self,
        shared: &Shared,
        proposal: &Proposal,
        permit: impl FnOnce(&[u8]) -> Result<(), Failure>,
    ) -> Result<Option<Box<Reserved<'_>>>, Failure> {
        let branches = match proposal {
            Proposal::Put(put) if self.has_quotas(shared) => [vec![put], Vec::new()],
            Proposal::Txn(txn) if self.has_quotas(shared) => {
                [&txn.success, &txn.failure].map(|ops| quotas::puts_of(ops))
            }
            _ => return Ok(None),
        };
        let rules = self.rules(shared);
        let charges = rules.charges(&branches, |put| bytes_of(shared, put));
        if charges.is_empty() {
            return Ok(None);
        }
        let account = |it: &Charge<'_>| {
            ((Bytes::copy_from_slice(it.pattern), Bytes::copy_from_slice(it.prefix)), it.bytes)
        };
        let accounts: Vec<_> = charges.iter().map(account).collect();
        let mut in_flight = self.in_flight.0.lock();
        let sizes = shared.store().sizes();
        let exceeded = charges.iter().zip(&accounts).find(|(it, (account, _))| {
            let used = sizes.of(it.pattern, it.prefix).bytes + in_flight.get(account).unwrap_or(&0);
            used + it.bytes > it.limit
        });
        drop(sizes);
        if let Some((charge, ((_, prefix), _))) = exceeded {
            drop(in_flight);
            // A user who may not write there learns nothing about the prefix, and causes no warning.
            permit(charge.key)?;
            self.note_rejection(prefix);
            return Err(Error::NoSpace.into());
        }
        for (account, bytes) in &accounts {
            *in_flight.entry(account.clone()).or_default() += bytes;
        }
        Ok(Some(Box::new(Reserved { in_flight: &self.in_flight, accounts })))
    }
}
