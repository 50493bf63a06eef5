//! The query and the result of a range read.

use api::{
    etcdserverpb::{RangeRequest, range_request},
    kv::RawKeyValue,
    range::KeyRange,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// Ascending. If the target is not the key, the limit is applied in key order before sorting,
    /// as in etcd.
    #[default]
    None,
    Ascend,
    Descend,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortTarget {
    #[default]
    Key,
    Version,
    Create,
    Mod,
    Value,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeQuery {
    pub range: KeyRange,
    /// The main revision to read at; 0 or less for the current one.
    pub revision: i64,
    /// The most keys to return; 0 or less for no limit.
    pub limit: i64,
    pub order: SortOrder,
    pub target: SortTarget,
    pub count_only: bool,
    /// Allows the count to be 0 if it would need another pass over the index. It is used for paged
    /// reads.
    pub uncounted: bool,
    pub keys_only: bool,
    /// Makes `keys_only` return the leases. The index lacks them, so the values are read too.
    pub with_leases: bool,
    /// The inclusive bounds of the mod and create revisions follow. 0 means no bound.
    pub min_mod_revision: i64,
    pub max_mod_revision: i64,
    pub min_create_revision: i64,
    pub max_create_revision: i64,
    /// Reads in the middle of the transaction at `revision`: only this many of its changes are
    /// visible.
    pub changes_visible: Option<i64>,
    /// Whether the reader has a [`Pin`](crate::Pin), and may read compacted revisions that still
    /// exist.
    pub pinned: bool,
}

impl RangeQuery {
    /// Returns a query for all keys and values of a range at the current revision.
    pub fn new(range: KeyRange) -> RangeQuery {
        RangeQuery {
            range,
            revision: 0,
            limit: 0,
            order: SortOrder::None,
            target: SortTarget::Key,
            count_only: false,
            uncounted: false,
            keys_only: false,
            with_leases: false,
            min_mod_revision: 0,
            max_mod_revision: 0,
            min_create_revision: 0,
            max_create_revision: 0,
            changes_visible: None,
            pinned: false,
        }
    }

    /// Narrows the range to the keys after `last`, which the previous page ended with.
    pub fn continue_after(&mut self, last: &[u8]) {
        let start = [last, &[0]].concat().into();
        self.range = match &self.range {
            KeyRange::Span(_, end) => KeyRange::Span(start, end.clone()),
            KeyRange::From(_) | KeyRange::Single(_) => KeyRange::From(start),
        };
    }

    pub fn has_filters(&self) -> bool {
        self.min_mod_revision != 0
            || self.max_mod_revision != 0
            || self.min_create_revision != 0
            || self.max_create_revision != 0
    }

    /// Returns whether the result consists of the first keys of the range, so that a read can stop
    /// at its limit. Without a direction, etcd applies the limit in key order and sorts afterwards.
    pub fn is_cut_by_key(&self) -> bool {
        self.target == SortTarget::Key || (self.order == SortOrder::None && !self.has_filters())
    }

    /// Returns whether the chosen keys must be looked up for their values or leases. A sort by
    /// value has found the leases already.
    pub(crate) fn needs_lookups(&self) -> bool {
        !self.keys_only || (self.with_leases && self.target != SortTarget::Value)
    }

    /// Whether a key with these revisions passes the filters; bounds are inclusive.
    pub(crate) fn admits(&self, mod_revision: i64, create_revision: i64) -> bool {
        let within = |value: i64, min: i64, max: i64| {
            (min == 0 || min <= value) && (max == 0 || value <= max)
        };
        within(mod_revision, self.min_mod_revision, self.max_mod_revision)
            && within(create_revision, self.min_create_revision, self.max_create_revision)
    }
}

/// Validation has rejected unknown sort orders and targets. Here they would read as `None` and
/// `Key`.
impl From<&RangeRequest> for RangeQuery {
    fn from(request: &RangeRequest) -> RangeQuery {
        let order = match request.sort_order() {
            range_request::SortOrder::None => SortOrder::None,
            range_request::SortOrder::Ascend => SortOrder::Ascend,
            range_request::SortOrder::Descend => SortOrder::Descend,
        };
        let target = match request.sort_target() {
            range_request::SortTarget::Key => SortTarget::Key,
            range_request::SortTarget::Version => SortTarget::Version,
            range_request::SortTarget::Create => SortTarget::Create,
            range_request::SortTarget::Mod => SortTarget::Mod,
            range_request::SortTarget::Value => SortTarget::Value,
        };

        RangeQuery {
            range: KeyRange::new(request.key.clone(), request.range_end.clone()),
            revision: request.revision,
            limit: request.limit,
            order,
            target,
            count_only: request.count_only,
            uncounted: false,
            keys_only: request.keys_only,
            with_leases: false,
            min_mod_revision: request.min_mod_revision,
            max_mod_revision: request.max_mod_revision,
            min_create_revision: request.min_create_revision,
            max_create_revision: request.max_create_revision,
            changes_visible: None,
            pinned: false,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResult {
    /// The key-values after sorting, filtering and applying the limit. It is empty for
    /// `count_only`.
    pub kvs: Vec<RawKeyValue>,
    /// The number of keys in the range at that revision, before the filters and the limit.
    pub count: i64,
    /// Whether the limit excluded any keys.
    pub more: bool,
    /// The current revision at the time of the read, regardless of the revision that was read.
    pub revision: i64,
}
