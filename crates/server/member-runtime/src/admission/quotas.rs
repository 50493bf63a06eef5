//! Checks a write against the prefix quotas, and reserves its bytes until it has been applied.
//!
//! A write is never checked against a size that may be too small. It waits until this member has
//! caught up with the cluster and has counted the prefix.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use api::{
    error::{Code, Error},
    etcdserverpb::PutRequest,
    kv::RawKeyValue,
    oxetcdpb::QuotaUse,
    range::{KeyRange, prefix_end},
};
use auth::Identity;
use bytes::Bytes;
use member_core::compaction::SCARCE_WAIT_MS;
use mvcc::RangeQuery;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use super::{
    deletion::{self, Deletion},
    rules::{self, Charge, Rules},
};
use crate::{
    common::{Proposal, RpcError},
    disk::StoreHandle,
    reads::Reader,
    status::MemberStatus,
};

/// About how much a version takes in addition to its key and value.
const VERSION_BYTES: u64 = 48;
/// The memory for the sizes of all prefixes, and for those of each pattern with a wildcard.
const TABLE_BYTES: usize = 4 << 20;
/// How many full prefixes are remembered individually, and how many bytes of each.
const PREFIXES_MAX: usize = 1024;
const PREFIX_BYTES_MAX: usize = 256;
/// For how long a prefix counts as rejecting writes.
const REJECTING_MS: u64 = 60_000;
/// For how long the sizes count as current after this member has caught up with the cluster.
const CURRENT_MS: u64 = 1000;
/// The interval at which a write checks whether its prefix has been counted.
const COUNT_POLL: Duration = Duration::from_millis(10);
/// How long a write waits for a compaction that slow readers delay, and that may make room for it.
const COMPACTION_WAIT: Duration = Duration::from_millis(SCARCE_WAIT_MS + 500);
/// By how much an update that belongs to a deletion may enlarge its object.
const DELETION_GROWTH_MAX: u64 = 4 << 10;
/// The smallest reserve for such updates, so that it holds the largest objects.
const RESERVE_MIN: u64 = 4 << 20;

const NOT_COUNTED: RpcError = RpcError::new(
    Code::ResourceExhausted,
    std::borrow::Cow::Borrowed(
        "oxetcd: the write was refused because this member failed to count the size of a prefix that \
         has a quota; see its log, and use another member",
    ),
);

/// A pattern, and a prefix that it matches.
type Account = (Bytes, Bytes);

pub(crate) struct PrefixQuotas {
    status: Arc<MemberStatus>,
    store: StoreHandle,
    reader: Arc<Reader>,
    rules: RwLock<Option<Arc<Rules>>>,
    accounts: Mutex<Accounts>,
    /// Until when the sizes count as current.
    current_until_ms: AtomicU64,
    /// When a write under each prefix was last rejected, and the bytes that it would add.
    rejected: Mutex<HashMap<Bytes, (u64, u64)>>,
    rejections: AtomicU64,
    /// Wakes the task that counts sizes.
    pub(crate) wake: Notify,
    /// Set by writes that wait for the count, which then does not pause.
    pub(crate) is_count_awaited: AtomicBool,
    /// Whether the last step of the count failed.
    pub(crate) has_count_failed: AtomicBool,
}

/// What admitted writes add to the counted sizes.
#[derive(Default)]
struct Accounts {
    /// The bytes of the writes that have not been applied yet.
    in_flight: HashMap<Account, u64>,
    /// The bytes that deletions have written to full prefixes since the compaction at `compacted`.
    overdrawn: HashMap<Account, u64>,
    compacted: i64,
}

impl Accounts {
    /// Takes a charge from the reserve of its full prefix, and returns whether it fitted.
    /// Kubernetes writes about three versions of an object that it deletes. Encrypted updates get
    /// less, because most of them are ordinary ones.
    fn overdraw(&mut self, charge: &Charge<'_>, deletion: Deletion, compacted: i64) -> bool {
        if std::mem::replace(&mut self.compacted, compacted) != compacted {
            self.overdrawn.clear();
        }
        let mut account = account_of(charge);
        if self.overdrawn.len() >= PREFIXES_MAX && !self.overdrawn.contains_key(&account) {
            account.1.clear();
        }
        let factor = if deletion == Deletion::Marked { 3 } else { 1 };
        let used = self.overdrawn.entry(account).or_default();
        let fits = *used + charge.bytes <= charge.limit.max(RESERVE_MIN).saturating_mul(factor);
        if fits {
            *used += charge.bytes;
        }
        fits
    }
}

fn account_of(charge: &Charge<'_>) -> Account {
    (Bytes::copy_from_slice(charge.pattern), shortened(charge.prefix))
}

fn shortened(prefix: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&prefix[..prefix.len().min(PREFIX_BYTES_MAX)])
}

/// One write's part of the bytes in flight.
pub(super) struct Reserved<'a> {
    accounts: &'a Mutex<Accounts>,
    parts: Vec<(Account, u64)>,
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        let in_flight = &mut self.accounts.lock().in_flight;
        for (account, bytes) in &self.parts {
            let left = in_flight.get_mut(account).expect("a reservation is released once");
            *left -= bytes;
            if *left == 0 {
                in_flight.remove(account);
            }
        }
    }
}

/// The result of checking a write once.
enum Checked<'a, 'c> {
    Fits(Reserved<'a>),
    Exceeds(&'c Charge<'c>),
    NotCounted,
}

impl PrefixQuotas {
    pub(super) fn new(store: StoreHandle, reader: Arc<Reader>) -> Self {
        PrefixQuotas {
            status: store.status.clone(),
            store,
            reader,
            rules: RwLock::default(),
            accounts: Mutex::default(),
            current_until_ms: AtomicU64::new(0),
            rejected: Mutex::default(),
            rejections: AtomicU64::new(0),
            wake: Notify::new(),
            is_count_awaited: AtomicBool::new(false),
            has_count_failed: AtomicBool::new(false),
        }
    }

    /// Returns whether a write must be passed to [`PrefixQuotas::reserve`].
    pub(super) fn may_limit(&self, write: &Proposal) -> bool {
        matches!(write, Proposal::Put(_) | Proposal::Txn(_))
            && (!self.status.limits.prefix_quotas.is_empty()
                || !self.status.shared.membership().quotas().is_empty())
    }

    /// Rejects a write by `who` whose puts would exceed a quota. Of a transaction, the larger
    /// branch counts.
    pub(super) async fn reserve(
        &self,
        write: &Proposal,
        who: &Identity,
    ) -> Result<Option<Box<Reserved<'_>>>, RpcError> {
        let branches = match write {
            Proposal::Put(put) => [vec![put], Vec::new()],
            Proposal::Txn(txn) => [&txn.success, &txn.failure].map(|ops| rules::puts_of(ops)),
            Proposal::DeleteRange(_) | Proposal::Other(_) => return Ok(None),
        };

        let mut has_caught_up = false;
        let mut has_waited = false;
        loop {
            let rules = self.rules();
            let charges = rules.charges(&branches, |put| self.bytes_of(put));
            if charges.is_empty() {
                return Ok(None);
            }

            if !has_caught_up && self.status.clock.now_ms() >= self.current_until_ms.load(Relaxed) {
                self.catch_up().await?;
                has_caught_up = true;
                continue;
            }

            let mut checked = self.check(&charges, None);
            if let Checked::Exceeds(_) = checked
                && let Some(deletion) = self.deletion_in(write)
            {
                checked = self.check(&charges, Some(deletion));
            }

            match checked {
                Checked::Fits(reserved) => return Ok(Some(Box::new(reserved))),
                Checked::Exceeds(charge) => {
                    // A user who may not write there learns nothing about the prefix, and causes no
                    // warning.
                    self.status.shared.auth().check_write_key(who, charge.key)?;
                    if !has_waited && self.wait_for_compaction(charge).await {
                        has_waited = true;
                        continue;
                    }
                    self.note_rejection(charge);
                    return Err(Error::NoSpace.into());
                }
                Checked::NotCounted => self.wait_for_count().await?,
            }
        }
    }

    /// Waits until this member has applied what the cluster has committed. Only this reveals that a
    /// member is behind, for example before it receives a snapshot.
    async fn catch_up(&self) -> Result<(), RpcError> {
        let began_ms = self.status.clock.now_ms();
        self.reader.linearizable().await?;
        self.current_until_ms.fetch_max(began_ms + CURRENT_MS, Relaxed);
        Ok(())
    }

    /// Waits for a compaction that readers delay, if a full prefix has old revisions that it may
    /// free. Returns whether it has waited. A prefix that is full of live keys is no reason to
    /// abort readers.
    async fn wait_for_compaction(&self, full: &Charge<'_>) -> bool {
        let store = &self.status.shared.store;
        if store.pinned_compaction().is_none() {
            return false;
        }
        let versions = store.sizes().of(full.pattern, full.prefix).versions;
        let range = KeyRange::new(Bytes::copy_from_slice(full.prefix), prefix_end(full.prefix));
        if versions <= store.keys_in(&range) as u64 {
            return false;
        }
        let Some(revision) = self.store.need_compaction() else { return false };
        let _in_time =
            tokio::time::timeout(COMPACTION_WAIT, self.store.wait_compacted(revision)).await;
        true
    }

    async fn wait_for_count(&self) -> Result<(), RpcError> {
        if self.status.progress.stopping() {
            return Err(Error::Stopped.into());
        }
        if self.has_count_failed.load(Relaxed) {
            return Err(NOT_COUNTED);
        }
        self.is_count_awaited.store(true, Relaxed);
        self.wake.notify_one();
        tokio::time::sleep(COUNT_POLL).await;
        Ok(())
    }

    /// Reserves the charges if they fit. Those of a `deletion` may use the reserve of a full
    /// prefix.
    fn check<'c>(&self, charges: &'c [Charge<'c>], deletion: Option<Deletion>) -> Checked<'_, 'c> {
        let parts: Vec<_> = charges.iter().map(|it| (account_of(it), it.bytes)).collect();
        let store = &self.status.shared.store;
        let compacted = store.compact_revision();

        let mut accounts = self.accounts.lock();
        // Under this lock, a write that has left `in_flight` is part of the sizes.
        let backend = self.status.progress.db_counted();
        let sizes = store.sizes();

        for (charge, (account, _)) in charges.iter().zip(&parts) {
            let is_counted = sizes.is_complete(Some(charge.pattern));
            // No prefix is larger than the backend.
            let used =
                if is_counted { sizes.of(charge.pattern, charge.prefix).bytes } else { backend };
            if used + accounts.in_flight.get(account).unwrap_or(&0) + charge.bytes <= charge.limit {
                continue;
            }
            if !is_counted {
                return Checked::NotCounted;
            }
            if !deletion.is_some_and(|deletion| accounts.overdraw(charge, deletion, compacted)) {
                return Checked::Exceeds(charge);
            }
        }
        drop(sizes);

        for (account, bytes) in &parts {
            *accounts.in_flight.entry(account.clone()).or_default() += bytes;
        }
        Checked::Fits(Reserved { accounts: &self.accounts, parts })
    }

    /// Recognizes an update that belongs to the deletion of an object, and hardly enlarges it.
    fn deletion_in(&self, write: &Proposal) -> Option<Deletion> {
        let Proposal::Txn(txn) = write else { return None };
        let put = deletion::update(txn)?;
        // If the object is gone, the comparison fails and nothing is written.
        let Some(stored) = self.stored(&put.key) else {
            return deletion::shown_by(&put.value, &[]);
        };
        let is_small = put.value.len() as u64 <= stored.0.len() as u64 + DELETION_GROWTH_MAX;
        deletion::shown_by(&put.value, &stored.decode().ok()?.value).filter(|_| is_small)
    }

    /// Returns about how many bytes a put adds. One with `ignore_value` stores the current value
    /// again.
    fn bytes_of(&self, put: &PutRequest) -> u64 {
        let stored = if put.ignore_value { self.stored(&put.key) } else { None };
        VERSION_BYTES + stored.map_or(put.key.len() + put.value.len(), |kv| kv.0.len()) as u64
    }

    fn stored(&self, key: &Bytes) -> Option<RawKeyValue> {
        let query = RangeQuery::new(KeyRange::Single(key.clone()));
        self.status.shared.store.range(&query).ok()?.kvs.pop()
    }

    fn note_rejection(&self, charge: &Charge<'_>) {
        self.rejections.fetch_add(1, Relaxed);
        let mut rejected = self.rejected.lock();
        let prefix = shortened(charge.prefix);
        if rejected.len() < PREFIXES_MAX || rejected.contains_key(&prefix) {
            rejected.insert(prefix, (self.status.clock.now_ms(), charge.bytes));
        }
    }

    /// Returns the quotas in effect. If they have changed, the store starts to track their
    /// prefixes.
    fn rules(&self) -> Arc<Rules> {
        let membership = self.status.shared.membership();
        let current = |rules: &Option<Arc<Rules>>| {
            rules.as_ref().filter(|it| Arc::ptr_eq(&it.run_time, membership.quotas())).cloned()
        };
        if let Some(rules) = current(&self.rules.read()) {
            return rules;
        }
        let mut cached = self.rules.write();
        let rules =
            Arc::new(Rules::new(&self.status.limits.prefix_quotas, membership.quotas().clone()));
        let is_tracked = self.status.shared.store.sizes().is_tracked();
        if is_tracked || rules.patterns().next().is_some() {
            self.track(&rules);
        }
        cached.insert(rules).clone()
    }

    fn track(&self, rules: &Rules) {
        self.status.shared.store.track_sizes(rules.patterns(), TABLE_BYTES);
        self.wake.notify_one();
    }

    /// Makes the store track sizes, which it otherwise does only if there are quotas.
    pub(crate) fn want_sizes(&self) {
        self.rules();
        // The lock keeps a concurrent change of the rules from being overwritten.
        if let Some(rules) = &*self.rules.read()
            && !self.status.shared.store.sizes().is_tracked()
        {
            self.track(rules);
        }
    }

    /// Lists how full the quotas are, fullest first.
    pub(crate) fn uses(&self) -> Vec<QuotaUse> {
        let rules = self.rules();
        let mut uses = rules.uses(&self.status.shared.store.sizes());
        let mut rejected = self.rejected.lock();
        let now_ms = self.status.clock.now_ms();
        rejected.retain(|_, (at_ms, _)| now_ms < *at_ms + REJECTING_MS);
        for used in &mut uses {
            // A rejection is obsolete once its write would fit.
            let limit = used.quota.as_ref().map_or(0, |quota| quota.limit);
            let rejection = rejected.get(&shortened(&used.prefix));
            used.rejecting =
                rejection.is_some_and(|(_, bytes)| limit > 0 && used.bytes + bytes > limit);
        }
        uses
    }

    /// Returns how many writes prefix quotas have rejected.
    pub(crate) fn rejections(&self) -> u64 {
        self.rejections.load(Relaxed)
    }
}
